//! Tests that a client cannot hold more than its share of memory, and that its abandoned calls cost nothing.

use bytes::Bytes;

use super::clients::{Dialer, frames, name, propose};
use crate::apply::Executor;
use crate::client::Heard;
use crate::client::wire::{End, Reply, Request};
use crate::endpoint::tests::{Cluster, Effect, Event, GROUP};
use crate::types::{Consistency, NotApplied, Subject, Unknown};

const LIMIT_BYTES: usize = 1 << 20;

fn query(id: u64, timeout_ms: u64) -> (u64, Request) {
    (id, Request::Query { consistency: Consistency::Stale, wait_ms: 0, timeout_ms, request: Some("x".into()) })
}

impl Cluster {
    fn reader(&mut self, number: u64) -> Dialer {
        self.client(1, number, Subject::Reader(name("greedy")), false)
    }

    /// Sends calls, and returns the resulting effects without performing them.
    fn call_while_busy(&mut self, dialer: &Dialer, calls: impl IntoIterator<Item = (u64, Request)>) -> Vec<Effect> {
        self.handle(1, Event::Received { connection: dialer.connection, bytes: frames(calls) });
        self.flush(1)
    }

    fn catch_up(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            self.perform_effect(1, effect);
        }
        self.settle();
    }
}

fn busy_notices(cluster: &mut Cluster, dialer: &mut Dialer) -> usize {
    cluster.replies(dialer).into_iter().filter(|heard| *heard == Some(Heard::Reply(Reply::Busy))).count()
}

/// Passes the work in `effects` to a new executor.
fn executor_with(effects: Vec<Effect>) -> Executor {
    let mut executor = Executor::new(0, 0);
    for effect in effects {
        if let Effect::Execute { group: GROUP, work } = effect {
            executor.push(work);
        }
    }
    executor
}

#[test]
fn a_call_is_charged_as_its_bytes_arrive() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_bytes = LIMIT_BYTES);
    let client = cluster.reader(0);
    let mut bytes = frames([propose(1, vec![0; LIMIT_BYTES / 2])]);
    for (sent, held) in [(12, 12), (100_000, 100_012)] {
        cluster.send_bytes(&client, bytes.split_to(sent));
        assert_eq!((cluster.held_bytes(1), cluster.endpoint(1).client_bytes()), (held as u64, held));
    }
}

#[test]
fn a_new_connection_gets_few_commands_into_the_log() {
    let mut cluster = Cluster::new(1);
    let (mut client, _) = cluster.writer(1, 0, "shop");
    cluster.call(&client, (1..=100).map(|sequence| propose(sequence, "x")));
    cluster.advance(100);
    let ends = cluster.ends(&mut client);
    assert_eq!((ends.len(), ends.iter().filter(|(_, end)| matches!(end, End::Done { .. })).count()), (100, 16));
}

#[test]
fn two_names_cannot_hold_all_memory_with_unfinished_calls() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_bytes = LIMIT_BYTES);
    let (mut other, _) = cluster.writer(1, 0, "shop");
    let unfinished = frames([propose(1, vec![0; 60_000])]).slice(..50_000);
    for number in 1..=40 {
        let client = cluster.client(1, number, Subject::Reader(name(["one", "two"][number as usize % 2])), false);
        cluster.send_bytes(&client, unfinished.clone());
    }

    cluster.advance(3_100);
    cluster.call(&other, [propose(1, vec![0; 200_000])]);
    cluster.advance(100);
    assert!(matches!(cluster.ends(&mut other)[..], [(1, End::Done { .. })]));
}

#[test]
fn the_connections_of_one_name_leave_memory_for_other_names() {
    let mut cluster = Cluster::with_settings(1, |_, settings| settings.max_client_bytes = LIMIT_BYTES);
    let unfinished = frames([propose(1, vec![0; 60_000])]).slice(..50_000);
    for number in 1..=30 {
        let client = cluster.reader(number);
        cluster.send_bytes(&client, unfinished.clone());
    }
    assert!(cluster.endpoint(1).client_bytes() <= LIMIT_BYTES / 4 * 3);

    let (mut other, _) = cluster.writer(1, 0, "shop");
    cluster.call(&other, [propose(1, vec![0; 200_000])]);
    assert!(matches!(cluster.ends(&mut other)[..], [(1, End::Done { .. })]));
}

#[test]
fn expired_and_canceled_calls_are_dropped() {
    let mut cluster = Cluster::new(1);
    let (mut client, _) = cluster.writer(1, 0, "shop");
    let command =
        Request::Propose { sequence: 1, lowest_outstanding: 1, min_version: 0, timeout_ms: 10, command: Bytes::new() };
    let effects = cluster.call_while_busy(&client, [query(1, 10), query(2, 0), query(3, 30), (4, command)]);
    cluster.call(&client, [(2, Request::Cancel)]);
    cluster.advance(20);
    cluster.catch_up(effects);

    let ends = cluster.ends(&mut client);
    assert_eq!(ends[..2], [(1, End::Unknown(Unknown::TimedOut)), (2, End::Failed(NotApplied::Cancelled))]);
    assert!(matches!(ends[2..], [(3, End::Done { .. }), (4, End::Retry(NotApplied::Overloaded))]), "{ends:?}");
    assert_eq!((cluster.applied(1).len(), cluster.held_bytes(1)), (0, 0));
}

