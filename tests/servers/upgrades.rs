//! Tests versioned state machines.

use std::io::Cursor;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use raft_engine::{
    ApplyBatch, ApplyFailure, CallError, Client, ClientConfig, NotApplied, Proposal, Query, SnapshotReader,
    SnapshotSource, StartMode, StateMachine, Version,
};

use crate::{BOUND, Cluster, GROUP, retry, until};

/// The name, version and revision of each callback that changed the state.
type Calls = Arc<Mutex<Vec<(&'static str, Version, u64)>>>;

/// A state machine whose recorded calls outlive it, which simulates state that is persisted on disk.
struct Versioned {
    version: Version,
    calls: Calls,
    group_version: Option<Version>,
}

impl Versioned {
    fn new(version: Version, calls: &Calls) -> Box<Self> {
        Box::new(Self { version, calls: calls.clone(), group_version: None })
    }
}

impl StateMachine for Versioned {
    fn version(&self) -> Version {
        self.version
    }

    fn set_group_version(&mut self, version: Version) -> Result<(), String> {
        self.group_version = Some(version);
        Ok(())
    }

    fn query(&mut self, _: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        reply.extend(format!("{:?}", self.group_version).bytes());
        Ok(())
    }

    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        assert_eq!(self.group_version, (self.version > 0).then_some(batch.command(0).version));
        self.calls.lock().unwrap().extend(batch.commands().map(|command| ("apply", command.version, command.revision)));
        Ok(())
    }

    fn upgrade(&mut self, to: Version, revision: u64) -> Result<(), String> {
        assert_eq!(self.group_version, Some(to));
        self.calls.lock().unwrap().push(("upgrade", to, revision));
        Ok(())
    }

    fn applied_revision(&self) -> u64 {
        self.calls.lock().unwrap().last().map_or(0, |(.., revision)| *revision)
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(Vec::new())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        assert_eq!(self.group_version, (self.version > 0).then_some(snapshot.version()));
        self.calls.lock().unwrap().push(("restore", snapshot.version(), snapshot.revision()));
        Ok(())
    }
}

fn start(cluster: &mut Cluster, slot: usize, version: Version, calls: &Calls) {
    let mode = cluster.bootstrap();
    cluster.open(slot).start_with(Versioned::new(version, calls), mode);
}

#[test]
fn each_upgrade_step_runs_once_at_the_same_revision_and_prevents_a_downgrade() {
    let mut cluster = Cluster::stopped(3, &[("version_limit", "0")]);
    let calls: [Calls; 3] = Default::default();
    for (slot, calls) in calls.iter().enumerate() {
        start(&mut cluster, slot, 0, calls);
    }
    for (slot, calls) in calls.iter().enumerate() {
        start(&mut cluster, slot, 2, calls);
    }
    let first = cluster.propose("held back");
    until("all servers to apply it", || cluster.nodes.iter().all(|node| node.status().applied_revision == first));

    for node in &cluster.nodes {
        node.server().set([("version_limit", "off")]).unwrap();
    }
    until("both upgrade steps", || cluster.nodes.iter().all(|node| node.status().applied_revision == first + 2));

    cluster.set(&[("version_limit", "off")]);
    for (slot, calls) in calls.iter().enumerate() {
        start(&mut cluster, slot, 2, calls);
    }
    let last = cluster.propose("new");
    until("all servers to apply the command", || {
        cluster.nodes.iter().all(|node| node.status().applied_revision == last)
    });

    let expected = [("apply", 0, first), ("upgrade", 1, first + 1), ("upgrade", 2, first + 2), ("apply", 2, last)];
    for calls in &calls {
        assert_eq!(*calls.lock().unwrap(), expected);
    }

    // The old version must be rejected at startup. Because it manages its own state, it would have nothing to restore
    // or apply.
    let old = Versioned::new(1, &calls[0]);
    let error = cluster
        .open(0)
        .server()
        .start_group(GROUP, old, StartMode::Restart)
        .err()
        .expect("the start should be rejected");
    assert!(error.to_string().contains("has version 1, but the group needs version 2"), "{error}");
}

