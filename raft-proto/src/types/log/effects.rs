//! The encoding of evaluated entries, which record what the leader's state machine made of each command
//! (docs/internals/evaluation.md).
//!
//! ```text
//! Effects       | outcome | outcome | ... | commands | bytes of commands (u32) | bytes in parts (u32) |
//! TickEffects   | outcome | outcome | ... |            number of outcomes (u32) | bytes in parts (u32) |
//! EffectPart    | bytes | number of earlier parts (u32) | number of later parts (u32) |
//!
//! outcome       | kind (u8) | rejection code (i32) | result length (u32) | effect length (u32) | result | effect |
//! ```
//!
//! `commands` is the payload that was proposed. If the outcomes would make an entry too large, they are instead in the
//! parts that directly precede it, cut at arbitrary points. All numbers are little-endian.

use std::ops::Range;

use bytes::Bytes;

use crate::types::{Commands, Entry, EntryKind, Index, NewEntry};

/// The limit on the size of a part is the leader's limit on commands, within this range of bytes.
const PART_BYTES: (usize, usize) = (1 << 10, 1 << 20);

const WORD_BYTES: usize = 4;
const OUTCOME_HEADER_BYTES: usize = 1 + 3 * WORD_BYTES;

/// The outcome of a command in the state machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum CommandOutcome {
    /// The command was applied and its result is retained.
    #[default]
    Applied,
    /// The command was applied, but its result is too large to retain.
    ResultTooLarge,
    /// The state machine rejected the command with this code.
    Rejected(i32),
}

/// What evaluation made of one command. The ranges refer to the buffer that holds its bytes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Verdict {
    /// `None` if the command was not evaluated, because its session does not let it take effect.
    pub outcome: Option<CommandOutcome>,
    /// The result, or the reason for a rejection.
    pub result: Range<usize>,
    /// The effect, which is empty if the command changes nothing.
    pub effect: Range<usize>,
}

impl Verdict {
    fn write(&self, bytes: &[u8], out: &mut Vec<u8>) {
        let (kind, code) = match self.outcome {
            None => (0, 0),
            Some(CommandOutcome::Applied) => (1, 0),
            Some(CommandOutcome::ResultTooLarge) => (2, 0),
            Some(CommandOutcome::Rejected(code)) => (3, code),
        };
        out.push(kind);
        out.extend_from_slice(&code.to_le_bytes());
        out.extend_from_slice(&word(self.result.len()));
        out.extend_from_slice(&word(self.effect.len()));
        out.extend_from_slice(&bytes[self.result.clone()]);
        out.extend_from_slice(&bytes[self.effect.clone()]);
    }

    /// Decodes the outcome at offset `at`.
    fn read(outcomes: &[u8], at: usize) -> Option<Self> {
        let [kind, words @ ..] = outcomes.get(at..)?.first_chunk::<OUTCOME_HEADER_BYTES>()?;
        let (&[code, result_bytes, effect_bytes], []) = words.as_chunks() else { return None };
        let outcome = match kind {
            0 => None,
            1 => Some(CommandOutcome::Applied),
            2 => Some(CommandOutcome::ResultTooLarge),
            3 => Some(CommandOutcome::Rejected(i32::from_le_bytes(code))),
            _ => return None,
        };

        let start = at + OUTCOME_HEADER_BYTES;
        let middle = start.checked_add(u32::from_le_bytes(result_bytes) as usize)?;
        let end = middle.checked_add(u32::from_le_bytes(effect_bytes) as usize)?;
        (end <= outcomes.len()).then_some(Self { outcome, result: start..middle, effect: middle..end })
    }
}

fn word(number: usize) -> [u8; WORD_BYTES] {
    u32::try_from(number).expect("the outcomes of an entry are smaller than 4 GiB").to_le_bytes()
}

/// A view of the payload of an [`EntryKind::Effects`] or [`EntryKind::TickEffects`] entry.
#[derive(Clone, Copy, Debug)]
pub struct Evaluated<'a> {
    /// The outcomes, which start the payload unless they are in parts.
    outcomes: &'a [u8],
    /// The payload that was proposed, which follows the outcomes. It is empty for a tick.
    proposed: &'a [u8],
    count: u32,
    bytes_in_parts: usize,
}

impl<'a> Evaluated<'a> {
    /// The maximum number of effects of one tick.
    pub const MAX_TICK_EFFECTS: usize = 1 << 20;

