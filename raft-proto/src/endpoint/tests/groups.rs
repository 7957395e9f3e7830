//! Tests for servers with many groups. An idle group should cost only one row in a heartbeat frame.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Cluster, GROUP, bootstrap, transfer_to};
use crate::endpoint::Role;
use crate::types::{GroupId, Message, NewEntry, Time};

/// Creates three servers with `groups` idle groups that do not quiesce, so heartbeats are their only work.
fn idle_groups(groups: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(3, groups, |_, settings| settings.many_groups = usize::MAX);
    cluster.advance(2_000);
    cluster.sent_frames.clear();
    cluster
}

pub(super) fn led_by(cluster: &Cluster, id: u64) -> BTreeSet<GroupId> {
    let leads = |group: &GroupId| cluster.leader_of(*group) == Some(id);
    cluster.group_ids().into_iter().filter(leads).collect()
}

fn is_heartbeat(message: &Message) -> bool {
    matches!(message, Message::Heartbeat { .. })
}

#[test]
fn all_groups_share_one_heartbeat_frame_per_peer() {
    let mut cluster = idle_groups(60);
    cluster.advance(1_000);

    for from in 1..=3 {
        let led = led_by(&cluster, from);
        for to in (1..=3).filter(|&to| to != from) {
            let sent_frames = cluster.sent_frames.iter().filter(|frame| (frame.from, frame.to) == (from, to));
            let (beats, answers): (Vec<_>, Vec<_>) =
                sent_frames.map(|frame| &frame.messages).partition(|all| is_heartbeat(&all[0].1));

            // One second spans ten heartbeat intervals.
            assert_eq!(beats.len(), if led.is_empty() { 0 } else { 10 }, "{from} to {to}");
            assert!(beats.iter().all(|all| all.iter().map(|(group, _)| *group).collect::<BTreeSet<_>>() == led));
            let followed = led_by(&cluster, to);
            assert!(answers.iter().all(|all| all.iter().all(|(group, _)| followed.contains(group))));
            assert_eq!(answers.len(), if followed.is_empty() { 0 } else { 10 }, "{from} to {to}");
        }
    }
}

#[test]
fn an_idle_follower_costs_nothing_in_an_iteration() {
    let mut cluster = idle_groups(60);
    for id in 1..=3 {
        cluster.endpoint(id).take_changed(&mut Vec::new());
    }
    cluster.advance(1_000);
    for id in 1..=3 {
        let mut changed = Vec::new();
        cluster.endpoint(id).take_changed(&mut changed);
        let visited: BTreeSet<_> = changed.into_iter().map(|(group, _)| group).collect();
        assert_eq!(visited, led_by(&cluster, id), "only the leaders had something to do: heartbeats");
    }
}

#[test]
fn heartbeat_replies_do_not_require_a_flush() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    cluster.advance(1_000);
    cluster.sent_frames.clear();
    for _ in 0..40 {
        cluster.now = cluster.now + Duration::from_millis(5);
        while cluster.deliver_one() {
            assert!(cluster.endpoint(leader).is_settled, "the leader received only heartbeat replies");
        }
    }
    let answers = cluster.sent_frames.iter().filter(|frame| frame.to == leader).count();
    assert_eq!(answers, 4, "two followers answered two heartbeats");
}

#[test]
fn a_follower_does_not_wake_for_a_deadline_that_has_moved() {
    let mut cluster = idle_groups(60);
    let idle = (1..=3).find(|&id| led_by(&cluster, id).is_empty());

    for _ in 0..300 {
        cluster.advance(5);
        let now = cluster.now;
        for id in 1..=3 {
            let endpoint = cluster.endpoint(id);
            assert!(endpoint.groups.timers() <= 60, "each group has at most one timer");
            let is_follower = endpoint.groups.iter().all(|slot| slot.common.role() == Role::Follower);
            if is_follower && idle == Some(id) {
                assert!(
                    endpoint.deadline() > now + Duration::from_millis(190),
                    "the next deadline is an election timeout after the last heartbeat"
                );
            } else {
                // The next heartbeat is due before any election.
                assert_eq!(endpoint.deadline(), now.next_multiple(Duration::from_millis(100)));
            }
        }
    }
}

