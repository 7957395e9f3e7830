//! Session tests. Each test processes a short log and checks the decision for each entry.

mod snapshots;

use std::time::Duration;

use bytes::Bytes;

use super::table::{MAX_ABANDONED, MAX_APPLIED};
use super::*;
use crate::types::GroupSettings;
use crate::types::{CommandsBuilder, Identity, Member, NewEntry, Position, ServerId};

/// One server's sessions, with an application that numbers the commands it applies.
#[derive(Default)]
struct Replica {
    sessions: Sessions,
    /// The application's state: the applied commands, in order.
    applied: Vec<Bytes>,
    /// The revision of the last command contained in durable application-managed state.
    included: Revision,
}

impl Replica {
    /// Processes a batch and returns one decision per request and one per internal entry.
    fn take(&mut self, entries: &[Entry]) -> Vec<Decision> {
        let (mut admitted, mut changes) = self.sessions.admit(entries.to_vec(), self.included);
        let results: Vec<Vec<u8>> = (0..admitted.len())
            .map(|at| {
                let data = admitted.command(at).data;
                self.applied.push(Bytes::copy_from_slice(data));
                answer(self.applied.len(), data)
            })
            .collect();
        self.sessions.keep_replies(&mut admitted, &mut changes, results.len(), |at| Some(results[at][..].into()));

        let (mut decisions, mut position) = (Vec::new(), 0);
        for entry in entries {
            let requests = position..position + entry.count as usize;
            position = requests.end;
            if requests.is_empty() {
                decisions.push(done(entry.last_revision));
            }
            decisions.extend(requests.map(|position| admitted.decision(position)));
        }
        decisions
    }
}

fn done(revision: Revision) -> Decision {
    Decision::Done { revision, term: 3 }
}

/// The application's reply to its `count`-th applied command, padded to the length of the command.
fn answer(count: usize, command: &[u8]) -> Vec<u8> {
    let mut answer = format!("{count}:").into_bytes();
    answer.resize(command.len().max(answer.len()), b'.');
    answer
}

/// A log. Each entry is one nanosecond later than the one before.
#[derive(Default)]
struct Script {
    entries: Vec<Entry>,
    now: u64,
}

impl Script {
    /// A log whose first entry opens a session.
    fn with_session() -> (Self, SessionId) {
        let mut script = Self::default();
        let session = script.open();
        (script, session)
    }

    /// Appends an entry and uses its index as its revision. Unlike in a real log, this includes internal entries.
    fn add(&mut self, entry: NewEntry) -> Revision {
        self.now += 1;
        let index = self.entries.len() as u64 + 1;
        let entry = Entry::numbered(Position { term: 3, index }, LogTime(self.now), 0, entry);
        self.entries.push(Entry { last_revision: index, ..entry });
        index
    }

    fn plain(&mut self, command: &str) {
        self.add(NewEntry::command(None, command.as_bytes()));
    }

    fn open(&mut self) -> SessionId {
        SessionId(self.add(NewEntry::session_open()))
    }

    fn command(&mut self, session: SessionId, sequence: u64, lowest_outstanding: u64, command: &str) -> Revision {
        let key = SessionKey { session, sequence, lowest_outstanding };
        self.add(NewEntry::command(Some(&key), command.as_bytes()))
    }

    /// Appends a configuration with the given session limits. `expiry` is in nanoseconds.
    fn settings(&mut self, expiry: u64, max_sessions: u32, session_reply_bytes: u32) {
        let session_expiry = Duration::from_nanos(expiry);
        let settings = GroupSettings { session_expiry, max_sessions, session_reply_bytes, ..GroupSettings::default() };
        let members = vec![Member::voter(ServerId(1), Identity([1; 16]), "a".into())];
        let configuration = Configuration { members, settings, ..Configuration::default() };
        self.add(NewEntry::of_engine(EntryKind::Configuration, codec::encode(&configuration).into()));
    }

    fn renew(&mut self, session: SessionId) -> Revision {
        self.add(NewEntry::session_renewal(session))
    }

    /// Processes the whole log as one batch on a new replica, and returns the replica and its decisions.
    fn run(&self) -> (Replica, Vec<Decision>) {
        let mut replica = Replica::default();
        let decisions = replica.take(&self.entries);
        (replica, decisions)
    }
}

