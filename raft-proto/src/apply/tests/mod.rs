//! Tests of request outcomes, both in normal operation and for each way in which a group can stop.

mod sharing;

use bytes::Bytes;

use super::*;
use crate::types::{
    Commands, ConsistencyCheck, DigestAnswer, HostDigest, LogTime, NewEntry, Position, RequestId, SessionId,
    SessionKey, StateDigest, Time,
};

const ME: ServerId = ServerId(1);

/// A state machine that returns each command in upper case. It rejects `no`, fails on `fail`, and simulates a server
/// shutdown on `closing`. Its digest is always 8.
struct Replica {
    executor: Executor,
    log: u64,
    last_revision: Revision,
}

/// The completions and reports produced by the executor.
#[derive(Default)]
struct Seen {
    ends: Vec<Completion>,
    stop: Option<Stop>,
    /// The group's revision and `waited_through`, for each run of a query.
    queried: Vec<(Revision, Revision)>,
    digested: Option<(Index, Option<StateDigest>)>,
}

impl Recipient for Seen {
    fn report(&mut self, report: Report) {
        match report {
            Report::Stopped(stop) => self.stop = Some(stop),
            Report::Digested { index, digest } => self.digested = Some((index, digest.unwrap())),
            _ => {}
        }
    }

    fn entry_ended(&mut self, _: RequestId, ends: EntryOutcomes<'_>) {
        self.ends.extend((0..ends.entry().count as usize).map(|position| ends.of(position, 0)));
    }

    fn read_ended(&mut self, _: RequestId, completion: Completion) {
        self.ends.push(completion);
    }
}

fn proposed(entry: usize) -> Proposed {
    Proposed { entry: entry as u32, request_id: RequestId(entry as u64), is_from_session_object: false }
}

impl Replica {
    fn new(included: Revision) -> Self {
        Self { executor: Executor::new(included, 10), log: 0, last_revision: 0 }
    }

    fn run(&mut self, work: Work) -> Seen {
        let mut seen = Seen::default();
        self.executor.push(work);

        while let Some(task) = self.executor.next(Time(0), &mut seen) {
            assert!(self.executor.next(Time(0), &mut seen).is_none(), "only one task may run at a time");
            let result = match task {
                Task::Apply => TaskResult::Apply(self.apply()),
                Task::Read { .. } => TaskResult::Read(Ok(Bytes::new())),
                Task::Query { at } => {
                    seen.queried.push((at.revision, self.executor.query().waited_through));
                    TaskResult::Wait(Bytes::new())
                }
                Task::Digest { .. } => TaskResult::Digest(Ok(Some(HostDigest::from(8)))),
                other => panic!("{other:?}"),
            };
            match result {
                TaskResult::Apply(Some(failure)) if failure.message == "closing" => self.executor.close(&mut seen),
                result => self.executor.complete(result, &mut seen),
            }
        }
        seen
    }

    /// Commits these entries in one batch, treating all of them as locally proposed.
    fn commit(&mut self, new: Vec<NewEntry>) -> Seen {
        let mut entries = Vec::new();
        for new in new {
            self.log += 1;
            let position = Position { term: 3, index: self.log };
            let entry = Entry::numbered(position, LogTime(self.log), self.last_revision, new);
            self.last_revision = entry.last_revision;
            entries.push(entry);
        }
        let proposed = (0..entries.len()).filter(|&at| entries[at].count > 0).map(proposed).collect();
        self.run(Work::Apply { me: ME, entries, proposed })
    }

    fn apply(&mut self) -> Option<Failure> {
        let (batch, results, queries) = self.executor.batch();
        for at in 0..batch.len() {
            let data = batch.command(at).data;
            queries.wake(data);
            let end = match data {
                b"fail" => return Some(Failure { applied: at, message: "on purpose".into() }),
                b"late" => return Some(Failure { applied: 9, message: "after all commands".into() }),
                b"closing" => return Some(Failure { applied: at, message: "closing".into() }),
                b"no" => CommandOutcome::Rejected(7),
                _ => CommandOutcome::Applied,
            };
            assert!(results.set(at, end, &data.to_ascii_uppercase()));
        }
        assert!(!results.set(batch.len(), CommandOutcome::Applied, b""), "there is no such command");
        None
    }

    fn commands(&mut self, commands: &[&str]) -> Seen {
        self.commit(commands.iter().map(|command| NewEntry::command(None, command.as_bytes())).collect())
    }

    fn reached(&self) -> Reached {
        self.executor.applier().reached()
    }

