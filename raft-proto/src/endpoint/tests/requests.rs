//! Tests that requests with a deadline are retried when that is safe, and complete exactly once. Also covers session
//! objects and reads that wait for a revision.

use super::super::SessionHandle;
use super::*;
use crate::types::{CommandsBuilder, MemberRole, PortableSession, SessionKey};

const TIMED_OUT: End = End::Ended(Outcome::Unknown(Unknown::TimedOut));

impl Cluster {
    /// Proposes a command that is retried for up to `milliseconds`.
    pub(super) fn propose_for(&mut self, id: u64, key: Option<SessionKey>, command: &[u8], milliseconds: u64) -> u64 {
        self.last_tag += 1;
        let deadline = Some(self.now + Duration::from_millis(milliseconds));
        let entries = vec![(RequestId(self.last_tag), NewEntry::command(key.as_ref(), command))];
        self.handle(id, Event::Propose { group: GROUP, entries, deadline });
        self.last_tag
    }

    /// Opens a session, and returns the key of its first command.
    fn open_session(&mut self, id: u64) -> SessionKey {
        self.last_tag += 1;
        let entries = vec![(RequestId(self.last_tag), NewEntry::session_open())];
        self.handle(id, Event::Propose { group: GROUP, entries, deadline: None });
        self.advance(50);
        let executor = self.server(id).executors.get_mut(&GROUP).unwrap();
        let revision = executor.applier().reached().revision;
        PortableSession::new(executor.sessions().id_of(revision)).next_key()
    }

    fn read_for(&mut self, id: u64, milliseconds: u64) -> u64 {
        self.submit_with_timeout(id, Request::Read { consistency: Consistency::Linearizable }, milliseconds)
    }

    /// Starts a read that waits for the next revision, which has not been proposed yet.
    fn read_ahead(&mut self, id: u64, milliseconds: u64) -> u64 {
        let revision = self.servers[&id].executors[&GROUP].applier().reached().revision + 1;
        self.submit_with_timeout(id, Request::Read { consistency: Consistency::AtLeast(revision) }, milliseconds)
    }

    /// Proposes one entry with `count` copies of `command` through a session object.
    fn propose_in_object(&mut self, id: u64, object: u64, command: &[u8], count: u64) -> u64 {
        self.propose_in_object_for(id, object, command, count, 20_000)
    }

    pub(super) fn propose_in_object_for(
        &mut self,
        id: u64,
        object: u64,
        command: &[u8],
        count: u64,
        milliseconds: u64,
    ) -> u64 {
        self.last_tag += 1;
        let mut commands = CommandsBuilder::default();
        for _ in 0..count {
            commands.push(Some(&SessionKey::PLACEHOLDER), command);
        }
        let entries = vec![(RequestId(self.last_tag), NewEntry::commands(commands))];
        let (session, deadline) = (SessionHandle(object), self.now + Duration::from_millis(milliseconds));
        self.handle(id, Event::ProposeInSession { group: GROUP, session, entries, deadline });
        self.last_tag
    }

    pub(super) fn set_sessions(&mut self, max_sessions: u32, expiry_ms: u64) {
        let session_expiry = Duration::from_millis(expiry_ms);
        let settings = GroupSettings { max_sessions, session_expiry, ..GroupSettings::default() };
        let changes = vec![MemberChange::SetSettings(settings)];
        self.submit_with_timeout(self.roles().0, Request::ChangeMembers { changes }, 1_000);
        self.advance(200);
    }

    /// How many entries of this kind a server has applied.
    fn count_of(&self, id: u64, kind: EntryKind) -> usize {
        self.servers[&id].batches.iter().flatten().filter(|applied| **applied == kind).count()
    }

    fn has_no_request(&mut self, id: u64) -> bool {
        self.endpoint(id).groups.get(GROUP).expect("a group").common.requests.is_idle()
    }

    fn times_applied(&self, id: u64, command: &[u8]) -> usize {
        self.applied(id).iter().filter(|applied| applied.ends_with(command)).count()
    }
}