/// Returns the original revision and reply for a duplicate command.
#[track_caller]
fn repeated(decision: &Decision) -> (Revision, &[u8]) {
    let Decision::Repeated(reply) = decision else { panic!("{decision:?}") };
    (reply.revision, &reply.bytes)
}

#[test]
fn a_recovery_ends_all_sessions() {
    let (mut script, session) = Script::with_session();
    script.command(session, 1, 1, "a");
    script.add(NewEntry::of_engine(EntryKind::Recovery, Bytes::new()));
    script.command(session, 1, 1, "a");
    script.command(session, 2, 2, "b");
    let (replica, decisions) = script.run();
    assert_eq!(decisions[3..], [Decision::Expired, Decision::Expired]);
    assert!(replica.sessions.is_empty() && replica.sessions.replies.sessions.is_empty());
}

#[test]
fn session_ids_differ_between_lineages_with_equal_revisions() {
    for kind in [EntryKind::BootstrapEntry, EntryKind::Recovery] {
        let opening = |payload| {
            let mut script = Script::default();
            script.add(NewEntry::of_engine(kind, Bytes::from_static(payload)));
            script.open();
            script.run().1.remove(1)
        };
        assert_ne!(opening(b"one lineage"), opening(b"another one"));
    }
}

#[test]
fn a_retry_is_not_applied_and_gets_the_first_reply() {
    let (mut script, session) = Script::with_session();
    let first = script.command(session, 1, 1, "incr");
    script.command(session, 2, 1, "other");
    script.command(session, 1, 1, "incr");

    let (mut replica, decisions) = script.run();
    assert_eq!(replica.applied, ["incr", "other"]);
    assert_eq!(decisions[0], Decision::Opened { session, revision: 1, term: 3 });
    assert_eq!((&decisions[1], &decisions[2]), (&Decision::Applied(0), &Decision::Applied(1)));
    assert_eq!(repeated(&decisions[3]), (first, &b"1:.."[..]));

    // A retry in a later batch behaves the same way.
    script.command(session, 2, 2, "other");
    assert_eq!(repeated(&replica.take(&script.entries[4..])[0]), (3, &b"2:..."[..]));
}

#[test]
fn commands_without_a_session_pass_unchanged() {
    let mut script = Script::default();
    script.plain("a");
    script.plain("b");
    let (replica, decisions) = script.run();
    assert_eq!((replica.applied.len(), &decisions[..]), (2, &[Decision::Applied(0), Decision::Applied(1)][..]));

    script.add(NewEntry::of_engine(EntryKind::NoOp, Bytes::new()));
    script.plain("c");
    let (replica, decisions) = script.run();
    assert_eq!(replica.applied, ["a", "b", "c"]);
    assert_eq!(decisions[2..], [done(3), Decision::Applied(2)]);
}

#[test]
fn applied_and_abandoned_commands_are_distinguished() {
    let (mut script, session) = Script::with_session();
    script.command(session, 1, 1, "one");
    script.command(session, 5, 4, "five");
    script.command(session, 1, 1, "one");
    script.command(session, 3, 1, "three, late");
    script.command(session, 4, 4, "four");
    script.command(session, 9, 9, "nine");
    for sequence in 1..9 {
        script.command(session, sequence, 1, "late");
    }

    let (replica, decisions) = script.run();
    assert_eq!(replica.applied, ["one", "five", "four", "nine"]);
    assert_eq!(decisions[3..5], [Decision::Forgotten, Decision::Abandoned]);
    let (applied, abandoned) = (Decision::Forgotten, Decision::Abandoned);
    let expected = [&applied, &abandoned, &abandoned, &applied, &applied, &abandoned, &abandoned, &abandoned];
    assert_eq!(decisions[7..].iter().collect::<Vec<_>>(), expected);
}

#[test]
fn command_is_applied_even_if_later_ones_arrived_first() {
    let (mut script, session) = Script::with_session();
    for sequence in 2..=SessionKey::WINDOW {
        script.command(session, sequence, 1, "x");
    }
    script.command(session, 1, 1, "first");
    script.command(session, 1, 1, "first");
    let (replica, decisions) = script.run();
    assert_eq!(replica.applied.last().unwrap(), "first");
    assert_eq!(repeated(&decisions[MAX_APPLIED + 1]).0, SessionKey::WINDOW + 1);
}

