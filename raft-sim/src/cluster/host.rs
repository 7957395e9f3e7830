//! The simulated application that embeds the engine. For each group, it has a deterministic state machine and an apply
//! thread, which also maintains the group's sessions as it does in a real server.
//!
//! The state consists of a small map and a digest of all applied payloads, so equal states imply equal histories. As
//! with a real apply thread, work from the engine is queued in order and processed one item at a time.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use raft_proto::apply::{CommandOutcome, Completion, EVALUATION_FAILED, Executor, FrozenSessions, Outcome, Work};
use raft_proto::endpoint::{Extent, ListedFile, Listing, Packer, SessionHandle};
use raft_proto::types::{Index, Reached, Revision, SnapshotSection, Version};

use super::evaluator::FAILURE;
use super::timers::Timers;
use crate::checkers::operations::Command;
use crate::random::Rng;

/// A key that no command touches.
const UNTOUCHED: u16 = u16::MAX;

/// The state of a state machine.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct State {
    /// The last fully applied entry.
    pub(crate) applied: Index,
    /// The last command applied. It may belong to the next entry.
    pub(crate) revision: Revision,
    /// A digest of all command payloads, in order.
    chain: u64,
    values: BTreeMap<u16, u64>,
    /// The sum of the digests of all values.
    sum: u64,
    pub(crate) timers: Timers,
}

/// A snapshot that is being written.
#[derive(Debug)]
pub(crate) struct Source {
    /// The sessions, which are written first.
    sessions: Option<FrozenSessions>,
    bytes: Bytes,
    /// The snapshot's name, if the run records calls.
    pub(crate) name: Option<usize>,
    /// The snapshot's files, which are written last, and the index that they represent.
    files: Option<(Packer, Index)>,
}

/// The block size of the application's files, in bytes.
const BLOCK_BYTES: usize = 64;

/// The application's files and their contents at an index. Some blocks change with every entry, some change rarely, and
/// some are identical to each other.
pub(crate) fn files_at(index: Index) -> (Listing, [Bytes; 3]) {
    let block = |number: u64| {
        let word = if number.is_multiple_of(7) { 0 } else { mix(number, index >> (number % 24)) };
        word.to_le_bytes().repeat(BLOCK_BYTES / 8)
    };
    let (growing, table) = (vec![9; index as usize % 300], (0..48).flat_map(block).collect());
    let contents = [Vec::new(), growing, table].map(Bytes::from);
    let names = ["empty", "logs/growing", "table"].into_iter().zip(&contents);
    let files = names.map(|(name, content)| ListedFile { name: name.into(), bytes: content.len() as u64 });
    (Listing::new(files.collect(), BLOCK_BYTES as u32).expect("the file names are valid"), contents)
}

/// One group's state machine in one process, with its executor.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) state: State,
    pub(crate) executor: Executor,
    /// The position of the application's durable state at startup.
    pub(crate) held: Reached,
    /// The contact servers that it was given for joining the group.
    pub(crate) contacts: Vec<usize>,
    /// The apply thread's work queue.
    pub(crate) work: VecDeque<Work>,
    pub(crate) source: Option<Source>,
    /// The session object that the application currently uses.
    pub(crate) session_object: Option<SessionHandle>,
    /// Whether the next piece of work is scheduled.
    pub(crate) is_scheduled: bool,
    /// The state machine failed or diverged from the majority.
    pub(crate) has_stopped: bool,
    /// The group was stopped or deleted on this server.
    pub(crate) has_ended: bool,
    /// The server is being closed.
    pub(crate) is_closing: bool,
}

/// Maximum size of a result returned to a client, in bytes.
const MAX_RESULT_BYTES: usize = 1 << 20;

impl Host {
    /// Creates an application whose durable state is `state`.
    pub(crate) fn new(state: State) -> Self {
        let held = state.reached();
        let mut executor = Executor::new(held.revision, MAX_RESULT_BYTES);
        executor.set_deadline(state.timers.deadline());
        Self {
            state,
            executor,
            held,
            contacts: Vec::new(),
            work: VecDeque::new(),
            source: None,
            session_object: None,
            is_scheduled: false,
            has_stopped: false,
            has_ended: false,
            is_closing: false,
        }
    }

    /// Whether a snapshot restore is queued or in progress.
    pub(crate) fn is_restoring(&self) -> bool {
        self.work.iter().any(|work| matches!(work, Work::Restore { .. }))
    }
}

/// Whether the state machine applies or rejects the command that produced this response.
pub(crate) fn end_with(answer: &[u8]) -> CommandOutcome {
    if answer.len() % 8 == 7 { CommandOutcome::Rejected(answer.len() as i32) } else { CommandOutcome::Applied }
}