#[test]
fn a_group_campaigns_in_time_when_its_leader_falls_silent() {
    let mut cluster = idle_groups(20);
    let (leader, follower, other) = cluster.roles();
    let led = led_by(&cluster, leader);
    cluster.held.extend([(leader, follower), (leader, other)]);
    // Wait for twice the maximum election timeout, plus the duration of an election.
    cluster.advance(1_300);
    for group in led {
        let leads =
            |id: u64| cluster.servers[&id].endpoint.observe(group).is_some_and(|state| state.role == Role::Leader);
        assert!(leads(follower) || leads(other), "group {group}");
    }
}

#[test]
fn only_the_stopped_group_ignores_heartbeats() {
    let mut cluster = idle_groups(20);
    let (leader, follower, _) = cluster.roles();
    cluster.stop_group(follower, GROUP);
    cluster.settle();
    cluster.sent_frames.clear();
    cluster.advance(300);

    let answered = |group: GroupId| {
        let answers = cluster.sent_frames.iter().filter(|frame| (frame.from, frame.to) == (follower, leader));
        answers.flat_map(|frame| &frame.messages).any(|(of, _)| *of == group)
    };
    for group in led_by(&cluster, leader) {
        assert_eq!(answered(group), group != GROUP, "group {group}");
    }
}

#[test]
fn a_server_answers_only_for_the_groups_that_it_hosts() {
    let mut cluster = Cluster::with_groups(3, 3, |_, _| {});
    let (_, follower, _) = cluster.roles();
    cluster.kill(follower);

    // After the restart, the application starts only two of the three groups.
    cluster.groups = 2;
    cluster.start(follower);
    cluster.advance(2_000);
    cluster.sent_frames.clear();
    cluster.advance(500);

    let sent_frames =
        cluster.sent_frames.iter().filter(|frame| frame.from == follower).flat_map(|frame| &frame.messages);
    let groups: BTreeSet<GroupId> = sent_frames.map(|(group, _)| *group).collect();
    assert_eq!(groups, cluster.group_ids().into_iter().collect());
    for group in cluster.group_ids() {
        let observed = cluster.servers[&follower].endpoint.observe(group).expect("the group runs");
        assert!(observed.leader.is_some(), "group {group}");
    }
}

#[test]
fn all_leaders_on_a_server_send_heartbeats_together() {
    let mut cluster = idle_groups(60);
    for _ in 0..10 {
        let deadlines: BTreeSet<Time> = (1..=3)
            .filter(|&id| !led_by(&cluster, id).is_empty())
            .map(|id| cluster.servers[&id].endpoint.deadline())
            .collect();
        assert_eq!(deadlines.len(), 1, "all servers have the same clock here: {deadlines:?}");
        cluster.advance(100);
    }
}

/// Creates one server with many groups, each with one command in its log. The log uses small segments and is limited to
/// `log_target_bytes`.
fn single_server(groups: u64, log_bytes: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(1, groups, |_, settings| {
        settings.segment_bytes = 1 << 20;
        settings.log_target_bytes = log_bytes;
        settings.snapshot_log_bytes = 1 << 30;
    });
    for group in cluster.group_ids() {
        let command = format!("of group {group}");
        cluster.propose_in(group, 1, &[command.as_bytes()]);
    }
    cluster.settle();
    cluster
}

fn log_bytes(cluster: &Cluster) -> u64 {
    cluster.servers[&1].endpoint.server_status().log_bytes
}

