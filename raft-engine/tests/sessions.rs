//! Sessions on real servers, as a host sees them. Whatever happens between a command and its retry, the command is
//! applied once, and both have the same result.

#![allow(missing_docs)]

use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_engine::{
    ApplyBatch, ApplyFailure, CallError, Completion, Config, Group, GroupId, GroupSettings, MemberSpec, NotApplied,
    Outcome, PortableSession, Proposal, Refused, Role, Server, ServerId, SessionId, SessionKey, SessionKeyError,
    SnapshotReader, SnapshotSource, StartMode, StateMachine, Unknown,
};

const BOUND: Duration = Duration::from_secs(30);
const GROUP: GroupId = GroupId(1);

#[allow(clippy::disallowed_methods, reason = "the bound of a wait is real time")]
fn now() -> Instant {
    Instant::now()
}

/// Waits for a condition that no event announces.
fn until<T>(what: &str, mut condition: impl FnMut() -> Option<T>) -> T {
    let start = now();
    loop {
        if let Some(found) = condition() {
            return found;
        }
        assert!(start.elapsed() < BOUND, "not in time: {what}");
        thread::park_timeout(Duration::from_millis(2));
    }
}

/// What a counter shares with the test: its sum, and the last entry that it has applied.
#[derive(Default)]
struct Shown {
    state: Mutex<(u64, u64)>,
    changed: Condvar,
    restores: AtomicUsize,
    /// The ends of submitted requests.
    completions: Mutex<Vec<Completion>>,
}

impl Shown {
    fn show(&self, sum: u64, index: u64) {
        *self.state.lock().unwrap() = (sum, index);
        self.changed.notify_all();
    }

    /// Waits until the entry at `index` is applied, and returns the sum.
    fn at(&self, index: u64) -> u64 {
        let state = self.state.lock().unwrap();
        let (state, timeout) = self.changed.wait_timeout_while(state, BOUND, |state| state.1 < index).unwrap();
        assert!(!timeout.timed_out(), "not in time: index {index}, it is at {state:?}");
        state.0
    }
}

/// Adds up numbers, and answers with the sum. So a command that is applied twice shows in every later answer.
struct Counter {
    sum: u64,
    /// The durable state that it reports at the start: the sum, and the last command in it.
    held: (u64, u64),
    shown: Arc<Shown>,
}

impl Counter {
    fn new(shown: &Arc<Shown>) -> Box<Self> {
        Box::new(Self { sum: 0, held: (0, 0), shown: shown.clone() })
    }
}

impl StateMachine for Counter {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        for (position, entry) in batch.commands().enumerate() {
            let text = std::str::from_utf8(entry.data).unwrap();
            self.sum += text.parse::<u64>().unwrap();
            batch.set_result(position, self.sum.to_string().as_bytes()).unwrap();
            self.shown.show(self.sum, entry.revision);
        }
        Ok(())
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(self.sum.to_le_bytes())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut sum = [0; 8];
        snapshot.read_exact(&mut sum).map_err(|error| error.to_string())?;
        self.sum = u64::from_le_bytes(sum);
        self.shown.restores.fetch_add(1, Ordering::Relaxed);
        self.shown.show(self.sum, snapshot.revision());
        Ok(())
    }

    fn completed(&mut self, completions: &[Completion]) {
        self.shown.completions.lock().unwrap().extend_from_slice(completions);
    }

    fn applied(&self) -> u64 {
        self.held.1
    }
}

/// A server of a test, running or closed.
struct Node {
    directory: PathBuf,
    address: String,
    shown: Arc<Shown>,
    running: Option<(Server, Group)>,
}

impl Node {
    fn open(id: u64, directory: &Path, address: &str) -> Server {
        let mut config = Config::new("sessions", id, directory, address);
        config.set("segment_bytes", "1048576").unwrap();
        // Almost no cache, so that a server that was stopped needs a snapshot.
        config.set("cache_bytes", "4096").unwrap();
        Server::open(config).unwrap()
    }

    fn group(&self) -> &Group {
        &self.running.as_ref().unwrap().1
    }

    fn close(&mut self) {
        if let Some((server, _)) = self.running.take() {
            server.close().unwrap();
        }
    }

