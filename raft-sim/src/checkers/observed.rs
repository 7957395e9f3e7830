//! Checks an endpoint's observed state and outgoing messages against the record and the synced contents of its disk.

use std::sync::Arc;

use raft_proto::endpoint::{Endpoint, Event, LocalReads, LocalServer, Observed, RequestId, Role, StartMode};
use raft_proto::memory_disk::SyncedFiles;
use raft_proto::types::{AppendOutcome, Configuration, FIRST_INDEX, Format, GroupId, Index, Message, Priority, Time};

use super::history::{Ended, Request};
use super::invariants::{EntryId, Seen, at as server_at};
use super::violation::Violation;
use crate::checkers::witnesses;
use crate::cluster::clients::FORWARDED;
use crate::cluster::extensions::{Notice, Output};
use crate::cluster::request_ids::{origin_of, tag_of};
use crate::cluster::{Checked, World, group_at, group_id, server_id};
use crate::exemptions::Exemption;
use crate::faults::damage;
use crate::faults::moments::Moment;
use crate::run::features::Feature;
use crate::run::trace::Kind;
use crate::scenarios::upgrades::ALL_ABILITIES;

/// The stage of a membership change that a leader has just reached.
fn moment_of(
    view: &Observed,
    before: Option<&Observed>,
    configurations: &[(Index, Arc<Configuration>)],
    is_configured: bool,
) -> Option<Moment> {
    let committed_before = before.filter(|_| view.role == Role::Leader)?.commit;
    // A single step may both commit a joint configuration and append its successor.
    let newly_committed =
        |(index, _): &&(Index, Arc<Configuration>)| committed_before < *index && *index <= view.commit;
    let committed = configurations.iter().find(newly_committed);
    let is_committed = committed.is_some();
    let (_, configuration) = committed.or(configurations.last())?;
    let is_new = is_configured && before.is_some_and(|before| before.role == Role::Leader);

    Some(match (is_committed, configuration.is_joint(), configuration.change.is_some()) {
        (true, true, _) => Moment::JointCommitted,
        (true, false, true) => Moment::BegunCommitted,
        (true, false, false) => Moment::TargetCommitted,
        (false, ..) if !is_new => return None,
        (false, true, _) => Moment::Joint,
        (false, false, true) => Moment::ChangeBegun,
        (false, false, false) => Moment::Target,
    })
}

/// Publishes the local reads of the groups that have changed, as the event loop does, and checks that no other group
/// has lost a permission that is still published.
fn check_local_reads(world: &mut World, server: usize, changed: &[GroupId]) -> Checked {
    let Some(process) = &mut world.servers[server].process else { return Ok(()) };
    if world.profile.features.has(Feature::ManyGroups) {
        return Ok(());
    }

    for (group, published) in process.local_reads.iter_mut().enumerate() {
        let current = process.endpoint.local_reads(group_id(group));
        let is_covered = match (*published, current) {
            (LocalReads::Closed, _) | (LocalReads::Applied, LocalReads::Applied | LocalReads::Leased(_)) => true,
            (LocalReads::Leased(old), LocalReads::Leased(new)) => {
                old.read_index == new.read_index && old.until <= new.until
            }
            _ => false,
        };
        if changed.contains(&group_id(group)) {
            *published = current;
        } else if !is_covered {
            let what = format!("server {server}, group {group}: {published:?} is published, but {current:?} holds");
            return Err(Violation::new("callers answer only the barriers that the endpoint would", what));
        }
    }
    Ok(())
}

