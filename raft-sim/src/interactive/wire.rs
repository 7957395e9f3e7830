//! The messages of one group that are on their way, and those that a person wants lost.

use std::collections::BTreeMap;

use raft_proto::endpoint::{Frame, FrameKind};
use raft_proto::types::{AppendOutcome, GroupId, Message, Time};
use serde::{Deserialize, Serialize};

use super::millis;
use crate::cluster::group_id;
use crate::network::{Network, Sending};

/// The client in place of a server's id.
pub(super) const CLIENT: usize = 0;

/// What a message is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    PreVote,
    Vote,
    Append,
    Heartbeat,
    Snapshot,
    /// A write of the client, on its way to a server or from there to the leader.
    Write,
    Other,
}

/// What a picture shows of a message.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Content {
    topic: Topic,
    is_answer: bool,
    is_refusal: bool,
    entries: usize,
}

impl Content {
    pub(super) fn request(topic: Topic) -> Self {
        Self { topic, is_answer: false, is_refusal: false, entries: 0 }
    }

    pub(super) fn answer(topic: Topic, agrees: bool) -> Self {
        Self { topic, is_answer: true, is_refusal: !agrees, entries: 0 }
    }

    fn of_message(message: &Message) -> Self {
        match message {
            Message::PreVote { .. } => Self::request(Topic::PreVote),
            Message::PreVoteReply { granted, .. } => Self::answer(Topic::PreVote, *granted),
            Message::Vote { .. } => Self::request(Topic::Vote),
            Message::VoteReply { granted, .. } => Self::answer(Topic::Vote, *granted),
            Message::Append { entries, .. } => Self { entries: entries.len(), ..Self::request(Topic::Append) },
            Message::AppendReply { outcome, .. } => {
                Self::answer(Topic::Append, matches!(outcome, AppendOutcome::Matched { .. }))
            }
            Message::Heartbeat { .. } => Self::request(Topic::Heartbeat),
            Message::HeartbeatReply { .. } => Self::answer(Topic::Heartbeat, true),
            _ => Self::request(Topic::Other),
        }
    }

    /// `None` for handshakes and all else that the paper does not know.
    fn of_frame(frame: &Frame) -> Option<Self> {
        match frame.kind()? {
            FrameKind::SnapshotStart | FrameKind::SnapshotChunk => Some(Self::request(Topic::Snapshot)),
            FrameKind::SnapshotProgress => Some(Self::answer(Topic::Snapshot, true)),
            FrameKind::Forward => Some(Self::request(Topic::Write)),
            FrameKind::ForwardReply => Some(Self::answer(Topic::Write, true)),
            _ => None,
        }
    }
}

/// A message on its way.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Flight {
    number: u64,
    from: usize,
    to: usize,
    sent: f64,
    due: f64,
    is_lost: bool,
    content: Content,
}

/// The messages of one group.
pub(crate) struct Wire {
    group: GroupId,
    /// A blocked link loses every message of the Raft instances. In a seed, it holds some until it heals.
    has_clean_cuts: bool,
    /// The links, from and to, that lose the requests of a topic.
    pub(super) losses: BTreeMap<Topic, Vec<(usize, usize)>>,
    flights: Vec<Flight>,
    count: u64,
}

impl Wire {
    pub(super) fn new(group: usize, has_clean_cuts: bool) -> Self {
        Self { group: group_id(group), has_clean_cuts, losses: BTreeMap::new(), flights: Vec::new(), count: 0 }
    }

    /// Whether a frame with these messages is lost by the will of a person. The servers are numbers of the world.
    pub(crate) fn loses(&self, network: &Network, (from, to): (usize, usize), messages: &[(GroupId, Message)]) -> bool {
        messages.iter().any(|(_, message)| {
            let Content { topic, is_answer, .. } = Content::of_message(message);
            let is_chosen = self.losses.get(&topic).is_some_and(|links| links.contains(&(from + 1, to + 1)));
            (is_chosen && !is_answer) || (self.has_clean_cuts && network.is_blocked(from, to))
        })
    }

    /// The network has just taken a frame with these messages. The servers are numbers of the world.
    pub(crate) fn sent(
        &mut self,
        now: Time,
        network: &Network,
        (from, to): (usize, usize),
        (frame, messages): (&Frame, &[(GroupId, Message)]),
        sending: Sending,
    ) {
        let message = messages.iter().find(|(group, _)| *group == self.group);
        let content = message.map(|(_, message)| Content::of_message(message));
        let Some(content) = content.or_else(|| Content::of_frame(frame)) else { return };
        let is_lost = sending == Sending::Lost || network.is_blocked(from, to);
        let due = if is_lost { now + network.profile.latency / 2 } else { network.latest_due };
        self.launch((from + 1, to + 1), now..due, content, is_lost);
    }

    /// Adds a message between two ids.
    pub(super) fn launch(
        &mut self,
        (from, to): (usize, usize),
        times: std::ops::Range<Time>,
        content: Content,
        is_lost: bool,
    ) {
        let (sent, due) = (millis(times.start), millis(times.end));
        self.flights.retain(|flight| flight.due > sent);
        self.count += 1;
        self.flights.push(Flight { number: self.count, from, to, sent, due, is_lost, content });
    }

    pub(super) fn on_their_way(&self, now: Time) -> Vec<Flight> {
        self.flights.iter().filter(|flight| flight.due > millis(now)).copied().collect()
    }
}
