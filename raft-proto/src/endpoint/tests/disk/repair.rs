//! Tests for repairing corrupt logs from the other members.

use super::offline::{recover_on, request};
use crate::endpoint::tests::*;
use crate::offline::{GroupReport, RecoveryRequest, inspect};
use crate::transport::PeerMessage;
use crate::types::{DiskError, FileName, Position, QuorumRecovery};

/// Returns the file and offset of the last copy of `command` on the disk.
pub(in crate::endpoint::tests) fn locate_command(disk: &Disk, command: &[u8]) -> Option<(FileName, usize)> {
    let mut segments = disk.names().into_iter().rev().filter(|file| file.0.starts_with("segment-"));
    segments.find_map(|file| {
        let start = &command[..command.len().min(10)];
        let offset = disk.content(&file)?.windows(start.len()).rposition(|bytes| bytes == start)?;
        Some((file, offset))
    })
}

impl Cluster {
    /// Creates a group that has applied `commands` and does not cache applied entries.
    fn with_commands(count: u64, commands: &[&[u8]]) -> Self {
        let mut cluster = Self::with_settings(count, |_, settings| {
            (settings.cache_bytes, settings.scrub_interval) = (0, Some(Duration::from_secs(10)));
        });
        cluster.commit(commands);
        cluster
    }

    /// Creates a group of three that has applied all [`COMMANDS`], with one follower down since the first command. Also
    /// returns the roles, with that follower last.
    fn with_one_behind() -> (Self, (u64, u64, u64)) {
        let mut cluster = Self::with_commands(3, &COMMANDS[..1]);
        let roles = cluster.roles();
        cluster.kill(roles.2);
        cluster.commit(&COMMANDS[1..]);
        (cluster, roles)
    }

    /// Writes 200 commands of the given size to the second group of a single server, over one second.
    fn write_in_other_group(&mut self, bytes: usize) {
        for _ in 0..200 {
            self.propose_in(self.group_ids()[1], 1, &[&vec![7; bytes]]);
            self.advance(5);
        }
    }

    fn commit(&mut self, commands: &[&[u8]]) {
        for command in commands {
            self.assert_applies(self.leader().expect("a leader"), command, 150);
        }
    }

    /// Flips one bit of a command on a server's disk.
    pub(in crate::endpoint::tests) fn damage(&mut self, id: u64, command: &[u8]) {
        let disk = self.disk(id);
        let (file, offset) = locate_command(disk, command).expect("the command is in the log");
        disk.flip_bits(&file, offset as u64, &[4]);
    }

    pub(in crate::endpoint::tests) fn take_snapshot(&mut self, id: u64) {
        let tag = self.submit(id, Request::Snapshot);
        self.advance(10);
        assert!(matches!(self.result_of(id, tag), Some(End::Ended(Outcome::SnapshotTaken { .. }))));
    }

    /// Kills all servers, corrupts `command` on each of them, and recovers the group on server 1. Returns the recovery
    /// record and a report on the recovered group.
    pub(in crate::endpoint::tests) fn lose_and_recover(&mut self, command: &[u8]) -> (QuorumRecovery, GroupReport) {
        for id in 1..=self.files.len() as u64 {
            self.kill(id);
            self.damage(id, command);
        }
        let disk = self.disk(1);
        let report = |disk: &mut Disk| inspect(disk).expect("the directory is readable").groups.remove(0);
        let request = RecoveryRequest { group: GROUP, server: ServerId(1), last: report(disk).last, ..request() };
        (recover_on(disk, &request, [1; 32]).recovery, report(disk))
    }

    fn snapshot_of(&self, id: u64) -> FileName {
        self.files[&id].names().into_iter().find(|file| file.0.starts_with("snapshot-")).expect("a snapshot")
    }

    /// Whether the server's next start would find its data free of corruption.
    fn is_intact(&mut self, id: u64) -> bool {
        inspect(self.disk(id)).is_ok_and(|report| report.repairable.is_empty())
    }

    pub(in crate::endpoint::tests) fn was_warned(&self, id: u64, part: &str) -> bool {
        let has_part =
            |host_event: &HostEvent| matches!(host_event, HostEvent::Warning { message, .. } if message.contains(part));
        self.servers[&id].host_events.iter().any(has_part)
    }
}

const COMMANDS: [&[u8]; 3] = [b"the first", b"the second", b"the third"];

