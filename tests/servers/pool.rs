//! Tests that `callback_threads` runs different groups in parallel, and each group in order.

use std::io::Cursor;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};

use raft_engine::{
    ApplyBatch, ApplyFailure, Completion, Dispatch, Group, GroupId, Proposal, Server, SnapshotReader, SnapshotSource,
    StateMachine,
};

use crate::{BOUND, Cluster, until};

#[derive(Default)]
struct Observer {
    /// The number of groups that are blocked in `apply`, and whether they may return.
    blocked: Mutex<(usize, bool)>,
    changed: Condvar,
    completions: AtomicUsize,
    dropped: AtomicUsize,
}

impl Observer {
    fn blocked(&self) -> usize {
        self.blocked.lock().unwrap().0
    }

    fn unblock(&self) {
        self.blocked.lock().unwrap().1 = true;
        self.changed.notify_all();
    }
}

/// Blocks at the command `block`, and checks that all other commands count up.
struct Machine(Arc<Observer>, u64);

impl StateMachine for Machine {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for at in 0..batch.len() {
            if batch.command(at).data == b"block" {
                let mut blocked = self.0.blocked.lock().unwrap();
                blocked.0 += 1;
                drop(self.0.changed.wait_timeout_while(blocked, 2 * BOUND, |blocked| !blocked.1).unwrap());
            } else {
                assert_eq!(batch.command(at).data, self.1.to_le_bytes());
                self.1 += 1;
            }
        }
        Ok(())
    }

    fn completed(&mut self, completions: &[Completion]) {
        self.0.completions.fetch_add(completions.len(), Ordering::SeqCst);
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new([])))
    }

    fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> {
        Ok(())
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.0.dropped.fetch_add(1, Ordering::SeqCst);
    }
}

struct Scene {
    server: Server,
    observer: Arc<Observer>,
    cluster: Cluster,
}

impl Scene {
    fn new(threads: usize) -> Self {
        let cluster = Cluster::stopped(1, &[]);
        let mut config = cluster.config(0);
        config.callback_threads = threads;
        Self { server: Server::open(config).unwrap(), observer: Arc::default(), cluster }
    }

    /// Starts a group, and waits until it has applied its log.
    fn start(&self, id: u64) -> Group {
        let machine = Box::new(Machine(self.observer.clone(), 0));
        let group = self.server.start_group(GroupId(id), machine, self.cluster.bootstrap()).unwrap();
        until("a leader", || {
            group.status().is_some_and(|it| it.applied_index > 1 && it.applied_index == it.last_index)
        });
        group
    }
}

#[test]
fn a_group_is_served_while_all_other_threads_are_blocked() {
    for free in [0, 7] {
        let scene = Scene::new(8);
        let mut groups = Vec::from_iter((1..=8).map(|id| scene.start(id)));
        let free = groups.remove(free);
        groups.iter().for_each(|group| group.propose_submit([Proposal::new(0, b"block")], BOUND).unwrap());
        until("seven parallel callbacks", || scene.observer.blocked() == 7);

        free.propose(&0u64.to_le_bytes()[..], BOUND).unwrap();
        scene.observer.unblock();
    }
}

#[test]
fn more_groups_than_threads_keep_their_order_through_restarts() {
    let scene = Scene::new(3);
    let mut groups = Vec::from_iter((1..=12).map(|id| scene.start(id)));
    for number in 0..200u64 {
        for group in &groups {
            group.propose_submit([Proposal::new(number, &number.to_le_bytes())], BOUND).unwrap();
        }
    }
    until("all completions", || scene.observer.completions.load(Ordering::SeqCst) == 2400);

    for (id, group) in (1..).zip(&mut groups) {
        group.stop(BOUND).unwrap();
        *group = scene.start(id);
        group.propose(&200u64.to_le_bytes()[..], BOUND).unwrap();
    }
}

#[test]
fn closing_completes_every_request_and_drops_every_state_machine() {
    let scene = Scene::new(2);
    let groups = Vec::from_iter((1..=4).map(|id| scene.start(id)));
    groups.iter().for_each(|group| group.propose_submit([Proposal::new(0, b"block")], BOUND).unwrap());
    until("both threads to block", || scene.observer.blocked() == 2);

    std::thread::scope(|scope| {
        scope.spawn(|| scene.server.close().unwrap());
        scene.observer.unblock();
    });
    let Observer { completions, dropped, .. } = &*scene.observer;
    assert_eq!((completions.load(Ordering::SeqCst), dropped.load(Ordering::SeqCst)), (4, 4));
}

#[test]
fn the_metrics_show_which_group_is_busy() {
    let scene = Scene::new(1);
    let (idle, busy) = (scene.start(1), scene.start(2));
    busy.propose_submit([Proposal::new(0, b"block")], BOUND).unwrap();
    until("the callback", || scene.observer.blocked() == 1);
    let began = std::time::Instant::now();
    until("some time to pass", || began.elapsed().as_millis() >= 200);
    scene.observer.unblock();
    busy.propose(&0u64.to_le_bytes()[..], BOUND).unwrap();

    let time = |group: &Group| group.metrics().unwrap().callback_time;
    assert!(time(&busy).as_millis() >= 200 && time(&idle) < time(&busy));
    assert!(scene.server.metrics().to_string().contains("raft_callback_seconds_total{server=\"1\",group=\"2\"} "));
}

#[test]
fn the_pool_needs_threaded_dispatch() {
    let mut config = Cluster::stopped(1, &[]).config(0);
    (config.callback_threads, config.dispatch) = (2, Dispatch::Host);
    assert!(config.check().unwrap_err().to_string().contains("dispatch=threaded"));
}