/// Whether a completion matches the state machine's decision to apply or reject the command.
pub(crate) fn has_expected_outcome(Completion { outcome, result, .. }: &Completion) -> bool {
    match (outcome, end_with(result)) {
        // The state machine never returns an empty response.
        _ if result.is_empty() => false,
        (Outcome::Rejected { rejection_code: EVALUATION_FAILED }, _) => result == FAILURE.as_bytes(),
        (Outcome::Applied, CommandOutcome::Applied) => true,
        (Outcome::Rejected { rejection_code: code }, CommandOutcome::Rejected(given)) => *code == given,
        _ => false,
    }
}

impl State {
    /// The data that an application has before its group exists.
    pub(crate) fn existing() -> Self {
        Self { chain: 0x0ad0_b7ed, ..Self::default() }
    }

    /// Applies one command. The response varies in length and uniquely identifies this effect.
    pub(crate) fn apply(&mut self, revision: Revision, data: &[u8]) -> Vec<u8> {
        self.revision = revision;
        let crc = crc32c::crc32c(data);
        self.chain = (self.chain.rotate_left(7) ^ u64::from(crc)).wrapping_mul(0x9e37_79b9_7f4a_7c15);

        let Command { key, change } = Command::read(data);
        let held = self.values.get(&key).copied();
        let (holds, answered) = change.apply(held);
        if let Some(holds) = holds {
            self.sum = self.sum.wrapping_sub(held.map_or(0, |held| mix(u64::from(key), held)));
            self.sum = self.sum.wrapping_add(mix(u64::from(key), holds));
            self.values.insert(key, holds);
        }

        let mut answer = self.chain.to_le_bytes().to_vec();
        answer.extend_from_slice(&answered.to_le_bytes());
        answer.resize(16 + crc as usize % 32, key as u8);
        answer
    }

    /// Mixes a version into the state, so that the state depends on the version at which each command is applied and on
    /// where upgrades occur.
    pub(crate) fn apply_version(&mut self, revision: Revision, version: Version) {
        (self.revision, self.chain) = (revision, mix(self.chain, version.into()));
    }

    /// Mixes a number that the leader has drawn into the state.
    pub(crate) fn apply_random(&mut self, revision: Revision, random: u64) {
        (self.revision, self.chain) = (revision, mix(self.chain, random));
    }

    /// A digest of everything that has been applied. Corruption does not affect it.
    pub(crate) fn chain(&self) -> u64 {
        self.chain
    }

    /// A copy of the state at another index. There must be no commands between the two indexes.
    pub(crate) fn at(&self, applied: Index) -> Self {
        Self { applied, ..self.clone() }
    }

    /// The index and revision that the state has reached.
    pub(crate) fn reached(&self) -> Reached {
        Reached { index: self.applied, revision: self.revision }
    }

    /// Extracts the result of the key operation from a response.
    pub(crate) fn answered(answer: &[u8]) -> Option<u64> {
        Some(u64::from_le_bytes(answer.get(8..16)?.try_into().ok()?))
    }

    /// The value of a key.
    pub(crate) fn value(&self, key: u16) -> Option<u64> {
        self.values.get(&key).copied()
    }

    /// Corrupts the state at a key that no command touches, so that responses are unaffected.
    pub(crate) fn corrupt(&mut self, rng: &mut Rng) {
        let value = rng.u64(..);
        if self.values.insert(UNTOUCHED, value).is_none() {
            self.sum = self.sum.wrapping_add(mix(u64::from(UNTOUCHED), value));
        }
    }

    /// A digest of the state.
    pub(crate) fn digest(&self) -> u64 {
        let timers = crc32c::crc32c(&self.timers.to_bytes());
        mix(mix(mix(self.chain, self.applied), self.revision), self.sum ^ u64::from(timers))
    }

    /// Encodes the state. The padding depends on the state, so that snapshots have many sizes.
    fn to_bytes(&self, padding: usize) -> Bytes {
        let mut bytes = Vec::with_capacity(40 + 10 * self.values.len() + padding);
        bytes.extend_from_slice(&self.applied.to_le_bytes());
        bytes.extend_from_slice(&self.revision.to_le_bytes());
        bytes.extend_from_slice(&self.chain.to_le_bytes());

        bytes.extend_from_slice(&u16::try_from(self.values.len()).expect("keys have 16 bits").to_le_bytes());
        for (&key, &value) in &self.values {
            bytes.extend_from_slice(&key.to_le_bytes());
            bytes.extend_from_slice(&value.to_le_bytes());
        }

        let timers = self.timers.to_bytes();
        bytes.extend_from_slice(&(timers.len() as u64).to_le_bytes());
        bytes.extend_from_slice(&timers);
        bytes.resize(bytes.len() + padding, self.applied.to_le_bytes()[0]);
        bytes.into()
    }