    /// Returns the evaluated entry for a proposal, after its parts if it needs any. `proposed` is `None` for a tick.
    /// The ranges in `verdicts` refer to `bytes`.
    pub fn encode(
        proposed: Option<&[u8]>,
        verdicts: &[Verdict],
        bytes: &[u8],
        max_entry_bytes: usize,
    ) -> Vec<NewEntry> {
        let (part_bytes, mut entries) = (max_entry_bytes.clamp(PART_BYTES.0, PART_BYTES.1), Vec::new());
        let commands = proposed.unwrap_or_default();
        let sizes = verdicts.iter().map(|verdict| OUTCOME_HEADER_BYTES + verdict.result.len() + verdict.effect.len());
        let mut payload = Vec::with_capacity(sizes.sum::<usize>() + commands.len() + 2 * WORD_BYTES);
        for verdict in verdicts {
            verdict.write(bytes, &mut payload);
        }

        let mut bytes_in_parts = 0;
        if payload.len() + commands.len() > part_bytes {
            let parts = payload.chunks(part_bytes);
            for (earlier, (later, part)) in (0..parts.len()).rev().zip(parts).enumerate() {
                entries.push(NewEntry::of_engine(
                    EntryKind::EffectPart,
                    [part, &word(earlier), &word(later)].concat().into(),
                ));
            }
            bytes_in_parts = std::mem::take(&mut payload).len();
        }

        payload.extend_from_slice(commands);
        payload.extend_from_slice(&word(proposed.map_or(verdicts.len(), <[u8]>::len)));
        payload.extend_from_slice(&word(bytes_in_parts));
        let kind = if proposed.is_some() { EntryKind::Effects } else { EntryKind::TickEffects };
        entries.push(NewEntry::new(kind, verdicts.len() as u32, payload.into()));
        entries
    }

    /// Parses the framing of a payload. Returns `None` if it is malformed, or for another kind of entry.
    pub fn read(kind: EntryKind, payload: &'a [u8]) -> Option<Self> {
        let (rest, &bytes_in_parts) = payload.split_last_chunk()?;
        let (rest, &number) = rest.split_last_chunk()?;
        let (number, bytes_in_parts) = (u32::from_le_bytes(number), u32::from_le_bytes(bytes_in_parts) as usize);
        match kind {
            EntryKind::TickEffects => (1..=Self::MAX_TICK_EFFECTS).contains(&(number as usize)).then_some(Self {
                outcomes: rest,
                proposed: &[],
                count: number,
                bytes_in_parts,
            }),
            EntryKind::Effects => {
                let (outcomes, proposed) = rest.split_at(rest.len().checked_sub(number as usize)?);
                Some(Self { outcomes, proposed, count: Commands::read(proposed)?.count(), bytes_in_parts })
            }
            _ => None,
        }
    }

    /// Whether this is the payload of an entry with `count` revisions. Outcomes in parts are not checked.
    pub(super) fn has_count(&self, count: u32) -> bool {
        let ends = self.verdicts().fold((0, 0), |(count, _), verdict| (count + 1, verdict.effect.end));
        let own_count = if self.bytes_in_parts > 0 { 0 } else { count as usize };
        self.count == count && ends == (own_count, self.outcomes.len())
    }

    /// The payload that was proposed, which is empty for a tick.
    pub fn proposed(&self) -> &'a [u8] {
        self.proposed
    }

    /// The outcomes in order, as far as they can be decoded. Their ranges refer to the entry's payload. There are none
    /// until the entry has been [joined](Parts::join) with its parts.
    pub fn verdicts(&self) -> impl Iterator<Item = Verdict> + use<'a> {
        let outcomes = if self.bytes_in_parts == 0 { self.outcomes } else { &[] };
        std::iter::successors(Verdict::read(outcomes, 0), move |last| Verdict::read(outcomes, last.effect.end))
    }
}

/// The parts of the next evaluated entry.
#[derive(Clone, Debug, Default)]
pub struct Parts(Vec<Bytes>);

impl Parts {
    /// The size of the numbers at the end of a part.
    pub(super) const TRAILER_BYTES: usize = 2 * WORD_BYTES;

    /// Whether `entry` follows a part that is useless without it.
    pub fn continue_with(entry: &Entry) -> bool {
        match entry.payload.last_chunk::<{ Self::TRAILER_BYTES }>() {
            Some(trailer) if entry.kind == EntryKind::EffectPart => trailer[..WORD_BYTES] != [0; WORD_BYTES],
            _ => Evaluated::read(entry.kind, &entry.payload).is_some_and(|evaluated| evaluated.bytes_in_parts > 0),
        }
    }

    /// Returns the index of the evaluated entry to which `entry` belongs, if it is a part.
    pub fn end_of(entry: &Entry) -> Option<Index> {
        let &later_parts = entry.payload.last_chunk().filter(|_| entry.kind == EntryKind::EffectPart)?;
        Some(entry.index + Index::from(u32::from_le_bytes(later_parts)) + 1)
    }

    /// Processes the next entry of the log. An evaluated entry is given the contents of its parts, if they are all
    /// there. Parts that another entry follows have been cut off from theirs, and are discarded.
    #[inline]
    pub fn join(&mut self, entry: &mut Entry) {
        if entry.kind == EntryKind::EffectPart {
            return self.0.push(entry.payload.slice(..entry.payload.len() - Self::TRAILER_BYTES));
        }
        if self.0.is_empty() {
            return;
        }

        let parts = std::mem::take(&mut self.0);
        let bytes = parts.iter().map(Bytes::len).sum();
        if Evaluated::read(entry.kind, &entry.payload).is_some_and(|evaluated| evaluated.bytes_in_parts == bytes) {
            let own = &entry.payload[..entry.payload.len() - WORD_BYTES];
            let pieces = parts.iter().map(|part| &part[..]).chain([own, &[0; WORD_BYTES]]);
            entry.payload = Vec::from_iter(pieces).concat().into();
        }
    }
}
