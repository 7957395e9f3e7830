//! Queued proposals. Commands are batched into entries, and each entry tracks the responders for its commands.

use std::ops::Range;
use std::sync::Arc;

use raft_proto::apply::Completion;
use raft_proto::client::CommandOptions;
use raft_proto::types::{CommandsBuilder, Entry, SessionKey, Version};

use super::budget::Charge;
use super::responder::{Waiter, WaiterSlot};

/// Maximum number of session commands in one entry. Several such entries fit in a session's window, so the pipeline
/// never stalls.
const MAX_SESSION_COMMANDS: u64 = SessionKey::WINDOW / 4;

/// An entry that receives its second command from a separate call reserves space for this many more.
const BURST_COMMANDS: usize = 128;

/// A command to append to a group's log. The blocking and async methods also accept plain bytes; see [`AsProposal`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Proposal<'a> {
    /// An application-defined value that is returned in the completion of a submitted proposal. It does not have to be
    /// unique.
    pub tag: u64,
    /// The bytes of the command. They are copied.
    pub data: &'a [u8],
    /// The minimum group [version](crate::StateMachine::version) at which the command may be applied. If the group's
    /// version is lower, the command fails with [`NotApplied::VersionTooLow`](crate::NotApplied::VersionTooLow) and
    /// does not hold back later commands.
    pub min_version: Version,
    /// Whether the command is admitted even if the backlog makes it unlikely to finish within its timeout. This is
    /// meant for rare commands that are still useful when they are late, such as the renewal of a lease.
    ///
    /// In a group that evaluates, it also overtakes other commands, so it needs a session or a client of its own.
    #[doc(hidden)]
    pub is_urgent: bool,
}

impl<'a> Proposal<'a> {
    /// The per-call overhead that is charged to the queue's budget, in bytes.
    pub(crate) const CALL_BYTES: usize = Entry::OVERHEAD_BYTES;

    /// Creates a proposal that can be applied at any version.
    pub fn new(tag: u64, data: &'a [u8]) -> Self {
        Self { tag, data, min_version: 0, is_urgent: false }
    }

    /// Sets [`Proposal::min_version`].
    #[must_use]
    pub fn with_min_version(self, min_version: Version) -> Self {
        Self { min_version, ..self }
    }

    /// Sets [`Proposal::is_urgent`].
    #[doc(hidden)]
    #[must_use]
    pub fn with_urgency(self, is_urgent: bool) -> Self {
        Self { is_urgent, ..self }
    }

    pub(crate) fn options(&self) -> CommandOptions {
        CommandOptions { min_version: self.min_version, is_urgent: self.is_urgent }
    }
}

/// A value that the blocking and async methods can propose: a [`Proposal`], or any type that implements `AsRef<[u8]>`.
pub trait AsProposal {
    /// Borrows this value as a proposal.
    fn as_proposal(&self) -> Proposal<'_>;
}

impl<T: AsRef<[u8]>> AsProposal for T {
    fn as_proposal(&self) -> Proposal<'_> {
        Proposal::new(0, self.as_ref())
    }
}

impl AsProposal for Proposal<'_> {
    fn as_proposal(&self) -> Proposal<'_> {
        *self
    }
}

/// Where to deliver the completions of the requests in one entry.
#[derive(Default)]
pub(crate) struct Responders {
    /// The tag of each request. Unused (normally 0) for requests that bypass the completion stream.
    tags: Vec<u64>,
    /// The positions of the blocking and async requests, in ascending order.
    others: Vec<u32>,
    /// The waiter for those requests, with one slot for each element of `others`.
    waiter: Option<Arc<Waiter>>,
    /// The session budget that the commands hold until they complete.
    pub(crate) charges: Vec<Arc<Charge>>,
}

impl Responders {
    /// Routes the last request's completion to a waiter, and returns its slot.
    pub(crate) fn slot_for_last(&mut self) -> WaiterSlot {
        self.others.push(u32::try_from(self.tags.len() - 1).expect("the number of requests in an entry fits in a u32"));
        (self.waiter.get_or_insert_default().clone(), self.others.len() - 1)
    }