/// Checks a server's groups after an iteration. In runs with hundreds of groups, only those that the iteration
/// touched are checked.
pub(crate) fn check_observed(world: &mut World, server: usize, was_ready: bool) -> Checked {
    let mut changed = Vec::new();
    if let Some(process) = &mut world.servers[server].process {
        process.endpoint.take_changed(&mut changed);
    }
    let mut changed = Vec::from_iter(changed.into_iter().map(|(id, _)| id));
    check_local_reads(world, server, &changed)?;
    if !world.profile.features.has(Feature::ManyGroups) || !was_ready {
        changed = (0..world.profile.groups).map(group_id).collect();
    }

    for group in changed.iter().copied().map(group_at) {
        let Some(process) = &world.servers[server].process else { return Ok(()) };
        if !process.started[group] && !process.settings.is_witness {
            continue;
        }
        let Some(view) = process.endpoint.observe(group_id(group)) else { continue };

        let is_newly_ready = process.is_ready && !was_ready;
        let before = world.invariants[group].view(server);
        let endpoint = &process.endpoint;
        let entry = |index| endpoint.observe_entry(group_id(group), index);
        let configurations = endpoint.observe_configurations(group_id(group));
        let mut changed = world.invariants[group].observe(server, &view, configurations, &entry, &mut world.history)?;

        let moment = moment_of(&view, before.as_ref(), configurations, changed.configured);
        let is_joint = configurations.last().is_some_and(|(_, configuration)| configuration.is_joint());
        let is_writing_a_snapshot = process.hosts[group].source.is_some();
        let is_restoring = process.hosts[group].is_restoring();
        let is_bound = before.is_none() && endpoint.observe_promise(group_id(group), process.clock(world.queue.now()));
        let was_unseen = before.is_none() && process.is_ready;
        if is_newly_ready || was_unseen {
            changed.bootstrapped |= world.invariants[group].ready(server)?;
        }

        world.exemptions.grant(Exemption::MemoryForEachLeader, world.invariants[group].exceeds_one_leader(&view));
        world.coverage.elections_won += u64::from(changed.elected);
        world.coverage.witnesses_elected += u64::from(changed.elected && world.is_witness(server));
        world.coverage.truncations += u64::from(changed.truncated);
        world.coverage.changes_joint += changed.joint;
        world.coverage.changes_undone += u64::from(changed.undone);
        world.coverage.joint_changes_undone += u64::from(changed.joint_undone);
        world.coverage.elections_in_joint += u64::from(changed.elected && is_joint);
        world.coverage.truncations_while_a_snapshot_is_written += u64::from(changed.truncated && is_writing_a_snapshot);
        world.coverage.truncations_while_restoring += u64::from(changed.truncated && is_restoring);
        world.coverage.starts_bound_by_a_promise += u64::from(is_bound);

        if changed.truncated {
            world.notify(server, &Notice::Moment { group, moment: Moment::Truncated });
        }
        if let Some(moment) = moment {
            world.notify(server, &Notice::Moment { group, moment });
        }

        world.coverage.entries_committed += changed.committed;
        if changed.elected {
            world.leaders[group] = Some(server);
        }
        if changed.bootstrapped {
            bootstrapped(world, server, group);
        }

        let is_progress = before.is_none_or(|before| {
            (before.commit, before.durable, before.last) != (view.commit, view.durable, view.last)
        });
        if is_progress {
            let numbers = [group as u64 + 1, view.commit, view.durable, view.last.index, view.last.term];
            world.note(server, Kind::Progress, numbers);
        }
    }

    let Some(process) = &mut world.servers[server].process else { return Ok(()) };
    let suspicions = process.endpoint.observe_suspicions();
    world.coverage.suspicions += suspicions - std::mem::replace(&mut process.suspicions, suspicions);

    let forwards = process.endpoint.observe_forwards();
    let before = std::mem::replace(&mut process.forwards, forwards);
    world.coverage.forwards_refused += forwards.refused - before.refused;
    world.coverage.forwards_broken += forwards.broken - before.broken;
    world.coverage.forwards_late += forwards.late - before.late;
    world.coverage.forwarded_reads += forwards.reads - before.reads;

    let rare = process.endpoint.observe_rare();
    let before = std::mem::replace(&mut process.rare, rare);
    world.coverage.torn_tails += rare.torn_tails - before.torn_tails;
    world.coverage.tables_repaired += rare.tables_repaired - before.tables_repaired;
    world.coverage.entries_repaired += rare.entries_repaired - before.entries_repaired;
    world.coverage.logs_repaired += rare.logs_repaired - before.logs_repaired;
    world.coverage.snapshots_for_repair += rare.snapshots_for_repair - before.snapshots_for_repair;
    let received = rare.snapshots_for_repair - before.snapshots_for_repair;
    if process.settings.is_witness {
        let has_checks = process.settings.consistency_check_interval.is_some();
        world.coverage.snapshots_for_witnesses += received;
        world.coverage.witness_outages_with_checks += if has_checks { received } else { 0 };
    }
    world.coverage.snapshots_damaged += rare.snapshots_damaged - before.snapshots_damaged;
    world.coverage.quiesces += rare.quiesces - before.quiesces;
    world.coverage.leaders_balanced += rare.leaders_balanced - before.leaders_balanced;
    world.coverage.not_admitted += rare.not_admitted - before.not_admitted;
    world.coverage.health_transfers += rare.health_transfers - before.health_transfers;
    world.coverage.relocations += rare.relocations - before.relocations;
    world.coverage.snapshots_resumed += rare.snapshots_resumed - before.snapshots_resumed;
    world.coverage.snapshots_kept += rare.snapshots_kept - before.snapshots_kept;
    world.coverage.snapshots_resumed_after_restart +=
        rare.snapshots_resumed_after_restart - before.snapshots_resumed_after_restart;
    world.coverage.snapshots_unwanted += rare.snapshots_unwanted - before.snapshots_unwanted;
    world.coverage.snapshots_overtaken += rare.snapshots_overtaken - before.snapshots_overtaken;
    world.coverage.logs_cut += rare.logs_cut - before.logs_cut;
    world.coverage.messages_refused += rare.messages_refused - before.messages_refused;

    let (longest, all) = process.endpoint.observe_queues();
    let limit = world.profile.settings.connection_bytes + world.profile.long_command_bytes() + (256 << 10);
    if longest > limit || all > limit * 4 * world.profile.servers {
        let what = format!("server {server} has {longest} bytes queued for one connection, {all} for all");
        return Err(Violation::new("queues stay within their budgets", what));
    }
    for group in changed.iter().copied().map(group_at) {
        (0..world.profile.servers).for_each(|other| note_new_lineage(world, other, group));
    }
    world.check(server, &Output::Iteration { groups: &changed })
}