#[test]
fn a_command_with_an_invalid_key_is_not_applied() {
    let (mut script, session) = Script::with_session();
    script.command(session, 0, 0, "no sequence");
    script.command(session, SessionKey::WINDOW + 1, 1, "too far ahead");
    script.command(session, u64::MAX, 1, "too far ahead");
    script.command(session, 1, 0, "no lowest");
    script.command(session, SessionKey::WINDOW + 1, 2, "in its window");
    let (replica, decisions) = script.run();
    assert_eq!(decisions[1..4], [Decision::Ignored, Decision::Ignored, Decision::Ignored]);
    assert_eq!(replica.applied, ["no lowest", "in its window"]);
}

#[test]
fn ranges_of_abandoned_sequences_are_bounded() {
    let (mut script, session) = Script::with_session();
    let last = 2 * MAX_ABANDONED as u64 + 4;
    for sequence in (2..=last).step_by(2) {
        script.command(session, sequence, sequence, "even");
    }
    for sequence in [1, 2, 3, 4, 5, 6, last - 1] {
        script.command(session, sequence, sequence, "late");
    }

    let (replica, decisions) = script.run();
    assert_eq!(replica.applied.len(), MAX_ABANDONED + 2);
    let late = &decisions[MAX_ABANDONED + 3..];
    let [ignored, abandoned, forgotten] = [Decision::Ignored, Decision::Abandoned, Decision::Forgotten];
    let expected = [&ignored, &ignored, &ignored, &forgotten, &abandoned, &forgotten, &abandoned];
    assert_eq!(late.iter().collect::<Vec<_>>(), expected);
}

#[test]
fn a_lowest_sequence_above_the_commands_own_is_tolerated() {
    let (mut script, session) = Script::with_session();
    let first = script.command(session, 2, 9, "two");
    script.command(session, 2, 9, "two");
    let (replica, decisions) = script.run();
    assert_eq!((replica.applied.len(), repeated(&decisions[2]).0), (1, first));
}

#[test]
fn commands_of_an_unknown_session_are_not_applied() {
    let (mut script, session) = Script::with_session();
    script.command(SessionId(77), 1, 1, "x");
    script.add(NewEntry::session_close(session));
    script.command(session, 1, 1, "x");
    script.renew(session);
    script.add(NewEntry::session_close(session));
    let (replica, decisions) = script.run();
    assert!(replica.applied.is_empty() && replica.sessions.is_empty());
    assert_eq!([&decisions[1], &decisions[3], &decisions[4]], [&Decision::Expired; 3]);
    assert_eq!(decisions[5], done(6), "a session that has ended can be closed again");
}

#[test]
fn session_expiry_uses_log_time_of_current_entry() {
    let mut script = Script::default();
    script.settings(10, 8, 1000);
    let (used, renewed, idle) = (script.open(), script.open(), script.open());

    script.now = 11;
    script.command(used, 1, 1, "in its last nanosecond");
    script.renew(renewed);
    script.now = 14;
    script.command(idle, 1, 1, "one late");
    script.now = 21;
    script.command(used, 1, 1, "in its last nanosecond");
    script.command(renewed, 1, 1, "in its last nanosecond after the renewal");

    let (replica, decisions) = script.run();
    assert_eq!(decisions[6], Decision::Expired);
    assert_eq!(repeated(&decisions[7]).0, 5);
    assert_eq!(decisions[8], Decision::Applied(1));
    assert_eq!(replica.sessions.len(), 2);

    // A later entry in the same batch does not expire a session for earlier entries.
    script.now = 1000;
    script.plain("late");
    assert_eq!(script.run().1[..decisions.len()], decisions);
    script.command(used, 1, 1, "too late");
    assert_eq!(script.run().1.last(), Some(&Decision::Expired));
}

#[test]
fn exceeding_session_limit_evicts_least_recently_used() {
    let mut script = Script::default();
    script.settings(1000, 2, 1000);
    let (first, second) = (script.open(), script.open());
    script.renew(first);
    let third = script.open();
    script.command(first, 1, 1, "first");
    script.command(second, 1, 1, "second");
    script.command(third, 1, 1, "third");
    assert_eq!(script.run().0.applied, ["first", "third"]);

    script.settings(1000, 0, 1000);
    script.open();
    let (replica, decisions) = script.run();
    assert_eq!(replica.sessions.len(), 0);
    assert_eq!(decisions.last(), Some(&Decision::Expired), "the group does not allow sessions");
}