#[test]
fn idle_groups_are_copied_forward_and_lose_nothing() {
    let mut cluster = single_server(200, 4 << 20);
    let command = vec![7; 60_000];
    let before: Vec<_> =
        cluster.group_ids().into_iter().map(|group| cluster.servers[&1].endpoint.observe(group)).collect();

    // The busy group writes ten times the log's limit.
    for _ in 0..700 {
        cluster.propose(1, &[&command]);
        cluster.advance(5);
        let max_bytes = (4 << 20) + 4 * (1 << 20);
        assert!(log_bytes(&cluster) <= max_bytes, "{} bytes", log_bytes(&cluster));
    }

    let idle = cluster.group_ids().into_iter().filter(|&group| group != GROUP);
    assert_eq!(
        idle.clone().find(|group| cluster.snapshots.contains_key(group)),
        None,
        "idle groups are copied, not snapshotted"
    );
    assert!(cluster.snapshots[&GROUP] >= 5, "{:?}", cluster.snapshots);

    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for_leader();
    for (group, before) in cluster.group_ids().into_iter().zip(before).skip(1) {
        let (endpoint, before) = (&cluster.servers[&1].endpoint, before.expect("the group ran"));
        let (_, entry) = endpoint.observe_entry(group, before.last.index).expect("the last entry is still there");
        let crc = crc32c::crc32c(&NewEntry::command(None, format!("of group {group}").as_bytes()).payload);
        assert!(entry.is_none_or(|entry| entry.payload_crc == crc), "group {group}");
        assert!(
            endpoint
                .observe(group)
                .is_some_and(|state| state.last.index > before.last.index && state.applied >= state.last.index)
        );
    }
}

#[test]
fn groups_that_fill_the_log_together_are_snapshotted() {
    let mut cluster = single_server(40, 4 << 20);
    // Each group writes a quarter of a megabyte, which adds up to more than twice the log's limit.
    let command = vec![7; 32_000];
    for group in cluster.group_ids() {
        for _ in 0..8 {
            cluster.propose_in(group, 1, &[&command]);
        }
        cluster.settle();
    }
    for _ in 0..200 {
        cluster.propose(1, &[&command]);
        cluster.advance(5);
    }

    assert!(log_bytes(&cluster) <= 8 << 20, "{} bytes, snapshots {:?}", log_bytes(&cluster), cluster.snapshots);
    let written = cluster.servers[&1].endpoint.server_status().log_writes;
    cluster.advance(5_000);
    let more = cluster.servers[&1].endpoint.server_status().log_writes - written;
    assert!(more <= 2, "{more} writes while all groups are idle");
    assert!(cluster.snapshots.len() > 10, "{:?}", cluster.snapshots);
}

#[test]
fn a_segment_begins_with_the_state_of_a_thousand_groups() {
    let mut cluster = Cluster::with_groups(1, 1_000, |_, settings| settings.segment_bytes = 2 << 20);
    for group in cluster.group_ids() {
        cluster.propose_in(group, 1, &[b"first"]);
    }
    cluster.settle();

    let command = vec![7; 60_000];
    let before = log_bytes(&cluster);
    for _ in 0..60 {
        cluster.propose(1, &[&command]);
        cluster.settle();
    }

    // The log grew by the proposals, each padded to whole blocks, and by about four checkpoints, each of which stores
    // its tables twice.
    let checkpoints = log_bytes(&cluster) - before - 60 * 61_440;
    assert!((500_000..5 * 2 * 500 * 1_000).contains(&checkpoints), "{checkpoints} bytes beyond the entries");

    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for_leader();
    for group in cluster.group_ids() {
        assert!(
            cluster.servers[&1]
                .endpoint
                .observe(group)
                .is_some_and(|state| state.applied == state.last.index && state.commit >= 4)
        );
    }
}