/// Records that a server that a recovery left out has had no data, and has been added to the current lineage.
fn note_new_lineage(world: &mut World, server: usize, group: usize) {
    let is_current = |server: &usize| !world.invariants[group].was_left_behind(*server);
    let lineage = |server| world.status_of(server, group)?.lineage;
    if !is_current(&server)
        && let Some(own) = lineage(server)
        && let Some(leader) = world.leader(group).filter(is_current)
        && lineage(leader) == Some(own)
        && world.configuration_of(leader, group).is_some_and(|it| it.member(world.id_of(server)).is_some())
    {
        world.invariants[group].is_new(server);
    }
}

/// Called once a majority has the bootstrap entry on disk. A server whose identity differs from the one in that
/// entry can never participate.
fn bootstrapped(world: &mut World, server: usize, group: usize) {
    world.coverage.seeds_bootstrapped += u64::from(group == 0);
    let Some(configuration) = world.configuration_of(server, group) else { return };
    for other in 0..world.profile.servers {
        let identity = world.servers[other].identity;
        let named = configuration.member(server_id(other)).map(|member| member.identity);
        if named.is_some() && named != identity {
            world.invariants[group].not_named(other);
        }
    }
}

/// Checks a message before it is sent: the votes and terms in it must be on the sender's disk.
pub(crate) fn check_message(world: &mut World, server: usize, to: usize, group: usize, message: &Message) -> Checked {
    trace_message(world, server, to, group, message);
    world.check(server, &Output::Message { group, message })?;

    let (mut is_vote, mut through) = (None, None);
    match *message {
        Message::Vote { term, .. } => {
            world.invariants[group].votes(server, term, server)?;
            is_vote = Some((term, server));
        }
        Message::VoteReply { term, granted: true, .. } => {
            world.invariants[group].votes(server, term, to)?;
            is_vote = Some((term, to));
        }
        Message::AppendReply { term, outcome, .. } => {
            world.invariants[group].speaks(server, term)?;
            if let AppendOutcome::Matched { through: index } = outcome {
                through = (world.rng.u8(..32) == 0).then_some(index);
            }
        }
        Message::Append { term, .. } | Message::Heartbeat { term, .. } | Message::HeartbeatReply { term, .. } => {
            world.invariants[group].speaks(server, term)?;
        }
        Message::LogStart { term, ref start, .. } => {
            world.invariants[group].speaks(server, term)?;
            witnesses::check_log_start(world, server, group, start.position.index)?;
        }
        Message::TimeoutNow { term } => {
            world.invariants[group].speaks(server, term)?;
            count_transfer(world, server, group);
            world.notify(server, &Notice::Moment { group, moment: Moment::Transferring });
        }
        Message::PreVote { .. }
        | Message::PreVoteReply { .. }
        | Message::VoteReply { granted: false, .. }
        | Message::Removed { .. } => {}
    }

    let has_entries = matches!(message, Message::Append { entries, .. } if !entries.is_empty());
    world.coverage.entries_for_witnesses += u64::from(has_entries && world.is_witness(to));

    let term = message.term().unwrap_or(0);
    if is_vote.is_none() && through.is_none() && term <= world.servers[server].synced_terms[group] {
        return Ok(());
    }
    // Only sample this check, because it reads the entire log of all groups.
    if world.profile.features.has(Feature::ManyGroups) && world.rng.usize(..world.profile.groups) > 0 {
        return Ok(());
    }
    check_synced(world, server, group, term, is_vote, through)
}