#[test]
fn three_corrupt_logs_repair_each_other_without_a_leader() {
    let mut cluster = Cluster::with_commands(3, &COMMANDS);
    for id in 1..=3 {
        cluster.kill(id);
    }
    for (id, command) in (1..=3).zip(COMMANDS) {
        cluster.damage(id, command);
        assert!(!cluster.is_intact(id));
        cluster.start(id);
    }

    cluster.wait_for_leader();
    cluster.advance(500);
    for id in 1..=3 {
        assert_eq!(cluster.applied(id), COMMANDS);
        assert!(
            cluster.was_warned(id, "segment-0000000001 at offset")
                && cluster.was_warned(id, "no longer contains corrupt entries")
        );
        assert!(cluster.is_intact(id) && cluster.status(id).damage.is_none());
    }
}

#[test]
fn a_corrupt_entry_still_counts_in_elections() {
    let mut cluster = Cluster::with_commands(3, &COMMANDS[..2]);
    let (leader, damaged, behind) = cluster.roles();
    cluster.kill(behind);
    cluster.commit(&COMMANDS[2..]);

    cluster.kill(leader);
    cluster.kill(damaged);
    cluster.damage(damaged, COMMANDS[2]);
    cluster.start(damaged);
    cluster.start(behind);
    cluster.advance(6_000);

    assert_eq!(cluster.leader(), None, "a leader would lack a committed command");
    assert_eq!(cluster.applied(damaged), COMMANDS[..2]);
    let damage = cluster.status(damaged).damage.expect("the repair is pending");
    for part in
        ["entry 5 of term", &format!("server {behind} does not have it"), &format!("{leader} has not responded")]
    {
        assert!(damage.contains(part) && cluster.was_warned(damaged, part), "{damage}");
    }

    cluster.start(leader);
    cluster.wait_for_leader();
    cluster.advance(500);
    for id in 1..=3 {
        assert_eq!(cluster.applied(id), COMMANDS);
    }
}

#[test]
fn a_group_without_an_intact_copy_reports_why_repair_is_blocked() {
    let mut cluster = Cluster::with_commands(3, &COMMANDS);
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.damage(id, COMMANDS[1]);
    }
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.advance(2_000);
    assert_eq!((cluster.leader(), cluster.applied(1)), (None, COMMANDS[..1].to_vec()));
    assert!(cluster.was_warned(1, "the copy on server 2 is also corrupt; the copy on server 3 is also corrupt"));
    assert!(cluster.was_warned(1, "raftctl verify"));
}

#[test]
fn a_recovery_keeps_the_log_before_a_lost_entry() {
    for count in [3, 1] {
        let mut cluster = Cluster::with_commands(count, &COMMANDS);
        let (recovered, report) = cluster.lose_and_recover(COMMANDS[1]);
        assert_eq!((recovered.kept.index, recovered.dropped), (3, 2));
        assert!(recovered.committed > 3);
        assert_eq!((report.last.index, report.entries_after_corruption), (4, 0));
        assert_eq!(report.commit_index, 3, "the entry that replaces the dropped ones is not committed yet");

        cluster.start(1);
        cluster.wait_for_leader();
        cluster.commit(&[b"the fourth"]);
        assert_eq!(cluster.applied(1), [COMMANDS[0], b"the fourth"]);
        assert!(cluster.is_intact(1));
    }
}

#[test]
fn a_state_with_dropped_commands_is_rejected() {
    let mut cluster = Cluster::with_commands(1, &COMMANDS);
    let revisions = Vec::from_iter(cluster.servers[&1].applied.iter().map(|entry| entry.last_revision));
    cluster.lose_and_recover(COMMANDS[1]);
    let starts = revisions.into_iter().map(|applied| {
        let mut endpoint = cluster.open(1, 1, cluster.settings[&1].clone(), [2; 32]).expect("the endpoint opens");
        endpoint.start_group(Time(0), GROUP, StartMode::Restart, (applied, Default::default())).is_ok()
    });
    assert_eq!(Vec::from_iter(starts), [true, false, false]);
}

#[test]
fn a_repair_accepts_only_the_entry_that_matches_its_table_row() {
    let mut cluster = Cluster::with_commands(3, &COMMANDS);
    let original = cluster.servers[&1].applied[1].clone();
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=2 {
        cluster.damage(id, COMMANDS[1]);
    }
    for id in 1..=2 {
        cluster.start(id);
    }
    cluster.advance(500);

    let make = |term, command: &[u8]| {
        let position = Position { term, index: original.index };
        Entry::numbered(position, original.log_time, original.revision_before(), NewEntry::command(None, command))
    };
    let offered =
        [make(original.term, b"the 2econd"), make(original.term + 1, COMMANDS[1]), make(original.term, COMMANDS[1])];
    let is_repaired = offered.map(|entry| {
        cluster.forge(2, 1, &PeerMessage::RepairReply { from: original.index, entries: Ok(vec![entry]) });
        cluster.advance(10);
        cluster.is_intact(1)
    });
    assert_eq!(is_repaired, [false, false, true]);
}