    /// Reads at `revision` or later. Returns the revision of the state that served the read, or the reason it was
    /// rejected.
    fn read(&mut self, revision: Revision) -> Result<Revision, NotApplied> {
        let completion =
            self.run(Work::Read { request_id: RequestId(0), after: ReadPoint::Revision(revision) }).ends.remove(0);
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
fn state_machine_determines_request_outcome() {
    let mut replica = Replica::new(0);
    let seen = replica.commands(&["a", "no", "longer than ten"]);
    assert_eq!(
        outcomes(&seen),
        [
            (Outcome::Applied, 1, &b"A"[..]),
            (Outcome::Rejected { rejection_code: 7 }, 2, b"NO"),
            (Outcome::ResultTooLarge, 3, b""),
        ]
    );
    assert!(seen.ends.iter().all(|end| end.term == 3));
    assert_eq!((seen.stop, replica.reached()), (None, Reached { index: 3, revision: 3 }));
}

#[test]
fn outcomes_after_a_failure_are_unknown() {
    let mut replica = Replica::new(0);
    let seen = replica.commands(&["a", "fail", "b"]);
    let unknown = || (Outcome::Unknown(Unknown::Stopped), 0, &b""[..]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 1, &b"A"[..]), unknown(), unknown()]);
    assert_eq!(seen.stop, Some(Stop::Failed { reason: "failed to apply command 2: on purpose".into() }));
    assert_eq!(replica.reached(), Reached { index: 1, revision: 1 });
    assert_eq!(replica.read(9), Err(NotApplied::Stopped));

    // Later work does not reach the state machine.
    assert_eq!(outcomes(&replica.commands(&["c"])), [unknown()]);
    replica.run(Work::BeginSnapshot { index: 4 });
}

#[test]
fn task_abandoned_at_close_is_not_a_failure() {
    let mut replica = Replica::new(0);
    let seen = replica.commands(&["a", "closing"]);
    assert_eq!(seen.ends[1].outcome, Outcome::Unknown(Unknown::Closed));
    assert_eq!((seen.stop, replica.read(0)), (None, Err(NotApplied::Closed)));
}

#[test]
fn failure_past_the_batch_is_attributed_to_last_command() {
    let seen = Replica::new(0).commands(&["a", "late"]);
    assert_eq!(seen.stop, Some(Stop::Failed { reason: "failed to apply command 2: after all commands".into() }));
}

#[test]
fn retry_gets_original_outcome_even_if_rejected() {
    let mut replica = Replica::new(0);
    let key = |sequence| SessionKey { session: SessionId(1), sequence, lowest_outstanding: 1 };
    let command = |sequence, data: &[u8]| NewEntry::command(Some(&key(sequence)), data);
    let seen = replica.commit(vec![NewEntry::session_open(), command(1, b"no"), command(1, b"no"), command(2, b"a")]);
    let rejected = || (Outcome::Rejected { rejection_code: 7 }, 2, &b"NO"[..]);
    let expected =
        [(Outcome::Applied, 1, &1u64.to_le_bytes()[..]), rejected(), rejected(), (Outcome::Applied, 4, b"A")];
    assert_eq!(outcomes(&seen), expected);
}

/// An application that starts with application-managed state receives only the commands that it lacks, and cannot
/// provide a digest of an earlier state.
#[test]
fn application_managed_state_receives_only_missing_commands() {
    let mut replica = Replica::new(2);
    let seen = replica
        .commit(vec![NewEntry::command(None, b"a"), NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new())]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 1, &b""[..])]);
    assert_eq!(seen.digested, Some((2, None)));
    assert_eq!(replica.reached(), Reached { index: 2, revision: 2 });
    assert_eq!(
        outcomes(&replica.commands(&["b", "c"])),
        [(Outcome::Applied, 2, &b""[..]), (Outcome::Applied, 3, b"C")]
    );
}

#[test]
fn read_from_earlier_lineage_is_rejected() {
    let mut replica = Replica::new(101);
    replica.commands(&["a"]);
    replica.last_revision = 100;
    replica.commit(vec![NewEntry::of_engine(EntryKind::Recovery, Bytes::new()), NewEntry::command(None, b"b")]);
    assert_eq!([1, 2, 99].map(|revision| replica.read(revision)), [const { Err(NotApplied::Compacted) }; 3]);
    assert_eq!([0, 100, 101].map(|revision| replica.read(revision)), [const { Ok(101) }; 3]);
}

#[test]
fn diverged_replica_stops_before_the_check_result() {
    let mut replica = Replica::new(0);
    let request = || NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new());
    let (index, own) = replica.commit(vec![NewEntry::command(None, b"a"), request()]).digested.unwrap();
    let own = own.unwrap();

    let majority = StateDigest { host: HostDigest::from(7), ..own };
    let replicas = vec![(ME, DigestAnswer::Given(own)), (ServerId(2), DigestAnswer::Given(majority))];
    let check = ConsistencyCheck { index, majority: Some(majority), replicas, chosen: None };
    let check_result = NewEntry::of_engine(EntryKind::CheckResult, crate::codec::encode(&check).into());

    let seen = replica.commit(vec![NewEntry::command(None, b"b"), check_result]);
    assert_eq!(outcomes(&seen), [(Outcome::Applied, 2, &b"B"[..])], "it was applied before the check result");
    assert!(matches!(seen.stop, Some(Stop::Diverged { index: 4, divergence }) if divergence.own == Some(own)));
    assert_eq!((replica.reached(), replica.read(0)), (Reached { index: 3, revision: 2 }, Err(NotApplied::Stopped)));
}

