//! Decides whether a group's digest is cheap enough for checks to run by default.
//!
//! Every replica times the digests that it computes. A leader without a cheap measurement has a single follower *time*
//! a digest outside the log, so a digest that scans a database never pauses the whole group.

use std::time::Duration;

use crate::apply::{DigestKind, DigestTiming, Work};
use crate::endpoint::context::Context;
use crate::transport::PeerMessage;
use crate::types::{AutomaticChecks, HostDigest, Index, ServerId, StateDigest, Time};

/// The index of a digest query that asks for a timing, and of its report. No entry has this index.
pub(super) const TIMING: Index = 0;

/// A digest is cheap if it takes at most this long.
const CHEAP: Duration = Duration::from_millis(10);
/// A busy machine can stretch a cheap digest up to this, so one such measurement proves nothing.
const DOUBTFUL: Duration = Duration::from_millis(100);
/// How many doubtful measurements in a row are taken even if the group is idle.
const MAX_DOUBTS: u32 = 3;

/// Bounds of the interval between default checks.
const INTERVAL: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(600));
/// Digests may take one part in this many of a server's time.
const TIME_SHARE: u32 = 100;
/// The first delay before a state machine without a digest is asked again.
const NO_DIGEST_DELAY: Duration = Duration::from_secs(60);
/// How often the delay between measurements doubles.
const MAX_DOUBLINGS: u32 = 6;
/// A replay computes every digest again, so a snapshot is due once they have taken this long.
const MAX_REPLAY_TIME: Duration = Duration::from_secs(5);

/// What a server knows about the cost of a group's digest.
#[derive(Debug, Default)]
pub(super) struct DigestCost {
    /// The latest measurement, which is `Some(None)` if there was no digest.
    last: Option<Option<DigestTiming>>,
    is_cheap: bool,
    /// The number of consecutive measurements that did not find a cheap digest.
    failures: u32,
    /// Until then, such a measurement is not repeated.
    retry_at: Time,
    /// The follower that this leader asked last, and whether it still has to respond.
    asked: Option<(ServerId, bool)>,
    /// The server for which the state machine is timing a digest.
    timing_for: Option<ServerId>,
    /// The time spent on digests since they last caused a snapshot, or since the snapshot at this index.
    replay_time: (Index, Duration),
}

impl DigestCost {
    /// The kind of digest for default checks, if it is cheap.
    pub(super) fn cheap_kind(&self) -> Option<DigestKind> {
        self.last.flatten().filter(|_| self.is_cheap).map(|timing| timing.kind)
    }

    /// The kind of digest for a single check, unless it is clearly slow.
    pub(super) fn tolerable_kind(&self) -> Option<DigestKind> {
        self.last.flatten().filter(|timing| timing.took < DOUBTFUL).map(|timing| timing.kind)
    }

    /// Whether the latest measurement should be repeated even if the state does not change.
    pub(super) fn is_in_doubt(&self) -> bool {
        self.tolerable_kind().is_some() && self.failures < MAX_DOUBTS
    }

    /// Whether a recent measurement has found no digest, or a slow one.
    pub(super) fn is_ruled_out(&self, now: Time) -> bool {
        !self.is_cheap && now < self.retry_at
    }

    pub(super) fn status(&self) -> Option<AutomaticChecks> {
        self.last.map(|timing| match timing {
            None => AutomaticChecks::NoDigest,
            Some(_) if self.is_cheap => AutomaticChecks::On,
            Some(_) => AutomaticChecks::SlowDigest,
        })
    }

    /// The delay before the next default check or measurement. All groups on a server share one state machine thread.
    pub(super) fn interval(&self, cx: &Context<'_>) -> Duration {
        let groups = u32::try_from(cx.log.storage.group_count()).unwrap_or(u32::MAX);
        match self.last.flatten().filter(|_| self.is_cheap) {
            Some(timing) => (timing.took.min(CHEAP) * TIME_SHARE).saturating_mul(groups).clamp(INTERVAL.0, INTERVAL.1),
            None => self.retry_at.since(cx.now).max(INTERVAL.0),
        }
    }