#[test]
fn rejected_requests_are_retried_on_the_next_leader() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.kill(leader);
    let (proposal, read) = (cluster.propose_for(follower, None, b"x", 5_000), cluster.read_for(follower, 5_000));
    cluster.end_iteration(follower);
    assert!(cluster.endpoint(follower).groups.get(GROUP).expect("a group").common.requests.are_refused());
    assert_eq!((cluster.result_of(follower, proposal), cluster.result_of(follower, read)), (None, None));

    cluster.wait_for_leader();
    // Once there is a leader, the requests are retried without waiting for the backoff.
    cluster.advance(5);
    assert!(matches!(cluster.result_of(follower, proposal), Some(End::Applied(..))));
    assert!(matches!(cluster.result_of(follower, read), Some(End::Read(_))));
    assert_eq!(cluster.times_applied(follower, b"x"), 1);
}

#[test]
fn later_proposals_queue_behind_rejected_ones() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    cluster.kill(leader);
    let first = cluster.propose_for(follower, None, b"1", 5_000);
    cluster.end_iteration(follower);
    cluster.wait_for_leader();

    // These proposals arrive in the same iteration in which the first is retried.
    let others = [b"2", b"3"].map(|command| cluster.propose_for(follower, None, command, 5_000));
    cluster.advance(100);
    for tag in [first, others[0], others[1]] {
        assert!(matches!(cluster.result_of(follower, tag), Some(End::Applied(..))));
    }
    assert_eq!(cluster.applied(follower), [b"1", b"2", b"3"]);
}

#[test]
fn a_leader_does_not_accept_a_forward_that_follows_a_rejected_one() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.uncommitted_bytes = 250_000);
    let (_, follower, _) = cluster.roles();
    // The leader has capacity for the first and the third.
    let commands = [vec![b'a'; 150_000], vec![b'b'; 150_000], vec![b'c']];
    for command in &commands {
        cluster.propose_for(follower, None, command, 5_000);
    }
    cluster.advance(200);
    let applied: Vec<_> = cluster.applied(follower).iter().map(|command| command[0]).collect();
    assert_eq!(applied, b"abc");
}

#[test]
fn a_single_attempt_does_not_overtake_a_queued_proposal() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.uncommitted_bytes = 10_000);
    let (leader, ..) = cluster.roles();
    for command in *b"ab" {
        cluster.propose_for(leader, None, &[command; 6_000], 5_000);
    }
    let single = cluster.propose_one(leader, b"c");
    cluster.advance(200);
    assert_eq!(cluster.result_of(leader, single), Some(&refused(NotApplied::Overloaded)));
    assert_eq!(cluster.applied(leader).len(), 2);
}

#[test]
fn a_proposal_does_not_overtake_a_retry_after_a_leader_change() {
    let mut cluster = Cluster::new(3);
    let (leader, ..) = cluster.roles();
    let key = cluster.open_session(leader);
    cluster.cut_off(leader);
    cluster.propose_for(leader, Some(key), b"first", 5_000);

    // The old leader is paused while the others elect a new one.
    let paused = cluster.servers.remove(&leader).expect("a server");
    let next = cluster.wait_for_leader();
    cluster.servers.insert(leader, paused);

    // It learns of the new leader in the same iteration in which its application proposes again.
    for (from, to, connection, bytes) in std::mem::take(&mut cluster.wire) {
        if (from, to) == (next, leader) {
            cluster.handle(leader, Event::Received { connection, bytes });
        }
    }
    cluster.propose_for(leader, None, b"second", 5_000);
    cluster.held.clear();
    cluster.advance(1_000);

    let applied = cluster.applied(next);
    assert!(matches!(applied[..], [.., first, b"second"] if first.ends_with(b"first")), "{applied:?}");
}

#[test]
fn a_request_fails_at_its_deadline_with_the_last_rejection() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.kill(leader);
    cluster.kill(other);
    cluster.advance(3_000);

    let (proposal, read) = (cluster.propose_for(follower, None, b"x", 100), cluster.read_for(follower, 100));
    cluster.advance(95);
    assert_eq!((cluster.result_of(follower, proposal), cluster.result_of(follower, read)), (None, None));
    cluster.advance(5);
    let refused = End::Ended(Outcome::NotApplied(NotApplied::NotLeader { leader: None }));
    assert_eq!(cluster.result_of(follower, proposal), Some(&refused));
    assert_eq!(cluster.result_of(follower, read), Some(&refused));

    // A group without pending requests must not keep the event loop awake.
    cluster.advance(100);
    cluster.start(other);
    cluster.wait_for_leader();
    assert_eq!(cluster.times_applied(follower, b"x"), 0, "the command must not be applied");
}