    /// Records that the entry is being handed to the state machine.
    pub(crate) fn leave_endpoint(&self) {
        if let Some(waiter) = &self.waiter {
            waiter.leave_endpoint();
        }
    }

    /// The number of requests.
    pub(crate) fn len(&self) -> usize {
        self.tags.len()
    }

    /// Returns the position and tag of each request within `range` that completes through the completion stream.
    pub(crate) fn stream_tags(&self, range: Range<usize>) -> impl Iterator<Item = (usize, u64)> {
        // These requests form runs between the positions in `others`. Usually there is only one run.
        let others = || self.others.iter().map(|position| *position as usize);
        let runs = std::iter::once(0).chain(others().map(|other| other + 1)).zip(others().chain([self.tags.len()]));
        runs.flat_map(move |(start, end)| {
            let run = start.max(range.start)..end.min(range.end);
            run.clone().zip(self.tags.get(run).unwrap_or_default().iter().copied())
        })
    }

    /// Completes every request, calling `end` with its position and tag to build the completion. Completions for the
    /// application's completion stream are appended to `stream`, unless `is_delivered` accepts their position.
    pub(crate) fn answer(
        self,
        stream: &mut Vec<Completion>,
        is_delivered: Option<impl Fn(usize) -> bool>,
        end: impl Fn(usize, u64) -> Completion,
    ) {
        // Release the budget first, because a caller may propose again as soon as it receives its completion.
        drop(self.charges);

        let end = |position: usize| end(position, self.tags[position]);
        if let Some(waiter) = self.waiter {
            waiter.complete_all(self.others.iter().map(|position| Some(end(*position as usize))).collect());
        }

        let mut start = 0;
        for other in self.others.iter().map(|position| *position as usize).chain([self.tags.len()]) {
            match &is_delivered {
                // Without a filter, the length is known, so the vector checks its capacity only once.
                None => stream.extend((start..other).map(&end)),
                Some(is_delivered) => stream.extend((start..other).filter(|at| !is_delivered(*at)).map(&end)),
            }
            start = other + 1;
        }
    }

    /// Completes every request with a copy of `end`.
    pub(crate) fn end(self, stream: &mut Vec<Completion>, end: &Completion) {
        self.answer(stream, None::<fn(usize) -> bool>, |_, tag| end.clone().with_tag(tag));
    }
}

/// An entry under construction. Later calls can add commands to it until the event loop dequeues it.
#[derive(Default)]
pub(crate) struct OpenEntry {
    pub(crate) commands: CommandsBuilder,
    pub(crate) responders: Responders,
    /// The options that all of the commands have in common.
    pub(crate) options: CommandOptions,
}

