//! Presents proposals to a state machine that evaluates them, and turns what it makes of them into entries
//! (docs/internals/evaluation.md).
//!
//! Later commands see the writes of earlier ones, so no command can be removed from the outcome of a call. If a call
//! fails, it is discarded. Calls with fewer commands then find the first command that fails, which is rejected, and the
//! others are evaluated again without it.

use std::ops::Range;

use super::sessions::{Admitted, Command, Sessions};
use super::suspects::{Fingerprint, MAX_CRASHES, Suspects, fingerprint};
use crate::types::{
    CommandOutcome, Entry, EntryKind, Evaluated, LogTime, NewEntry, Position, Revision, Verdict, Version, truncated,
};

/// The code with which a command is rejected if `evaluate` fails on it, or gives it an effect that is too large.
pub const EVALUATION_FAILED: i32 = i32::MIN;

/// The maximum size of an effect, or of all effects of a tick together, in bytes.
pub const MAX_EFFECT_BYTES: usize = 256 << 20;

/// The maximum size of all effects and results of one call, in bytes. It keeps their offsets within 32 bits.
const MAX_CALL_BYTES: usize = 4 * MAX_EFFECT_BYTES;

/// The maximum length of the message of a failure, in bytes.
const MAX_MESSAGE_BYTES: usize = 4 << 10;

/// Proposals to evaluate, and the place in the log that the leader has reserved for them.
#[derive(Clone, PartialEq, Debug)]
pub struct Proposals {
    /// The leader's term, and the index of the state.
    pub after: Position,
    /// The group's revision at that index.
    pub revision: Revision,
    /// The log time that the entries will have.
    pub log_time: LogTime,
    /// Either entries with commands, or one tick.
    pub entries: Vec<NewEntry>,
    /// The leader's limit on the size of a command. Outcomes that are larger are split among several entries.
    pub max_entry_bytes: usize,
    /// The limit on the size of all new entries. The first proposal may exceed it.
    pub max_batch_bytes: usize,
    /// Whether applications may still rely on the leases of an earlier lineage.
    pub may_have_old_holders: bool,
}

/// What a state machine that keeps leases, or limits its results, has to know about the group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Circumstances {
    /// The revision at which the lineage began.
    pub first_revision: Revision,
    /// See [`Proposals::may_have_old_holders`].
    pub may_have_old_holders: bool,
    /// The size of the largest result that reaches its caller, in bytes.
    pub result_limit_bytes: usize,
}

/// An evaluation in progress.
#[derive(Debug)]
pub struct Evaluation {
    /// The proposals as if they had been appended, and the commands in them that the sessions let take effect.
    admitted: Admitted,
    /// The positions in `admitted` of the commands that have not failed.
    candidates: Vec<usize>,
    /// The other commands, with the message of each failure.
    failed: Vec<(usize, String)>,
    /// The suspects among the candidates that have yet to be tried alone, last first. Those calls are discarded.
    trials: Vec<usize>,
    /// While looking for a command that fails: the most candidates that are known to succeed, the fewest that are known
    /// to fail, and the message of that failure.
    search: Option<(usize, usize, String)>,
    /// One verdict for each command of the current call, or for each effect of a tick.
    verdicts: Vec<Verdict>,
    bytes: Vec<u8>,
    /// Set if the current call has exceeded a limit, even if the application has ignored the error.
    excess: Option<String>,
    circumstances: Circumstances,
    max_entry_bytes: usize,
    max_batch_bytes: usize,
}

impl Evaluation {
    pub(super) fn new(
        proposals: Proposals,
        (sessions, version): (&Sessions, Version),
        (max_commands, result_limit_bytes): (usize, usize),
    ) -> Self {
        let Proposals { after, mut revision, log_time, entries, max_entry_bytes, max_batch_bytes, .. } = proposals;
        let (last_revision, mut numbered) = (revision + max_commands as u64, Vec::new());
        for (index, NewEntry { kind, count, payload, .. }) in (after.index + 1..).zip(entries) {
            revision += Revision::from(count);
            if revision > last_revision && !numbered.is_empty() {
                break;
            }
            let term = after.term;
            numbered.push(Entry {
                index,
                term,
                log_time,
                last_revision: revision,
                count,
                kind,
                payload_crc: 0,
                payload,
            });
        }

        let mut admitted = sessions.preview(numbered);
        admitted.version = version;
        let mut evaluation = Self {
            candidates: Vec::from_iter(0..admitted.len()),
            admitted,
            failed: Vec::new(),
            trials: Vec::new(),
            search: None,
            verdicts: Vec::new(),
            bytes: Vec::new(),
            excess: None,
            circumstances: Circumstances {
                first_revision: sessions.beginning().revision,
                may_have_old_holders: proposals.may_have_old_holders,
                result_limit_bytes,
            },
            max_entry_bytes,
            max_batch_bytes,
        };
        evaluation.begin_call();
        evaluation
    }

