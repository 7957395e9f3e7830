//! Tests how a client handles its calls when members reject them, fail or stop responding.

use std::time::Duration;

use bytes::Bytes;

use super::{GROUP, cluster, frame, view, welcome};
use crate::apply::Outcome;
use crate::client::wire::{
    Call, End, FrameSplitter, Greeting, Hello, Party, Reply, Request, Urgency, View, read_frame,
};
use crate::client::{Client, Effect, Options, Tag};
use crate::types::{ConnectionId, Consistency, Lineage, NotApplied, ServerId, SessionId, Time, Unknown};

const SESSION: SessionId = SessionId(9);

/// A client and its most recently dialed connection.
struct Scene {
    client: Client,
    now: Time,
    connection: ConnectionId,
    address: String,
    is_retry: bool,
}

fn done(revision: u64) -> End {
    End::Done { revision, term: 1, result: Bytes::new() }
}

/// Returns the sequence number and contents of each command.
fn commands_in(calls: &[Call]) -> Vec<(u64, &[u8])> {
    let mut commands = Vec::new();
    for call in calls {
        if let Request::Propose { sequence, command, .. } = &call.request {
            commands.push((*sequence, &command[..]));
        }
    }
    commands
}

impl Scene {
    /// Creates a client whose only contact is member 1, which has accepted the connection.
    fn new() -> Self {
        Self::through("a:1", 1)
    }

    /// Creates a client whose only contact has led to this member.
    fn through(contact: &str, server: u64) -> Self {
        Self::greeted(contact, welcome(server, Some(view())))
    }

    fn greeted(contact: &str, greeting: Bytes) -> Self {
        let options = Options { cluster: cluster(), group: GROUP, name: None, contacts: vec![contact.into()] };
        let (client, connection) = (Client::new(options, 1), ConnectionId(0));
        let mut scene = Self { client, now: Time(0), connection, address: String::new(), is_retry: false };
        scene.greet(greeting);
        scene
    }

    /// Advances the clock and returns the calls that the client then sends.
    fn after(&mut self, milliseconds: u64) -> Vec<Call> {
        self.now = self.now + Duration::from_millis(milliseconds);
        self.client.flush(self.now);
        let mut calls = Vec::new();
        for effect in self.client.take_effects() {
            match effect {
                Effect::Dial { connection, address, is_retry } => {
                    (self.connection, self.address, self.is_retry) = (connection, address, is_retry)
                }
                Effect::Send { mut bytes, .. } if !bytes.starts_with(b"RAFT") => {
                    let frames = std::iter::from_fn(|| FrameSplitter::default().next(&mut bytes, usize::MAX).unwrap());
                    calls.extend(frames.map(|frame| read_frame::<Call>(&frame).unwrap()));
                }
                _ => {}
            }
        }
        calls
    }

    fn greet(&mut self, greeting: Bytes) {
        self.after(0);
        self.client.dialed(self.connection, None);
        self.client.received(self.now, self.connection, greeting);
    }

    fn answer(&mut self, call: &Call, end: End) {
        self.client.received(self.now, self.connection, frame(&Reply::Answer { id: call.id, end }));
    }

    /// Breaks the connection and has the next member greet the client with this view.
    fn change_member(&mut self, view: View) {
        self.client.closed(self.now, self.connection, false, "reset");
        self.greet(welcome(2, Some(view)));
    }

    /// Asserts that the client requests this session, grants it, and returns the commands that follow.
    fn attach(&mut self, session: Option<SessionId>) -> Vec<Call> {
        let [call] = &self.after(0)[..] else { panic!("expected one call") };
        assert_eq!(call.request, Request::Session(session));
        self.answer(call, End::Session { session: SESSION, expiry_ms: 60_000 });
        self.after(0)
    }

    fn propose(&mut self, tag: u64) {
        self.client.propose(Tag::Submitted(tag), tag.to_string().into(), Default::default(), Time::NEVER);
    }

