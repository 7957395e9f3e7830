//! Keeps a command that crashes `evaluate` from ending one leader after another (docs/internals/evaluation.md).
//!
//! Such a command is in no log, and its session would retry it forever. Before each call, the server therefore records
//! which commands it is about to evaluate, where the record outlives the process. A command that was being evaluated
//! when the process ended is a *suspect*, and is next tried by itself. After a second crash, it is rejected.
//!
//! Commands are identified by their checksum, which also recognizes an application's own retries.

use std::collections::BTreeMap;
use std::time::Duration;

use super::sessions::Command;
use crate::types::LogTime;

/// A command is rejected once the process has ended this many times while evaluating it.
pub(super) const MAX_CRASHES: u8 = 2;

/// How long a process evaluates before it forgets the crashes of earlier ones.
const MEMORY: Duration = Duration::from_secs(600);

/// The maximum number of suspects that a process takes over.
const MAX_SUSPECTS: usize = 1 << 16;

/// A row of a record is a fingerprint, followed by the number of crashes.
const ROW_BYTES: usize = size_of::<Fingerprint>() + 1;

/// Identifies a command. It is odd, except for a tick.
pub(super) type Fingerprint = u32;

const TICK: Fingerprint = 0;

pub(super) fn fingerprint(command: &Command<'_>) -> Fingerprint {
    if command.is_tick { TICK } else { crc32c::crc32c(command.data) | 1 }
}

/// The commands that a group's state machine was evaluating when earlier processes ended.
#[derive(Clone, Debug, Default)]
pub struct Suspects {
    crashes: BTreeMap<Fingerprint, u8>,
    forgotten_at: Option<LogTime>,
}

impl Suspects {
    /// Decodes the record that an earlier process has left.
    pub fn read(record: &[u8]) -> Self {
        // Later rows replace earlier ones, and are the ones to keep.
        let rows = record.as_chunks::<ROW_BYTES>().0;
        let rows = rows[rows.len().saturating_sub(MAX_SUSPECTS)..].iter();
        let crashes = rows.map(|&[fingerprint @ .., crashes]| (Fingerprint::from_le_bytes(fingerprint), crashes));
        Self { crashes: crashes.collect(), forgotten_at: None }
    }

    /// Returns the record to leave behind while no call is in progress.
    pub fn record(&self) -> Vec<u8> {
        self.record_during([])
    }

    /// Returns the record to leave behind during a call with these commands.
    pub(super) fn record_during(&self, called: impl IntoIterator<Item = Fingerprint>) -> Vec<u8> {
        let known = self.crashes.iter().map(|(&fingerprint, &crashes)| (fingerprint, crashes));
        let called = called.into_iter().map(|fingerprint| (fingerprint, self.crashes(fingerprint).saturating_add(1)));
        let rows = known.chain(called);

        let mut record = Vec::with_capacity(ROW_BYTES * rows.size_hint().0);
        for (fingerprint, crashes) in rows {
            record.extend_from_slice(&fingerprint.to_le_bytes());
            record.push(crashes);
        }
        record
    }

    /// Returns whether ticks have crashed too often, and forgets that. A tick has no caller who could be told, so the
    /// server pauses the group's timers instead.
    pub fn take_crashing_tick(&mut self) -> bool {
        self.crashes(TICK) >= MAX_CRASHES && self.crashes.remove(&TICK).is_some()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.crashes.is_empty()
    }

    pub(super) fn crashes(&self, fingerprint: Fingerprint) -> u8 {
        self.crashes.get(&fingerprint).copied().unwrap_or(0)
    }

    /// Records that these commands have been evaluated without a crash.
    pub(super) fn acquit(&mut self, fingerprints: impl Iterator<Item = Fingerprint>) {
        if !self.is_empty() {
            fingerprints.for_each(|fingerprint| _ = self.crashes.remove(&fingerprint));
        }
    }

