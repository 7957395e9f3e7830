//! Tests that the snapshots of a server's groups do not wait for each other.

use std::collections::BTreeSet;
use std::sync::{Arc, Condvar, Mutex};
use std::thread::{self, ThreadId};

use raft_engine::{
    ApplyBatch, ApplyFailure, Group, GroupId, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine,
};

use crate::{BOUND, Cluster, until};

/// The documented maximum number of `raft-snapshot` threads.
const MAX_THREADS: usize = 8;

/// Coordinates the snapshots of all groups. Once every group has started its snapshot, the last groups block in their
/// callbacks. The other groups finish their snapshots only after that.
#[derive(Default)]
struct Observer {
    groups: usize,
    blocking_groups: usize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    started: BTreeSet<GroupId>,
    blocked: BTreeSet<GroupId>,
    threads: Vec<ThreadId>,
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
        state.started.insert(*group);
        if !state.threads.contains(&thread::current().id()) {
            state.threads.push(thread::current().id());
        }

        let is_blocking = group.0 as usize > observer.groups - observer.blocking_groups;
        if is_blocking && state.started.len() == observer.groups {
            state.blocked.insert(*group);
            state = observer.changed.wait_while(state, |state| !state.is_unblocked).unwrap();
        }
        Ok(SnapshotStep::new(0, state.blocked.len() == observer.blocking_groups))
    }
}

/// Unblocks the callbacks when dropped, so that the server can close even if the test fails.
struct Unblock<'a>(&'a Observer);

impl Drop for Unblock<'_> {
    fn drop(&mut self) {
        self.0.state.lock().unwrap().is_unblocked = true;
        self.0.changed.notify_all();
    }
}

fn start_groups(cluster: &mut Cluster, observer: &Arc<Observer>) -> Vec<Group> {
    let server = cluster.open(0).server().clone();
    let start = |id| {
        let machine = Box::new(Machine(id, observer.clone()));
        let group = server.start_group(id, machine, cluster.bootstrap()).unwrap();
        group.propose(b"a", BOUND).unwrap();
        group
    };
    (1..=observer.groups as u64).map(GroupId).map(start).collect()
}

#[test]
fn a_blocked_snapshot_callback_does_not_delay_other_groups() {
    for (groups, blocking_groups) in [(2, 1), (3 * MAX_THREADS, MAX_THREADS - 1)] {
        let observer = Arc::new(Observer { groups, blocking_groups, ..Observer::default() });
        let mut cluster = Cluster::stopped(1, &[]);
        let groups = start_groups(&mut cluster, &observer);
        let (others, blocking) = groups.split_at(groups.len() - blocking_groups);
        let has_snapshot = |group: &Group| group.status().is_some_and(|status| status.snapshot_index > 0);

        let unblock = Unblock(&observer);
        for group in &groups {
            group.snapshot_submit(0, BOUND).unwrap();
        }
        until("the snapshots of the other groups", || others.iter().all(has_snapshot));

        // Stopping a group waits until its snapshot has been released.
        others[0].stop(BOUND).unwrap();

        drop(unblock);
        until("the blocked snapshots", || blocking.iter().all(has_snapshot));
        assert_eq!(observer.state.lock().unwrap().threads.len(), blocking_groups + 1);
    }
}