    /// Completes the pending dial and returns the urgency that the client declares.
    fn declared_urgency(&mut self) -> Urgency {
        self.client.dialed(self.connection, None);
        let Some(Effect::Send { bytes, .. }) = self.client.take_effects().pop() else { panic!("expected a hello") };
        let Ok(Hello { party: Party::Client { urgency, .. }, .. }) = read_frame(&bytes[8..]) else { panic!() };
        urgency
    }

    fn outcomes(&mut self) -> Vec<Outcome> {
        self.client.take_completions().map(|(_, completion)| completion.outcome).collect()
    }
}

#[test]
fn command_is_resent_to_next_member_with_same_sequence() {
    let mut scene = Scene::new();
    for tag in 1..=2 {
        scene.propose(tag);
    }
    let sent = scene.attach(None);

    scene.change_member(view());
    assert_eq!(scene.address, "b:2", "the client should have learned this address");
    assert_eq!((scene.attach(Some(SESSION)), scene.outcomes()), (sent.clone(), vec![]));
    for call in &sent {
        scene.answer(call, done(call.id));
    }
    assert_eq!(scene.outcomes(), [Outcome::Applied, Outcome::Applied]);
}

#[test]
fn a_closing_client_ends_its_session_even_after_it_has_changed_members() {
    for has_changed in [false, true] {
        let mut scene = Scene::new();
        scene.propose(1);
        let sent = scene.attach(None);
        scene.answer(&sent[0], done(1));
        if has_changed {
            scene.change_member(view());
        }
        assert_eq!(scene.after(0), []);

        scene.client.close();
        let requests = Vec::from_iter(scene.after(0).into_iter().map(|call| call.request));
        assert_eq!(requests, [Request::CloseSession(SESSION)]);
    }
}

#[test]
fn rejected_retry_keeps_outcome_unknown() {
    let check = End::Rejected { revision: 0, term: 0, code: 0, reason: Bytes::new() };
    for refusal in [check, End::Failed(NotApplied::TooLarge)] {
        let mut scene = Scene::new();
        scene.propose(1);
        scene.attach(None);
        scene.change_member(view());
        let again = scene.attach(Some(SESSION));
        scene.answer(&again[0], refusal);
        assert_eq!(scene.outcomes(), [Outcome::Unknown(Unknown::RetryRefused)]);
    }
}

#[test]
fn commands_of_expired_session_are_not_resent() {
    let mut scene = Scene::new();
    scene.propose(1);
    scene.attach(None);

    scene.change_member(view());
    scene.propose(2);
    let asked = scene.after(0);
    scene.answer(&asked[0], End::SessionEnded);
    assert_eq!(scene.outcomes(), [Outcome::Unknown(Unknown::SessionExpired)]);

    let requests: Vec<_> = scene.attach(None).into_iter().map(|call| call.request).collect();
    assert_eq!(
        requests,
        [Request::Propose { sequence: 1, lowest_outstanding: 1, min_version: 0, timeout_ms: 0, command: "2".into() }]
    );
}

#[test]
fn refused_commands_move_to_the_next_session_in_order() {
    let mut scene = Scene::new();
    for tag in 1..=3 {
        scene.propose(tag);
    }
    let sent = scene.attach(None);
    scene.answer(&sent[2], End::SessionEnded);
    scene.propose(4);
    assert_eq!(scene.after(100), [], "earlier commands are still in flight");

    scene.answer(&sent[0], done(1));
    scene.answer(&sent[1], End::SessionEnded);
    assert_eq!(commands_in(&scene.attach(None)), [(1, &b"2"[..]), (2, b"3"), (3, b"4")]);
    assert_eq!(scene.outcomes(), [Outcome::Applied]);
}

#[test]
fn a_command_that_may_have_been_applied_does_not_move_to_the_next_session() {
    for is_answered in [false, true] {
        let mut scene = Scene::new();
        for tag in 1..=2 {
            scene.propose(tag);
        }
        let sent = scene.attach(None);
        scene.answer(&sent[1], End::SessionEnded);
        if is_answered {
            scene.answer(&sent[0], End::Unknown(Unknown::LeadershipLost));
        } else {
            scene.change_member(view());
        }

        let asked = scene.after(100);
        assert_eq!(asked[0].request, Request::Session(Some(SESSION)));
        scene.answer(&asked[0], End::SessionEnded);
        assert_eq!(commands_in(&scene.attach(None)), [(1, &b"2"[..])]);
        assert_eq!(scene.outcomes(), [Outcome::Unknown(Unknown::SessionExpired)]);
    }
}

