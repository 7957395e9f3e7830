//! Decides whether a group has converged: it has a leader, applies new commands, and all members that participate have
//! the same log and state and no pending requests.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use raft_proto::types::{Configuration, Deadline, Index, Priority, Revision, Role, ServerId, Time};

use crate::checkers::invariants::at as server_at;
use crate::checkers::violation::Violation;
use crate::checkers::witnesses;
use crate::cluster::{Checked, World, group_id};
use crate::exemptions::Exemption;
use crate::faults::{damage, full_disks};
use crate::run::features::Feature;
use crate::scenarios::remedies::REMEDIES;
use crate::scenarios::{abandonment, administration, digests, moves, remedies, volumes};

/// Time limit for a connected majority to elect a leader: ten times the maximum election timeout, plus time to connect.
const LEADER_WITHIN: Duration = Duration::from_secs(8);
/// Time limit for all servers to converge.
const CONVERGED_WITHIN: Duration = Duration::from_secs(30);
/// A server whose disk stays slow may need a snapshot of every group, and gets the time of this many disk operations
/// for each.
const OPERATIONS_PER_SNAPSHOT: u32 = 8;
/// It also gets the time of this many operations for its queued records, which it writes one at a time if the run has
/// given it the lowest limits.
const OPERATIONS_FOR_BACKLOG: u32 = 200;

/// Progress since the start of the current convergence period.
#[derive(Default)]
pub(crate) struct Convergence {
    since: Time,
    /// Each group's last acknowledged command at the time it first had a leader. Acknowledging a later command proves
    /// that the group is making progress.
    proofs: BTreeMap<usize, Revision>,
    /// For each group, the leader and the tag of the last command that was proposed to prove this.
    probes: BTreeMap<usize, (usize, u64)>,
    /// For each group, the entry that its slow servers must reach.
    goals: BTreeMap<usize, Index>,
    /// The number of dials before this period.
    earlier_dials: u64,
    /// For each group, the elapsed time at which a leader was last seen.
    leader_seen: BTreeMap<usize, Duration>,
    /// The groups that have converged, in runs where they need not all do so at the same instant.
    finished: BTreeSet<usize>,
}

impl Convergence {
    /// Starts a period within which all servers must converge.
    pub(crate) fn new(world: &World) -> Self {
        Self { since: world.queue.now(), earlier_dials: world.network.dials, ..Self::default() }
    }

    /// The groups that are known to apply commands.
    pub(crate) fn working_groups(&self) -> Vec<usize> {
        self.proofs.keys().copied().collect()
    }

    /// Returns whether all groups have converged. Fails if they are out of time.
    pub(crate) fn check(&mut self, world: &mut World) -> Checked<bool> {
        let (since, dials) = (self.since, world.network.dials - self.earlier_dials);
        let passed = world.queue.now().since(since);
        // A running peer is either connected, or rejects the connection and is rarely redialed. Servers that keep
        // dialing each other indicate a bug.
        let pairs = world.profile.servers * world.profile.servers;
        let max_dials = pairs as u64 * (20 + passed.as_millis() as u64 / 20);
        if dials > max_dials {
            let what = format!("{dials} dials in {passed:?}");
            return Err(Violation::new("after faults end, connections stabilize", what));
        }

        full_disks::enlarge_exhausted_disks(world, passed);
        if passed > remedies::WAIT {
            moves::discard_from_full_disks(world)?;
        }
        // With drifting clocks, each active group appends a wall time correction every few seconds. Among hundreds of
        // groups, some correction is always in flight.
        let is_never_idle =
            world.profile.features.has(Feature::ManyGroups) && world.profile.features.has(Feature::Drift);

        let mut missing = None;
        for group in 0..world.profile.groups {
            // The operator may have restarted all servers for an earlier group.
            if self.since != since || self.finished.contains(&group) {
                continue;
            }

            let converged = self.converged(world, group, passed)?;
            match converged.and_then(|()| world.extensions.iter().try_for_each(|it| it.converged(world, group))) {
                Ok(()) => self.finished.extend(is_never_idle.then_some(group)),
                Err(why) => _ = missing.get_or_insert(why),
            }
        }

        let Some(missing) = missing else { return Ok(true) };

        // A group that cannot bootstrap is exempted only at the time limit, and a slow stream may depose a leader at
        // just that moment.
        let is_not_bootstrapped = world.invariants[..world.profile.groups].iter().any(|group| !group.is_bootstrapped());
        let for_bootstrap = if is_not_bootstrapped { LEADER_WITHIN } else { Duration::ZERO };
        let disk_latency = world.servers.iter().map(|server| server.extra_disk_latency).max().unwrap_or_default();
        let operations = OPERATIONS_FOR_BACKLOG + OPERATIONS_PER_SNAPSHOT * (world.profile.groups as u32 - 1);
        if passed > CONVERGED_WITHIN + for_bootstrap + disk_latency * operations {
            return Err(Violation::new("after faults end, all servers converge in bounded time", missing));
        }
        Ok(false)
    }

