//! Tests a server whose files are deleted while it is running.

use crate::client::OperatorRequest;
use crate::endpoint::tests::*;
use crate::types::FileName;

/// Long enough for the checks that begin and end a repair.
const CHECKS_MS: u64 = 40_000;

/// Returns an idle cluster whose logs consist of several segments and a snapshot.
fn with_segments(servers: u64, groups: u64) -> Cluster {
    let mut cluster = Cluster::with_groups(servers, groups, |_, settings| settings.segment_bytes = 1 << 20);
    let leader = cluster.wait_for_leader();
    cluster.take_snapshot(leader);
    for _ in 0..40 {
        cluster.assert_applies(leader, &[7; 100 << 10], 100);
    }
    cluster.advance(1_000);
    cluster
}

fn files(cluster: &mut Cluster, id: u64, prefix: &str) -> Vec<FileName> {
    let mut names = cluster.disk(id).names();
    names.retain(|name| name.0.starts_with(prefix));
    names.sort();
    assert!(!names.is_empty(), "{prefix}");
    names
}

fn has_warned(cluster: &mut Cluster, id: u64, text: &str) -> bool {
    cluster.server(id).host_events.iter().any(|event| format!("{event:?}").contains(text))
}

/// Kills and restarts a server at the moment when it reports that this is safe.
fn restart_once_repaired(cluster: &mut Cluster, id: u64, deleted: &FileName) {
    let deadline = cluster.now + Duration::from_millis(CHECKS_MS);
    while !has_warned(cluster, id, "has been repaired") {
        assert!(cluster.now < deadline, "the directory is repaired");
        assert_eq!(cluster.status(id).damage.is_some(), has_warned(cluster, id, "were deleted"));
        cluster.advance(5);
    }
    assert!(has_warned(cluster, id, &deleted.0) && cluster.status(id).damage.is_none());

    cluster.kill(id);
    cluster.start(id);
}

#[test]
fn a_server_can_restart_after_its_older_segments_were_deleted() {
    for (servers, groups) in [(1, 1), (1, 3), (3, 1)] {
        let mut cluster = with_segments(servers, groups);
        let mut deleted = Vec::new();
        for id in 1..=servers {
            deleted = files(&mut cluster, id, "segment-");
            deleted.pop();
            deleted.iter().for_each(|file| cluster.disk(id).remove(file));
        }

        for id in 1..=servers {
            restart_once_repaired(&mut cluster, id, deleted.last().expect("an older segment"));
        }
        let leader = cluster.wait_for_leader();
        cluster.assert_applies(leader, b"after", 100);
    }
}

#[test]
fn an_operator_who_asks_for_the_status_has_the_files_checked_first() {
    let mut cluster = with_segments(1, 1);
    for _ in 0..3 {
        let file = files(&mut cluster, 1, "snapshot-").remove(0);
        cluster.disk(1).remove(&file);

        let request = OperatorRequest::ServerStatus { from: GROUP }.into();
        cluster.handle(1, Event::Operate { call: 1, group: GROUP, request });
        cluster.advance(1_000);
        let latest = cluster.endpoint(1).shared.log.storage.snapshot_file(GROUP).unwrap();
        assert!(cluster.disk(1).names().contains(&latest));
    }
}

#[test]
fn a_deleted_manifest_or_snapshot_is_written_again() {
    for prefix in ["manifest", "snapshot-"] {
        let mut cluster = with_segments(1, 1);
        let file = files(&mut cluster, 1, prefix).remove(0);
        cluster.disk(1).remove(&file);

        restart_once_repaired(&mut cluster, 1, &file);
        cluster.wait_for_leader();
        cluster.assert_applies(1, b"after", 100);
    }
}

#[test]
fn a_witness_reports_that_it_has_replaced_its_manifest() {
    let mut cluster = Cluster::with_witness(1, |_| {});
    let file = files(&mut cluster, 3, "manifest").remove(0);
    cluster.disk(3).remove(&file);
    restart_once_repaired(&mut cluster, 3, &file);
}

#[test]
fn a_stopped_server_does_not_mistake_its_peers_for_faulty_operators() {
    let mut cluster = with_segments(3, 1);
    let current = files(&mut cluster, 1, "segment-").pop().unwrap();
    cluster.disk(1).remove(&current);
    cluster.advance(CHECKS_MS);
    assert!(cluster.endpoint(1).server_status().stopped.is_some());
    assert!(!has_warned(&mut cluster, 1, "violated the protocol"));
}

#[test]
fn an_idle_server_stops_if_its_current_segment_is_deleted() {
    let mut cluster = with_segments(1, 1);
    let current = files(&mut cluster, 1, "segment-").pop().unwrap();
    cluster.disk(1).remove(&current);
    cluster.advance(CHECKS_MS);
    assert!(cluster.endpoint(1).server_status().stopped.expect("a reason").contains("was deleted"));
}

#[test]
fn a_stopped_group_in_an_intact_segment_does_not_block_the_repair() {
    let mut cluster = with_segments(1, 2);
    cluster.stop_group(1, cluster.group_ids()[1]);
    let file = files(&mut cluster, 1, "segment-").remove(1);
    cluster.disk(1).remove(&file);
    restart_once_repaired(&mut cluster, 1, &file);
}

#[test]
fn the_snapshots_of_many_groups_are_replaced_together() {
    let mut cluster = Cluster::with_groups(1, 100, |_, _| {});
    for group in cluster.group_ids() {
        cluster.request_in(group, 1, Request::Snapshot);
    }
    cluster.advance(1_000);

    let deleted = files(&mut cluster, 1, "snapshot-");
    assert_eq!(deleted.len(), 100);
    deleted.iter().for_each(|file| cluster.disk(1).remove(file));
    restart_once_repaired(&mut cluster, 1, &FileName("snapshot-".into()));
}

#[test]
fn a_deleted_spare_file_does_not_stop_the_log() {
    for commands in 1..=10 {
        let mut cluster = with_segments(1, 1);
        for count in 0..30 {
            if count == commands {
                let spares = cluster.disk(1).names().into_iter().filter(|name| name.0.starts_with("spare-"));
                spares.for_each(|file| cluster.disk(1).remove(&file));
            }
            cluster.assert_applies(1, &[7; 100 << 10], 2_000);
        }
    }
}