#[test]
fn a_refused_retry_does_not_move_to_the_next_session() {
    let mut scene = Scene::new();
    scene.propose(1);
    scene.attach(None);
    scene.change_member(view());
    let again = scene.attach(Some(SESSION));
    scene.answer(&again[0], End::SessionEnded);
    assert_eq!((scene.after(100), scene.outcomes()), (vec![], vec![Outcome::Unknown(Unknown::SessionExpired)]));
}

#[test]
fn a_refused_command_does_not_move_to_another_lineage() {
    let mut scene = Scene::new();
    scene.propose(1);
    let sent = scene.attach(None);
    scene.answer(&sent[0], End::SessionEnded);
    scene.change_member(View { lineage: Lineage([0x22; 32]), first_revision: 100, ..view() });
    assert_eq!((scene.after(100), scene.outcomes()), (vec![], vec![Outcome::Unknown(Unknown::SessionExpired)]));
}

#[test]
fn a_session_does_not_continue_in_another_lineage() {
    let mut scene = Scene::new();
    scene.propose(1);
    scene.attach(None);
    scene.change_member(View { lineage: Lineage([0x22; 32]), first_revision: 100, ..view() });
    assert_eq!((scene.after(0), scene.outcomes()), (vec![], vec![Outcome::Unknown(Unknown::SessionExpired)]));
    assert_eq!(scene.client.lineage(), Some(Lineage([0x22; 32])));
}

#[test]
fn lineage_with_regressed_revisions_is_rejected() {
    let mut scene = Scene::new();
    scene.propose(1);
    let sent = scene.attach(None);
    scene.answer(&sent[0], done(100));
    scene.change_member(View { lineage: Lineage([0x22; 32]), first_revision: 100, ..view() });
    scene.after(0);
    assert_eq!((scene.client.server(), scene.client.lineage()), (None, Some(view().lineage)));
}

#[test]
fn waiting_query_fails_over_from_stalled_member() {
    let mut scene = Scene::new();
    scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time(60_000_000_000), true);
    scene.after(0);

    for _ in 0..5 {
        let probe = scene.after(1_000);
        scene.answer(&probe[0], done(1));
        scene.after(0);
    }

    scene.after(1_999);
    assert_eq!(scene.address, "a:1");
    scene.after(1);
    assert_eq!(scene.address, "b:2");

    scene.greet(welcome(2, Some(view())));
    assert!(matches!(
        scene.after(0)[..],
        [Call { request: Request::Query { wait_ms: 53_000, timeout_ms: 54_000, .. }, .. }]
    ));
}

#[test]
fn a_client_stays_for_as_long_as_its_member_is_busy() {
    let mut scene = Scene::new();
    scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time::NEVER, false);
    scene.after(0);
    // An election is no reason to compute the query again.
    let probe = scene.after(1_000).remove(0);
    scene.answer(&probe, End::Retry(NotApplied::NotLeader { leader: None }));

    for pause_ms in [1_000, 2_100, 1_000, 1_000] {
        scene.client.received(scene.now, scene.connection, frame(&Reply::Busy));
        scene.after(pause_ms);
    }
    assert_eq!(scene.address, "a:1");
    scene.after(2_000);
    assert_eq!(scene.address, "b:2");
}

#[test]
fn a_client_soon_leaves_a_member_without_a_leader_unless_that_member_is_busy() {
    for (is_busy, address) in [(false, "b:2"), (true, "a:1")] {
        let mut scene = Scene::new();
        scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time::NEVER, false);
        scene.after(0);
        let probe = scene.after(1_000).remove(0);
        if is_busy {
            scene.client.received(scene.now, scene.connection, frame(&Reply::Busy));
        }
        scene.answer(&probe, End::Retry(NotApplied::NotLeader { leader: None }));

        scene.after(749);
        assert_eq!(scene.address, "a:1");
        scene.after(1);
        assert_eq!(scene.address, address);
    }
}