    /// Proposes a command, unless this leader is still working on the previous one. Commands that arrive at a fixed
    /// rate would pile up on a slow server.
    fn probe(&mut self, world: &mut World, leader: usize, group: usize) -> Checked {
        let is_pending = self.probes.get(&group).is_some_and(|&(at, tag)| at == leader && world.history.is_open(tag));
        if is_pending || !world.is_up(leader, group) {
            return Ok(());
        }

        self.probes.insert(group, (leader, world.history.next_tag()));
        world.propose(leader, group, 1)
    }

    /// If the bootstrap of `group` is stuck, abandons that of every group that is, and starts a new period. Returns
    /// whether it did.
    fn abandon_all(
        &mut self,
        world: &mut World,
        group: usize,
        exemption: Exemption,
        is_stuck: &dyn Fn(&World, usize) -> bool,
    ) -> Checked<bool> {
        if !world.exemptions.grant(exemption, is_stuck(world, group)) || !abandonment::abandon(world, group)? {
            return Ok(false);
        }
        for other in (0..world.profile.groups).filter(|&other| other != group) {
            if is_stuck(world, other) {
                abandonment::abandon(world, other)?;
            }
        }
        *self = Self::new(world);
        Ok(true)
    }

    /// Checks whether a group has converged, and returns the reason if not. Proposes a command until one is applied.
    fn converged(&mut self, world: &mut World, group: usize, passed: Duration) -> Checked<Result<(), String>> {
        let takes_part: Vec<usize> =
            (0..world.profile.servers).filter(|&server| world.invariants[group].takes_part(server)).collect();
        if let Some(is_deleted) = administration::is_deleted_everywhere(world, group) {
            if is_deleted.is_err() && passed > remedies::WAIT {
                abandonment::confirm_deletion(world, group)?;
                if volumes::replace_left_out(world, group) {
                    *self = Self::new(world);
                }
            }
            return Ok(is_deleted);
        }
        if remedies::rebuild_diverged(world, group) {
            return Ok(Err(format!("group {group}: a diverged replica is restarting")));
        }
        let is_torn = |world: &World, group| volumes::is_bootstrap_torn(world, group, passed);
        if self.abandon_all(world, group, Exemption::CoordinatorLostWhileBootstrapping, &is_torn)? {
            return Ok(Err(format!("group {group} is being bootstrapped again")));
        }
        if world.extensions[REMEDIES].lost.contains(&group) {
            return Ok(Ok(()));
        }
        if passed > remedies::WAIT && digests::lacks_state_to_copy(world, group) {
            return Ok(Ok(()));
        }

        if !world.invariants[group].is_bootstrapped() {
            // A server that was wiped after another group bootstrapped with it is rejected by all its peers, so its
            // remaining groups cannot bootstrap with this member list. The operator gives them up.
            let has_rejected = (0..world.profile.servers).any(|server| is_out_of_any_group(world, server));
            let (has_fixed_ids, is_late) = (!world.profile.has_names(), passed > CONVERGED_WITHIN);
            if world.exemptions.grant(Exemption::WipedWhileBootstrapping, has_fixed_ids && has_rejected && is_late) {
                abandonment::abandon(world, group)?;
                world.extensions[REMEDIES].lost.insert(group);
                return Ok(Ok(()));
            }

            let is_stuck = |world: &World, group: usize| {
                // Wipes can leave two versions of the bootstrap entry, each on a minority.
                let invariants = &world.invariants[group];
                let is_split = invariants.first_entries() > 1 && world.coverage.wipes_while_bootstrapping > 0;
                let is_hopeless = is_split && is_late || abandonment::lacks_its_directories(world, group);
                has_fixed_ids && passed > remedies::WAIT && !invariants.is_bootstrapped() && is_hopeless
            };
            self.abandon_all(world, group, Exemption::WipedWhileBootstrapping, &is_stuck)?;
            return Ok(Err(format!("group {group} is not bootstrapped")));
        }

        let Some(leader) = world.leader(group) else {
            // A slow stream can depose a leader at any time, so each election gets the same time limit as the first.
            let seen = self.leader_seen.get(&group).copied().unwrap_or_default();
            if passed > seen + LEADER_WITHIN {
                let what = format!("group {group} has had no leader for {:?}", passed - seen);
                return Err(Violation::new("a connected majority has a leader within ten election timeouts", what));
            }
            if passed > seen + remedies::WAIT && remedies::recover_if_stuck(world, group)? {
                *self = Self::new(world);
            }
            return Ok(Err(format!("group {group} has no leader")));
        };
        self.leader_seen.insert(group, passed);

        let configuration = match stable_configuration(world, group, leader) {
            Ok(configuration) => configuration,
            Err(why) => return Ok(Err(why)),
        };
        if remedies::replace_refused(world, leader, group, &configuration)? {
            return Ok(Err(format!("group {group} has a member that does not start")));
        }
        if volumes::replace_left_out(world, group) {
            *self = Self::new(world);
            return Ok(Err(format!("group {group}: a server that the recovery left out is being replaced")));
        }
        if let Err(why) = volumes::are_all_placed(world, group, &configuration) {
            return Ok(Err(why));
        }

        let takes_part: Vec<usize> = (takes_part.into_iter())
            .filter(|&server| configuration.member(world.id_of(server)).is_some())
            .filter(|&server| !world.exemptions.grant(Exemption::WipedFixedId, is_rejected_after_wipe(world, server)))
            .filter(|&server| !world.exemptions.grant(Exemption::DivergedReplica, world.has_diverged(server, group)))
            .collect();
        if let Some(why) = takes_part.iter().find_map(|&server| damage::unrepaired(world, server, group)) {
            return Ok(Err(why));
        }
        if let Some(preferred) = preferred(world, leader, group) {
            return Ok(Err(format!("group {group}: the leader is server {leader} instead of {preferred}")));
        }

        let acknowledged = world.history.acknowledged(group);
        if acknowledged <= *self.proofs.entry(group).or_insert(acknowledged) {
            self.probe(world, leader, group)?;
            return Ok(Err(format!("group {group} has not applied a new command")));
        }

        if let Err(why) = digests::last_comparison(world, leader, group)? {
            return Ok(Err(why));
        }
        let deadline = world.servers[leader].process.as_ref().map(|it| it.hosts[group].state.timers.deadline());
        if deadline != Some(Deadline::NEVER) {
            return Ok(Err(format!("group {group} still has a pending timer: {deadline:?}")));
        }

        let (last, digest) = world.state(leader, group);
        // Until it has restored the first snapshot, a leader that offered existing data differs from the other servers.
        if world.invariants[group].view(leader).is_some_and(|view| last < view.base.index) {
            return Ok(Err(format!("group {group}: the leader has not restored its snapshot")));
        }

        let goal = *self.goals.entry(group).or_insert(last);
        for &server in &takes_part {
            if world.is_witness(server) {
                let may_keep = !witnesses::need_no_witness(world, group, &configuration);
                let Err(why) = witnesses::witness_converged(world, server, group, last, may_keep) else { continue };
                let follows = passed > CONVERGED_WITHIN && witnesses::follows_slow_voter(world, server, group, goal);
                if world.exemptions.grant(Exemption::WitnessOfSlowVoter, follows) {
                    continue;
                }
                return Ok(Err(why));
            }

            let (applied, other) = world.state(server, group);
            let view = world.invariants[group].view(server);
            let is_equal = view.is_some_and(|view| view.last.index == last && view.commit == last) && applied == last;
            // Periodic entries keep a server that stays slow from ever reaching the end of the log. It must instead
            // reach the command that proved the group to be working. Its state is still checked at every entry.
            if !(is_equal || world.is_slow(server) && applied >= goal) {
                return Ok(Err(format!("group {group}: server {server} is at {applied} of {last}: {view:?}")));
            }
            if is_equal && digest != other {
                let what = format!("servers {leader} and {server} differ at {applied}");
                return Err(Violation::new("equal logs produce equal states", what));
            }

            let epoch = world.servers[server].epoch;
            // Only members must respond. A request to a removed server can stay pending forever.
            if let Some(open) = world.history.first_open(server, epoch, Some(group)) {
                return Ok(Err(format!("{open:?} at server {server} is still pending")));
            }
        }
        Ok(Ok(()))
    }
}