#[test]
fn the_queries_of_a_closed_connection_do_not_run() {
    let mut cluster = Cluster::new(1);
    let client = cluster.reader(0);
    let mut executor = executor_with(cluster.call_while_busy(&client, (0..100).map(|id| query(id, 0))));
    cluster.handle(1, Event::Closed { connection: client.connection, refused: false });
    assert!(executor.next(cluster.now, cluster.server(1)).is_none());
}

#[test]
fn a_stalled_member_keeps_only_the_client_whose_query_blocks_it() {
    let mut cluster = Cluster::new(1);
    let [mut client, mut other] = [0, 1].map(|number| cluster.reader(number));
    let mut executor = executor_with(cluster.call_while_busy(&client, [query(1, 0)]));
    assert!(executor.next(cluster.now, cluster.server(1)).is_some());

    cluster.stalled_machine = Some((1, Vec::new()));
    cluster.advance(33_000);
    assert_eq!(cluster.replies(&mut other).last(), Some(&None));
    assert!(!cluster.replies(&mut client).contains(&None));
}

#[test]
fn a_hung_query_fails_if_it_keeps_its_clients_other_calls_waiting() {
    let mut cluster = Cluster::new(1);
    let mut client = cluster.reader(0);
    let mut executor = executor_with(cluster.call_while_busy(&client, (1..=3).map(|id| query(id, 0))));
    assert!(executor.next(cluster.now, cluster.server(1)).is_some());

    cluster.stalled_machine = Some((1, Vec::new()));
    cluster.advance(25_000);
    assert!(!cluster.replies(&mut client).contains(&None));

    cluster.advance(8_000);
    let replies = cluster.replies(&mut client);
    let is_failure = |heard: &_| matches!(heard, Some(Heard::Reply(Reply::Answer { id: 1, end: End::Failed(_) })));
    assert!(replies.iter().any(is_failure) && replies.last() == Some(&None), "{replies:?}");
}

#[test]
fn a_client_hears_that_its_query_is_running() {
    let mut cluster = Cluster::new(1);
    let [mut client, mut other] = [0, 1].map(|number| cluster.reader(number));
    let mut executor = executor_with(cluster.call_while_busy(&client, [query(1, 0)]));
    assert!(executor.next(cluster.now, cluster.server(1)).is_some());

    cluster.advance(3_000);
    assert_eq!((busy_notices(&mut cluster, &mut client), busy_notices(&mut cluster, &mut other)), (3, 0));

    cluster.call(&client, [(1, Request::Cancel)]);
    cluster.advance(3_000);
    assert_eq!(busy_notices(&mut cluster, &mut client), 0);
}

#[test]
fn a_client_hears_that_its_command_is_being_validated() {
    let mut cluster = Cluster::new(1);
    let (mut client, _) = cluster.writer(1, 0, "shop");
    let mut executor = executor_with(cluster.call_while_busy(&client, [propose(1, "x")]));
    cluster.advance(2_000);
    assert_eq!(busy_notices(&mut cluster, &mut client), 0);

    assert!(executor.next(cluster.now, cluster.server(1)).is_some());
    cluster.advance(3_000);
    assert_eq!(busy_notices(&mut cluster, &mut client), 3);
}

#[test]
fn a_client_hears_that_its_command_is_waiting_for_an_evaluation() {
    let mut cluster = Cluster::unstarted(1, 1, |_, _| {});
    cluster.evaluators.insert(1);
    cluster.start(1);
    cluster.wait_for_leader();
    let ((mut writer, _), mut reader) = (cluster.writer(1, 0, "shop"), cluster.reader(1));
    cluster.call(&writer, [propose(1, "x")]);
    cluster.advance(100);
    cluster.stalled_machine = Some((1, Vec::new()));
    cluster.propose_one(1, b"slow");
    cluster.settle();
    cluster.call(&writer, [propose(2, "x")]);

    // The reader is not told to stay, because another member could serve it.
    let probe = Request::Query { consistency: Consistency::Linearizable, wait_ms: 0, timeout_ms: 0, request: None };
    for client in [&writer, &reader] {
        let mut effects = cluster.call_while_busy(client, [(9, probe.clone())]);
        effects.retain(|effect| !matches!(effect, Effect::Execute { .. }));
        cluster.catch_up(effects);
    }
    assert_eq!((busy_notices(&mut cluster, &mut writer) > 0, busy_notices(&mut cluster, &mut reader)), (true, 0));

    cluster.advance(3_000);
    assert_eq!((busy_notices(&mut cluster, &mut writer), busy_notices(&mut cluster, &mut reader)), (3, 0));
}

#[test]
fn a_member_without_a_leader_does_not_ask_its_client_to_stay() {
    let mut cluster = Cluster::new(3);
    let mut client = cluster.reader(0);
    let mut executor = executor_with(cluster.call_while_busy(&client, [query(1, 0)]));
    assert!(executor.next(cluster.now, cluster.server(1)).is_some());
    cluster.kill(2);
    cluster.kill(3);
    cluster.advance(1_000);
    cluster.replies(&mut client);

    cluster.advance(3_000);
    assert_eq!(busy_notices(&mut cluster, &mut client), 0);
}
