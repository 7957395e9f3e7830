//! Consistency checks, which are automatic or started by the operator, and deliberate corruption of a replica's state.
//!
//! Healthy replicas never diverge, and a digest reflects the state at exactly the entry that requested it. Once a state
//! has been corrupted, the rule that equal logs produce equal states no longer holds for that replica, or for any
//! replica that restores its snapshot. Instead, a consistency check after fault injection must detect the divergence,
//! and only replicas that differ from the majority or from their own earlier report may be stopped. If there is no
//! majority, the operator keeps the leader's state, so that the states are always equal in the end.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_proto::apply::{DigestKind, Stop, consistency_check};
use raft_proto::endpoint::{HostEvent, Outcome, Report, Request as EndpointRequest, Role};
use raft_proto::types::{
    CheckResult, Configuration, ConsistencyCheck, DigestAnswer, Divergence, Entry, GroupStatus, HostDigest, Index,
    Revision, ServerId, StateDigest,
};

use crate::checkers::history::Request;
use crate::checkers::invariants::{at as server_at, is_quorum};
use crate::checkers::violation::Violation;
use crate::checkers::witnesses;
use crate::cluster::extensions::{Extension, Key, Notice, Output};
use crate::cluster::host::State;
use crate::cluster::request_ids::request_id;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World, group_at, group_id};
use crate::exemptions::Exemption;
use crate::network::MAX_SERVERS;
use crate::run::trace::Kind;

/// How long the final consistency check of a run waits for responses.
const LAST_COMPARISON_TIMEOUT: Duration = Duration::from_secs(2);

/// The progress of a run's final consistency check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum FinalCheck {
    #[default]
    ToAsk,
    /// The check was started with this tag on this process.
    Asked { tag: u64, server: usize, epoch: u32 },
    /// The check completed with this result, and all running servers responded.
    Done(CheckResult),
}

/// The consistency checks of one group.
#[derive(Default)]
struct GroupDigests {
    /// All digests that applications have reported, by entry index and server.
    reported: BTreeMap<(Index, usize), BTreeSet<StateDigest>>,
    /// For each server, the last digest of its current state, and the index of its request.
    last_digest: [Option<(Index, StateDigest)>; MAX_SERVERS],
    /// The servers that have been stopped at least once because they diverged.
    stopped: BTreeSet<usize>,
    /// The request of each check that a server has failed.
    failed: BTreeSet<(Index, usize)>,
    /// For each server, the last entry with commands that it has applied since it started.
    last_command: [Index; MAX_SERVERS],
    /// The latest request whose result a replica has passed.
    checked: Index,
    /// The application's digest in each result with a majority, by the index of its request.
    majorities: BTreeMap<Index, HostDigest>,
    /// The last entry that a recovery has kept, if it accepts a state that differs from the check results.
    accepted_through: Index,
    /// The configurations that any server has had at each index.
    configurations: BTreeMap<Index, Vec<Arc<Configuration>>>,
    /// The entry that a default check must cover before the final check begins.
    awaited: Option<Index>,
    last: FinalCheck,
}

const DIGESTS: Key<Digests> = Key::new();

/// Checks digests and the results of consistency checks.
pub(crate) struct Digests {
    groups: Vec<GroupDigests>,
}