#[test]
fn the_oldest_replies_are_dropped_beyond_the_limit() {
    let mut script = Script::default();
    script.settings(1000, 8, 20);
    let session = script.open();
    script.command(session, 1, 1, "123456789");
    script.command(session, 2, 1, "123456789");
    script.command(session, 3, 1, "123456789");
    script.command(session, 4, 1, "longer than the limit of 20 bytes");
    for sequence in 1..=4 {
        script.command(session, sequence, 1, "again");
    }

    let (replica, decisions) = script.run();
    assert_eq!(replica.applied.len(), 4, "no command is applied twice, whether its reply is kept or not");
    assert_eq!((&decisions[6], &decisions[9]), (&Decision::Forgotten, &Decision::Forgotten));
    assert_eq!((repeated(&decisions[7]).0, repeated(&decisions[8]).0), (4, 5));

    // Lowering the limit evicts replies immediately.
    script.settings(1000, 8, 10);
    script.command(session, 2, 1, "again");
    script.command(session, 3, 1, "again");
    let (_, decisions) = script.run();
    assert_eq!((&decisions[11], repeated(&decisions[12]).0), (&Decision::Forgotten, 5));
}

/// A long random log with every kind of entry.
fn eventful() -> Script {
    let mut random = fastrand::Rng::with_seed(7);
    let mut script = Script::default();
    script.settings(200, 4, 100);
    let mut sessions = vec![script.open()];

    for _ in 0..3000 {
        script.now += random.u64(..6);
        let session = sessions[sessions.len() - 1 - random.usize(..sessions.len().min(6))];
        match random.u8(..40) {
            0..3 => sessions.push(script.open()),
            3 => drop(script.add(NewEntry::session_close(session))),
            4..6 => drop(script.renew(session)),
            6 => script.settings(random.u64(60..300), random.u32(1..6), random.u32(0..200)),
            7..15 => script.plain("plain"),
            _ => {
                let sequence = random.u64(1..6);
                let length = random.usize(1..30);
                let command = &"abcdefghijklmnopqrstuvwxyzabcd"[..length];
                script.command(session, sequence, sequence.saturating_sub(random.u64(..4)), command);
            }
        }
    }

    script
}

/// Normalizes a decision by dropping its batch position.
fn by_kind(decision: &Decision) -> Decision {
    match decision {
        Decision::Applied(_) => Decision::Applied(0),
        decision => decision.clone(),
    }
}

fn kinds(decisions: &[Decision]) -> Vec<Decision> {
    decisions.iter().map(by_kind).collect()
}

#[test]
fn batch_boundaries_do_not_affect_decisions() {
    let script = eventful();
    let (mut whole, decisions) = script.run();

    let mut random = fastrand::Rng::with_seed(8);
    for _ in 0..20 {
        let mut replica = Replica::default();
        let (mut rest, mut others) = (&script.entries[..], Vec::new());
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(random.usize(1..=rest.len().min(50)));
            others.extend(replica.take(batch));
            rest = later;
            if random.u8(..4) == 0 {
                replica.sessions.digests();
            }
        }

        assert_eq!(kinds(&others), kinds(&decisions));
        assert_eq!(replica.applied, whole.applied);
        assert_eq!(replica.sessions.digests(), whole.sessions.digests());
    }

    let count = |kind: &Decision| decisions.iter().filter(|decision| *decision == kind).count();
    let counts = [Decision::Expired, Decision::Forgotten, Decision::Abandoned].map(|decision| count(&decision));
    assert!(counts.iter().all(|&count| count > 50), "{counts:?}");
    assert!(decisions.iter().filter(|decision| matches!(decision, Decision::Repeated(_))).count() > 100);
}

