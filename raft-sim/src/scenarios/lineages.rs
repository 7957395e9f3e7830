//! Clients that keep sessions and revisions from one lineage to the next.
//!
//! A lineage ends when the quorum is lost (`quorum.rs`) or when all data directories are lost. In the second case, the
//! run continues in a new world, where different servers bootstrap the groups again shortly afterward. Only the clients
//! carry over.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use raft_proto::apply::{Completion, Outcome, Unknown};
use raft_proto::endpoint::Report;
use raft_proto::types::{MAX_REVISION_FLOOR, NotApplied, Revision, SessionId, Time};

use super::creation;
use crate::checkers::history::Request;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice, Output};
use crate::cluster::sessions::SESSIONS;
use crate::cluster::{Checked, World};
use crate::run::features::Feature;
use crate::run::options::Options;
use crate::run::script;

/// The delay between losing the old groups and bootstrapping the new ones.
const PAUSE: Duration = Duration::from_secs(3);

pub(crate) const LINEAGES: Key<Lineages> = Key::new();

/// The session IDs and revisions that clients have received, in this lineage and earlier ones.
#[derive(Default)]
pub(crate) struct Lineages {
    /// All issued session IDs, by group.
    given: BTreeSet<(usize, SessionId)>,
    /// The session IDs issued in earlier lineages.
    former: BTreeSet<(usize, SessionId)>,
    /// The last revision that was acknowledged in an earlier lineage, by group.
    kept: BTreeMap<usize, Revision>,
    /// The revisions that do not correspond to any command in this lineage's log, by group.
    skipped: BTreeMap<usize, Range<Revision>>,
}

impl Extension for Lineages {
    fn notify(&mut self, world: &mut World, _: usize, notice: &Notice<'_>) {
        if let Notice::Recovered { group, skipped, .. } = notice {
            self.end_lineage(world, *group);
            self.skipped.insert(*group, skipped.clone());
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Report { group, report: &Report::SessionOpened { session, .. } } => {
                self.check_opening(server, group, session)
            }
            Output::Proposal { group, completion, .. }
                if matches!(completion.outcome, Outcome::Applied | Outcome::Rejected { .. }) =>
            {
                self.check_token(server, group, completion.revision)
            }
            Output::Read { group, tag, completion } => match world.history.request(tag) {
                Some(Request::ReadAtLeast { floor }) => self.check_revision(world, server, group, floor, completion),
                _ => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

impl Lineages {
    /// Marks the sessions and revisions that a group's clients hold as belonging to an earlier lineage.
    fn end_lineage(&mut self, world: &World, group: usize) {
        let Lineages { given, former, kept, .. } = self;
        former.extend(given.iter().filter(|(of, _)| *of == group));
        let kept = kept.entry(group).or_default();
        *kept = world.history.acknowledged(group).max(*kept);
    }

    /// Checks the outcome of a read that specified a revision.
    fn check_revision(
        &self,
        world: &mut World,
        server: usize,
        group: usize,
        revision: Revision,
        completion: &Completion,
    ) -> Checked {
        let is_skipped = self.skipped.get(&group).is_some_and(|skipped| skipped.contains(&revision));
        let is_compacted = completion.outcome == Outcome::NotApplied(NotApplied::Compacted);
        world.coverage.reads_behind += u64::from(is_compacted && is_skipped);

        let invariants = &world.invariants[group];
        let rule = match () {
            () if !invariants.takes_part(server) || !invariants.is_bootstrapped() => return Ok(()),
            () if is_skipped && completion.outcome == Outcome::Answered => "a read of a lost revision never succeeds",
            () if is_compacted && invariants.first_revision().is_some_and(|first| revision >= first) => {
                "no revision in the current lineage is reported as compacted"
            }
            () => return Ok(()),
        };
        Err(Violation::new(rule, format!("server {server} completed a read of {revision} with {completion:?}")))
    }

    /// Checks that a newly opened session has a unique ID.
    pub(crate) fn check_opening(&mut self, server: usize, group: usize, id: SessionId) -> Checked {
        if self.given.insert((group, id)) {
            return Ok(());
        }
        let what = format!("server {server} issued session {id:?}, which had already been issued");
        Err(Violation::new("session IDs are never reused", what))
    }

    /// Checks that the revision returned for a command is higher than those acknowledged in earlier lineages.
    fn check_token(&self, server: usize, group: usize, revision: Revision) -> Checked {
        match self.kept.get(&group).filter(|kept| revision <= **kept) {
            None => Ok(()),
            Some(kept) => Err(Violation::new(
                "revisions do not decrease in a later lineage",
                format!("server {server} returned {revision} after {kept}"),
            )),
        }
    }
}

/// Creates the world that follows the loss of all data directories, if this seed includes one.
pub(crate) fn sequel(mut world: World, options: &Options, keep: usize) -> Option<World> {
    if !world.profile.features.has(Feature::NewGroups) {
        return None;
    }

    let forced = [&options.forced[..], &[Feature::NewGroups]].concat();
    let mut next = script::world_of(&Options { seed: !options.seed, forced, ..options.clone() }, keep);
    next.profile.settings.revision_floor = world.profile.settings.revision_floor;
    next.wall_clocks.follow(&world.wall_clocks, world.queue.now().since(Time(0)) + PAUSE);
    next.coverage.new_groups += 1;
    if !next.profile.features.has(Feature::Adoption) {
        creation::leave_unattended(&mut next);
    }

    let mut lineages = std::mem::take(&mut world.extensions[LINEAGES]);
    for group in 0..world.profile.groups {
        lineages.end_lineage(&world, group);
    }
    if world.profile.settings.revision_floor == MAX_REVISION_FLOOR || !world.wall_clocks.were_right() {
        lineages.kept.clear();
    }
    lineages.skipped = lineages.kept.iter().map(|(&group, &kept)| (group, 1..kept + 1)).collect();
    next.extensions[LINEAGES] = lineages;

    let clients = &mut next.extensions[SESSIONS].clients;
    if !clients.is_empty() {
        clients
            .extend(world.extensions[SESSIONS].clients.drain(..).filter(|client| client.group < next.profile.groups));
        for client in clients {
            client.forget_requests();
        }
    }
    Some(next)
}

/// Picks the revision that a client specifies in a read: usually a recent one, but sometimes one from an earlier
/// lineage.
pub(crate) fn draw_revision(world: &mut World, group: usize) -> Revision {
    let (acknowledged, back) = (world.history.acknowledged(group), world.rng.u64(..256));
    let kept = world.extensions[LINEAGES].kept.get(&group).filter(|_| back % 4 == 0);
    kept.copied().unwrap_or(acknowledged.saturating_sub(back))
}

/// Checks the outcome of a session command or renewal. A session from an earlier lineage must have expired.
pub(crate) fn check_use(world: &mut World, server: usize, group: usize, id: SessionId, outcome: &Outcome) -> Checked {
    if !world.extensions[LINEAGES].former.contains(&(group, id)) {
        return Ok(());
    }
    world.coverage.former_sessions += 1;
    if *outcome == Outcome::Unknown(Unknown::SessionExpired) {
        return Ok(());
    }
    let what = format!("server {server} completed a request from session {id:?} with {outcome:?}");
    Err(Violation::new("a session ends with its lineage", what))
}