    /// Called before each evaluation, with its log time.
    pub(super) fn pass(&mut self, now: LogTime) {
        if now >= *self.forgotten_at.get_or_insert(now + MEMORY) {
            self.crashes.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::{
        CommandOutcome, Completion, EVALUATION_FAILED, EntryOutcomes, Executor, Proposals, Recipient, Report,
        TaskResult, Work,
    };
    use crate::types::{CommandsBuilder, Evaluated, NewEntry, Position, RequestId, Time};

    #[derive(Default)]
    struct Outcomes(Vec<Option<CommandOutcome>>);

    impl Recipient for Outcomes {
        fn report(&mut self, report: Report) {
            let Report::Evaluated { entries, .. } = report else { return };
            let verdicts = Evaluated::read(entries[0].kind, &entries[0].payload).unwrap().verdicts();
            self.0.extend(verdicts.map(|verdict| verdict.outcome));
        }

        fn entry_ended(&mut self, _: RequestId, _: EntryOutcomes<'_>) {}

        fn read_ended(&mut self, _: RequestId, _: Completion) {}
    }

    /// Evaluates an entry in a new process, which crashes if `is_fatal` accepts the commands of a call.
    fn run(record: &mut Vec<u8>, entry: &NewEntry, is_fatal: fn(&[&[u8]]) -> bool) -> Option<Vec<CommandOutcome>> {
        let (mut executor, mut outcomes) = (Executor::new(0, 100), Outcomes::default());
        executor.set_suspects(Suspects::read(record));
        executor.push(Work::Evaluate(Proposals {
            may_have_old_holders: false,
            after: Position { term: 1, index: 0 },
            revision: 0,
            log_time: LogTime(0),
            entries: vec![entry.clone()],
            max_entry_bytes: usize::MAX,
            max_batch_bytes: usize::MAX,
        }));

        while executor.next(Time(0), &mut outcomes).is_some() {
            *record = executor.crash_record();
            let evaluation = executor.evaluation();
            if is_fatal(&Vec::from_iter((0..evaluation.len()).map(|at| evaluation.command(at).data))) {
                return None;
            }
            executor.complete(TaskResult::Evaluate(Ok(())), &mut outcomes);
            *record = executor.crash_record();
        }
        outcomes.0.into_iter().collect()
    }

    fn entry(commands: &[&str]) -> NewEntry {
        let mut builder = CommandsBuilder::default();
        commands.iter().for_each(|command| builder.push(None, command.as_bytes()));
        NewEntry::commands(builder)
    }

    const APPLIED: CommandOutcome = CommandOutcome::Applied;
    const FAILED: CommandOutcome = CommandOutcome::Rejected(EVALUATION_FAILED);

    #[test]
    fn only_the_commands_that_crash_twice_are_rejected() {
        let (mut record, entry) = (Vec::new(), entry(&["a", "crash", "b", "crash too", "c"]));
        let is_fatal = |commands: &[&[u8]]| commands.iter().any(|command| command.starts_with(b"crash"));
        let runs = [(); 5].map(|()| run(&mut record, &entry, is_fatal));
        let outcomes = Some(vec![APPLIED, FAILED, APPLIED, FAILED, APPLIED]);
        assert_eq!(runs, [None, None, None, outcomes.clone(), outcomes]);
    }

    #[test]
    fn commands_that_crash_only_together_are_rejected_together() {
        let (mut record, entry) = (Vec::new(), entry(&["a", "b"]));
        let runs = [(); 3].map(|()| run(&mut record, &entry, |commands| commands.len() == 2));
        assert_eq!(runs, [None, None, Some(vec![FAILED; 2])]);
    }

    #[test]
    fn a_command_that_succeeds_between_crashes_is_not_rejected() {
        let (mut record, entry) = (Vec::new(), entry(&["a", "b"]));
        for _ in 0..3 {
            assert_eq!(run(&mut record, &entry, |_| true), None);
            assert_eq!(run(&mut record, &entry, |_| false), Some(vec![APPLIED; 2]));
        }
        assert_eq!(record, []);
    }

    #[test]
    fn a_tick_that_crashes_twice_is_reported_once() {
        let mut record = Vec::new();
        for is_reported in [false, true] {
            run(&mut record, &NewEntry::tick(), |_| true);
            let mut suspects = Suspects::read(&record);
            assert_eq!([(); 2].map(|()| suspects.take_crashing_tick()), [is_reported, false]);
        }
    }

    #[test]
    fn suspects_are_forgotten_eventually() {
        let mut suspects = Suspects::read(&Suspects::default().record_during([3]));
        for (now, crashes) in [(LogTime(5), 1), (LogTime(4) + MEMORY, 1), (LogTime(5) + MEMORY, 0)] {
            suspects.pass(now);
            assert_eq!(suspects.crashes(3), crashes);
        }
    }
}