#[test]
fn a_follower_sends_its_snapshot_for_a_compacted_entry() {
    let mut cluster = Cluster::with_commands(3, &COMMANDS[..2]);
    let (leader, damaged, behind) = cluster.roles();
    cluster.take_snapshot(behind);
    cluster.kill(behind);
    cluster.commit(&COMMANDS[2..]);

    cluster.kill(leader);
    cluster.kill(damaged);
    cluster.damage(damaged, COMMANDS[0]);
    cluster.start(damaged);
    cluster.start(behind);

    // Only the server with the corrupt log has the last command, so it must keep that command.
    assert_eq!(cluster.wait_for_leader(), damaged);
    cluster.advance(500);
    assert_eq!([cluster.applied(damaged), cluster.applied(behind)], [&COMMANDS[2..]; 2]);
    assert!(cluster.is_intact(damaged));
}

#[test]
fn a_leader_that_finds_corruption_transfers_leadership() {
    let (mut cluster, (leader, other, behind)) = Cluster::with_one_behind();
    cluster.damage(leader, COMMANDS[1]);
    // Delay the repair.
    cluster.slow_log = Some((leader, Vec::new()));
    cluster.start(behind);
    cluster.advance(250);
    cluster.complete_slow_work();
    assert_eq!(cluster.wait_for_leader(), other);
    cluster.advance(500);
    assert_eq!(cluster.applied(behind), COMMANDS);
    assert!(cluster.is_intact(leader));
}

#[test]
fn an_idle_server_finds_and_repairs_corruption() {
    // If there is no other member, a snapshot replaces the entry.
    for count in [3, 1] {
        let mut cluster = Cluster::with_commands(count, &COMMANDS);
        cluster.damage(1, COMMANDS[1]);
        cluster.advance(5_000);
        assert!(!cluster.is_intact(1), "the scrub is not due yet");
        cluster.advance(7_000);
        assert!(cluster.is_intact(1) && cluster.was_warned(1, "entry 4 is corrupt"));
        assert_eq!(cluster.snapshots.len(), usize::from(count == 1));
        cluster.commit(&[b"the fourth"]);
    }
}

#[test]
fn a_lone_server_repairs_its_bootstrap_entry_from_a_checkpoint() {
    let mut cluster = Cluster::with_groups(1, 2, |_, settings| settings.log_target_bytes = 2 << 20);
    cluster.commit(&COMMANDS);
    // The other group writes until the entries have been relocated and their original segment is deleted.
    cluster.write_in_other_group(20_000);
    let payload = cluster.bootstrapped(1).bootstrap_entry.payload.clone();
    let piece = payload.windows(8).rfind(|piece| !piece.contains(&0)).expect("an identity");

    cluster.kill(1);
    let disk = cluster.disk(1);
    for file in disk.names().into_iter().filter(|name| name.0.starts_with("segment-")) {
        // Corrupt every copy that shares a block with the commands, which leaves the checkpoints intact.
        let find = |block: &[u8], text: &[u8]| block.windows(text.len()).position(|window| window == text);
        disk.damage(&file, |bytes| {
            for block in bytes.chunks_mut(4096).filter(|block| find(block, COMMANDS[0]).is_some()) {
                block[find(block, piece).expect("the bootstrap entry")] ^= 4;
            }
        });
    }
    let report = inspect(disk).expect("the directory is readable");
    assert_eq!(report.groups[0].entries_after_corruption, 0, "a recovery would drop nothing");

    cluster.start(1);
    cluster.advance(2_000);
    assert!(cluster.was_warned(1, "entry 1 is corrupt"));
    assert!(cluster.applied(1).ends_with(&COMMANDS));
}

/// The group is stopped, so neither a repair nor a snapshot frees its segment.
#[test]
fn a_failed_relocation_is_not_retried_in_every_iteration() {
    let mut cluster = Cluster::with_groups(1, 2, |_, settings| settings.log_target_bytes = 2 << 20);
    cluster.commit(&COMMANDS);
    cluster.stop_group(1, GROUP);
    let disk = cluster.disk(1);
    let (file, offset) = locate_command(disk, COMMANDS[1]).expect("the command is in the log");
    disk.damage(&file, |bytes| bytes[offset / 4096 * 4096..][..8192].fill(0));
    cluster.write_in_other_group(20_000);
    let before = cluster.endpoint(1).observe_rare().relocations;
    cluster.write_in_other_group(1);
    let attempts = cluster.endpoint(1).observe_rare().relocations - before;
    assert!((1..20).contains(&attempts), "{attempts} attempts in a second");
}

