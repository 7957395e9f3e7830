//! Tests an application that polls for its state machine's tasks.

use std::time::Duration;

use raft_engine::{
    Bytes, Consistency, Deadline, DispatchError, Group, InitialState, Outcome, PendingTask, Polled, Proposal,
    QueryRequest, Server, Task, TaskResult, Unknown,
};

use crate::{BOUND, Cluster, GROUP, until};

/// Starts a single-server group in poll mode.
fn start() -> (Cluster, Server, Group) {
    let mut cluster = Cluster::stopped(1, &[]);
    let server = cluster.open(0).server().clone();
    let group = server.start_polled_group(GROUP, InitialState::default(), cluster.bootstrap()).unwrap();
    group.wait_for_leader(BOUND).unwrap();
    (cluster, server, group)
}

fn submit(group: &Group, tags: std::ops::Range<u64>) {
    group.propose_submit(tags.map(|tag| Proposal::new(tag, b"x")), Duration::MAX).unwrap();
}

/// Returns the next polled item that is not an event, or `None` on timeout.
fn poll(server: &Server, timeout: Duration) -> Result<Option<Polled>, DispatchError> {
    loop {
        match server.poll(timeout)? {
            Some(Polled::Event(..)) => {}
            other => return Ok(other),
        }
    }
}

fn next_task(server: &Server) -> PendingTask {
    let Ok(Some(Polled::Task(task))) = poll(server, BOUND) else { panic!("no task") };
    task
}

fn next_completion(server: &Server) -> (u64, Outcome, Bytes) {
    let Ok(Some(Polled::Completions(_, ended))) = poll(server, BOUND) else { panic!("no completions") };
    let [one] = &ended[..] else { panic!("{ended:?}") };
    (one.tag, one.outcome.clone(), one.result.clone())
}

/// Returns the number of commands in a task.
fn commands(task: &PendingTask) -> usize {
    task.with(|task| if let Task::Apply(batch) = task { batch.len() } else { 0 }).unwrap()
}

#[test]
fn a_query_that_times_out_in_the_queue_is_not_executed() {
    let (_cluster, server, group) = start();
    submit(&group, 1..2);
    let first = next_task(&server);
    assert_eq!(commands(&first), 1);
    let timeout = Duration::from_millis(20);
    group.query_submit([QueryRequest::new(2, Bytes::new(), Consistency::Stale)], timeout).unwrap();
    group.read_barrier(Consistency::Stale, timeout).unwrap_err();
    first.complete(TaskResult::Changed(Deadline::NEVER));
    assert_eq!(next_completion(&server), (2, Outcome::Unknown(Unknown::TimedOut), Bytes::new()));
}

#[test]
fn the_server_continues_while_the_application_holds_a_task() {
    let (_cluster, server, group) = start();
    submit(&group, 1..2);
    let first = next_task(&server);
    assert_eq!(commands(&first), 1);

    // A task can arrive before the status reflects its commit. A request's completion cannot, so wait for one.
    group.cancel_transfer(BOUND).unwrap_err();

    // More commands commit in the meantime. The application receives them after it completes the first batch.
    let before = group.status().unwrap().commit_index;
    submit(&group, 2..5);
    until("a commit", || group.status().unwrap().commit_index > before);
    assert!(matches!(poll(&server, Duration::ZERO), Ok(None)));

    // A query waits for all commands that were committed before it.
    let query = QueryRequest::new(5, Bytes::new(), Consistency::Linearizable);
    group.query_submit([query], BOUND).unwrap();
    first.complete(TaskResult::Changed(Deadline::NEVER));
    let second = next_task(&server);
    assert_eq!(commands(&second), 3);
    second.complete(TaskResult::Changed(Deadline::NEVER));
    next_task(&server).complete(TaskResult::Answer(b"four".to_vec()));
    assert_eq!(next_completion(&server), (5, Outcome::Answered, Bytes::from_static(b"four")));
}

#[test]
fn commands_answered_in_an_earlier_part_of_a_batch_do_not_complete_again() {
    let (_cluster, server, group) = start();
    submit(&group, 0..20);
    let first = next_task(&server);
    assert_eq!(commands(&first), 16);
    first.complete(TaskResult::Changed(Deadline::NEVER));
    drop(next_task(&server));

    let Ok(Some(Polled::Completions(_, ended))) = poll(&server, BOUND) else { panic!("no completions") };
    assert!(ended.iter().map(|completion| completion.tag).eq(16..20), "{ended:?}");
}

#[test]
fn a_task_that_is_dropped_stops_its_group() {
    let (_cluster, server, group) = start();
    submit(&group, 1..2);
    drop(next_task(&server));
    assert_eq!(next_completion(&server).1, Outcome::Unknown(Unknown::Stopped));
}

#[test]
fn closing_completes_the_requests_of_a_task_that_the_application_holds() {
    let (_cluster, server, group) = start();
    submit(&group, 1..2);
    let kept = next_task(&server);
    server.close().unwrap();
    assert!(kept.with(|_| ()).is_none());
    kept.complete(TaskResult::Changed(Deadline::NEVER));
    assert_eq!(next_completion(&server).1, Outcome::Unknown(Unknown::Closed));
    assert!(matches!(poll(&server, BOUND), Ok(Some(Polled::End(GROUP)))));
    assert!(matches!(poll(&server, BOUND), Err(DispatchError::Closed)));
}