impl OpenEntry {
    /// Appends proposals to the last entry while they fit, and then to new entries.
    ///
    /// `more` is the number of proposals and `more_bytes` is their total encoded size. Session commands have a
    /// placeholder `key`, which the endpoint replaces. All commands in an entry must have the same minimum version,
    /// because an entry is rejected as a whole.
    pub(crate) fn add<'a>(
        entries: &mut Vec<Self>,
        (mut more, mut more_bytes): (usize, usize),
        (key, evaluates): (Option<&SessionKey>, bool),
        proposals: impl Iterator<Item = Proposal<'a>>,
    ) {
        let max_commands = match key {
            Some(_) if evaluates => CommandsBuilder::MAX_EVALUATED as u64,
            Some(_) => MAX_SESSION_COMMANDS,
            None => u64::MAX,
        };
        for proposal in proposals {
            let bytes = CommandsBuilder::cost_bytes(key, proposal.data);
            let fits = |last: &Self| last.commands.has_capacity(bytes) && (last.responders.len() as u64) < max_commands;
            let has_capacity = entries.last().is_some_and(fits);
            let is_mixed = entries.last().is_some_and(|last| last.options != proposal.options());
            if !has_capacity || is_mixed {
                let mut entry = Self { options: proposal.options(), ..Self::default() };
                // If the call mixes options, the next command may need yet another entry.
                let (more, more_bytes) = if is_mixed { (1, bytes) } else { (more, more_bytes) };
                let capacity = more_bytes.min(CommandsBuilder::MAX_BYTES).max(bytes);
                // Estimate how many commands fit, assuming that they are all the same size.
                let share = (more as u64 * capacity as u64).div_ceil(more_bytes as u64).min(max_commands) as usize;
                entry.commands.reserve(share, capacity);
                entry.responders.tags.reserve(share);
                // Most calls need only one entry.
                entries.reserve_exact(usize::from(entries.is_empty()));
                entries.push(entry);
            }

            let last = entries.last_mut().expect("there is at least one entry");
            // A second call usually starts a burst, so skip the first few doublings of the buffers.
            if last.responders.len() == 1 && more == 1 && bytes * BURST_COMMANDS <= CommandsBuilder::MAX_BYTES {
                last.commands.reserve(BURST_COMMANDS, bytes * BURST_COMMANDS);
                last.responders.tags.reserve(BURST_COMMANDS);
            }
            last.commands.push(key, proposal.data);
            last.responders.tags.push(proposal.tag);
            more -= 1;
            more_bytes -= bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_proto::types::{Commands, NewEntry};

    fn add(entries: &mut Vec<OpenEntry>, tag: u64, lengths: &[usize]) {
        let data = vec![7; lengths.iter().copied().max().unwrap_or(0)];
        let proposals = (tag..).zip(lengths).map(|(tag, &length)| Proposal::new(tag, &data[..length]));
        let more_bytes = proposals.clone().map(|proposal| CommandsBuilder::cost_bytes(None, proposal.data)).sum();
        OpenEntry::add(entries, (lengths.len(), more_bytes), (None, false), proposals);
    }

    #[test]
    fn commands_share_an_entry_until_it_is_full() {
        const MAX: usize = CommandsBuilder::MAX_BYTES;
        let mut entries = Vec::new();
        add(&mut entries, 1, &[0, 100, MAX / 2]);
        add(&mut entries, 4, &[MAX / 4]);
        add(&mut entries, 5, &[MAX / 2, 5, 10 * MAX, 1]);

        let mut tag = 0;
        let counts = entries.into_iter().map(|OpenEntry { commands, responders, .. }| {
            let mut stream = Vec::new();
            responders.end(&mut stream, &Completion::not_applied(raft_proto::endpoint::NotApplied::Closed));
            assert!(stream.iter().all(|completion| {
                tag += 1;
                completion.tag == tag
            }));
            let entry = NewEntry::commands(commands);
            assert_eq!(Commands::read(&entry.payload).unwrap().count() as usize, stream.len());
            assert!(entry.payload.len() <= MAX || stream.len() == 1);
            stream.len()
        });
        assert_eq!(counts.collect::<Vec<_>>(), [4, 2, 1, 1]);
    }

    #[test]
    fn a_waiting_thread_gets_the_answer_to_its_own_request() {
        let mut responders = Responders { tags: vec![5, 0], ..Responders::default() };
        let first = responders.slot_for_last();
        responders.tags.extend([6, 0]);
        let second = responders.slot_for_last();

        assert_eq!(responders.stream_tags(0..9).collect::<Vec<_>>(), [(0, 5), (2, 6)]);
        assert_eq!(responders.stream_tags(1..3).collect::<Vec<_>>(), [(2, 6)]);
        assert_eq!(responders.stream_tags(0..2).collect::<Vec<_>>(), [(0, 5)]);

        let mut stream = Vec::new();
        let end =
            |position, tag| Completion::new(raft_proto::apply::Outcome::Applied, 10 + position as u64).with_tag(tag);
        responders.answer(&mut stream, Some(|_| false), end);
        assert_eq!(
            stream.iter().map(|completion| (completion.tag, completion.revision)).collect::<Vec<_>>(),
            [(5, 10), (6, 12)]
        );
        let revision = |(waiter, index): WaiterSlot| waiter.wait(index, std::time::Duration::ZERO).unwrap().revision;
        assert_eq!([second, first].map(revision), [13, 11]);
    }
}