impl Extension for Digests {
    fn notify(&mut self, _: &mut World, server: usize, notice: &Notice<'_>) {
        if let Notice::GroupStarting { group } = *notice {
            self.groups[group].last_digest[server] = None;
            self.groups[group].last_command[server] = 0;
        }
        if let Notice::Recovered { group, kept: (committed, last), accepts_state, .. } = *notice {
            // The new lineage has other entries at the later indexes.
            let digests = &mut self.groups[group];
            digests.reported.retain(|&(index, of), _| index <= committed || of == server && index <= last);
            digests.majorities.retain(|&index, _| index <= committed);
            digests.accepted_through = if accepts_state { last } else { digests.accepted_through.min(committed) };
            (digests.checked, digests.awaited, digests.last) = (0, None, FinalCheck::ToAsk);
        }
    }

    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        match *output {
            Output::Report { group, .. } | Output::Diverged { group, .. } | Output::CheckPassed { group, .. }
                if world.invariants[group].was_left_behind(server) =>
            {
                Ok(())
            }
            Output::Report { group, report: &Report::Digested { index, digest: Ok(Some(digest)) } } => {
                self.has_digested(world, server, group, index, digest);
                Ok(())
            }
            Output::Report { group, report: &Report::Stopped(Stop::Diverged { index, .. }) } => {
                self.count_divergence(world, server, group, index);
                Ok(())
            }
            Output::Diverged { group, revision, divergence } => {
                self.check_stop(world, server, group, revision, divergence)?;
                self.groups[group].failed.insert((divergence.check.index, server));
                Ok(())
            }
            Output::Batch { group, batch, .. } => {
                if let Some(entry) = batch.entries().iter().rfind(|entry| entry.proposed_commands().is_some()) {
                    self.groups[group].last_command[server] = entry.index;
                }
                Ok(())
            }
            Output::Iteration { groups } => {
                groups.iter().for_each(|&id| self.note_configurations(world, server, group_at(id)));
                Ok(())
            }
            Output::CheckPassed { group, entry } => self.check_passed_result(world, server, group, entry),
            Output::HostEvent(HostEvent::Diverged { group, check })
                if !world.invariants[group_at(*group)].was_left_behind(server) =>
            {
                self.check_difference(world, group_at(*group), check)
            }
            Output::Outcome { group, tag, outcome: Outcome::ConsistencyChecked(check) } => {
                self.compared(world, group, tag, check)
            }
            _ => Ok(()),
        }
    }
}

impl Digests {
    pub(crate) fn new(groups: usize) -> Self {
        Self { groups: (0..groups).map(|_| GroupDigests::default()).collect() }
    }

    fn note_configurations(&mut self, world: &World, server: usize, group: usize) {
        let logged =
            world.endpoint(server).map_or(&[][..], |endpoint| endpoint.observe_configurations(group_id(group)));
        for (index, configuration) in logged {
            let known = self.groups[group].configurations.entry(*index).or_default();
            if !known.contains(configuration) {
                known.push(configuration.clone());
            }
        }
    }

    /// Records the digest that an application reported for its state and sessions.
    fn has_digested(&mut self, world: &mut World, server: usize, group: usize, index: Index, digest: StateDigest) {
        self.groups[group].reported.entry((index, server)).or_default().insert(digest);
        self.groups[group].last_digest[server] = Some((index, digest));
        world.note(server, Kind::Digested, [group as u64 + 1, index, digest.sessions.into()]);
    }

    /// Records that the check result at `index` shows that this replica has diverged.
    fn count_divergence(&mut self, world: &mut World, server: usize, group: usize, index: Index) {
        world.note(server, Kind::Diverged, [group as u64 + 1, index]);
        let is_leader = world.observed(server, group).is_some_and(|observed| observed.role == Role::Leader);
        world.coverage.diverged_replicas_stopped += 1;
        world.coverage.diverged_leaders_stopped += u64::from(is_leader);
        world.coverage.diverged_replicas_stopped_again += u64::from(!self.groups[group].stopped.insert(server));
    }

    /// Checks that a stopped replica has a corrupt state or reported a different digest than the majority. It also must
    /// not have applied any command after the check result, which is at `revision`.
    fn check_stop(
        &self,
        world: &World,
        server: usize,
        group: usize,
        revision: Revision,
        divergence: &Divergence,
    ) -> Checked {
        let check = &divergence.check;
        let reported = self.groups[group].reported.get(&(check.index, server));
        let differs = reported.is_some_and(|reported| reported.iter().any(|digest| Some(*digest) != check.majority));
        let has_failed_before = self.groups[group].failed.contains(&(check.index, server));
        let differs_from_majority = divergence.own.map_or_else(
            || has_failed_before || check.differs_from_majority(world.id_of(server)),
            |own| Some(own) != check.majority,
        );
        let has_passed =
            world.servers[server].process.as_ref().is_some_and(|process| process.hosts[group].held.revision > revision);

        if differs_from_majority && !has_passed && (differs || world.states[group].is_wrong(server)) {
            return Ok(());
        }
        let what = format!("server {server} is stopped: {divergence:?}; it had reported {reported:?}");
        Err(Violation::new("only a replica that differs from the majority is stopped", what))
    }

