//! Tests that the snapshots of a server's groups do not wait for each other.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};

use raft_engine::{
    ApplyBatch, ApplyFailure, Group, GroupId, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine,
};

use crate::{BOUND, Cluster, until};

/// The documented maximum number of `raft-snapshot` threads.
const MAX_THREADS: usize = 8;

/// The group whose snapshot callback blocks.
const BLOCKED: GroupId = GroupId(1);

#[derive(Default)]
struct Observer {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The threads on which each group's snapshots were written.
    threads: BTreeMap<GroupId, HashSet<ThreadId>>,
    /// A snapshot does not finish until this many groups have started writing theirs.
    required_groups: usize,
    is_unblocked: bool,
}

#[derive(Clone)]
struct Machine(GroupId, Arc<Observer>);

impl StateMachine for Machine {
    fn apply(&mut self, _: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(self.clone()))
    }

    fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> {
        Ok(())
    }
}

impl SnapshotSource for Machine {
    fn write(&mut self, _: &mut [u8]) -> Result<SnapshotStep, String> {
        let Self(group, observer) = self;
        let mut state = observer.state.lock().unwrap();
        state.threads.entry(*group).or_default().insert(thread::current().id());

        let is_blocked = |state: &mut State| *group == BLOCKED && !state.is_unblocked;
        let state = observer.changed.wait_while(state, is_blocked).unwrap();
        Ok(SnapshotStep::new(0, state.threads.len() >= state.required_groups))
    }
}

/// Unblocks the callback when dropped, so that the server can close even if the test fails.
struct Unblock<'a>(&'a Observer);

impl Drop for Unblock<'_> {
    fn drop(&mut self) {
        self.0.state.lock().unwrap().is_unblocked = true;
        self.0.changed.notify_all();
    }
}

fn start_groups(cluster: &mut Cluster, count: usize, observer: &Arc<Observer>) -> Vec<Group> {
    let server = cluster.open(0).server().clone();
    let start = |id| {
        let machine = Box::new(Machine(id, observer.clone()));
        let group = server.start_group(id, machine, cluster.bootstrap()).unwrap();
        group.propose(b"a", BOUND).unwrap();
        group
    };
    (1..=count as u64).map(GroupId).map(start).collect()
}

#[test]
fn a_blocked_snapshot_callback_does_not_delay_other_groups() {
    for count in [2, 3 * MAX_THREADS] {
        let observer = Arc::new(Observer::default());
        observer.state.lock().unwrap().required_groups = count;
        let mut cluster = Cluster::stopped(1, &[]);
        let groups = start_groups(&mut cluster, count, &observer);

        let unblock = Unblock(&observer);
        groups[0].snapshot_submit(0, BOUND).unwrap();
        until("the callback to block", || observer.state.lock().unwrap().threads.contains_key(&BLOCKED));

        thread::scope(|scope| {
            for group in &groups[1..] {
                scope.spawn(|| group.snapshot(BOUND).unwrap());
            }
        });

        // Another group can also be stopped, which waits until its snapshot has been released.
        groups[1].stop(BOUND).unwrap();

        let threads = observer.state.lock().unwrap().threads.clone();
        assert!(threads.values().all(|threads| threads.len() == 1), "a snapshot changed threads: {threads:?}");
        let all_threads: HashSet<_> = threads.values().flatten().collect();
        assert_eq!(all_threads.len(), count.min(MAX_THREADS));

        drop(unblock);
        until("the blocked snapshot to finish", || groups[0].status().is_some_and(|status| status.snapshot_index > 0));
    }
}