    /// Rejects the commands that have crashed the process too often, and arranges for other suspects to be tried alone.
    pub(super) fn beware_of(&mut self, suspects: &Suspects) {
        let crashes = |admitted: &Admitted, at| suspects.crashes(fingerprint(&admitted.command(at)));
        if suspects.is_empty() || self.is_tick() || self.candidates.iter().all(|&at| crashes(&self.admitted, at) == 0) {
            return;
        }

        // Another crash should implicate as few commands as possible.
        self.keep_entries(self.entry_of(self.candidates[0]) + 1);
        for at in self.candidates.extract_if(.., |at| crashes(&self.admitted, *at) >= MAX_CRASHES) {
            self.failed.push((at, "the server's process has ended twice while evaluating this command".into()));
        }
        if self.candidates.len() > 1 {
            self.trials.extend(self.candidates.iter().rev().filter(|&&at| crashes(&self.admitted, at) > 0));
        }
        self.begin_call();
    }

    /// The commands of the current call, by position in `admitted`.
    fn called(&self) -> &[usize] {
        match (self.trials.last(), &self.search) {
            (Some(suspect), _) => std::slice::from_ref(suspect),
            (None, Some((succeeding, failing, _))) => &self.candidates[..succeeding.midpoint(*failing)],
            (None, None) => &self.candidates,
        }
    }

    /// Identifies the commands of the current call.
    pub(super) fn fingerprints(&self) -> impl Iterator<Item = Fingerprint> {
        self.called().iter().map(|&at| fingerprint(&self.admitted.command(at)))
    }

    /// Returns the number of commands for the current call.
    pub fn len(&self) -> usize {
        self.called().len()
    }