    /// Checks that a replica that has applied a check result did not differ from the majority.
    fn check_passed_result(&mut self, world: &mut World, server: usize, group: usize, entry: &Entry) -> Checked {
        let Some(check) = consistency_check(entry) else { return Ok(()) };
        if DigestKind::requested_by(entry).is_some() {
            return check_default_request(world);
        }
        self.groups[group].majorities.extend(check.majority.map(|majority| (check.index, majority.host)));
        self.groups[group].checked = self.groups[group].checked.max(check.index);
        if world.profile.settings.consistency_check_interval.is_some() {
            world.coverage.automatic_checks += 1;
            world.coverage.automatic_checks_unconfirmed += u64::from(check.result() == CheckResult::Undecided);
        }

        if entry.index <= self.groups[group].accepted_through {
            return Ok(());
        }
        let own = self.groups[group].last_digest[server].filter(|(index, _)| *index == check.index);
        let is_marked = world.servers[server]
            .disk
            .names()
            .iter()
            .any(|file| file.0 == format!("diverged-{}-{}-{}", group_id(group), entry.index, entry.last_revision));
        let is_same_state = world.servers[server].process.as_ref().is_some_and(|process| {
            process.hosts[group].held.revision == entry.last_revision && world.states[group].is_wrong(server)
        });
        if is_marked && is_same_state && self.groups[group].last_digest[server].is_none() {
            let what = format!("server {server} passes entry {} without a digest: {check}", entry.index);
            return Err(Violation::new("a restart does not forgive a diverged state", what));
        }
        if own.zip(check.majority).is_some_and(|((_, own), majority)| own != majority) {
            let what = format!("server {server} has {own:?}: {check}");
            return Err(Violation::new(
                "a replica that differs from the majority does not pass the check result",
                what,
            ));
        }
        Ok(())
    }

    /// Validates a consistency check that reports divergence. The replicas must really differ, they must have reported
    /// these digests, and the claimed majority must be a real majority.
    fn check_difference(&self, world: &mut World, group: usize, check: &ConsistencyCheck) -> Checked {
        world.coverage.digests_differ += 1;
        world.coverage.digests_split += u64::from(check.result() == CheckResult::Split);
        if !world.states[group].is_corrupted {
            return Err(Violation::new("healthy replicas never differ", format!("group {group}: {check}")));
        }
        self.check_comparison(world, group, check)
    }

    fn check_comparison(&self, world: &World, group: usize, check: &ConsistencyCheck) -> Checked {
        let rule = "a consistency check reports the replicas' actual digests and a true majority";
        for (id, answer) in &check.replicas {
            let DigestAnswer::Given(digest) = answer else { continue };
            let reported = self.groups[group].reported.get(&(check.index, server_at(*id)));
            if !reported.is_some_and(|reported| reported.contains(digest)) {
                return Err(Violation::new(rule, format!("server {id} reported {reported:x?}: {check}")));
            }

            let known = world.invariants[group].known_state(check.index).map(HostDigest::from);
            if !world.states[group].is_corrupted && known != Some(digest.host) {
                let what = format!("server {id} has {known:?}: {check}");
                return Err(Violation::new("a digest reflects the state at its entry", what));
            }
        }

        // The leader has counted the voters of one of the configurations from the request on.
        if let Some(majority) = check.majority.filter(|_| check.chosen.is_none()) {
            let agrees = |id| check.replicas.iter().any(|(of, answer)| *of == id && answer.given() == Some(majority));
            let configurations = &self.groups[group].configurations;
            let is_committed = |(index, _): &(&Index, _)| world.invariants[group].has_configuration_at(**index);
            let first = configurations.range(..=check.index).rfind(is_committed).map_or(0, |(index, _)| *index);
            let mut candidates = configurations.range(first..).flat_map(|(_, versions)| versions);
            if !candidates.any(|configuration| is_quorum(configuration, agrees)) {
                return Err(Violation::new(rule, format!("no quorum agrees: {check}")));
            }
        }
        Ok(())
    }

    /// Handles a completed consistency check.
    fn compared(&mut self, world: &mut World, group: usize, tag: u64, check: &ConsistencyCheck) -> Checked {
        self.check_comparison(world, group, check)?;
        match check.result() {
            CheckResult::Agreed => world.coverage.digests_agreed += 1,
            CheckResult::Undecided => world.coverage.digests_undecided += 1,
            // Counted when the check result is reported.
            _ => {}
        }

        let FinalCheck::Asked { tag: last, .. } = self.groups[group].last else { return Ok(()) };
        if tag == last {
            let has_answer = |(id, answer): &(_, DigestAnswer)| {
                let server = server_at(*id);
                *answer != DigestAnswer::Missing
                    || world.servers[server].process.is_none()
                    || world.has_diverged(server, group)
                    || !world.invariants[group].takes_part(server)
            };
            self.groups[group].last = if check.replicas.iter().all(has_answer) {
                FinalCheck::Done(check.result())
            } else {
                FinalCheck::ToAsk
            };
        }
        Ok(())
    }
}

