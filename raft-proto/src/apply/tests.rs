//! How requests end, for each way in which a group can go on or stop.

use bytes::Bytes;

use super::*;
use crate::types::{Commands, DigestAnswer, DigestCheck, LogTime, NewEntry, Position, SessionId, SessionKey};

const ME: ServerId = ServerId(1);

/// A state machine whose result is the command in capital letters. It rejects `no`, and fails at `fail`.
struct Replica {
    applier: Applier<u64>,
    results: Results,
    log: u64,
    last_revision: Revision,
}

/// How the requests of a batch ended, and what followed.
struct Seen {
    ends: Vec<Completion>,
    stop: Option<Stop>,
    digest_request: Option<DigestRequest>,
}

impl Replica {
    fn new(included: Revision) -> Self {
        Self { applier: Applier::new(ME, included), results: Results::new(10), log: 0, last_revision: 0 }
    }

    /// Commits these entries in one batch. All of them were proposed here.
    fn commit(&mut self, new: Vec<NewEntry>) -> Seen {
        let mut entries = Vec::new();
        for new in new {
            self.log += 1;
            let position = Position { term: 3, index: self.log };
            let entry = Entry::numbered(position, LogTime(self.log), self.last_revision, new);
            self.last_revision = entry.last_revision;
            entries.push(entry);
        }
        let proposed = entries.iter().enumerate().filter(|(_, entry)| entry.count > 0);
        let proposed: Vec<_> = proposed.map(|(at, _)| (at as u32, at)).collect();
        let batch = self.applier.committed(entries, proposed);
        let failure = self.apply(&batch);
        let mut applied = self.applier.applied(batch, &self.results, failure);
        let (stop, digest_request) = (applied.stop.take(), applied.digest_request);
        let mut ends = Vec::new();
        applied.end_requests(&mut self.results, |_, requests| {
            ends.extend((0..requests.entry().count as usize).map(|position| requests.of(position, 0)));
        });
        Seen { ends, stop, digest_request }
    }

    fn apply(&mut self, batch: &Batch<usize>) -> Option<Failure> {
        batch.begin(&mut self.results);
        for at in 0..batch.len() {
            let data = batch.command(at).data;
            let end = match data {
                b"fail" => return Some(Failure { applied: at, message: "on purpose".into(), is_closing: false }),
                b"closing" => return Some(Failure { applied: at, message: "no answer".into(), is_closing: true }),
                b"no" => CommandEnd::Rejected(7),
                _ => CommandEnd::Applied,
            };
            assert!(self.results.set(at, end, &data.to_ascii_uppercase()));
        }
        assert!(!self.results.set(batch.len(), CommandEnd::Applied, b""), "there is no such command");
        None
    }

    fn commands(&mut self, commands: &[&str]) -> Seen {
        self.commit(commands.iter().map(|command| NewEntry::command(None, command.as_bytes())).collect())
    }

    /// Ends a read that is due, and returns the revision that it covers or why it is not answered.
    fn answer(&self) -> Result<Revision, NotApplied> {
        let completion = self.applier.answer(ReadPoint::Index(0), |_, _, _| Ok(Bytes::new()));
        match completion.outcome {
            Outcome::Answered => Ok(completion.revision),
            Outcome::NotApplied(reason) => Err(reason),
            other => panic!("{other:?}"),
        }
    }
}

fn outcomes(seen: &Seen) -> Vec<(Outcome, Revision, &[u8])> {
    seen.ends.iter().map(|end| (end.outcome.clone(), end.revision, &end.result[..])).collect()
}

#[test]
fn a_request_ends_as_its_state_machine_says() {
    let mut replica = Replica::new(0);
    let seen = replica.commands(&["a", "no", "longer than ten"]);
    assert_eq!(
        outcomes(&seen),
        [
            (Outcome::Applied, 1, &b"A"[..]),
            (Outcome::Rejected { code: 7 }, 2, b"NO"),
            (Outcome::ResultTooLarge, 3, b""),
        ]
    );
    assert!(seen.ends.iter().all(|end| end.term == 3));
    assert_eq!((seen.stop, replica.applier.reached()), (None, Reached { index: 3, revision: 3 }));
}

