//! The client of a person: it sends writes to servers, and waits for the answers. It never tries again.

use std::collections::{BTreeMap, VecDeque};

use raft_proto::endpoint::Event;
use raft_proto::types::{CommandsBuilder, NewEntry, Time};
use serde::Serialize;

use super::wire::{CLIENT, Content, Topic};
use crate::checkers::history::Ended;
use crate::checkers::operations::Command;
use crate::cluster::request_ids::request_id;
use crate::cluster::{Checked, World, group_id};

/// The names of the first keys of the state machine.
pub(super) const KEYS: [char; 3] = ['x', 'y', 'z'];

/// How many of the latest writes a scene has.
const SHOWN: usize = 6;

/// What the client knows of a write.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Waiting,
    Applied,
    NotApplied,
    Unknown,
}

/// A write, as a scene shows it.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Shown {
    number: usize,
    server: usize,
    label: String,
    pub(super) outcome: Outcome,
}

struct Write {
    server: usize,
    key: u8,
    value: u32,
    is_long: bool,
    /// How it ended, and when the client learns that.
    answer: Option<(Outcome, Time)>,
}

impl Write {
    fn label(&self) -> String {
        format!("{}={}", KEYS[usize::from(self.key)], self.value)
    }
}

/// All writes of a run. The other fields name them by their place in `writes`.
#[derive(Default)]
pub(super) struct Client {
    writes: Vec<Write>,
    /// When those arrive that are on their way, in order.
    arrivals: VecDeque<(Time, usize)>,
    /// Those that a server has and has not answered, with their tags.
    open: Vec<(u64, usize)>,
    by_payload_crc: BTreeMap<u32, usize>,
}

impl Client {
    /// Sends a write to a server, which is a number of the world. `key` is a place in [`KEYS`].
    pub(super) fn send(&mut self, world: &mut World, server: usize, (key, value): (u8, u32), is_long: bool) {
        let now = world.queue.now();
        let due = (now + world.profile.network.latency).max(world.servers[server].paused_until);
        let place = self.arrivals.partition_point(|&(at, _)| at <= due);
        self.arrivals.insert(place, (due, self.writes.len()));
        self.writes.push(Write { server, key, value, is_long, answer: None });
        if let Some(wire) = &mut world.wire {
            wire.launch((CLIENT, server + 1), now..due, Content::request(Topic::Write), false);
        }
    }

    pub(super) fn next_arrival(&self) -> Time {
        self.arrivals.front().map_or(Time::NEVER, |&(at, _)| at)
    }

    /// The next write arrives at its server.
    pub(super) fn arrive(&mut self, world: &mut World) -> Checked {
        let Some((now, number)) = self.arrivals.pop_front() else { return Ok(()) };
        let write = &mut self.writes[number];
        if !world.is_up(write.server, 0) {
            write.answer = Some((Outcome::NotApplied, now));
            return Ok(());
        }
        // The number makes the payload unlike all others.
        let mut data = [Command::setting(write.key, write.value), (number as u64).to_le_bytes().to_vec()].concat();
        if write.is_long {
            data.resize(world.profile.max_command_bytes, 0);
        }
        let mut commands = CommandsBuilder::default();
        commands.push(None, &data);
        let entry = NewEntry::commands(commands);
        let payload_crc = crc32c::crc32c(&entry.payload);
        let tag = world.begin_entry(write.server, 0, payload_crc, 1);
        self.by_payload_crc.insert(payload_crc, number);
        self.open.push((tag, number));
        let entries = vec![(request_id(0, tag), entry)];
        world.feed(write.server, Event::Propose { group: group_id(0), entries, deadline: None })
    }

    /// Sends the answers of the writes that have just ended.
    pub(super) fn take_answers(&mut self, world: &mut World) {
        let now = world.queue.now();
        let due = now + world.profile.network.latency;
        self.open.retain(|&(tag, number)| {
            let outcome = match world.history.ended(tag) {
                None => return true,
                Some(Ended::Applied(_)) => Outcome::Applied,
                Some(Ended::NotApplied) => Outcome::NotApplied,
                Some(Ended::Unknown) => Outcome::Unknown,
            };
            let write = &mut self.writes[number];
            write.answer = Some((outcome, due));
            if let (Some(wire), Some(_)) = (&mut world.wire, &world.servers[write.server].process) {
                let content = Content::answer(Topic::Write, outcome == Outcome::Applied);
                wire.launch((write.server + 1, CLIENT), now..due, content, false);
            }
            false
        });
    }

    /// The command in the entry with this payload, such as `x=1`.
    pub(super) fn label(&self, payload_crc: u32) -> Option<String> {
        self.by_payload_crc.get(&payload_crc).map(|&number| self.writes[number].label())
    }

    /// The latest writes, the oldest first.
    pub(super) fn latest(&self, now: Time) -> Vec<Shown> {
        let shown = |(number, write): (usize, &Write)| {
            let outcome = write.answer.filter(|&(_, at)| at <= now).map_or(Outcome::Waiting, |(outcome, _)| outcome);
            Shown { number, server: write.server + 1, label: write.label(), outcome }
        };
        self.writes.iter().enumerate().skip(self.writes.len().saturating_sub(SHOWN)).map(shown).collect()
    }
}