/// Checks that the group can afford the default check that has begun.
fn check_default_request(world: &mut World) -> Checked {
    world.coverage.default_checks += 1;
    if world.profile.digest_time >= Duration::from_millis(100) {
        let what = format!("a digest takes {:?}", world.profile.digest_time);
        return Err(Violation::new("a slow digest never pauses the whole group by default", what));
    }
    Ok(())
}

/// Starts a consistency check and schedules the next one.
pub(crate) fn ask_to_compare(world: &mut World) -> Checked {
    let Some(interval) = world.profile.digest_interval else {
        return Ok(());
    };
    world.queue.after(world.rng.delay(interval), Scheduled::fault(ask_to_compare));
    let group = world.rng.usize(..world.profile.groups);
    let likely = world.leaders[group].filter(|_| world.rng.u8(..8) != 0);
    let server = likely.unwrap_or_else(|| world.rng.usize(..world.profile.servers));
    let timeout = Duration::from_millis(world.rng.u64(1..2_000));
    compare(world, server, group, EndpointRequest::CheckConsistency, timeout).map(drop)
}

fn compare(
    world: &mut World,
    server: usize,
    group: usize,
    request: EndpointRequest,
    timeout: Duration,
) -> Checked<Option<u64>> {
    if !world.is_up(server, group) {
        return Ok(None);
    }
    let tag = world.begin_request(server, group, Request::CheckConsistency);
    world.note(server, Kind::CheckConsistency, [tag, group as u64 + 1]);
    world.ask(server, group, request_id(4, tag), request, Some(timeout))?;
    Ok(Some(tag))
}

/// Corrupts the state of a random replica.
pub(crate) fn corrupt(world: &mut World) {
    let (server, group) = (world.rng.usize(..world.profile.servers), world.rng.usize(..world.profile.groups));
    let process = world.servers[server].process.as_mut().filter(|process| !process.settings.is_witness);
    let host = process.map(|process| &mut process.hosts[group]).filter(|host| !host.executor.applier().is_over());
    let Some(host) = host.filter(|_| world.invariants[group].takes_part(server)) else {
        return world.queue.after(Duration::from_millis(100), Scheduled::fault(corrupt));
    };

    host.state.corrupt(&mut world.rng);
    let applied = host.state.applied;
    world.coverage.states_corrupted += 1;
    world.states[group].is_corrupted = true;
    world.states[group].set_wrong(server, true);
    world.note(server, Kind::Corrupt, [group as u64 + 1, applied]);
}

/// Checks that a consistency check entry is the last entry in its batch.
pub(crate) fn check_digest_entry(server: usize, entries: &[Entry]) -> Checked {
    let Some(at) = entries.iter().position(|entry| entry.kind.ends_batch()) else { return Ok(()) };
    if at + 1 != entries.len() {
        let what = format!("server {server}: entry {} is followed by others", entries[at].index);
        return Err(Violation::new("a digest request or check result is the last entry in its batch", what));
    }
    Ok(())
}