#[test]
fn a_client_does_not_leave_between_two_long_queries() {
    let mut scene = Scene::new();
    for tag in [1, 2] {
        scene.client.query(Tag::Submitted(tag), "x".into(), Consistency::Linearizable, Time::NEVER, false);
    }
    let first = scene.after(0).remove(0);
    let view = View { leader: Some(ServerId(2)), is_slow: true, ..view() };
    for reply in [Reply::Busy, Reply::View(view)] {
        scene.client.received(scene.now, scene.connection, frame(&reply));
    }
    scene.answer(&first, End::Done { revision: 1, term: 1, result: Bytes::new() });
    scene.after(1_000);
    assert_eq!(scene.address, "a:1");
}

#[test]
fn a_client_does_not_take_a_long_query_to_the_leader() {
    let mut scene = Scene::new();
    scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time::NEVER, false);
    scene.after(0);
    let view = View { leader: Some(ServerId(2)), is_slow: true, ..view() };
    for reply in [Reply::Busy, Reply::View(view)] {
        scene.client.received(scene.now, scene.connection, frame(&reply));
    }
    scene.propose(2);
    scene.after(500);
    assert_eq!(scene.address, "a:1");
}

#[test]
fn the_pipeline_follows_the_size_of_the_results() {
    for (result_bytes, next_commands) in [(10, 32), (1 << 20, 4)] {
        let mut scene = Scene::new();
        (1..=100).for_each(|tag| scene.propose(tag));
        let sent = scene.attach(None);
        assert_eq!(sent.len(), 16);

        for (revision, call) in (1..).zip(&sent) {
            scene.answer(call, End::Done { revision, term: 1, result: vec![0; result_bytes].into() });
        }
        assert_eq!(scene.after(0).len(), next_commands);
    }
}

#[test]
fn canceling_an_ordinary_query_notifies_the_member() {
    let mut scene = Scene::new();
    scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time::NEVER, false);
    let query = scene.after(0).remove(0);
    scene.client.cancel(Tag::Submitted(1));
    assert_eq!(scene.after(0), [Call { id: query.id, request: Request::Cancel }]);
}

#[test]
fn unresponsive_member_is_redialed_if_no_other_responds() {
    let mut scene = Scene::new();
    scene.propose(1);
    scene.after(0);
    scene.after(2_000);
    assert_eq!(scene.address, "b:2");
    scene.after(10);
    scene.client.closed(scene.now, scene.connection, false, "no program listens there");
    scene.after(10);
    assert_eq!(scene.address, "a:1", "the member may be healthy even though its connection is dead");
}

#[test]
fn canceling_a_waiting_query_notifies_the_member() {
    let mut scene = Scene::new();
    scene.client.query(Tag::Submitted(1), "x".into(), Consistency::Stale, Time(60_000_000_000), true);
    let wait = scene.after(0).remove(0);
    scene.client.cancel(Tag::Submitted(1));
    assert_eq!(scene.after(0), [Call { id: wait.id, request: Request::Cancel }]);
    scene.answer(&wait, End::Failed(NotApplied::Cancelled));
    assert_eq!(
        (scene.outcomes(), scene.client.held_bytes()),
        (vec![Outcome::NotApplied(NotApplied::Cancelled)], (0, 0))
    );
}

#[test]
fn calls_fail_when_all_members_reject_permanently() {
    let mut scene = Scene::new();
    scene.after(0);
    scene.client.closed(scene.now, scene.connection, false, "reset");
    scene.propose(1);
    for _ in 0..2 {
        assert_eq!(scene.outcomes(), []);
        scene.after(500);
        scene.greet(frame(&Greeting::Refused { is_final: true, text: "no".into() }));
    }
    assert!(matches!(scene.outcomes()[..], [Outcome::NotApplied(NotApplied::Denied(_))]));
}

#[test]
fn a_denial_fails_calls_without_waiting_for_the_other_members() {
    let mut scene = Scene::new();
    scene.after(0);
    scene.client.closed(scene.now, scene.connection, false, "reset");
    scene.propose(1);
    scene.greet(frame(&Greeting::Denied { text: "revoked".into() }));
    assert_eq!(scene.outcomes(), [Outcome::NotApplied(NotApplied::Denied("revoked".into()))]);
}

