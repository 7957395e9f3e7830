//! Simulated clients, which propose unique commands, read, and occasionally request a snapshot.

use std::time::Duration;

use raft_proto::endpoint::{Event, Request as EndpointRequest, RequestId, Role};
use raft_proto::types::{CommandsBuilder, NewEntry, SessionKey, Time};

use super::{Checked, World, group_id};
use crate::calls::OWN_BYTES;
use crate::checkers::history::Request;
use crate::checkers::operations::Command;
use crate::cluster::extensions::Notice;
use crate::cluster::request_ids::request_id;
use crate::run::trace::Kind;

/// The request origin for proposals sent to a server that is not the leader.
pub(crate) const FORWARDED: u64 = 4;

/// The bits that encode a session command. They are the same in every retry.
pub(crate) type CommandBits = (u64, u8);

/// Specifies a command to generate for an entry.
pub(crate) enum CommandSpec {
    /// A command without a session.
    Plain,
    /// A session command: either a new one, or a retry of the command with these bits.
    InSession(SessionKey, Option<CommandBits>),
    /// A duplicate of the entry's first command, with the same key.
    Again,
    /// A command of this length in bytes, without a session.
    Long(usize),
    /// A workload command. These bytes follow the ones that the simulator reads.
    Carrying(Vec<u8>),
}

/// Random commands in one entry, ready to be proposed.
pub(crate) struct Drawn {
    pub(crate) proposed: NewEntry,
    pub(crate) payload_crc: u32,
    pub(crate) commands: Vec<(Command, CommandBits)>,
}

impl World {
    /// Proposes `count` commands in one batch.
    pub(crate) fn propose(&mut self, server: usize, group: usize, count: usize) -> Checked {
        if !self.is_up(server, group) {
            return Ok(());
        }

        let origin = self.origin(server, group);
        let mut proposals = Vec::with_capacity(count);
        let (first_tag, mut total, mut left) = (self.history.next_tag(), 0, count);
        while left > 0 {
            let together = if self.rng.bool() { 1 } else { self.rng.usize(1..=left) };
            left -= together;
            let wanted: Vec<_> = std::iter::repeat_with(|| CommandSpec::Plain).take(together).collect();
            let (request_id, proposed) = self.entry(server, group, origin, &wanted);
            self.coverage.entries_of_many_commands += u64::from(together > 1);
            total += proposed.payload.len() as u64;
            proposals.push((request_id, proposed));
        }

        self.note(server, Kind::Propose, [count as u64, first_tag, group as u64 + 1, total]);
        // Mix in some proposals without a deadline, which are not retried.
        let deadline = self.deadline(server).filter(|_| !first_tag.is_multiple_of(8));
        self.feed(server, Event::Propose { group: group_id(group), entries: proposals, deadline })
    }

    /// Records a new request to a server's current process and returns its tag.
    pub(crate) fn begin_request(&mut self, server: usize, group: usize, request: Request) -> u64 {
        self.history.begin(group, server, self.servers[server].epoch, request)
    }

    /// Begins an operator request, if the server is running the group.
    pub(crate) fn begin_operation(
        &mut self,
        server: usize,
        group: usize,
        request: Request,
    ) -> Option<(u64, RequestId)> {
        let tag = self.is_up(server, group).then(|| self.begin_request(server, group, request))?;
        Some((tag, request_id(3, tag)))
    }

    /// Submits a request other than a proposal to a server.
    pub(crate) fn ask(
        &mut self,
        server: usize,
        group: usize,
        id: RequestId,
        request: EndpointRequest,
        timeout: Option<Duration>,
    ) -> Checked {
        let deadline = timeout.and_then(|timeout| self.deadline_after(server, timeout));
        self.feed(server, Event::Request { group: group_id(group), request_id: id, request, deadline })
    }

    /// The retry deadline, on the server's clock, for a request submitted now.
    pub(crate) fn deadline(&self, server: usize) -> Option<Time> {
        self.deadline_after(server, self.profile.attacks.deadline?)
    }

    /// The deadline, on the server's clock, for a request submitted now with this timeout.
    fn deadline_after(&self, server: usize, timeout: Duration) -> Option<Time> {
        Some(self.servers[server].process.as_ref()?.clock(self.queue.now()) + timeout)
    }

    /// Proposes one command of this length.
    pub(crate) fn propose_long(&mut self, server: usize, group: usize, bytes: usize) -> Checked {
        self.note(server, Kind::Propose, [1, self.history.next_tag(), group as u64 + 1, bytes as u64]);
        let entries = vec![self.entry(server, group, self.origin(server, group), &[CommandSpec::Long(bytes)])];
        self.feed(server, Event::Propose { group: group_id(group), entries, deadline: None })
    }