/// A server participates only after a write has shown that its disk works, but the application can submit requests
/// before then.
#[test]
fn a_request_expires_even_if_the_server_is_not_ready() {
    let mut cluster = Cluster::new(3);
    let (_, follower, _) = cluster.roles();
    cluster.kill(follower);
    cluster.slow_log = Some((follower, Vec::new()));
    cluster.start(follower);
    let request = cluster.propose_for(follower, None, b"x", 100);
    cluster.advance(95);
    assert_eq!(cluster.result_of(follower, request), None);
    cluster.advance(5);
    let refused = End::Ended(Outcome::NotApplied(NotApplied::NotLeader { leader: None }));
    assert_eq!(cluster.result_of(follower, request), Some(&refused));
}

#[test]
fn only_reads_and_session_commands_are_retried_after_an_unknown_outcome() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let key = cluster.open_session(leader);

    // The leader receives the proposals, but dies before its responses are delivered.
    cluster.held.insert((leader, follower));
    let plain = cluster.propose_for(follower, None, b"plain", 5_000);
    let in_session = cluster.propose_for(follower, Some(key), b"in session", 5_000);
    let read = cluster.read_for(follower, 5_000);
    cluster.settle();

    cluster.kill(leader);
    cluster.held.clear();
    cluster.advance(5);
    assert_eq!(cluster.result_of(follower, plain), Some(&LOST));
    assert_eq!((cluster.result_of(follower, in_session), cluster.result_of(follower, read)), (None, None));

    cluster.wait_for_leader();
    cluster.advance(20);
    assert!(matches!(cluster.result_of(follower, read), Some(End::Read(_))));
    assert!(matches!(cluster.result_of(follower, in_session), Some(End::Applied(..))));
    assert!(cluster.times_applied(follower, b"plain") <= 1, "the command must not be applied twice");
}

#[test]
fn an_unknown_outcome_stays_unknown_after_a_rejected_retry() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let key = cluster.open_session(leader);
    cluster.held.insert((leader, follower));
    let proposal = cluster.propose_for(follower, Some(key), b"x", 200);
    cluster.settle();
    cluster.kill(leader);
    cluster.kill(other);
    cluster.advance(100);
    assert_eq!(cluster.result_of(follower, proposal), None);
    cluster.advance(100);
    assert_eq!(cluster.result_of(follower, proposal), Some(&TIMED_OUT), "the leader may have committed it");
}

#[test]
fn an_attempt_that_outlives_the_deadline_does_not_complete_the_request_twice() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    // Prevent the leader from committing.
    cluster.held.extend([(follower, leader), (other, leader)]);
    let (proposal, read) = (cluster.propose_for(leader, None, b"x", 50), cluster.read_for(leader, 50));
    cluster.advance(50);
    assert_eq!(cluster.result_of(leader, proposal), Some(&TIMED_OUT));
    assert_eq!(cluster.result_of(leader, read), Some(&TIMED_OUT));

    cluster.held.clear();
    // The harness panics if a request completes twice.
    cluster.advance(200);
    assert_eq!(cluster.times_applied(leader, b"x"), 1);
    assert!(cluster.has_no_request(leader));
}

#[test]
fn pending_requests_fail_when_the_server_closes() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.kill(leader);
    cluster.kill(other);
    let proposal = cluster.propose_for(follower, None, b"x", 5_000);
    cluster.advance(20);
    assert_eq!(cluster.result_of(follower, proposal), None);
    cluster.handle(follower, Event::Close);
    cluster.end_iteration(follower);
    assert_eq!(cluster.result_of(follower, proposal), Some(&refused(NotApplied::Closed)));
}