#[test]
fn a_client_declares_only_the_urgency_of_its_pending_calls() {
    let mut scene = Scene::through("b:2", 2);
    scene.after(0);
    let current = scene.connection;
    scene.propose(1);
    let asked = scene.after(0);
    assert_eq!(scene.declared_urgency(), Urgency::CanWait, "a follower is serving the command");
    scene.client.closed(scene.now, scene.connection, false, "full");
    scene.connection = current;
    scene.answer(&asked[0], End::Session { session: SESSION, expiry_ms: 60_000 });
    let sent = scene.after(0);
    scene.answer(&sent[0], done(1));

    for urgency in [Urgency::CanWait, Urgency::Query, Urgency::Command] {
        let waits = urgency == Urgency::CanWait;
        match urgency {
            Urgency::Command => scene.propose(2),
            _ => scene.client.query(Tag::Submitted(2), "x".into(), Consistency::Stale, Time(60_000_000_000), waits),
        }
        scene.client.closed(scene.now, scene.connection, false, "full");
        scene.after(500);
        assert_eq!(scene.declared_urgency(), urgency);
    }
}

#[test]
fn a_client_leaves_a_slow_member_even_if_the_leader_failed_recently() {
    for is_slow in [false, true] {
        let mut scene = Scene::new();
        scene.after(0);
        scene.client.closed(scene.now, scene.connection, false, "reset");
        scene.greet(welcome(2, Some(View { is_slow, ..view() })));
        scene.after(1_000);
        scene.propose(1);
        scene.after(0);
        assert_eq!(scene.address, if is_slow { "a:1" } else { "b:2" });
    }
}

#[test]
fn a_command_that_a_slow_follower_rejects_is_taken_to_the_leader() {
    for (is_slow, leader) in [(true, 2), (true, 1), (false, 2)] {
        let mut scene = Scene::new();
        scene.propose(1);
        let sent = scene.attach(None);
        let current = View { leader: Some(ServerId(leader)), is_slow, ..view() };
        scene.client.received(scene.now, scene.connection, frame(&Reply::View(current.clone())));
        scene.answer(&sent[0], End::Failed(NotApplied::Overloaded));

        if is_slow && leader == 2 {
            assert_eq!(scene.outcomes(), []);
            scene.greet(welcome(2, Some(View { is_slow: false, ..current })));
            scene.now = scene.now + Duration::from_millis(100);
            assert_eq!((scene.attach(Some(SESSION)), &scene.address[..]), (sent, "b:2"));
        } else {
            assert_eq!(scene.outcomes(), [Outcome::NotApplied(NotApplied::Overloaded)]);
        }
    }
}

#[test]
fn a_client_behind_a_load_balancer_redials_it_first() {
    let mut scene = Scene::through("balancer:1", 2);
    for _ in 0..5 {
        scene.after(60_000);
        scene.client.closed(scene.now, scene.connection, false, "idle for too long");
        scene.after(100);
        assert_eq!((scene.address.as_str(), scene.is_retry), ("balancer:1", false));
        scene.greet(welcome(2, Some(view())));
    }

    // The client does not wait for its dial to the leader.
    scene.after(0);
    let current = scene.connection;
    scene.propose(1);
    let asked = scene.after(0);
    assert_eq!(scene.address, "a:1");
    scene.connection = current;
    scene.answer(&asked[0], End::Session { session: SESSION, expiry_ms: 60_000 });
    scene.client.closed(scene.now, current, false, "reset");
    scene.after(0);
    assert_eq!(scene.address, "balancer:1");
}

#[test]
fn a_proven_address_is_retried_between_unresponsive_ones() {
    let mut scene = Scene::through("balancer:1", 1);
    scene.after(0);
    scene.client.closed(scene.now, scene.connection, false, "reset");
    scene.propose(1);

    let mut dials = Vec::new();
    while dials.len() < 5 {
        let previous = scene.connection;
        scene.after(100);
        if scene.connection != previous {
            dials.push((scene.address.clone(), scene.is_retry));
        }
    }
    let expected = [("balancer:1", false), ("a:1", true), ("balancer:1", true), ("b:2", true), ("balancer:1", true)];
    assert_eq!(dials, expected.map(|(address, is_retry)| (address.to_owned(), is_retry)));
}