/// Counts leadership transfers that no operator requested.
fn count_transfer(world: &mut World, server: usize, group: usize) {
    let Some(configuration) = world.configuration_of(server, group) else { return };
    match configuration.member(world.id_of(server)) {
        Some(member) if configuration.is_voter(member.id) => {
            world.coverage.transfers_by_last_priority += u64::from(member.priority == Priority::LAST);
        }
        _ => world.coverage.transfers_by_removed_leaders += 1,
    }
}

/// Checks a message against only the synced data, which is what the server would recover if power failed now.
fn check_synced(
    world: &mut World,
    server: usize,
    group: usize,
    term: u64,
    vote: Option<(u64, usize)>,
    through: Option<Index>,
) -> Checked {
    let rule = "votes, terms and acknowledgments are backed by synced data (Figure 2)";
    let broken = |what: String| Err(Violation::new(rule, format!("server {server}: {what}")));

    let mut files = SyncedFiles(&world.servers[server].disk);
    let mut settings = world.profile.settings.clone();
    (settings.is_witness, settings.newest_format) = (world.is_witness(server), Format::TRIAL);
    let mut endpoint = match Endpoint::open(
        settings,
        LocalServer { id: world.id_of(server), ..World::me(server) },
        &mut files,
        [7; 32],
    ) {
        Ok(endpoint) => endpoint,
        Err(error) if damage::is_rightly_refused(world, server, &error) => return Ok(()),
        Err(error) => return broken(format!("cannot open its synced data: {error}")),
    };

    if world.is_witness(server) {
        endpoint.flush(Time(0));
    } else {
        endpoint.handle(
            Time(0),
            Event::StartGroup {
                group: group_id(group),
                mode: StartMode::Restart,
                applied: 0,
                abilities: ALL_ABILITIES,
            },
        );
    }

    let Some(view) = endpoint.observe(group_id(group)) else {
        return broken(format!("it sent term {term}, but the group is missing from its synced data"));
    };
    if view.term < term {
        return broken(format!("it sent term {term}, but its synced data has term {}", view.term));
    }
    world.servers[server].synced_terms[group] = view.term;
    world.coverage.votes_checked += 1;

    if let Some((term, candidate)) = vote
        && view.term == term
        && !world.invariants[group].waits_for_harm
        && view.vote.map(server_at) != Some(candidate)
    {
        return broken(format!("it voted for {candidate} in term {term}, but its synced data has {:?}", view.vote));
    }

    let Some(through) = through else { return Ok(()) };
    world.coverage.acknowledgements_checked += 1;
    for index in [through, 1 + world.rng.u64(..through.max(1))] {
        if index <= view.base.index || index <= FIRST_INDEX {
            continue;
        }
        let synced = endpoint.observe_entry(group_id(group), index);
        let present = world.invariants[group].entry(server, index);
        let is_other = |synced: Seen, present: EntryId| {
            synced.0 != present.term || synced.1.is_some_and(|synced| synced != present.entry)
        };
        if synced.is_none_or(|synced| present.is_some_and(|present| is_other(synced, present))) {
            return broken(format!(
                "it acknowledged {through} and has {present:?} at {index}, but its synced data has {synced:?}"
            ));
        }
    }
    Ok(())
}