    /// Opens it again, with a state machine that has kept this durable state; (0, 0) for none.
    fn reopen(&mut self, id: u64, held: (u64, u64)) {
        self.close();
        self.shown = Arc::default();
        self.shown.show(held.0, held.1);
        let server = Self::open(id, &self.directory, &self.address);
        let machine = Box::new(Counter { sum: held.0, held, shown: self.shown.clone() });
        let group = server.start_group(GROUP, machine, StartMode::Restart).unwrap();
        self.running = Some((server, group));
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.close();
    }
}

fn cluster(root: &Path, count: u64, settings: &GroupSettings) -> Vec<Node> {
    let servers: Vec<_> = (1..=count)
        .map(|id| {
            let directory = root.join(id.to_string());
            (Node::open(id, &directory, "127.0.0.1:0"), directory)
        })
        .collect();
    let members: Vec<_> = (1..)
        .zip(&servers)
        .map(|(id, (server, _))| MemberSpec::new(ServerId(id), server.status().listen.to_string()))
        .collect();
    let start = |(server, directory): (Server, PathBuf)| {
        let shown = Arc::default();
        let mode = StartMode::Bootstrap { members: members.clone(), settings: settings.clone() };
        let group = server.start_group(GROUP, Counter::new(&shown), mode).unwrap();
        Node { directory, address: server.status().listen.to_string(), shown, running: Some((server, group)) }
    };
    servers.into_iter().map(start).collect()
}

/// The position of the leader in `nodes`.
fn leader(nodes: &[Node]) -> usize {
    until("a leader", || {
        nodes.iter().position(|node| {
            let status = node.running.as_ref().and_then(|(_, group)| group.status());
            status.is_some_and(|status| status.role == Role::Leader && status.commit == status.last)
        })
    })
}

/// Repeats a call at the leader as long as it fails for lack of a leader.
fn at_leader<T>(nodes: &[Node], mut call: impl FnMut(&Group) -> Result<T, CallError>) -> Result<T, CallError> {
    until("an answer of a leader", || match call(nodes[leader(nodes)].group()) {
        Err(CallError::Unknown(Unknown::LeadershipLost)) => None,
        Err(error) if error.is_retriable() => None,
        answer => Some(answer),
    })
}

/// Adds a number by a command of a session, and returns the result: the sum after the first try.
fn add(nodes: &[Node], key: SessionKey, number: u64) -> Result<u64, CallError> {
    let data = Bytes::from(number.to_string());
    let applied = at_leader(nodes, |group| group.propose_in_session(key, data.clone(), BOUND))?;
    Ok(std::str::from_utf8(&applied.result).unwrap().parse().unwrap())
}