#[test]
fn all_groups_share_one_memory_budget() {
    const BUDGET_BYTES: usize = 400_000;
    let mut cluster = Cluster::with_groups(1, 20, |_, settings| {
        settings.segment_bytes = 1 << 20;
        settings.cache_bytes = BUDGET_BYTES;
    });
    let cached =
        |cluster: &Cluster, group| cluster.servers[&1].endpoint.observe(group).map_or(0, |state| state.cached_bytes);

    for group in cluster.group_ids() {
        for _ in 0..8 {
            cluster.propose_in(group, 1, &[&[7; 5_000]]);
            cluster.settle();
        }
        let all: usize = cluster.group_ids().into_iter().map(|group| cached(&cluster, group)).sum();
        assert!(all <= BUDGET_BYTES, "{all} bytes");
        assert!(cached(&cluster, group) >= 8 * 5_000, "the busy group keeps its entries");
    }
    assert!(cached(&cluster, GROUP) < 5_000, "the first group's entries were evicted");
}

#[test]
fn only_entries_that_someone_needs_may_fill_the_whole_cache() {
    const BUDGET_BYTES: usize = 400_000;
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.cache_bytes = BUDGET_BYTES);
    let leader = cluster.wait_for_leader();
    let cached_after_commands = |cluster: &mut Cluster| {
        for _ in 0..20 {
            cluster.propose_and_settle(leader, &[7; 10_000]).unwrap();
        }
        cluster.observed(leader).cached_bytes
    };
    assert!(cached_after_commands(&mut cluster) <= BUDGET_BYTES / 8);

    cluster.kill(leader % 3 + 1);
    assert!(cached_after_commands(&mut cluster) >= 20 * 10_000, "the leader keeps what the follower has missed");
}

#[test]
fn a_group_bootstraps_although_messages_were_lost() {
    let mut cluster = Cluster::new(3);
    // Drop server 1's messages about the new group, as a full connection would.
    cluster.held.extend([(1, 2), (1, 3)]);
    cluster.groups = 2;
    for id in 1..=3 {
        cluster.start_group(id, GroupId(GROUP.0 + 1), bootstrap(1..=3));
    }
    cluster.advance(50);
    cluster.wire.clear();
    cluster.held.clear();
    cluster.wait_for_leader();
}

#[test]
fn no_heartbeat_is_answered_before_its_term_is_durable() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, next) = cluster.roles();
    // Let the target report that it is ready.
    cluster.advance(200);
    cluster.slow_log = Some((follower, Vec::new()));
    cluster.submit(leader, transfer_to(next));
    cluster.advance(100);
    assert_eq!(cluster.leader(), Some(next));

    let answers = |cluster: &mut Cluster| {
        cluster.sent_frames.clear();
        cluster.advance(300);
        let sent_frames = cluster.sent_frames.iter().filter(|frame| (frame.from, frame.to) == (follower, next));
        sent_frames
            .flat_map(|frame| &frame.messages)
            .filter(|(_, message)| matches!(message, Message::HeartbeatReply { .. }))
            .count()
    };
    assert_eq!(answers(&mut cluster), 0);
    cluster.complete_slow_work();
    assert!(answers(&mut cluster) > 0);
}

#[test]
fn entries_stay_in_memory_until_they_are_applied() {
    let mut cluster = Cluster::with_groups(1, 3, |_, settings| settings.cache_bytes = 15_000);
    let [first, second, third] = [0, 1, 2].map(|offset| GroupId(GROUP.0 + offset));
    cluster.propose_in(second, 1, &[&[0; 10_000]]);
    cluster.settle();

    // The first group has the oldest unwritten entry, and the cache overflows just as that entry is written.
    cluster.slow_log = Some((1, Vec::new()));
    cluster.slow_reads = Some(Vec::new());
    let tag = cluster.propose_in(first, 1, &[b"x"])[0];
    cluster.settle();
    cluster.propose_in(second, 1, &[b"y"]);
    cluster.propose_in(third, 1, &[&[0; 10_000]]);

    let now = cluster.now;
    cluster.endpoint(1).flush(now);
    cluster.complete_slow_work();
    cluster.settle();
    assert!(cluster.result_of(1, tag).is_some(), "applying the entry does not need a disk read");
}