#[test]
fn a_client_does_not_send_more_commands_than_can_finish_in_time() {
    let (mut scene, timeout) = (Scene::new(), Duration::from_secs(1));
    scene.propose(0);
    let mut in_flight = std::collections::VecDeque::from(scene.attach(None));

    // The member completes one command every 5 ms, and the application proposes three.
    for step in 1..=600 {
        for tag in 3 * step..3 * step + 3 {
            scene.client.propose(Tag::Submitted(tag), Bytes::new(), Default::default(), scene.now + timeout);
        }
        scene.answer(&in_flight.pop_front().expect("the pipeline never drains"), done(step));
        in_flight.extend(scene.after(5).into_iter().filter(|call| matches!(call.request, Request::Propose { .. })));
        assert!(in_flight.len() < 150, "{} commands would take too long", in_flight.len());
    }

    let options = crate::client::CommandOptions { min_version: 0, is_urgent: true };
    scene.client.propose(Tag::Submitted(1), Bytes::new(), options, scene.now + timeout / 10);
    assert!(matches!(scene.after(0).last(), Some(Call { request: Request::Propose { timeout_ms: 0, .. }, .. })));
}

#[test]
fn a_client_expedites_a_connection_that_it_opens_for_an_urgent_command() {
    for (version, is_urgent, expected) in [(3, false, None), (2, true, None), (3, true, Some(Request::Expedite))] {
        let greeting = frame(&Greeting::Welcome { version, server: ServerId(1), view: Some(view()) });
        let mut scene = Scene::greeted("a:1", greeting);
        let options = crate::client::CommandOptions { min_version: 0, is_urgent };
        scene.client.propose(Tag::Submitted(1), Bytes::new(), options, scene.now + Duration::from_secs(2));
        let requests = Vec::from_iter(scene.after(0).into_iter().map(|call| call.request));
        assert_eq!(requests, Vec::from_iter(expected.into_iter().chain([Request::Session(None)])));
    }
}

#[test]
fn a_command_that_has_waited_does_not_make_the_client_leave_sooner() {
    let mut scene = Scene::new();
    scene.client.propose(Tag::Submitted(1), Bytes::new(), Default::default(), scene.now + Duration::from_secs(2));
    let asked = scene.after(0);
    scene.after(900);
    scene.answer(&asked[0], End::Session { session: SESSION, expiry_ms: 60_000 });
    assert_eq!(commands_in(&scene.after(0)).len(), 1);
    scene.after(900);
    assert_eq!(scene.address, "a:1");
}

#[test]
fn a_client_leaves_a_busy_member_that_does_not_forward_commands() {
    let mut scene = Scene::new();
    scene.propose(1);
    let asked = scene.after(0);
    for reply in [Reply::Busy, Reply::View(View { leader: Some(ServerId(2)), ..view() })] {
        scene.client.received(scene.now, scene.connection, frame(&reply));
    }
    scene.answer(&asked[0], End::Retry(NotApplied::NotLeader { leader: Some(ServerId(2)) }));
    scene.after(0);
    assert_eq!(scene.address, "b:2");
}

#[test]
fn command_that_expires_behind_a_moving_backlog_reports_an_overload() {
    for is_moving in [true, false] {
        let mut scene = Scene::new();
        (1..=100).for_each(|tag| scene.propose(tag));
        let deadline = scene.now + Duration::from_millis(100);
        scene.client.propose(Tag::Submitted(0), Bytes::new(), Default::default(), deadline);
        let sent = scene.attach(None);
        if is_moving {
            scene.answer(&sent[0], done(1));
        }

        scene.after(100);
        let unavailable = NotApplied::Unavailable("no member responded in time".into());
        let expected = if is_moving { NotApplied::Overloaded } else { unavailable };
        assert_eq!(scene.outcomes().last(), Some(&Outcome::NotApplied(expected)));
    }
}