#[test]
fn a_retry_at_any_server_is_applied_once() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = cluster(root.path(), 3, &GroupSettings::default());
    let mut session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    let (first, second) = (session.next_key(), session.next_key());
    assert_eq!((add(&nodes, first, 5), add(&nodes, second, 7)), (Ok(5), Ok(12)));
    assert_eq!(add(&nodes, first, 5), Ok(5), "at the same leader");

    // At another leader, which received the command as a follower.
    let old = leader(&nodes);
    nodes[old].close();
    assert_eq!((add(&nodes, first, 5), add(&nodes, second, 7)), (Ok(5), Ok(12)));

    // The others continue without it and compact their logs. So it receives a snapshot, with the sessions in it.
    let third = session.next_key();
    assert_eq!(add(&nodes, third, 1), Ok(13));
    let filler = Bytes::from("0".repeat(4000));
    for _ in 0..300 {
        at_leader(&nodes, |group| group.propose(filler.clone(), BOUND)).unwrap();
    }
    for node in nodes.iter().filter(|node| node.running.is_some()) {
        until("a snapshot", || node.group().snapshot(BOUND).ok());
        // The leader keeps the log while it reads entries from it for a follower.
        until("a log that begins after the snapshot", || {
            node.group().status().filter(|status| status.first == status.snapshot + 1)
        });
    }
    let last = at_leader(&nodes, |group| group.propose("0", BOUND)).unwrap().revision;
    nodes[old].reopen(old as u64 + 1, (0, 0));
    assert_eq!(nodes[old].shown.at(last), 13);
    assert_eq!(nodes[old].shown.restores.load(Ordering::Relaxed), 1);

    // It becomes the leader, with the sessions from the snapshot.
    let to = Some(ServerId(old as u64 + 1));
    until("the leadership of the restored server", || {
        let now = leader(&nodes);
        if now != old {
            // A loaded machine may elect another leader after the transfer, so look again.
            let _ = nodes[now].group().transfer_leadership(to, BOUND);
        }
        (now == old).then_some(())
    });
    assert_eq!((add(&nodes, first, 5), add(&nodes, third, 1)), (Ok(5), Ok(13)));

    // All servers restart from their own snapshots and logs.
    for (id, node) in (1..).zip(&mut nodes) {
        node.reopen(id, (0, 0));
    }
    assert_eq!((add(&nodes, second, 7), add(&nodes, session.next_key(), 1)), (Ok(12), Ok(14)));

    session.answered(third.sequence);
    assert_eq!(add(&nodes, session.next_key(), 0), Ok(14));
    assert_eq!(add(&nodes, first, 5), Err(CallError::ReplyForgotten));
    at_leader(&nodes, |group| group.close_session(session.id, BOUND)).unwrap();
    let gone = Err(CallError::Unknown(Unknown::SessionExpired));
    assert_eq!(add(&nodes, session.next_key(), 5), gone);
    assert_eq!(at_leader(&nodes, |group| group.renew_session(session.id, BOUND)), gone.map(drop));
    let last = at_leader(&nodes, |group| group.propose("0", BOUND)).unwrap();
    assert!(nodes.iter().all(|node| node.shown.at(last.revision) == 14));
}

#[test]
fn a_batch_may_hold_a_command_and_its_retry() {
    let root = tempfile::tempdir().unwrap();
    let nodes = cluster(root.path(), 1, &GroupSettings::default());
    let mut session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    let (first, second) = (session.next_key(), session.next_key());
    let proposal = |tag, key, number: &'static str| Proposal::new(tag, number.as_bytes()).with_session(key);
    let proposals = vec![
        proposal(1, Some(first), "3"),
        proposal(2, None, "10"),
        proposal(3, Some(first), "3"),
        proposal(4, Some(second), "4"),
        proposal(5, Some(first), "3"),
        proposal(6, Some(SessionKey { session: SessionId(999), ..first }), "3"),
    ];
    let group = nodes[0].group();
    group.propose_submit(proposals, Duration::MAX).unwrap();
    let ended = |count| Some(nodes[0].shown.completions.lock().unwrap().clone()).filter(|ends| ends.len() == count);
    let completions = until("all completions", || ended(6));
    let results: Vec<_> = completions.iter().map(|it| (it.tag, std::str::from_utf8(&it.result).unwrap())).collect();
    assert_eq!(results, [(1, "3"), (2, "13"), (3, "3"), (4, "17"), (5, "3"), (6, "")]);
    assert_eq!((completions[2].revision, completions[4].revision), (completions[0].revision, completions[0].revision));
    assert_eq!(completions[5].outcome, Outcome::Unknown(Unknown::SessionExpired));
    group.open_session_submit(7, Duration::MAX).unwrap();
    group.renew_session_submit(8, session.id, Duration::MAX).unwrap();
    group.close_session_submit(9, session.id, Duration::MAX).unwrap();
    let completions = until("three more", || ended(9));
    assert!(completions[6..].iter().all(|it| it.outcome == Outcome::Applied));
    let mut other = PortableSession::new(SessionId::read(&completions[6].result).unwrap());
    assert_eq!(add(&nodes, other.next_key(), 1), Ok(18));
}