#[test]
fn behind_a_failure_every_outcome_is_unknown() {
    let mut replica = Replica::new(0);
    assert_eq!(replica.applier.read(ReadPoint::Revision(9), 5), None);
    let seen = replica.commands(&["a", "fail", "b"]);
    let unknown = || (Outcome::Unknown(Unknown::Stopped), 0, &b""[..]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 1, &b"A"[..]), unknown(), unknown()]);
    assert_eq!(seen.stop, Some(Stop::Failed { reason: "apply of command 2 failed: on purpose".into() }));
    assert_eq!(replica.applier.reached(), Reached { index: 1, revision: 1 });
    assert_eq!(
        (replica.applier.take_due_reads(), replica.answer()),
        (vec![(ReadPoint::Revision(9), 5)], Err(NotApplied::Stopped))
    );
    // What comes later is not given to the state machine.
    assert_eq!(outcomes(&replica.commands(&["c"])), [unknown()]);
    assert_eq!(replica.applier.read(ReadPoint::Index(0), 6), Some(6));
    assert!(replica.applier.snapshot().is_none());
}

#[test]
fn a_host_that_is_gone_at_close_is_no_failure() {
    let mut replica = Replica::new(0);
    let seen = replica.commands(&["a", "closing"]);
    assert_eq!(seen.ends[1].outcome, Outcome::Unknown(Unknown::Closed));
    assert_eq!((seen.stop, replica.answer()), (None, Err(NotApplied::Closed)));
}

#[test]
fn a_failure_behind_all_commands_was_at_the_last_one() {
    let mut replica = Replica::new(0);
    let entry = Entry::numbered(Position { term: 1, index: 1 }, LogTime(1), 0, NewEntry::command(None, b"a"));
    let batch = replica.applier.committed(vec![entry], vec![(0, ())]);
    let failure = Failure { applied: 9, message: "late".into(), is_closing: false };
    let applied = replica.applier.applied(batch, &replica.results, Some(failure));
    assert_eq!(applied.commands, 0);
}

#[test]
fn a_read_waits_for_its_state() {
    let mut replica = Replica::new(0);
    assert_eq!(replica.applier.read(ReadPoint::Index(0), 1), Some(1));
    assert_eq!(replica.answer(), Ok(0));
    assert_eq!([2, 3].map(|at| replica.applier.read(ReadPoint::Index(at), at)), [None; 2]);
    let _ = replica.commands(&["a", "b"]);
    assert_eq!((replica.applier.take_due_reads(), replica.answer()), (vec![(ReadPoint::Index(2), 2)], Ok(2)));
    assert_eq!(replica.applier.read(ReadPoint::Revision(3), 4), None);
    assert!(replica.applier.has_reads());
}

/// Whatever ends a group, no read waits any more, and each learns the reason.
#[test]
fn no_read_outlives_its_group() {
    type End = fn(&mut Applier<u64>, &mut dyn FnMut(u64, Completion));
    let ends: [(End, NotApplied, Result<Revision, NotApplied>); 4] = [
        (|applier, end| applier.end_reads(NotApplied::Busy, end), NotApplied::Busy, Ok(0)),
        (|applier, end| applier.removed(end), NotApplied::Removed, Ok(0)),
        (|applier, end| applier.stopped(end), NotApplied::Stopped, Err(NotApplied::Stopped)),
        (|applier, end| applier.closed(end), NotApplied::Closed, Err(NotApplied::Closed)),
    ];
    for (end, reason, later) in ends {
        let mut replica = Replica::new(0);
        assert_eq!(replica.applier.read(ReadPoint::Revision(9), 5), None);
        let mut ended = Vec::new();
        end(&mut replica.applier, &mut |reader, completion| ended.push((reader, completion.outcome)));
        assert_eq!(ended, [(5, Outcome::NotApplied(reason))]);
        assert_eq!((replica.applier.has_reads(), replica.answer()), (false, later));
    }
}

#[test]
fn a_retry_gets_the_first_end_also_if_it_was_a_rejection() {
    let mut replica = Replica::new(0);
    let key = |sequence| SessionKey { session: SessionId(1), sequence, lowest_outstanding: 1 };
    let command = |sequence, data: &[u8]| NewEntry::command(Some(&key(sequence)), data);
    let seen = replica.commit(vec![NewEntry::session_open(), command(1, b"no"), command(1, b"no"), command(2, b"a")]);
    let rejected = || (Outcome::Rejected { code: 7 }, 2, &b"NO"[..]);
    let expected =
        [(Outcome::Applied, 1, &1u64.to_le_bytes()[..]), rejected(), rejected(), (Outcome::Applied, 4, b"A")];
    assert_eq!(outcomes(&seen), expected);
}

/// The host started with a state of its own. It gets only the commands that it lacks, and has no digest of an earlier state.
#[test]
fn a_host_with_a_state_of_its_own_gets_the_rest() {
    let mut replica = Replica::new(2);
    let seen = replica
        .commit(vec![NewEntry::command(None, b"a"), NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new())]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 1, &b""[..])]);
    assert_eq!(seen.digest_request, Some(DigestRequest { index: 2, has_state: false }));
    assert_eq!(replica.applier.reached(), Reached { index: 2, revision: 2 });
    assert_eq!(
        outcomes(&replica.commands(&["b", "c"])),
        [(Outcome::Applied, 2, &b""[..]), (Outcome::Applied, 3, b"C")]
    );
}