/// Whether some group has bootstrapped with another data directory under this server's ID.
fn is_out_of_any_group(world: &World, server: usize) -> bool {
    world.invariants.iter().any(|group| group.is_bootstrapped() && !group.takes_part(server))
}

/// Whether the peers reject a wiped server because one group knows its old directory. They reject its connections, so
/// it also misses the groups that have bootstrapped with its new directory.
pub(crate) fn is_rejected_after_wipe(world: &World, server: usize) -> bool {
    !world.profile.has_names() && world.servers[server].was_wiped && is_out_of_any_group(world, server)
}

/// The group's configuration, provided that no change is in progress and every removed server knows that it
/// was removed.
pub(crate) fn stable_configuration(world: &World, group: usize, leader: usize) -> Result<Arc<Configuration>, String> {
    let status = |server: usize| world.status_of(server, group);
    let of_leader = status(leader).ok_or_else(|| format!("server {leader} is down"))?;
    let configuration = of_leader.configuration.ok_or_else(|| format!("group {group} is not bootstrapped"))?;
    if configuration.change.is_some() || of_leader.transferring_to.is_some() {
        return Err(format!("group {group}: a change is in progress"));
    }

    for server in 0..world.profile.servers {
        let id = world.id_of(server);
        let Some(status) = status(server).filter(|_| configuration.member(id).is_none()) else {
            continue;
        };

        // A removed server learns of its removal only from members, and it contacts only voters. If none of the
        // voters it knows is still a member, it keeps asking forever.
        let is_member = |id: ServerId| configuration.member(id).is_some();
        let Some(own) = status.configuration.filter(|own| own.member(id).is_some()) else {
            continue;
        };
        // A learner whose addition was never committed has not been removed, and can still be added.
        // The same goes for a named server that was replaced, once it reports that it is waiting for that.
        let is_waiting = world.profile.has_names() && status.role == Role::Bootstrapping;
        let was_member = (own.is_voter(id) && !is_waiting) || configuration.removed.contains(&id);
        // So does a server whose return was never committed.
        let added_at = world.endpoint(server).and_then(|it| it.observe_configurations(group_id(group)).last());
        let is_added = added_at.is_some_and(|(index, _)| world.invariants[group].has_committed(id, *index));
        let is_returning =
            world.profile.features.has(Feature::Moves) && (status.role == Role::Bootstrapping || !is_added);
        let is_unaware =
            was_member && !is_returning && world.invariants[group].takes_part(server) && status.removed.is_none();
        let can_learn = own.voters().any(is_member);
        if is_unaware
            && !world.exemptions.grant(Exemption::RemovedUnawares, !can_learn)
            && !world.exemptions.grant(Exemption::DivergedReplica, world.has_diverged(server, group))
        {
            return Err(format!("group {group}: server {server} does not know that it was removed"));
        }
    }
    Ok(configuration)
}

/// A higher-priority voter to which the leader must transfer leadership. A slow voter is not entitled to it.
pub(crate) fn preferred(world: &World, leader: usize, group: usize) -> Option<usize> {
    let configuration = world.configuration_of(leader, group)?;
    let priority = |id| configuration.member(id).filter(|it| !it.is_witness).map_or(Priority::LAST, |it| it.priority);
    let higher = configuration.voters().filter(|&id| priority(id) > priority(world.id_of(leader)));
    let runs = |&server: &usize| world.invariants[group].takes_part(server) && !world.has_diverged(server, group);
    higher
        .map(server_at)
        .filter(runs)
        .find(|&server| !world.is_slow(server))
        .filter(|_| world.profile.settings.return_leadership_after.is_some())
}