    /// The origin to encode in the request IDs of a server's proposals, which indicates whether they are forwarded.
    pub(crate) fn origin(&self, server: usize, group: usize) -> u64 {
        if self.observed(server, group).is_some_and(|it| it.role == Role::Leader) { 0 } else { FORWARDED }
    }

    /// Creates an entry from these sessionless commands and records a request for each.
    pub(crate) fn entry(
        &mut self,
        server: usize,
        group: usize,
        origin: u64,
        wanted: &[CommandSpec],
    ) -> (RequestId, NewEntry) {
        let Drawn { proposed, payload_crc, commands } = self.draw(group, wanted);
        let tag = self.begin_entry(server, group, payload_crc, wanted.len());
        for (tag, (command, _)) in (tag..).zip(commands) {
            self.operations[group].record_proposal(tag, command, false);
        }
        (request_id(origin, tag), proposed)
    }

    /// Records a request for each command in an entry. Returns the first of their consecutive tags.
    pub(crate) fn begin_entry(&mut self, server: usize, group: usize, payload_crc: u32, count: usize) -> u64 {
        self.notify(server, &Notice::Proposing { group, payload_crc });
        let first = self.begin_request(server, group, Request::Propose { payload_crc });
        for _ in 1..count {
            self.begin_request(server, group, Request::Joins);
        }
        first
    }

    /// Generates the commands of an entry with a unique payload CRC, so that log entries can be traced back to their
    /// requests. A retry also gets a unique CRC, although it encodes the same command as the first attempt.
    pub(crate) fn draw(&mut self, group: usize, wanted: &[CommandSpec]) -> Drawn {
        loop {
            let mut commands = CommandsBuilder::default();
            let mut drawn = Vec::with_capacity(wanted.len());
            for wanted in wanted {
                let (key, bits) = match wanted {
                    CommandSpec::Plain | CommandSpec::Long(_) | CommandSpec::Carrying(_) => (None, None),
                    CommandSpec::InSession(key, bits) => (Some(*key), *bits),
                    CommandSpec::Again => drawn.first().map_or((None, None), |&(key, _, bits)| (key, Some(bits))),
                };
                let length = match wanted {
                    CommandSpec::Long(bytes) => *bytes,
                    CommandSpec::Carrying(_) => OWN_BYTES,
                    _ => self.command_bytes(drawn.is_empty()),
                };

                let (mut data, command, bits) = self.command(group, bits, length);
                if let CommandSpec::Carrying(carried) = wanted {
                    data.extend(carried);
                }
                commands.push(key.as_ref(), &data);
                drawn.push((key, command, bits));
            }

            let proposed = NewEntry::commands(commands);
            let payload_crc = crc32c::crc32c(&proposed.payload);
            if self.history.is_new(payload_crc) {
                let commands = drawn.into_iter().map(|(_, command, bits)| (command, bits)).collect();
                return Drawn { proposed, payload_crc, commands };
            }
        }
    }

    /// Picks a random command length. Only the first command of an entry may be large.
    fn command_bytes(&mut self, may_be_long: bool) -> usize {
        let max = self.profile.max_command_bytes;
        let is_long = may_be_long && self.rng.u8(..if max > 100_000 { 24 } else { 4 }) == 0;
        9 + self.rng.usize(..=if is_long { max - 9 } else { max.min(200) - 9 })
    }

    /// Generates the bytes of a command.
    pub(crate) fn command(
        &mut self,
        group: usize,
        bits: Option<CommandBits>,
        length: usize,
    ) -> (Vec<u8>, Command, CommandBits) {
        let generation = self.operations[group].generation();
        self.coverage.large_entries += u64::from(length > 128 << 10);
        let mut data = vec![self.rng.u8(..); length];
        data[..8].copy_from_slice(&self.rng.u64(..).to_le_bytes());
        data[8] = self.rng.u8(..);
        let bits = Command::write(&mut data, generation, bits);
        let command = Command::read(&data);
        (data, command, bits)
    }

    pub(crate) fn ask_snapshot(&mut self, server: usize, group: usize) -> Checked {
        if !self.is_up(server, group) {
            return Ok(());
        }
        let tag = self.begin_request(server, group, Request::Snapshot);
        self.note(server, Kind::AskSnapshot, [tag, group as u64 + 1]);
        self.ask(server, group, request_id(2, tag), EndpointRequest::Snapshot, self.profile.attacks.deadline)
    }
}