    /// Records a measurement by this server or by the follower that it asked.
    pub(super) fn record(&mut self, now: Time, timing: Option<DigestTiming>) {
        let was_cheap = self.last.replace(timing).flatten().is_some_and(|last| last.took <= CHEAP);
        self.is_cheap = timing.is_some_and(|it| it.took <= CHEAP || (was_cheap && it.took < DOUBTFUL));
        if self.is_cheap {
            (self.failures, self.retry_at) = (0, now);
        } else if now >= self.retry_at {
            let delay = timing.map_or(NO_DIGEST_DELAY, |timing| timing.took * TIME_SHARE);
            self.retry_at = now + delay * (1 << self.failures.min(MAX_DOUBLINGS));
            self.failures += 1;
        }
    }

    /// Discards a cheap measurement, because the state has been replaced.
    pub(super) fn forget(&mut self) {
        if std::mem::take(&mut self.is_cheap) {
            self.last = None;
        }
    }

    /// Has a digest timed for this leader. The leader does that itself only if it has no followers, or if `is_urgent`
    /// and none can be reached.
    pub(super) fn measure(&mut self, cx: &mut Context<'_>, is_urgent: bool) {
        let Some(raft) = cx.common.raft() else { return };
        let members = raft.configuration().members.iter().filter(|it| !it.is_witness && it.id != cx.me());
        let mut followers = Vec::from_iter(members.map(|member| member.id));
        let is_alone = followers.is_empty();
        let heard = cx.peers.heard_within(cx.now, 3 * cx.settings.election_timeout);
        followers.retain(|id| heard.contains(id));

        // Stay with a follower until it responds, so that only one is paused. Then move on, because it may be slower or
        // run an older release than the others.
        let is_next = |id: &&ServerId| self.asked.is_none_or(|(last, waits)| **id > last || (waits && **id == last));
        match followers.iter().find(is_next).or(followers.first()) {
            Some(&to) => {
                self.asked = Some((to, true));
                cx.send(to, &PeerMessage::DigestQuery { index: TIMING });
            }
            None if is_alone || is_urgent => self.time_for(cx, cx.me()),
            None => {}
        }
    }

    /// Times a digest for `leader`, unless a recent measurement has the answer.
    pub(super) fn time_for(&mut self, cx: &mut Context<'_>, leader: ServerId) {
        if self.is_ruled_out(cx.now) {
            self.respond(cx, leader);
        } else if self.timing_for.replace(leader).is_none() {
            cx.execute(Work::TimeDigest);
        }
    }

    /// Handles the timing of a digest that this server has computed.
    pub(super) fn timed(&mut self, cx: &mut Context<'_>, timing: Option<DigestTiming>) {
        // A diverged replica computes no digest, which says nothing about the group. The leader asks again.
        if cx.is_suspended() {
            self.timing_for = None;
            return;
        }

        self.record(cx.now, timing);
        if let Some(leader) = self.timing_for.take() {
            self.respond(cx, leader);
        }
    }

    /// Adds the time of a digest in the log after the snapshot at `snapshot`. Returns whether a new snapshot is due.
    pub(super) fn prolongs_replay(&mut self, snapshot: Index, took: Duration) -> bool {
        let earlier = if self.replay_time.0 == snapshot { self.replay_time.1 } else { Duration::ZERO };
        let is_due = earlier + took >= MAX_REPLAY_TIME;
        self.replay_time = (snapshot, if is_due { Duration::ZERO } else { earlier + took });
        is_due
    }

    fn respond(&self, cx: &mut Context<'_>, leader: ServerId) {
        if leader != cx.me() {
            cx.send(leader, &PeerMessage::DigestReport { index: TIMING, digest: self.last.flatten().map(encode) });
        }
    }

    /// Handles a follower's response. Returns false if this server was not waiting for it.
    pub(super) fn on_report(&mut self, now: Time, from: ServerId, report: Option<StateDigest>) -> bool {
        if self.asked != Some((from, true)) {
            return false;
        }
        self.asked = Some((from, false));
        self.record(now, report.map(decode));
        true
    }
}

/// Encodes a timing as the digest of a report (docs/internals/wire-format.md).
fn encode(timing: DigestTiming) -> StateDigest {
    let microseconds = u32::try_from(timing.took.as_micros()).unwrap_or(u32::MAX);
    StateDigest { host: HostDigest::from(u64::from(timing.kind == DigestKind::Running)), sessions: microseconds }
}

fn decode(report: StateDigest) -> DigestTiming {
    let kind = if report.host == HostDigest::from(1) { DigestKind::Running } else { DigestKind::Full };
    DigestTiming { kind, took: Duration::from_micros(report.sessions.into()) }
}