#[test]
fn a_read_of_an_earlier_lineage_is_behind() {
    // The host's own state is ahead of the log, which alone tells where the lineage began.
    let mut replica = Replica::new(101);
    replica.commands(&["a"]);
    assert_eq!(replica.applier.read(ReadPoint::Revision(2), 7), None);
    replica.last_revision = 100;
    replica.commit(vec![NewEntry::of_engine(EntryKind::Recovery, Bytes::new()), NewEntry::command(None, b"b")]);
    assert_eq!(replica.applier.take_due_reads(), [(ReadPoint::Revision(2), 7)]);
    let end = |revision| replica.applier.answer(ReadPoint::Revision(revision), |_, _, _| Ok(Bytes::new())).outcome;
    assert_eq!([1, 2, 99].map(end), [const { Outcome::NotApplied(NotApplied::Behind) }; 3]);
    assert_eq!([0, 100, 101].map(end), [const { Outcome::Answered }; 3]);
}

#[test]
fn a_replica_that_differs_stops_before_the_verdict() {
    let mut replica = Replica::new(0);
    let request = || NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new());
    let request = replica.commit(vec![NewEntry::command(None, b"a"), request()]).digest_request.unwrap();
    let own = replica.applier.digested(request.index, HostDigest::from(8));
    let majority = StateDigest { host: HostDigest::from(7), ..own };
    let replicas = vec![(ME, DigestAnswer::Given(own)), (ServerId(2), DigestAnswer::Given(majority))];
    let check = DigestCheck { index: request.index, majority: Some(majority), replicas };
    let verdict = NewEntry::of_engine(EntryKind::DigestVerdict, crate::codec::encode(&check).into());
    let seen = replica.commit(vec![NewEntry::command(None, b"b"), verdict]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 2, &b"B"[..])], "it was applied before the verdict");
    assert!(matches!(seen.stop, Some(Stop::Diverged { index: 4, divergence }) if divergence.own == Some(own)));
    assert_eq!(
        (replica.applier.reached(), replica.answer()),
        (Reached { index: 3, revision: 2 }, Err(NotApplied::Stopped))
    );
}

/// This server once gave a wrong digest. Its host cannot give that of an earlier state.
#[test]
fn a_state_that_has_passed_a_verdict_is_not_judged_again() {
    let digest = |host: u64| StateDigest { host: host.into(), sessions: 0 };
    let replicas = vec![(ME, DigestAnswer::Given(digest(8))), (ServerId(2), DigestAnswer::Given(digest(7)))];
    let check = crate::codec::encode(&DigestCheck { index: 1, majority: Some(digest(7)), replicas });
    for (included, stops) in [(1, true), (2, false)] {
        let mut replica = Replica::new(included);
        replica.commit(vec![NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new())]);
        let verdict = NewEntry::of_engine(EntryKind::DigestVerdict, check.clone().into());
        assert_eq!(replica.commit(vec![NewEntry::command(None, b"a"), verdict]).stop.is_some(), stops);
    }
}

#[test]
fn a_short_result_does_not_keep_a_long_one_in_memory() {
    let mut results = Results::new(10 << 20);
    let mut applier = Applier::<()>::new(ME, 0);
    let mut commands = crate::types::CommandsBuilder::default();
    [b"a", b"b"].into_iter().for_each(|data| commands.push(None, data));
    let entry = Entry::numbered(Position { term: 1, index: 1 }, LogTime(1), 0, NewEntry::commands(commands));
    assert_eq!(Commands::read(&entry.payload).map(|commands| commands.count()), Some(2));
    let batch = applier.committed(vec![entry], vec![(0, ())]);
    batch.begin(&mut results);
    results.set(0, CommandEnd::Applied, &vec![7; 6 << 20]);
    results.set(1, CommandEnd::Applied, b"short");
    let mut ends = Vec::new();
    let applied = applier.applied(batch, &results, None);
    applied.end_requests(&mut results, |(), requests| ends.extend([requests.of(0, 0), requests.of(1, 0)]));
    let [long, short] = &ends[..] else { panic!("two requests end") };
    assert_eq!((long.result.len(), &short.result[..]), (6 << 20, &b"short"[..]));
    let inside = long.result.as_ptr_range();
    assert!(!inside.contains(&short.result.as_ptr()) && short.result.as_ptr() != inside.end);
}