/// Returns a log in which runs of adjacent commands share a log time, and the same log with each run packed into one
/// entry.
fn packed(random: &mut fastrand::Rng) -> (Vec<Entry>, Vec<Entry>) {
    let mut single = eventful().entries;
    let mut packed = Vec::new();
    let mut at = 0;

    while at < single.len() {
        let run = single[at..].iter().take_while(|entry| entry.kind == EntryKind::Commands).count();
        let run = random.usize(1..=run.clamp(1, 8));
        let (first, last) = (single[at].revision_before(), single[at + run - 1].clone());
        if run == 1 {
            packed.push(last);
        } else {
            let mut commands = CommandsBuilder::default();
            for entry in &mut single[at..at + run] {
                entry.log_time = last.log_time;
                for command in Commands::read(&entry.payload).unwrap().iter() {
                    commands.push(command.key.as_ref(), &entry.payload[command.range]);
                }
            }
            packed.push(Entry::numbered(last.position(), last.log_time, first, NewEntry::commands(commands)));
        }
        at += run;
    }

    (single, packed)
}

#[test]
fn entry_boundaries_do_not_affect_decisions() {
    let mut random = fastrand::Rng::with_seed(11);
    let (single, packed) = packed(&mut random);
    assert!(packed.len() < 2 * single.len() / 3, "{} of {}", packed.len(), single.len());
    for included in [0, 1000] {
        let [mut one, mut many] = [(); 2].map(|()| Replica { included, ..Replica::default() });
        let decisions = one.take(&single);
        let others: Vec<_> = packed.chunks(30).flat_map(|batch| many.take(batch)).collect();
        assert_eq!(kinds(&others), kinds(&decisions));
        assert_eq!(many.applied, one.applied);
        assert_eq!(many.sessions.digests(), one.sessions.digests());
    }
}

#[test]
fn state_ending_mid_entry_receives_remaining_commands() {
    let mut commands = CommandsBuilder::default();
    for command in ["a", "b", "c"] {
        commands.push(None, command.as_bytes());
    }
    let entry = Entry::numbered(Position { term: 3, index: 9 }, LogTime(0), 20, NewEntry::commands(commands));

    for included in 20..=23 {
        let (admitted, _) = Sessions::default().admit(vec![entry.clone()], included);
        assert!((0..admitted.len()).map(|at| admitted.command(at).revision).eq(included + 1..=23));
        let mut replica = Replica { included, ..Replica::default() };
        let decisions = replica.take(std::slice::from_ref(&entry));
        assert_eq!(replica.applied, ["a", "b", "c"][included as usize - 20..]);
        let expected =
            (21..=23).map(|revision| if revision <= included { done(revision) } else { Decision::Applied(0) });
        assert_eq!(kinds(&decisions), expected.collect::<Vec<_>>());
    }
}

#[test]
fn missing_replies_do_not_affect_decisions() {
    let script = eventful();
    let (mut whole, decisions) = script.run();
    for included in [1, 700, 2999] {
        let mut replica = Replica { included, ..Replica::default() };
        let others = replica.take(&script.entries);
        let applied =
            decisions[included as usize..].iter().filter(|decision| matches!(decision, Decision::Applied(_))).count();
        assert_eq!(replica.applied.len(), applied, "commands already in the state must not be applied again");

        for (index, (decision, other)) in decisions.iter().zip(&others).enumerate().skip(included as usize) {
            let is_unknown = matches!((decision, other), (Decision::Repeated(_), Decision::Forgotten));
            let is_equal = by_kind(decision) == by_kind(other) || is_same_reply(decision, other);
            assert!(is_equal || is_unknown, "{index}: {decision:?}, {other:?}");
        }
        assert_eq!(replica.sessions.digests().0, whole.sessions.digests().0);
    }
}

/// Whether both replies belong to the same entry, or the first server has evicted its reply. The bytes may differ
/// because the two applications number their commands differently.
fn is_same_reply(one: &Decision, other: &Decision) -> bool {
    matches!((one, other), (Decision::Repeated(one), Decision::Repeated(other)) if one.revision == other.revision)
        || matches!((one, other), (Decision::Forgotten, Decision::Repeated(_)))
}

#[test]
fn retries_after_a_failed_command_stay_pending() {
    let (mut script, session) = Script::with_session();
    script.command(session, 1, 1, "fine");
    script.command(session, 2, 1, "fails");
    script.command(session, 2, 1, "fails");
    let mut sessions = Sessions::default();
    let (mut admitted, mut changes) = sessions.admit(script.entries.clone(), 0);
    assert_eq!(admitted.len(), 2);
    sessions.keep_replies(&mut admitted, &mut changes, 1, |_| Some(b"result"[..].into()));
    assert_eq!((admitted.decision(1), admitted.decision(3)), (Decision::Applied(0), Decision::Pending));
}
