//! A server keeps running while a group is stopped or deleted, and while its settings change.

use std::sync::{Arc, Mutex};

use raft_engine::{
    CallError, Client, ClientConfig, ConfigError, Consistency, Event, Log, NotApplied, Refused, SetError, StartError,
    StartMode,
};

use crate::{BOUND, Cluster, Duration, GROUP, List, retry, until};

#[test]
fn a_stopped_group_catches_up_when_it_starts_again() {
    let (mut cluster, mut items) = (Cluster::new(3, &[]), Vec::new());
    cluster.propose_items(&mut items, 3);

    let slot = cluster.leader().id as usize - 1;
    let old = cluster.nodes[slot].group.take().unwrap();
    old.stop(BOUND).unwrap();
    old.stop(BOUND).unwrap();
    items.push("meanwhile".into());
    cluster.propose("meanwhile");

    cluster.nodes[slot].seen = Arc::default();
    cluster.nodes[slot].start(StartMode::Restart);
    cluster.agree_on(&items);
    assert!(matches!(old.propose("x", BOUND), Err(CallError::Refused(Refused::Stopped))));
    assert!(old.status().unwrap().stopped.is_some());
}

#[test]
fn a_failed_group_restarts_without_a_server_restart() {
    let mut cluster = Cluster::serving(1, &[]);
    let node = &mut cluster.nodes[0];
    node.seen.change(|state| state.failure = Some("the database is away".into()));
    node.group().propose("second", BOUND).unwrap_err();
    node.group().stop(BOUND).unwrap();
    node.seen = Arc::default();
    node.start(StartMode::Restart);
    cluster.agree_on(&["first".into(), "second".into()]);
}

#[test]
fn a_stop_waits_for_a_busy_state_machine() {
    let cluster = Cluster::serving(1, &[]);
    let node = &cluster.nodes[0];
    node.group().propose_submit([raft_engine::Proposal::new(7, b"wait")], BOUND).unwrap();
    node.seen.wait("a busy state machine", |state| state.is_waiting);

    assert!(matches!(node.group().stop(Duration::from_millis(50)), Err(CallError::Unknown(_))));
    let early = node.server().start_group(GROUP, List::new(&Arc::default()), StartMode::Restart);
    assert!(early.is_err(), "a group must not have two state machines");

    node.seen.change(|state| state.is_released = true);
    node.group().stop(BOUND).unwrap();
    assert_eq!(node.seen.state.lock().unwrap().completions.len(), 1);
}

#[test]
fn a_deletion_reaches_a_member_that_was_down() {
    let mut cluster = Cluster::serving(3, &[]);
    for node in &cluster.nodes {
        retry(|| node.group().read_barrier(Consistency::Linearizable, BOUND));
        node.group().snapshot(BOUND).unwrap();
    }

    cluster.nodes[2].stop();
    retry(|| cluster.nodes[0].group().delete(BOUND));
    cluster.restart(2);

    for slot in 0..3 {
        let node = &cluster.nodes[slot];
        node.seen.wait_event("the deletion", |event| *event == Event::Deleted { group: GROUP });
        let files = || std::fs::read_dir(&node.directory).unwrap().map(|file| file.unwrap().file_name());
        until("snapshot file removal", || !files().any(|name| name.to_string_lossy().starts_with("snapshot")));
        node.group().delete(BOUND).unwrap();
        assert!(matches!(node.group().propose("x", BOUND), Err(CallError::Refused(Refused::Deleted))));

        let mode = cluster.bootstrap();
        let again = cluster.open(slot).server().start_group(GROUP, List::new(&Arc::default()), mode);
        assert!(matches!(again, Err(StartError::Deleted { .. })), "{:?}", again.err());
    }
}

#[test]
fn a_client_learns_that_its_group_is_deleted() {
    let cluster = Cluster::with(1, &[], |cluster| cluster.set(&[("client_listen", &cluster.address(11).to_string())]));
    let client = Client::connect(ClientConfig::new("test", [cluster.address(11).to_string()])).unwrap();
    client.propose("first", BOUND).unwrap();
    cluster.nodes[0].group().delete(BOUND).unwrap();
    until("a rejection", || matches!(client.propose("x", BOUND), Err(CallError::NotApplied(NotApplied::Deleted))));
}

#[test]
fn limits_change_atomically() {
    let cluster = Cluster::serving(1, &[]);
    let (server, group, long) = (cluster.nodes[0].server(), cluster.nodes[0].group(), vec![b'x'; 10_000]);
    let refusal = server.set([("max_entry_bytes", "4096"), ("listen", "127.0.0.1:1")]).unwrap_err();
    assert!(matches!(&refusal, SetError::Config(ConfigError::NeedsRestart { key, .. }) if key == "listen"));
    group.propose(&long, BOUND).unwrap();
    server.set([("max_entry_bytes", "4096")]).unwrap();
    assert!(matches!(group.propose(&long, BOUND), Err(CallError::Refused(Refused::TooLarge { .. }))));
    server.set([("max_entry_bytes", "16384")]).unwrap();
    group.propose(&long, BOUND).unwrap();
}

#[test]
fn a_new_election_timeout_takes_effect_immediately() {
    let cluster = Cluster::serving(3, &[]);
    cluster.agree_on(&["first".into()]);
    let leader = cluster.leader();
    let set = |timeout| {
        for node in &cluster.nodes {
            node.server().set([("election_timeout_ms", timeout)]).unwrap();
        }
    };

    set("3600000");
    for node in cluster.nodes.iter().filter(|node| node.id != leader.id) {
        node.group().stop(BOUND).unwrap();
    }
    leader.group().propose("in vain", Duration::from_millis(2_500)).unwrap_err();
    assert!(leader.is_leader(), "the leader should check its quorum only once an hour");

    set("300");
    until("the leader to step down", || !leader.is_leader());
}

#[test]
fn the_log_level_can_change_at_run_time() {
    let mut cluster = Cluster::stopped(1, &[("log_level", "error")]);
    let (mut config, mode, lines) = (cluster.config(0), cluster.bootstrap(), Arc::new(Mutex::new(Vec::new())));
    let kept = lines.clone();
    config.log = Some(Log::new(move |record| kept.lock().unwrap().push(record.message.to_owned())));
    cluster.nodes[0].open(config).start(mode);
    cluster.propose("first");

    cluster.nodes[0].server().set([("log_level", "info")]).unwrap();
    cluster.nodes[0].group().snapshot(BOUND).unwrap();
    until("the snapshot in the log", || lines.lock().unwrap().iter().any(|line| line.contains("snapshot")));
    assert!(!lines.lock().unwrap().iter().any(|line| line.contains("bootstrapped")), "{lines:?}");
}

#[test]
fn the_log_can_be_read_while_the_server_replaces_its_snapshots() {
    let cluster = Cluster::serving(1, &[]);
    let node = cluster.leader();
    let first = node.group().propose(b"first", BOUND).unwrap().revision;

    std::thread::scope(|scope| {
        let snapshots = scope.spawn(|| {
            for _ in 0..50 {
                node.group().propose(b"more", BOUND).unwrap();
                retry(|| node.group().snapshot(BOUND));
            }
        });

        while !snapshots.is_finished() {
            let log = raft_engine::offline::read_history(&node.directory, GROUP, first).unwrap();
            let revisions = Vec::from_iter(log.map(|record| record.unwrap().revision));
            assert!(revisions.contains(&first) && revisions.is_sorted_by(|earlier, later| earlier < later));
        }
    });
}
