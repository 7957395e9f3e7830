//! Tests that work that arrives during a burst of slow queries takes its turn, in every dispatch mode.

use std::io::Cursor;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use raft_engine::{
    ApplyBatch, ApplyBudget, ApplyFailure, Bytes, Consistency, Deadline, Dispatch, Group, GroupId, InitialState,
    Polled, Proposal, Query, QueryRequest, Server, SnapshotReader, SnapshotSource, StateMachine, Task, TaskResult,
};
use raft_proto::apply::Turn;

use crate::{BOUND, Cluster, until};

/// Announces each callback, and then blocks until the test lets it return.
struct Gate {
    began: Sender<&'static str>,
    may_return: Receiver<()>,
}

impl Gate {
    fn pass(&self, callback: &'static str) {
        let _ = self.began.send(callback);
        let _ = self.may_return.recv();
    }

    /// Runs the polled tasks of a server.
    fn serve(&self, server: &Server) {
        let Ok(Some(Polled::Task(task))) = server.poll(Duration::from_millis(10)) else { return };
        let is_query = task.with(|task| matches!(task, Task::Query(_))).unwrap();
        self.pass(if is_query { "query" } else { "apply" });
        task.complete(if is_query { TaskResult::Answer(Vec::new()) } else { TaskResult::Changed(Deadline::NEVER) });
    }
}

struct Machine(Arc<Mutex<Gate>>);

impl StateMachine for Machine {
    fn apply(&mut self, _: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        self.0.lock().unwrap().pass("apply");
        Ok(())
    }

    fn query(&mut self, _: Query<'_>, _: &mut Vec<u8>) -> Result<(), String> {
        self.0.lock().unwrap().pass("query");
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new([])))
    }

    fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> {
        Ok(())
    }
}

/// Proposes a command, and waits until it is queued for the state machine.
fn deliver_command(group: &Group) {
    let before = group.status().unwrap().delivered_index;
    group.propose_submit([Proposal::new(0, b"x")], BOUND).unwrap();
    until("the delivery", || group.status().unwrap().delivered_index > before);
    // The loop handles this request after it has queued the command.
    group.cancel_transfer(BOUND).unwrap_err();
}

/// Returns the callback that follows the first of many slow queries, during which `writer` commits a command.
fn callback_after_slow_query(dispatch: Dispatch, is_polled: bool, writer: usize) -> &'static str {
    let mut cluster = Cluster::stopped(1, &[]);
    cluster.dispatch = dispatch;
    let server = Server::open(cluster.config(0)).unwrap();
    let ((began, callbacks), (release, may_return)) = (channel(), channel());
    let gate = Arc::new(Mutex::new(Gate { began, may_return }));
    let groups = [1, 2].map(|id| match is_polled {
        true => server.start_polled_group(GroupId(id), InitialState::default(), cluster.bootstrap()).unwrap(),
        false => server.start_group(GroupId(id), Box::new(Machine(gate.clone())), cluster.bootstrap()).unwrap(),
    });

    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let start = Instant::now();
            while !is_over.load(Ordering::Relaxed) && start.elapsed() < BOUND {
                match (is_polled, dispatch) {
                    (true, _) => gate.lock().unwrap().serve(&server),
                    (_, Dispatch::Host) => drop(server.dispatch(ApplyBudget::ALL, Duration::from_millis(10))),
                    _ => return,
                }
            }
        });

        // On a busy machine, a group could otherwise spend its turn on the events of its startup.
        let is_idle =
            |group: &Group| group.status().is_some_and(|it| it.applied_index > 1 && it.applied_index == it.last_index);
        until("the first entries", || groups.iter().all(is_idle));

        let queries = (0..50).map(|tag| QueryRequest::new(tag, Bytes::new(), Consistency::Stale));
        groups[0].query_submit(queries, BOUND).unwrap();
        assert_eq!(callbacks.recv_timeout(BOUND), Ok("query"));
        let start = Instant::now();
        deliver_command(&groups[writer]);
        until("the end of the turn", || start.elapsed() > Turn::LENGTH);

        release.send(()).unwrap();
        let next = callbacks.recv_timeout(BOUND).unwrap();
        is_over.store(true, Ordering::Relaxed);
        drop(release);
        next
    })
}

#[test]
fn a_command_waits_for_one_slow_query() {
    for (dispatch, is_polled) in [(Dispatch::Threaded, false), (Dispatch::Host, false), (Dispatch::Threaded, true)] {
        for writer in [0, 1] {
            let callback = callback_after_slow_query(dispatch, is_polled, writer);
            assert_eq!(callback, "apply", "{dispatch:?}, polled: {is_polled}, group {}", writer + 1);
        }
    }
}