/// After fault injection ends, repeats the consistency check until all replicas respond and agree. The inner
/// result is an error until then.
pub(crate) fn last_comparison(world: &mut World, leader: usize, group: usize) -> Checked<Result<(), String>> {
    if world.profile.digest_interval.is_none() {
        return Ok(Ok(()));
    }

    let settings = &world.profile.settings;
    let is_default = settings.default_consistency_checks && settings.consistency_check_interval.is_none();
    // The interval is one second as long as the digests of all groups take 10 ms together.
    if is_default && world.profile.digest_time * world.profile.groups as u32 <= Duration::from_millis(10) {
        let digests = &mut world.extensions[DIGESTS].groups[group];
        let is_first = digests.awaited.is_none();
        let awaited = *digests.awaited.get_or_insert(digests.last_command[leader]);
        let is_checked = digests.checked >= awaited;
        world.coverage.default_checks_awaited += u64::from(is_first);

        // A leader does not time its own digest while it has a follower, even one that is down.
        if !is_checked && world.status_of(leader, group).is_some_and(|status| has_timed_digest(world, &status)) {
            return Ok(Err(format!("group {group}: no default check has covered entry {awaited}")));
        }
    }

    // A witness has no digest.
    let needs_witness = world
        .configuration_of(leader, group)
        .is_some_and(|configuration| !witnesses::need_no_witness(world, group, &configuration));
    match world.extensions[DIGESTS].groups[group].last {
        FinalCheck::Done(CheckResult::Agreed) => return Ok(Ok(())),

        FinalCheck::Done(CheckResult::Undecided) if needs_witness => return Ok(Ok(())),
        FinalCheck::Asked { tag, server, epoch }
            if world.history.is_open(tag) && world.servers[server].epoch == epoch => {}
        last => {
            // A consistency check that waits for a dead member needs a stable leader for its entire timeout.
            let was_interrupted = matches!(last, FinalCheck::Asked { .. }) && world.network.profile.slow_permille > 0;
            if world.exemptions.grant(Exemption::VerySlowLinks, was_interrupted) {
                world.network.profile.slow_permille = 0;
            }

            let epoch = world.servers[leader].epoch;
            // Record the tag first, because the check may complete immediately.
            let tag = world.history.next_tag();
            world.extensions[DIGESTS].groups[group].last = FinalCheck::Asked { tag, server: leader, epoch };
            let request = if last == FinalCheck::Done(CheckResult::Split) {
                world.coverage.replicas_kept += 1;
                EndpointRequest::KeepReplica { keep: world.id_of(leader) }
            } else {
                EndpointRequest::CheckConsistency
            };
            if compare(world, leader, group, request, LAST_COMPARISON_TIMEOUT)?.is_none() {
                world.extensions[DIGESTS].groups[group].last = FinalCheck::ToAsk;
            }
        }
    }
    Ok(Err(format!("group {group}: the final consistency check has not completed yet")))
}

/// Whether a backup must not contain this state, because the group is checked and no majority had the state.
pub(crate) fn rules_out(world: &World, group: usize, state: &State) -> bool {
    let settings = &world.profile.settings;
    let is_affordable = settings.default_consistency_checks && world.profile.digest_time < Duration::from_millis(100);
    let majority = world.extensions[DIGESTS].groups[group].majorities.get(&state.applied);
    (settings.consistency_check_interval.is_some() || is_affordable) && majority != Some(&state.digest().into())
}

/// Whether a server reports that the replicas differ without a majority, in which case a backup must fail.
pub(crate) fn is_split(world: &World, group: usize) -> bool {
    let mut checks = (0..world.profile.servers).filter_map(|server| world.status_of(server, group)?.consistency_check);
    checks.any(|check| check.result() == CheckResult::Split)
}

/// Whether a leader knows what its digest costs, or has a follower that can find out.
fn has_timed_digest(world: &World, status: &GroupStatus) -> bool {
    let can_time =
        |(id, durable): &(ServerId, Index)| !world.is_witness(server_at(*id)) && *durable == status.last_index;
    status.automatic_checks.is_some() || status.followers.iter().any(can_time)
}

/// Whether a diverged replica is waiting for a snapshot that no voter can provide.
pub(crate) fn lacks_state_to_copy(world: &World, group: usize) -> bool {
    let statuses = || (0..world.profile.servers).filter_map(|server| Some((server, world.status_of(server, group)?)));
    let waiting = statuses().find(|(_, status)| status.divergence.is_some() && status.stopped.is_none());
    let Some(configuration) = waiting.and_then(|(_, status)| status.configuration) else { return false };

    let has_source = statuses().any(|(server, status)| {
        let is_full_voter = configuration.is_voter(world.id_of(server)) && !world.is_witness(server);
        // A diverged replica does not send snapshots, so it cannot repair the log of the voter that it depends on.
        let blocked_at = world.endpoint(server).and_then(|endpoint| endpoint.observe_damage(group_id(group))?.1);
        let has_state = status.divergence.is_none() && blocked_at.is_none();
        is_full_voter && world.invariants[group].takes_part(server) && has_state
    });
    world.exemptions.grant(Exemption::NoStateToCopy, !has_source)
}
