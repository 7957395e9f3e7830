//! State machines with versions.

use std::io::Cursor;
use std::sync::{Arc, Mutex};

use raft_engine::{ApplyBatch, ApplyFailure, SnapshotReader, SnapshotSource, StartMode, StateMachine, Version};

use crate::{BOUND, Cluster, GROUP, until};

/// Each call that has changed a state: its name, its version and its revision.
type Calls = Arc<Mutex<Vec<(&'static str, Version, u64)>>>;

/// Its calls outlast it, as if it kept its state on a disk.
struct Versioned {
    version: Version,
    calls: Calls,
}

impl StateMachine for Versioned {
    fn version(&self) -> Version {
        self.version
    }

    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        self.calls.lock().unwrap().extend(batch.commands().map(|it| ("apply", it.version, it.revision)));
        Ok(())
    }

    fn upgrade(&mut self, to: Version, revision: u64) -> Result<(), String> {
        self.calls.lock().unwrap().push(("upgrade", to, revision));
        Ok(())
    }

    fn applied(&self) -> u64 {
        self.calls.lock().unwrap().last().map_or(0, |(.., revision)| *revision)
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(Vec::new())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        self.calls.lock().unwrap().push(("restore", snapshot.version(), snapshot.revision()));
        Ok(())
    }
}

fn start(cluster: &mut Cluster, place: usize, version: Version, calls: &Calls) {
    let mode = cluster.bootstrap();
    cluster.open(place).start_with(Box::new(Versioned { version, calls: calls.clone() }), mode);
}

#[test]
fn each_step_is_called_once_at_the_same_revision_and_closes_the_way_back() {
    let mut cluster = Cluster::stopped(3, &[("version_limit", "0")]);
    let calls: [Calls; 3] = Default::default();
    (0..3).for_each(|place| start(&mut cluster, place, 0, &calls[place]));
    (0..3).for_each(|place| start(&mut cluster, place, 2, &calls[place]));
    let first = cluster.propose("held back");
    cluster.nodes.iter().for_each(|node| node.server().set([("version_limit", "off")]).unwrap());
    until("both steps", || cluster.nodes.iter().all(|node| node.status().applied_revision == first + 2));
    cluster.set(&[("version_limit", "off")]);
    (0..3).for_each(|place| start(&mut cluster, place, 2, &calls[place]));
    let last = cluster.propose("new");
    until("all have it", || cluster.nodes.iter().all(|node| node.status().applied_revision == last));
    let expected = [("apply", 0, first), ("upgrade", 1, first + 1), ("upgrade", 2, first + 2), ("apply", 2, last)];
    calls.iter().for_each(|calls| assert_eq!(*calls.lock().unwrap(), expected));

    // It would restore nothing and apply nothing, because it keeps its own state.
    let old = Box::new(Versioned { version: 1, calls: calls[0].clone() });
    let error = cluster.open(0).server().start_group(GROUP, old, StartMode::Restart).err().expect("it is refused");
    assert!(error.to_string().contains("has version 1, and the group needs version 2"), "{error}");
}

#[test]
fn a_new_state_begins_with_the_snapshot_behind_the_last_upgrade() {
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, 0, &Calls::default());
    let first = cluster.propose("old");
    start(&mut cluster, 0, 1, &Calls::default());
    until("a snapshot", || cluster.nodes[0].status().snapshot > 0);
    let calls = Calls::default();
    start(&mut cluster, 0, 1, &calls);
    cluster.nodes[0].group().read_barrier(raft_engine::Consistency::Linearizable, BOUND).unwrap();
    assert_eq!(*calls.lock().unwrap(), [("restore", 1, first + 1)]);
}