#[test]
fn requests_awaiting_a_retry_have_a_byte_limit() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.forward_bytes = 10_000);
    let (leader, follower, other) = cluster.roles();
    cluster.kill(leader);
    cluster.kill(other);
    cluster.advance(3_000);

    let proposals: Vec<_> = (0..4).map(|_| cluster.propose_for(follower, None, &[b'x'; 4_000], 1_000)).collect();
    cluster.advance(200);
    let waiting = proposals.iter().filter(|&&tag| cluster.result_of(follower, tag).is_none()).count();
    assert_eq!(waiting, 2);
    let overloaded = refused(NotApplied::Overloaded);
    assert_eq!(cluster.result_of(follower, proposals[3]), Some(&overloaded), "there is no capacity for it");

    let reads = [(); 30].map(|()| cluster.read_for(follower, 1_000));
    cluster.advance(200);
    assert!(reads.iter().all(|read| cluster.result_of(follower, *read).is_none()), "reads have a separate budget");
}

#[test]
fn a_change_is_aborted_in_time_to_report_that_by_its_deadline() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    let set_role = |role| Request::ChangeMembers { changes: vec![MemberChange::SetRole { id: ServerId(other), role }] };
    cluster.submit_with_timeout(leader, set_role(MemberRole::Learner), 1_000);
    cluster.advance(200);
    cluster.kill(other);

    let change = cluster.submit_with_timeout(leader, set_role(MemberRole::Voter), 2_000);
    cluster.advance(1_995);
    let end = cluster.result_of(leader, change);
    assert!(matches!(end, Some(End::Ended(Outcome::NotApplied(NotApplied::Aborted(_))))), "{end:?}");

    // The request completes even if the abort cannot be committed.
    cluster.held.insert((follower, leader));
    let change = cluster.submit_with_timeout(leader, set_role(MemberRole::Voter), 100);
    cluster.advance(100);
    assert_eq!(cluster.result_of(leader, change), Some(&TIMED_OUT));
    cluster.held.clear();
    cluster.advance(1_000);
    assert!(cluster.has_no_request(leader));
}

#[test]
fn a_read_waits_for_its_state() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, _) = cluster.roles();
    let (read, late) = (cluster.read_ahead(follower, 1_000), cluster.read_ahead(follower, 100));
    cluster.advance(100);
    assert_eq!((cluster.result_of(follower, read), cluster.result_of(follower, late)), (None, Some(&TIMED_OUT)));
    cluster.propose_one(leader, b"x");
    cluster.advance(200);
    assert!(matches!(cluster.result_of(follower, read), Some(End::Read(_))));
    assert!(cluster.has_no_request(follower));
}

/// When a group shuts down on a server for any reason, every pending read fails with that reason.
#[test]
fn no_read_outlives_its_group() {
    for reason in [NotApplied::Removed, NotApplied::Stopped, NotApplied::Closed] {
        let mut cluster = Cluster::new(3);
        let (leader, follower, _) = cluster.roles();
        let read = cluster.read_ahead(follower, 60_000);
        match reason {
            NotApplied::Removed => _ = cluster.submit_with_timeout(leader, removal_of(follower), 1_000),
            NotApplied::Stopped => cluster.stop_group(follower, GROUP),
            _ => cluster.handle(follower, Event::Close),
        }
        cluster.advance(1_000);
        assert_eq!(cluster.result_of(follower, read), Some(&refused(reason)));
    }
}

#[test]
fn commands_wait_for_a_slot_in_the_session_window() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.propose_in_object(leader, 1, b"opens it", 1);
    cluster.advance(50);
    let last = cluster.observed(leader).last.index;
    cluster.held.extend([(follower, leader), (other, leader)]);
    let tags = [SessionKey::WINDOW - 1, 1, 1].map(|count| cluster.propose_in_object(leader, 1, b"x", count));
    cluster.advance(50);
    assert_eq!(cluster.observed(leader).last.index, last + 2);
    cluster.held.clear();
    cluster.advance(50);
    assert!(tags.iter().all(|tag| matches!(cluster.result_of(leader, *tag), Some(End::Applied(..)))));
}