#[test]
fn a_kept_state_is_not_judged_by_the_digest_in_another_servers_snapshot() {
    let mut sessions = Sessions::default();
    let other = sessions.digested(2, 1, HostDigest::from(9));
    let majority = StateDigest { host: HostDigest::from(8), ..other };
    let replicas = vec![(ServerId(2), DigestAnswer::Given(other)), (ServerId(3), DigestAnswer::Given(majority))];
    let check = crate::codec::encode(&ConsistencyCheck { index: 2, majority: Some(majority), replicas, chosen: None });

    for (included, with_host) in [(1, false), (0, true)] {
        let mut replica = Replica { log: 2, last_revision: 1, ..Replica::new(included) };
        let meta = SnapshotMeta {
            position: Position { term: 3, index: 2 },
            log_time: LogTime(2),
            last_revision: 1,
            configuration: Box::default(),
            configuration_index: 1,
            file_bytes: 1,
            file_crc: 0,
            hashes_end: 0,
        };
        let file = crate::types::FileName("snapshot".into());
        replica.executor.push(Work::Restore { file, meta, with_host, has_diverged: false });
        replica.executor.next(Time(0), &mut Seen::default()).unwrap();
        replica.executor.complete(TaskResult::Restore(Ok(sessions.clone().into())), &mut Seen::default());

        let seen = replica.commit(vec![NewEntry::of_engine(EntryKind::CheckResult, check.clone().into())]);
        assert_eq!(seen.stop.is_some(), with_host);
    }
}

/// This server previously reported a wrong digest, and its application cannot compute the digest of an earlier state.
#[test]
fn a_state_that_has_passed_a_check_result_is_not_checked_again() {
    let digest = |host: u64| StateDigest { host: host.into(), sessions: 0 };
    let replicas = vec![(ME, DigestAnswer::Given(digest(8))), (ServerId(2), DigestAnswer::Given(digest(7)))];
    let check = crate::codec::encode(&ConsistencyCheck { index: 1, majority: Some(digest(7)), replicas, chosen: None });
    for (included, stops) in [(1, true), (2, false)] {
        let mut replica = Replica::new(included);
        replica.commit(vec![NewEntry::of_engine(EntryKind::DigestRequest, Bytes::new())]);
        let check_result = NewEntry::of_engine(EntryKind::CheckResult, check.clone().into());
        assert_eq!(replica.commit(vec![NewEntry::command(None, b"a"), check_result]).stop.is_some(), stops);
    }
}

#[test]
fn small_result_does_not_pin_large_buffer() {
    let mut results = Results::new(10 << 20);
    let mut applier = Applier::new(0);
    let mut commands = crate::types::CommandsBuilder::default();
    for data in [b"a", b"b"] {
        commands.push(None, data);
    }
    let entry = Entry::numbered(Position { term: 1, index: 1 }, LogTime(1), 0, NewEntry::commands(commands));
    assert_eq!(Commands::read(&entry.payload).map(|commands| commands.count()), Some(2));

    let batch = applier.committed(ME, vec![entry], vec![proposed(0)]);
    batch.begin(&mut results);
    results.set(0, CommandOutcome::Applied, &vec![7; 6 << 20]);
    results.set(1, CommandOutcome::Applied, b"short");
    let mut ends = Vec::new();
    let applied = applier.applied(batch, &results, None);
    applied.end_requests(&mut results, |_, requests| ends.extend([requests.of(0, 0), requests.of(1, 0)]));

    let [long, short] = &ends[..] else { panic!("expected two completions") };
    assert_eq!((long.result.len(), &short.result[..]), (6 << 20, &b"short"[..]));
    let inside = long.result.as_ptr_range();
    assert!(!inside.contains(&short.result.as_ptr()) && short.result.as_ptr() != inside.end);
}

#[test]
fn waited_through_is_always_the_revision_of_a_command() {
    let mut replica = Replica::new(0);
    replica.commands(&["a"]);
    let (request, wait_until) = (Some(Bytes::new()), Some(Time(5)));
    let query = PendingQuery::local(RequestId(0), request, wait_until, Time::NEVER);
    assert_eq!(replica.run(Work::Query { after: ReadPoint::Index(0), queries: vec![query] }).queried, [(1, 0)]);

    // Revisions 2 and 4 belong to session entries, which the state machine does not see.
    replica.commit(vec![NewEntry::session_open()]);
    assert_eq!(replica.commands(&["b"]).queried, [(3, 1)]);

    replica.commit(vec![NewEntry::session_open()]);
    assert_eq!(replica.run(Work::ExpireWaits { now: Time(5) }).queried, [(4, 3)]);
}