#[test]
fn a_state_machine_knows_the_version_before_the_first_command() {
    let mut cluster = Cluster::stopped(1, &[("version_limit", "1")]);
    for _ in 0..2 {
        start(&mut cluster, 0, 2, &Calls::default());
        let reply = retry(|| cluster.nodes[0].group().query("".into(), raft_engine::Consistency::Stale, BOUND));
        assert_eq!(reply.result, "Some(1)");
    }
}

#[test]
fn an_empty_state_starts_from_the_snapshot_after_the_last_upgrade() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, 0, &Calls::default());
    let first = cluster.propose("old");
    start(&mut cluster, 0, 1, &Calls::default());
    until("a snapshot", || cluster.nodes[0].status().snapshot_index > 0);
    let calls = Calls::default();
    start(&mut cluster, 0, 1, &calls);
    cluster.nodes[0].group().read_barrier(raft_engine::Consistency::Linearizable, BOUND).unwrap();
    let upgrade = cluster.nodes[0].status().applied_revision;
    assert!(upgrade > first);
    assert_eq!(*calls.lock().unwrap(), [("restore", 1, upgrade)]);
}

#[test]
fn a_command_is_applied_at_its_min_version_or_not_at_all() {
    let mut cluster = Cluster::stopped(3, &[("version_limit", "0")]);
    cluster.enable_client_ports();
    let calls: [Calls; 3] = Default::default();
    for (slot, calls) in calls.iter().enumerate() {
        start(&mut cluster, slot, 1, calls);
    }
    let needs = |version| Proposal::new(0, b"").with_min_version(version);
    let client = Client::connect(ClientConfig::new("test", [cluster.client_address(2).to_string()])).unwrap();

    let too_low = Err(CallError::NotApplied(NotApplied::VersionTooLow { present: 0 }));
    for group in cluster.nodes.iter().map(|node| node.group()) {
        assert_eq!(
            [group.propose(needs(1), BOUND), group.session().propose(needs(1), BOUND)],
            [too_low.clone(), too_low.clone()]
        );
    }

    client
        .propose_submit([1, 2, 3].map(|tag| Proposal::new(tag, b"").with_min_version((tag == 2).into())), BOUND)
        .unwrap();
    let mut ends = Vec::new();
    while ends.len() < 3 {
        ends.extend(client.poll(BOUND).unwrap());
    }
    ends.sort_by_key(|end| end.tag);
    assert_eq!(Vec::from_iter(ends.iter().map(|end| end.revision > 0)), [true, false, true], "{ends:?}");

    for node in &cluster.nodes {
        node.server().set([("version_limit", "off")]).unwrap();
    }
    let last = retry(|| client.propose(needs(1), BOUND)).revision;
    until("all servers to apply the command", || {
        cluster.nodes.iter().all(|node| node.status().applied_revision >= last)
    });
    let versions = Vec::from_iter(calls[0].lock().unwrap().iter().map(|(name, version, _)| (*name, *version)));
    assert_eq!(versions, [("apply", 0), ("apply", 0), ("upgrade", 1), ("apply", 1)]);
}

/// The group's version may be higher than the server's local log shows.
#[test]
fn a_server_that_has_just_started_learns_the_version_first() {
    let mut cluster = Cluster::stopped(3, &[("version_limit", "0")]);
    for slot in 0..3 {
        start(&mut cluster, slot, 1, &Calls::default());
    }
    cluster.propose("old");
    for node in &cluster.nodes {
        node.server().set([("version_limit", "off")]).unwrap();
    }
    until("the upgrade", || cluster.nodes.iter().all(|node| node.status().versions.host == 1));

    for node in &mut cluster.nodes {
        node.stop();
    }
    start(&mut cluster, 0, 1, &Calls::default());
    let ended = cluster.nodes[0].group().propose(Proposal::new(0, b"").with_min_version(2), Duration::from_millis(50));
    assert_eq!(ended, Err(CallError::NotApplied(NotApplied::NotLeader { leader: None })));
}