#[test]
fn a_session_opens_even_if_its_commands_time_out_before_a_commit() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    for _ in 0..3 {
        cluster.held.extend([(follower, leader), (other, leader)]);
        cluster.propose_in_object_for(leader, 1, b"hasty", 1, 5);
        cluster.advance(20);
        cluster.held.clear();
        cluster.advance(20);
    }
    assert_eq!((cluster.count_of(leader, EntryKind::SessionOpen), cluster.times_applied(leader, b"hasty")), (1, 2));

    // A command is attempted once even with a zero timeout.
    let tag = cluster.propose_in_object_for(leader, 1, b"at once", 1, 0);
    cluster.advance(20);
    assert_eq!((cluster.result_of(leader, tag), cluster.times_applied(leader, b"at once")), (Some(&TIMED_OUT), 1));
}

#[test]
fn queued_session_commands_respect_the_leaders_budget() {
    let mut cluster = Cluster::with_settings(3, |_, settings| settings.uncommitted_bytes = 10_000);
    let (leader, follower, other) = cluster.roles();
    cluster.propose_in_object(leader, 1, b"opens it", 1);
    cluster.advance(50);
    cluster.held.extend([(follower, leader), (other, leader)]);
    let tags = [(); 10].map(|()| cluster.propose_in_object(leader, 1, &[b'x'; 4_000], 1));
    cluster.advance(10);
    assert!(cluster.observed(leader).uncommitted_bytes <= 10_000);
    cluster.held.clear();
    cluster.advance(1_000);
    assert!(tags.iter().all(|tag| matches!(cluster.result_of(leader, *tag), Some(End::Applied(..)))));
}

#[test]
fn commands_move_to_the_next_session_in_order() {
    let mut cluster = Cluster::new(3);
    let (_, follower, _) = cluster.roles();
    cluster.set_sessions(1, 60_000);
    for object in [1, 2] {
        cluster.propose_in_object(follower, object, b"takes the only session", 1);
        cluster.advance(50);
    }

    let mut tags = Vec::new();
    for command in [b"a", b"b", b"c", b"d"] {
        tags.push(cluster.propose_in_object(follower, 1, command, 1));
        // Some commands are proposed before the first result arrives, and some after.
        for _ in 0..3 {
            cluster.deliver_one();
        }
    }
    cluster.advance(100);

    let index = |tag: &u64| match cluster.result_of(follower, *tag) {
        Some(End::Applied(index, _)) => *index,
        other => panic!("{other:?}"),
    };
    assert!(tags.iter().map(index).is_sorted());
    assert_eq!(cluster.count_of(follower, EntryKind::SessionOpen), 3);
}

#[test]
fn a_retried_command_does_not_move_to_the_next_session() {
    let mut cluster = Cluster::new(3);
    let (leader, follower, other) = cluster.roles();
    cluster.set_sessions(1, 60_000);
    cluster.propose_in_object(follower, 1, b"opens it", 1);
    cluster.advance(50);

    // The first attempt is applied, but its response is lost. Another session then takes the only slot.
    cluster.held.insert((leader, follower));
    let command = cluster.propose_in_object(follower, 1, b"once", 1);
    cluster.settle();
    cluster.propose_in_object(other, 2, b"another", 1);
    cluster.advance(50);

    cluster.break_streams(leader, follower);
    cluster.held.clear();
    cluster.advance(1_000);
    assert_eq!(cluster.result_of(follower, command), Some(&End::Ended(Outcome::Unknown(Unknown::SessionExpired))));
}

#[test]
fn a_session_is_renewed_while_it_is_idle_and_closed_at_the_end() {
    let mut cluster = Cluster::new(3);
    let (_, follower, _) = cluster.roles();
    cluster.set_sessions(4, 600);
    cluster.propose_in_object(follower, 1, b"first", 1);
    cluster.advance(3_000);
    let last = cluster.propose_in_object(follower, 1, b"last", 1);
    cluster.handle(follower, Event::ReleaseSession { group: GROUP, session: SessionHandle(1) });
    cluster.advance(100);
    assert!(matches!(cluster.result_of(follower, last), Some(End::Applied(..))));
    assert_eq!([EntryKind::SessionOpen, EntryKind::SessionClose].map(|kind| cluster.count_of(follower, kind)), [1, 1]);
    assert!(cluster.has_no_request(follower));
}