#[test]
fn an_invalid_session_key_refuses_the_whole_batch() {
    let root = tempfile::tempdir().unwrap();
    let nodes = cluster(root.path(), 1, &GroupSettings::default());
    let session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap().id;
    let key = |sequence, lowest_outstanding| SessionKey { session, sequence, lowest_outstanding };
    let group = nodes[0].group();
    for (wrong, error) in [
        (key(0, 0), SessionKeyError::NoSequence),
        (key(7, 0), SessionKeyError::NoLowest { sequence: 7, lowest_outstanding: 0 }),
        (key(1025, 1), SessionKeyError::TooFarAhead { sequence: 1025, lowest_outstanding: 1 }),
    ] {
        let refused = |position| Refused::SessionKey { position, error };
        let proposal = |session| Proposal::new(1, b"1").with_session(session);
        assert_eq!(
            group.propose_submit(vec![proposal(Some(key(1, 1))), proposal(None), proposal(Some(wrong))], Duration::MAX),
            Err(refused(2))
        );
        assert_eq!(group.propose_in_session(wrong, "1", BOUND), Err(refused(0).into()));
    }
    assert_eq!(add(&nodes, key(1, 1), 1), Ok(1), "nothing was applied before");
}

#[test]
fn a_late_command_is_applied_or_reported_as_abandoned() {
    let root = tempfile::tempdir().unwrap();
    let nodes = cluster(root.path(), 1, &GroupSettings::default());
    let session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap().id;
    let key = |sequence, lowest_outstanding| SessionKey { session, sequence, lowest_outstanding };
    let group = nodes[0].group();
    let proposals = (3..=1024).map(|sequence| Proposal::new(sequence, b"1").with_session(Some(key(sequence, 1))));
    group.propose_submit(proposals, Duration::MAX).unwrap();
    assert_eq!(add(&nodes, key(1, 1), 1), Ok(1023), "it is applied after the commands that overtook it");
    assert_eq!(add(&nodes, key(1025, 3), 1), Ok(1024));
    assert_eq!(add(&nodes, key(1, 1), 1), Err(CallError::ReplyForgotten));
    assert_eq!(add(&nodes, key(2, 1), 1), Err(CallError::NotApplied(NotApplied::Abandoned)));
    assert_eq!(add(&nodes, key(1026, 1026), 1), Ok(1025));
}

#[test]
fn idle_and_surplus_sessions_end() {
    let root = tempfile::tempdir().unwrap();
    let session_expiry = GroupSettings::SHORTEST_SESSION_EXPIRY;
    let nodes = cluster(root.path(), 1, &{
        let mut settings = GroupSettings::default();
        settings.session_expiry = session_expiry;
        settings
    });
    let mut session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    // Log time is the leader's clock at each proposal.
    let opened = now();
    until("the session expires", || (opened.elapsed() > session_expiry).then_some(()));
    assert_eq!(add(&nodes, session.next_key(), 1), Err(CallError::Unknown(Unknown::SessionExpired)));

    let mut few = GroupSettings::default();
    few.max_sessions = 1;
    let root = tempfile::tempdir().unwrap();
    let nodes = cluster(root.path(), 1, &few);
    let mut first = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    let mut second = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    assert_eq!(add(&nodes, first.next_key(), 1), Err(CallError::Unknown(Unknown::SessionExpired)));
    assert_eq!(add(&nodes, second.next_key(), 1), Ok(1));
}

#[test]
fn a_host_with_durable_state_applies_nothing_twice() {
    let root = tempfile::tempdir().unwrap();
    let mut nodes = cluster(root.path(), 1, &GroupSettings::default());
    let mut session = at_leader(&nodes, |group| group.open_session(BOUND)).unwrap();
    let (before, after) = (session.next_key(), session.next_key());
    assert_eq!(add(&nodes, before, 5), Ok(5));
    let held = nodes[0].shown.state.lock().unwrap().to_owned();
    assert_eq!(add(&nodes, after, 2), Ok(7));
    for has_snapshot in [false, true] {
        if has_snapshot {
            at_leader(&nodes, |group| group.snapshot(BOUND)).unwrap();
        }
        // It holds the first command, or what the snapshot holds, and is given what comes after.
        let held = if has_snapshot { nodes[0].shown.state.lock().unwrap().to_owned() } else { held };
        nodes[0].reopen(1, held);
        assert_eq!(add(&nodes, after, 2), Ok(7));
        assert_eq!(add(&nodes, before, 5), Err(CallError::ReplyForgotten));
    }
    assert_eq!(add(&nodes, session.next_key(), 1), Ok(8));
}