fn trace_message(world: &mut World, server: usize, to: usize, group: usize, message: &Message) {
    let (to, group) = (to as u64 + 1, group as u64 + 1);
    match *message {
        Message::PreVote { campaign_term, last } => {
            world.note(server, Kind::PreVote, [to, group, campaign_term, last.index, last.term]);
        }
        Message::PreVoteReply { term, campaign_term, granted } => {
            world.note(server, Kind::PreVoteReply, [to, group, term, campaign_term, u64::from(granted)]);
        }
        Message::Vote { term, last, is_transfer } => {
            let numbers = [to, group, term, last.index, last.term, u64::from(is_transfer)];
            world.note(server, Kind::Vote, numbers);
        }
        Message::VoteReply { term, granted, .. } => {
            world.note(server, Kind::VoteReply, [to, group, term, u64::from(granted)]);
        }
        Message::Append { term, number, previous, commit, ref entries } => {
            world.note(server, Kind::Append, [to, group, term, number, previous.index]);
            let last_term = entries.last().map_or(0, |entry| entry.term);
            world.note(server, Kind::AppendMore, [previous.term, commit, entries.len() as u64, last_term]);
        }
        Message::AppendReply { term, number, outcome: AppendOutcome::Matched { through } } => {
            world.note(server, Kind::Matched, [to, group, term, number, through]);
        }
        Message::AppendReply { term, number, outcome: AppendOutcome::Conflict { previous, hint, last } } => {
            world.note(server, Kind::Conflict, [to, group, term, number, previous]);
            world.note(server, Kind::ConflictMore, [hint.index, hint.term, last]);
        }
        Message::Heartbeat { term, round, commit, .. } => {
            world.note(server, Kind::Heartbeat, [to, group, term, round, commit]);
        }
        Message::HeartbeatReply { term, round, promise, .. } => {
            let promise = promise.as_micros() as u64;
            world.note(server, Kind::HeartbeatReply, [to, group, term, round, promise]);
        }
        Message::LogStart { term, number, ref start } => {
            world.note(server, Kind::LogStart, [to, group, term, number, start.position.index]);
        }
        Message::TimeoutNow { term } => world.note(server, Kind::TimeoutNow, [to, group, term]),
        Message::Removed { index } => world.note(server, Kind::Removed, [to, group, index]),
    }
}

/// Updates the coverage counter for a request's outcome.
pub(crate) fn count_outcome(world: &mut World, request_id: RequestId, ended: Ended) {
    let Some(request) = world.history.request(tag_of(request_id)) else { return };
    let coverage = &mut world.coverage;
    let is_applied = matches!(ended, Ended::Applied(_));
    coverage.forwards_applied += u64::from(origin_of(request_id) == FORWARDED && is_applied);
    let count = match (request, ended) {
        (Request::Propose { .. } | Request::InSessionObject | Request::Joins, _) => match ended {
            Ended::Applied(_) => &mut coverage.proposals_applied,
            Ended::NotApplied => &mut coverage.proposals_not_applied,
            Ended::Unknown => &mut coverage.proposals_unknown,
        },
        (Request::ReadLinearizable { .. }, Ended::Applied(_)) => &mut coverage.reads_linearizable,
        (Request::ReadAtLeast { .. }, Ended::Applied(_)) => &mut coverage.reads_at_least,
        (Request::ReadByLease { .. }, Ended::Applied(_)) => &mut coverage.reads_by_lease,
        (Request::ReadLinearizable { .. } | Request::ReadByLease { .. } | Request::ReadAtLeast { .. }, _) => {
            &mut coverage.reads_refused
        }
        (Request::Snapshot, Ended::Applied(_)) => &mut coverage.snapshots_taken,
        (Request::Session | Request::Snapshot | Request::Stop | Request::Delete, _) => return,
        (Request::Change, Ended::Applied(_)) => &mut coverage.changes_done,
        (Request::Change, Ended::NotApplied) => &mut coverage.changes_not_done,
        (Request::Change, Ended::Unknown) => &mut coverage.changes_unknown,
        // Counted by their check results.
        (Request::CheckConsistency, Ended::Applied(_)) => return,
        (Request::CheckConsistency, _) => &mut coverage.digests_unfinished,
        (Request::Transfer, Ended::Applied(_)) => &mut coverage.transfers_done,
        (Request::Transfer, _) => &mut coverage.transfers_not_done,
    };
    *count += 1;
}