    /// Decodes a state.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let word = |at: usize| Some(u64::from_le_bytes(bytes.get(at..at + 8)?.try_into().ok()?));
        let half = |at: usize| Some(u16::from_le_bytes(bytes.get(at..at + 2)?.try_into().ok()?));
        let mut state = Self { applied: word(0)?, revision: word(8)?, chain: word(16)?, ..Self::default() };
        let rows = usize::from(half(24)?);
        let timers = bytes.get(34 + 10 * rows..)?.get(..word(26 + 10 * rows)? as usize)?;
        state.timers = Timers::from_bytes(timers)?;
        for row in 0..rows {
            let (key, value) = (half(26 + 10 * row)?, word(28 + 10 * row)?);
            state.sum = state.sum.wrapping_add(mix(u64::from(key), value));
            state.values.insert(key, value);
        }
        Some(state)
    }
}

fn mix(digest: u64, word: u64) -> u64 {
    (digest.rotate_left(9) ^ word).wrapping_mul(0x517c_c1b7_2722_0a95)
}

impl Source {
    /// Takes a snapshot of a state and its sessions. The encoded state is at least `min_bytes` long.
    pub(crate) fn new(state: &State, sessions: FrozenSessions, min_bytes: usize, rng: &mut Rng) -> Self {
        let padding = match rng.u8(..32) {
            0 => rng.usize(..150_000),
            1..6 => rng.usize(..10_000),
            6..10 => 0,
            _ => rng.usize(..1_000),
        };
        Self { sessions: Some(sessions), bytes: state.to_bytes(padding.max(min_bytes)), name: None, files: None }
    }

    /// Adds the files of the state at this entry.
    pub(crate) fn add_files(&mut self, index: Index) {
        self.files = Some((Packer::new(files_at(index).0), index));
    }

    /// Names the snapshot by appending the name to its bytes.
    pub(crate) fn set_name(&mut self, name: usize) {
        self.name = Some(name);
        self.bytes = [&self.bytes[..], &(name as u64).to_le_bytes()].concat().into();
    }

    /// Reads the name from the bytes of a named snapshot.
    pub(crate) fn name_in(bytes: &[u8]) -> Option<usize> {
        usize::try_from(u64::from_le_bytes(*bytes.last_chunk()?)).ok()
    }

    /// Returns the next piece, and whether it is the last.
    pub(crate) fn next(&mut self, rng: &mut Rng) -> (SnapshotSection, Bytes, bool) {
        if let Some(sessions) = &mut self.sessions {
            // Derive the length from the remaining state bytes to avoid consuming a random number.
            let (piece, has_ended) = sessions.next_piece(1 + self.bytes.len() % 300);
            self.sessions.take_if(|_| has_ended);
            return (SnapshotSection::Sessions, piece, false);
        }

        if let Some((packer, index)) = self.files.as_mut().filter(|_| self.bytes.is_empty()) {
            let contents = files_at(*index).1;
            let read = |it: Extent| Ok(contents[it.file].slice(it.offset as usize..it.offset as usize + it.length));
            return packer.next_piece(rng.usize(1..8_000), read).expect("in-memory reads cannot fail");
        }

        let length = match rng.u8(..4) {
            0 => self.bytes.len(),
            1 => rng.usize(..=self.bytes.len()),
            _ => self.bytes.len().min(rng.usize(1..64_000)),
        };
        let piece = self.bytes.split_to(length);
        (SnapshotSection::Host, piece, self.bytes.is_empty() && self.files.is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_restores_the_state_it_was_taken_from() {
        let mut rng = Rng::with_seed(3);
        let mut state = State::default();
        for revision in 1..200 {
            state.apply(revision, &[u8::try_from(revision).unwrap(); 20]); // Many keys.

            let mut source = Source::new(&state, raft_proto::apply::Sessions::default().freeze(), 0, &mut rng);
            let mut bytes = Vec::new();
            loop {
                let (section, piece, is_last) = source.next(&mut rng);
                if section == SnapshotSection::Host {
                    bytes.extend_from_slice(&piece);
                }
                if is_last {
                    break;
                }
            }

            let restored = State::from_bytes(&bytes).unwrap();
            assert_eq!(restored, state);
            assert_eq!(restored.digest(), state.digest());
        }
    }
}