#[test]
fn a_corrupt_snapshot_is_replaced_by_a_new_one() {
    let mut cluster = Cluster::with_commands(1, &COMMANDS);
    cluster.take_snapshot(1);
    cluster.advance(10_000);
    assert!(!cluster.was_warned(1, "corrupt"));

    // There are no new entries. The state machine first writes the same bytes again, then different ones.
    for state_bytes in [cluster.state_bytes, 50] {
        let file = cluster.snapshot_of(1);
        cluster.disk(1).flip_bits(&file, 100, &[1]);
        (cluster.state_bytes, cluster.snapshot_not_ready) = (state_bytes, Some(0));
        cluster.advance(10_000);
        assert!(cluster.was_warned(1, &file.0) && cluster.status(1).damage.is_some_and(|text| text.contains(&file.0)));

        cluster.snapshot_not_ready = None;
        cluster.advance(200);
        assert!(cluster.is_intact(1) && cluster.status(1).damage.is_none());
        assert_eq!(cluster.snapshot_of(1) == file, state_bytes != 50);
    }

    cluster.kill(1);
    cluster.start(1);
    cluster.wait_for_leader();
    cluster.commit(&[b"the fourth"]);
}

#[test]
fn a_leader_replaces_a_corrupt_snapshot_that_it_is_sending() {
    let corruptions: [fn(&mut Disk, &FileName); 3] = [
        |disk, file| disk.flip_bits(file, 100, &[1]),
        |disk, file| disk.damage(file, |bytes| bytes.truncate(100)),
        |disk, file| disk.remove(file),
    ];

    for corrupt in corruptions {
        let (mut cluster, (leader, _, behind)) = Cluster::with_one_behind();
        cluster.take_snapshot(leader);
        let file = cluster.snapshot_of(leader);
        corrupt(cluster.disk(leader), &file);

        cluster.start(behind);
        // The next scrub is not due for a long time.
        cluster.advance(2_000);
        assert_eq!(cluster.observed(behind).applied, cluster.observed(leader).applied);
        assert!(
            cluster.was_warned(leader, &format!("snapshot file {} is corrupt", file.0)) && cluster.is_intact(leader)
        );
        assert!(!cluster.was_warned(behind, "Check the system log for disk errors"));
    }
}

#[test]
fn a_leader_replaces_a_corrupt_snapshot_although_its_application_is_ahead_of_the_commit_index() {
    let (mut cluster, (leader, other, behind)) = Cluster::with_one_behind();
    cluster.take_snapshot(leader);
    cluster.commit(&[b"applied, but not recorded as committed"]);
    let (applied, commit) = (cluster.status(leader).applied_revision, cluster.status(leader).commit_index);
    cluster.kill(other);
    cluster.kill(leader);

    cluster.run(leader, leader, cluster.settings[&leader].clone(), [9; 32]);
    let (mode, versions) = (StartMode::Restart, Default::default());
    cluster.handle(leader, Event::StartGroup { group: GROUP, mode, applied, abilities: versions });
    cluster.advance(100);
    assert!(cluster.status(leader).commit_index < commit);
    let file = cluster.snapshot_of(leader);
    cluster.disk(leader).flip_bits(&file, 100, &[1]);

    cluster.start(behind);
    cluster.advance(3_000);
    cluster.commit(&[b"new"]);
}

#[test]
fn a_snapshot_replaces_entries_that_cannot_be_read() {
    let (mut cluster, (leader, _, behind)) = Cluster::with_one_behind();
    cluster.slow_reads = Some(Vec::new());
    cluster.start(behind);

    for _ in 0..400 {
        for (server, id, work) in cluster.slow_reads.replace(Vec::new()).expect("reads are slow") {
            let result = match work {
                DiskWork::Read { file, .. } if server == leader && file.0.starts_with("segment-") => {
                    Err(DiskError { action: "read", file, message: "input/output error".into() })
                }
                work => cluster.disk(server).perform(work),
            };
            cluster.handle(server, Event::Disk { id, result });
        }
        cluster.now = cluster.now + Duration::from_millis(5);
        cluster.settle();
    }

    assert_eq!(cluster.observed(behind).applied, cluster.observed(leader).applied);
    assert!(cluster.was_warned(leader, "cannot be read on this server: read segment-0000000001"));
}

#[test]
fn corrupt_tables_are_repaired_without_another_server() {
    let mut cluster = Cluster::with_commands(1, &COMMANDS);
    cluster.kill(1);
    let disk = cluster.disk(1);
    let (file, offset) = locate_command(disk, COMMANDS[2]).expect("the command is in the log");
    disk.flip_bits(&file, offset as u64 / 4096 * 4096 + 230, &[1]);
    cluster.start(1);
    cluster.wait_for_leader();
    assert_eq!(cluster.applied(1), COMMANDS);
    assert!(cluster.was_warned(1, "repaired them from their copies") && cluster.is_intact(1));
}