    /// Whether there is nothing to call the state machine for.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the command at position `at`.
    ///
    /// # Panics
    /// If there is no such command.
    pub fn command(&self, at: usize) -> Command<'_> {
        self.admitted.command(self.called()[at])
    }

    /// Returns the circumstances of this evaluation.
    pub fn circumstances(&self) -> Circumstances {
        self.circumstances
    }

    /// Whether a tick is being evaluated, which is then the only command.
    pub fn is_tick(&self) -> bool {
        self.admitted.entries()[0].kind == EntryKind::Tick
    }

    /// Sets the effect of the command at `at`. For a tick, `at` numbers its effects, and may add one at the end.
    ///
    /// # Errors
    /// Fails if `at` is out of range, or if the effect is too large, which also fails the command.
    pub fn set_effect(&mut self, at: usize, effect: &[u8]) -> Result<(), String> {
        let is_tick = self.is_tick();
        if is_tick && at == self.verdicts.len() && at < Evaluated::MAX_TICK_EFFECTS {
            self.verdicts.push(applied());
        }
        self.verdict(at)?;

        let bytes = effect.len() + if is_tick { self.bytes.len() } else { 0 };
        if bytes > MAX_EFFECT_BYTES {
            return Err(self.exceed(format!("its effect has {bytes} bytes, but the limit is {MAX_EFFECT_BYTES}")));
        }
        self.verdicts[at].effect = self.store(effect)?;
        Ok(())
    }

    /// Sets the outcome of the command at `at`, with its result or the reason for its rejection.
    ///
    /// # Errors
    /// Fails if `at` is out of range.
    pub fn set_outcome(&mut self, at: usize, outcome: CommandOutcome, result: &[u8]) -> Result<(), String> {
        self.verdict(at)?;
        let (outcome, result) = match outcome {
            _ if result.len() <= self.circumstances.result_limit_bytes => (outcome, self.store(result)?),
            CommandOutcome::Applied => (CommandOutcome::ResultTooLarge, 0..0),
            outcome => (outcome, 0..0),
        };
        (self.verdicts[at].outcome, self.verdicts[at].result) = (Some(outcome), result);
        Ok(())
    }

    fn verdict(&self, at: usize) -> Result<&Verdict, String> {
        self.verdicts.get(at).ok_or_else(|| format!("there is no command {at} in a batch of {}", self.verdicts.len()))
    }

    fn store(&mut self, data: &[u8]) -> Result<Range<usize>, String> {
        let start = self.bytes.len();
        if start + data.len() > MAX_CALL_BYTES {
            let message =
                format!("the effects of the commands that were proposed with it exceed {MAX_CALL_BYTES} bytes");
            return Err(self.exceed(message));
        }
        self.bytes.extend_from_slice(data);
        Ok(start..self.bytes.len())
    }

    fn exceed(&mut self, message: String) -> String {
        self.excess.get_or_insert(message).clone()
    }

    /// The size of the effects and results of the current call, in bytes.
    pub(super) fn produced_bytes(&self) -> usize {
        self.bytes.len()
    }

    fn begin_call(&mut self) {
        self.verdicts = vec![applied(); self.len()];
        self.bytes.clear();
    }

    /// Handles the end of a call. Returns whether the evaluation is complete. If not, another call is needed.
    pub fn end_call(&mut self, result: Result<(), String>) -> bool {
        let (called, failure) = (self.len(), self.excess.take().or(result.err()));
        if self.trials.pop().is_some() {
            self.begin_call();
            return false;
        }

        let (succeeding, failing, message) = match (self.search.take(), failure) {
            (None, None) => return true,
            (Some((_, failing, message)), None) => (called, failing, message),
            (search, Some(message)) => (search.map_or(0, |(succeeding, ..)| succeeding), called, message),
        };

        if succeeding + 1 < failing {
            self.search = Some((succeeding, failing, message));
        } else {
            self.fail(succeeding, &message);
        }
        self.begin_call();
        self.is_empty()
    }

    /// Rejects a candidate in the first entry. Later entries wait for the next batch, so that no command is evaluated
    /// again and again, or fails only because of the size of other entries.
    fn fail(&mut self, candidate: usize, message: &str) {
        let at = self.candidates[candidate];
        let entry = self.entry_of(at);
        if entry == self.entry_of(self.candidates[0]) {
            self.candidates.remove(candidate);
            self.failed.push((at, truncated(message, MAX_MESSAGE_BYTES).to_owned()));
            self.keep_entries(entry + 1);
        } else {
            self.keep_entries(entry);
        }
    }

    /// The position of the entry that has the command at position `at` in `admitted`.
    fn entry_of(&self, at: usize) -> usize {
        let revision = self.admitted.command(at).revision;
        self.admitted.entries().partition_point(|entry| entry.last_revision < revision)
    }

    /// Removes the candidates that are not in the first `count` entries.
    fn keep_entries(&mut self, count: usize) {
        self.candidates.truncate(self.candidates.partition_point(|&at| self.entry_of(at) < count));
    }

    /// Returns the entries for the proposals at the front, and a description of the last failure, if there was one.
    pub fn finish(mut self) -> (Vec<NewEntry>, Option<String>) {
        let is_tick = self.is_tick();
        let failure = self.failed.last().map(|(at, message)| match is_tick {
            true => format!("a tick had no effect, because `evaluate` failed: {message}"),
            false => format!(
                "command {} was rejected, because `evaluate` failed: {message}",
                self.admitted.command(*at).revision
            ),
        });
        for verdict in &mut self.verdicts {
            if matches!(verdict.outcome, Some(CommandOutcome::Rejected(_))) {
                verdict.effect = 0..0;
            }
        }

        let mut entries = Vec::new();
        if is_tick {
            self.verdicts.resize(self.verdicts.len().max(1), applied());
            entries.extend(Evaluated::encode(None, &self.verdicts, &self.bytes, self.max_entry_bytes));
            return (entries, failure);
        }

        // The verdicts by position in `admitted`. Commands that wait for the next batch have none.
        let mut known = vec![None; self.admitted.len()];
        for (&at, verdict) in self.candidates.iter().zip(self.verdicts) {
            known[at] = Some(verdict);
        }
        for (at, message) in self.failed {
            let result = self.bytes.len()..self.bytes.len() + message.len();
            self.bytes.extend_from_slice(message.as_bytes());
            known[at] =
                Some(Verdict { outcome: Some(CommandOutcome::Rejected(EVALUATION_FAILED)), result, effect: 0..0 });
        }

        let (mut first, mut bytes) = (0, 0);
        for entry in self.admitted.entries() {
            let requests = first..first + entry.count as usize;
            first = requests.end;
            let verdict =
                |position| self.admitted.command_of(position).map_or(Some(Verdict::default()), |at| known[at].take());
            let Some(verdicts) = requests.map(verdict).collect::<Option<Vec<_>>>() else { break };
            let encoded = Evaluated::encode(Some(&entry.payload), &verdicts, &self.bytes, self.max_entry_bytes);
            bytes += encoded.iter().map(NewEntry::cost_bytes).sum::<usize>();
            if bytes > self.max_batch_bytes && !entries.is_empty() {
                break;
            }
            entries.extend(encoded);
        }
        (entries, failure)
    }
}

/// The verdict of a command about which the state machine says nothing.
fn applied() -> Verdict {
    Verdict { outcome: Some(CommandOutcome::Applied), ..Verdict::default() }
}
