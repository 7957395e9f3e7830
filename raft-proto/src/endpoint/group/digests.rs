//! Consistency checks ([`crate::types::ConsistencyCheck`]), which compare the state of all replicas at one log entry.
//!
//! 1. The leader appends a digest request, either for an operator or because there are unchecked commands. Each replica
//!    hashes its state when it applies that entry, and reports the digest to the leader. The leader polls replicas that
//!    have not responded.
//! 2. When all replicas have responded or the deadline passes, the leader appends a check result that contains the
//!    responses. An automatic check does not wait for the remaining replicas once a majority agrees. The operator's
//!    request completes when the result is committed.
//! 3. Each replica compares its own digest with the result when it reaches that entry (`apply/sessions/digests.rs`). A
//!    replica that has diverged stops, or resynchronizes from the leader's snapshot.
//!
//! If a late report changes the conclusion, the leader appends another result for the same request.
//!
//! A lost or incorrect report can hide a divergence, but it cannot stop any replica other than its sender.
//! docs/internals/consistency-checks.md describes the design.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::digest_cost::{DigestCost, TIMING};
use crate::apply::{DigestKind, DigestTiming, OnMismatch, Work, consistency_check};
use crate::codec;
use crate::endpoint::context::Context;
use crate::endpoint::event::HostEvent;
use crate::endpoint::event_throttle::Topic;
use crate::endpoint::requests::outcome::{NotApplied, Outcome, RequestId, Unknown};
use crate::endpoint::settings::Settings;
use crate::raft::Raft;
use crate::transport::PeerMessage;
use crate::types::{
    AutomaticChecks, CheckResult, ConsistencyCheck, DigestAnswer, Divergence, Entry, EntryKind, FIRST_INDEX, Index,
    NewEntry, OnDivergence, Reached, ServerId, StateDigest, Term, Time,
};

/// Interval for polling unresponsive replicas after a check has concluded without a majority.
const LATE_INTERVAL: Duration = Duration::from_secs(1);

/// The index of a digest query that asks the leader for a check, and of the report that declines. That entry is never a
/// digest request.
pub(super) const WANTED: Index = FIRST_INDEX;

/// Maximum number of recent digests that a replica retains.
const MAX_OWN_DIGESTS: usize = 8;

/// The consistency check state of a group.
#[derive(Debug, Default)]
pub(crate) struct Digests {
    /// This replica's response to each recent request, which is missing while its state machine computes the digest.
    own: BTreeMap<Index, DigestAnswer>,
    /// The most recent check that this server started in its current term as leader.
    check: Option<Check>,
    /// The most recent result.
    latest: Option<Arc<ConsistencyCheck>>,
    /// The unresolved split that this replica's state is part of.
    dispute: Option<Arc<ConsistencyCheck>>,
    /// Set if this replica has diverged, until it has resynchronized.
    pub(crate) divergence: Option<Arc<Divergence>>,
    /// The index of the last entry that may have changed the application's state.
    last_command: Index,
    /// When this leader starts the next automatic check.
    due_at: Option<Time>,
    cost: DigestCost,
    /// The value of `last_command` when the digest was found to be slow or missing. Only later commands change that.
    unchecked_through: Option<Index>,
    /// The members that need a check for a backup, until this leader has started one or has declined.
    wanted_by: BTreeSet<ServerId>,
    /// How the executor currently handles a mismatch.
    on_mismatch: OnMismatch,
    /// Whether `on_divergence` has already caused a resynchronization since the group started.
    has_resynchronized: bool,
    /// Whether the application has been warned that automatic checks need digests.
    is_warned: bool,
}

/// A check started by this leader.
#[derive(Debug)]
struct Check {
    /// The index of the digest request.
    index: Index,
    term: Term,
    /// The operator's request, while it is pending.
    request_id: Option<RequestId>,
    /// The replica whose state the operator chose to keep.
    chosen: Option<ServerId>,
    /// When to conclude without the replicas that have not responded.
    deadline: Time,
    /// When to next poll unresponsive replicas. Polling starts only after this server has computed its own digest.
    ask_at: Time,
    /// The responses of the members that had a state machine when the check started.
    replicas: BTreeMap<ServerId, DigestAnswer>,
    /// Whether a response has arrived since the last comparison.
    has_news: bool,
    /// The most recent conclusion.
    conclusion: Option<ConsistencyCheck>,
}

impl Check {
    fn silent(&self) -> impl Iterator<Item = ServerId> + '_ {
        self.replicas.iter().filter(|(_, answer)| **answer == DigestAnswer::Missing).map(|(&id, _)| id)
    }

    fn has_answered(&self, id: ServerId) -> bool {
        self.replicas.get(&id).is_some_and(|answer| *answer != DigestAnswer::Missing)
    }

    fn digest_of(&self, id: ServerId) -> Option<StateDigest> {
        self.replicas.get(&id)?.given()
    }

    /// Records a response. A replica's first digest is final, because a replica that restarts with different code must
    /// not be able to change what the majority has established.
    fn answer(&mut self, id: ServerId, digest: Option<StateDigest>) {
        let new = digest.map_or(DigestAnswer::Unable, DigestAnswer::Given);
        if let Some(answer) = self.replicas.get_mut(&id).filter(|answer| answer.given().is_none() && **answer != new) {
            *answer = new;
            self.has_news = true;
        }
    }

    /// Compares all responses. `is_quorum` returns whether the servers that satisfy a predicate form a majority.
    fn compare(&self, is_quorum: impl Fn(&dyn Fn(ServerId) -> bool) -> bool) -> ConsistencyCheck {
        let given = |id: ServerId| self.digest_of(id);
        let mut digests = self.replicas.keys().filter_map(|&id| given(id));
        let majority = digests.find(|digest| is_quorum(&|id| given(id) == Some(*digest)));

        // The voters may have changed since an earlier conclusion, which stands.
        let established = self.conclusion.as_ref().and_then(|conclusion| conclusion.majority);
        let majority = established.or(self.chosen.and_then(given)).or(majority);
        let replicas = self.replicas.iter().map(|(&id, &answer)| (id, answer)).collect();
        ConsistencyCheck { index: self.index, majority, replicas, chosen: self.chosen }
    }

    /// Why the operator's request cannot be completed with the responses so far, if it cannot.
    fn obstacle(&self, me: ServerId) -> Option<String> {
        if !self.has_answered(me) {
            return Some(format!(
                "entry {} was not applied on this server in time, so nothing was compared",
                self.index
            ));
        }
        let chosen = self.chosen.filter(|&chosen| self.digest_of(chosen).is_none())?;
        Some(format!(
            "server {chosen} did not provide a digest, so its state cannot be kept. Make sure that it is running"
        ))
    }
}

// ---- on the leader ----

impl Digests {
    /// When [`Digests::advance`] must next be called.
    pub(crate) fn deadline(&self) -> Time {
        match &self.check {
            Some(check) if check.conclusion.is_none() => check.ask_at.min(check.deadline),
            // The next check waits for the operator's request, which a commit completes.
            Some(check) if check.request_id.is_some() => check.ask_at,
            Some(check) => check.ask_at.min(self.due_at.unwrap_or(Time::NEVER)),
            None => self.due_at.unwrap_or(Time::NEVER),
        }
    }

    /// Whether no check is in progress.
    pub(crate) fn is_idle(&self) -> bool {
        self.check.as_ref().is_none_or(|it| it.conclusion.is_some() && it.request_id.is_none() && !it.has_news)
    }

    /// Handles an operator's request for a consistency check. It takes the place of an automatic check in progress.
    pub(crate) fn check(
        &mut self,
        cx: &mut Context<'_>,
        request_id: RequestId,
        chosen: Option<ServerId>,
        abort_after: Duration,
    ) {
        match cx.check_open().and_then(|()| self.begin(cx, DigestKind::Full, chosen, abort_after)) {
            Ok(check) => self.check = Some(Check { request_id: Some(request_id), ..check }),
            Err(refusal) => cx.refuse([request_id], refusal),
        }
    }

    /// Appends a digest request.
    fn begin(
        &self,
        cx: &mut Context<'_>,
        kind: DigestKind,
        chosen: Option<ServerId>,
        wait: Duration,
    ) -> Result<Check, NotApplied> {
        let raft = cx.common.raft().ok_or(NotApplied::Stopped)?;
        if !raft.is_leader() {
            return Err(NotApplied::NotLeader { leader: raft.leader() });
        }
        if self.check.as_ref().is_some_and(|check| check.request_id.is_some()) {
            return Err(NotApplied::Busy);
        }
        if let Some(refusal) = cx.lacks_capacity() {
            return Err(refusal);
        }

        let members = raft.configuration().members.iter().filter(|it| !it.is_witness).map(|member| member.id);
        let replicas: BTreeMap<_, _> = members.chain([cx.me()]).map(|id| (id, DigestAnswer::Missing)).collect();
        if let Some(chosen) = chosen.filter(|chosen| !replicas.contains_key(chosen)) {
            return Err(NotApplied::InvalidState(format!(
                "server {chosen} is a witness or not a member, so it has no state to keep: see `raftctl status`"
            )));
        }

        let term = raft.hard_state().term;
        let (kind, payload) = kind.request();
        Ok(Check {
            index: append(cx, kind, payload)?,
            term,
            request_id: None,
            chosen,
            deadline: cx.now + wait,
            ask_at: Time::NEVER,
            replicas,
            has_news: false,
            conclusion: None,
        })
    }

    /// Handles a replica's digest report.
    pub(crate) fn on_report(
        &mut self,
        cx: &mut Context<'_>,
        from: ServerId,
        index: Index,
        digest: Option<StateDigest>,
    ) {
        let was_cheap = self.cost.cheap_kind().is_some();
        if index == TIMING && self.cost.on_report(cx.now, from, digest) {
            self.measured(cx, was_cheap);
        }
        if let Some(check) = self.check.as_mut().filter(|check| check.index == index) {
            check.answer(from, digest);
        }
    }

    /// Advances this leader's check, and starts an automatic one if it is due.
    pub(crate) fn advance(&mut self, cx: &mut Context<'_>) {
        if let Some(check) = &self.check {
            if cx.common.raft().is_some_and(|raft| raft.is_leader() && raft.hard_state().term == check.term) {
                self.conclude(cx);
                self.poll(cx);
            } else {
                self.end(cx, Unknown::LeadershipLost);
            }
        }

        self.schedule(cx);
        let is_busy = self.check.as_ref().is_some_and(|check| check.conclusion.is_none() || check.request_id.is_some());
        if !is_busy && self.due_at.take_if(|due_at| *due_at <= cx.now).is_some() {
            self.begin_automatic(cx);
            self.schedule(cx);
        }
    }

    /// Starts an automatic check, or first finds out whether the group can afford one.
    fn begin_automatic(&mut self, cx: &mut Context<'_>) {
        let kind = cx.settings.consistency_check_interval.map(|_| DigestKind::Full).or(self.cost.cheap_kind());
        let is_wanted = !self.wanted_by.is_empty();
        let kind = kind.or(self.cost.tolerable_kind().filter(|_| is_wanted));
        let Some(kind) = kind else { return self.cost.measure(cx, is_wanted) };

        self.wanted_by.clear();
        if let Ok(check) = self.begin(cx, kind, None, cx.settings.election_timeout) {
            self.check = Some(check);
        }
    }

    /// Adjusts the schedule of default checks to a new measurement of the digest's cost.
    fn measured(&mut self, cx: &mut Context<'_>, was_cheap: bool) {
        if cx.settings.consistency_check_interval.is_some() {
            return;
        }

        let is_cheap = self.cost.cheap_kind().is_some();
        self.unchecked_through = (!is_cheap && !self.cost.is_in_doubt()).then_some(self.last_command);
        if self.declines_checks(cx) {
            for to in std::mem::take(&mut self.wanted_by).into_iter().filter(|to| *to != cx.me()).collect::<Vec<_>>() {
                cx.send(to, &PeerMessage::DigestReport { index: WANTED, digest: None });
            }
        }

        if !self.wanted_by.is_empty() {
            self.due_at = Some(cx.now);
        } else if !is_cheap {
            self.due_at = None;
        } else if !was_cheap {
            self.due_at = Some(cx.now);
        }
        self.schedule(cx);
    }

    /// Whether this leader does not run checks, even for a backup.
    fn declines_checks(&self, cx: &Context<'_>) -> bool {
        let is_too_costly = self.cost.is_ruled_out(cx.now) && self.cost.tolerable_kind().is_none();
        cx.settings.consistency_check_interval.is_none() && (!cx.settings.default_consistency_checks || is_too_costly)
    }

    /// Schedules an immediate check for a member's backup. Returns false if the group is not checked.
    fn want_check(&mut self, cx: &Context<'_>, member: ServerId) -> bool {
        let has_no_digest = self.cost.status() == Some(AutomaticChecks::NoDigest) && self.cost.is_ruled_out(cx.now);
        if has_no_digest || self.declines_checks(cx) {
            return false;
        }
        self.wanted_by.insert(member);
        self.due_at = Some(cx.now);
        true
    }

    /// Schedules an automatic check if one is needed.
    pub(super) fn schedule(&mut self, cx: &Context<'_>) {
        let interval = cx.settings.consistency_check_interval;
        let is_wanted = !self.wanted_by.is_empty();
        let has_changed = is_wanted || self.unchecked_through.is_none_or(|through| self.last_command > through);
        if interval.is_none() && !(cx.settings.default_consistency_checks && has_changed) {
            self.due_at = None;
            return;
        }

        let is_needed = match (&self.check, &self.latest) {
            (Some(check), _) => self.last_command > check.index,
            // Only the leader that started a check collects late reports, so its successor has to start over.
            (None, Some(latest)) => self.last_command > latest.index || latest.majority.is_none(),
            (None, None) => self.last_command > 0,
        };
        let leads = cx.common.raft().is_some_and(|raft| raft.is_leader() && !raft.is_witness() && !raft.is_suspended());
        let may_check = leads && cx.common.machine.accepted_at.is_none();
        let next = || cx.now + interval.unwrap_or_else(|| self.cost.interval(cx));
        if !may_check {
            self.wanted_by.clear();
        }
        self.due_at = ((is_needed || is_wanted) && may_check).then(|| self.due_at.unwrap_or_else(next));
    }

    /// Compares the responses if it is time to, and appends a check result if the conclusion is new.
    fn conclude(&mut self, cx: &mut Context<'_>) {
        let (Some(check), Some(raft)) = (&mut self.check, cx.common.raft()) else { return };
        let is_over = cx.now >= check.deadline && check.conclusion.is_none();
        if !check.has_news && !is_over {
            return;
        }

        if let Some(reason) = check.obstacle(cx.me()) {
            if is_over && let Some(request_id) = check.request_id {
                self.check = None;
                cx.refuse([request_id], NotApplied::Aborted(reason));
            } else if is_over {
                // An automatic check waits for this server's state machine, however slow it is.
                check.deadline = cx.now + cx.settings.election_timeout;
            }
            return;
        }

        let result = check.compare(|agrees| raft.is_quorum(agrees));
        let is_new = match &check.conclusion {
            None => {
                is_over || check.silent().next().is_none() || (check.request_id.is_none() && result.majority.is_some())
            }
            Some(earlier) => earlier.result() != result.result() || (result.has_mismatch() && *earlier != result),
        };
        if !is_new {
            check.has_news = false;
            return;
        }

        if result.digests().next().is_none() {
            // There is nothing to record.
            let result = Arc::new(result.clone());
            self.latest = Some(result.clone());
            cx.complete(check.request_id.take(), Outcome::ConsistencyChecked(result));
        } else if append(cx, EntryKind::CheckResult, codec::encode(&result)).is_err() {
            check.has_news = true;
            check.deadline = cx.now + cx.settings.heartbeat_interval;
            return;
        }
        (check.conclusion, check.has_news) = (Some(result), false);
    }

    /// Asks the replicas that have not responded again, if it is time to.
    fn poll(&mut self, cx: &mut Context<'_>) {
        let Some(check) = self.check.as_mut().filter(|check| cx.now >= check.ask_at) else { return };

        // Once there is a majority, the remaining replicas compare their digests themselves.
        let has_majority = check.conclusion.as_ref().is_some_and(|conclusion| conclusion.majority.is_some());
        let silent: Vec<_> = check.silent().filter(|_| !has_majority).collect();
        check.ask_at = match check.conclusion {
            None => cx.now + cx.settings.heartbeat_interval,
            Some(_) if silent.is_empty() && !check.has_news => Time::NEVER,
            Some(_) => cx.now + LATE_INTERVAL,
        };

        for to in silent {
            cx.send(to, &PeerMessage::DigestQuery { index: check.index });
        }
    }

    /// Abandons the current check.
    pub(crate) fn end(&mut self, cx: &mut Context<'_>, unknown: Unknown) {
        let request_id = self.check.take().and_then(|check| check.request_id);
        cx.complete(request_id, Outcome::Unknown(unknown));
    }
}

// ---- on every replica ----

impl Digests {
    /// The consistency check that the group's status shows.
    pub(crate) fn status(&self) -> Option<Arc<ConsistencyCheck>> {
        self.dispute.as_ref().or(self.latest.as_ref()).cloned()
    }

    /// Whether checks run automatically, as far as this server knows.
    pub(crate) fn automatic_checks(&self, settings: &Settings) -> Option<AutomaticChecks> {
        match (settings.consistency_check_interval, self.cost.status()) {
            (None, _) if !settings.default_consistency_checks => Some(AutomaticChecks::Off),
            (Some(_), Some(AutomaticChecks::SlowDigest)) => Some(AutomaticChecks::On),
            (_, status) => status,
        }
    }

    /// Asks the leader for a check. Returns false if this server is the leader, and does not check the group.
    pub(super) fn ask_for_check(&mut self, cx: &mut Context<'_>) -> bool {
        match cx.common.leader() {
            Some(leader) if leader == cx.me() => return self.want_check(cx, leader),
            Some(leader) => _ = cx.send(leader, &PeerMessage::DigestQuery { index: WANTED }),
            None => {}
        }
        true
    }

    /// Whether this server is the leader, and has found since [`Digests::ask_for_check`] that it cannot run a check.
    pub(super) fn has_declined_own_request(&self, cx: &Context<'_>) -> bool {
        cx.common.leader() == Some(cx.me()) && self.declines_checks(cx)
    }

    /// Whether the group may be checked: its replicas provide digests, or this server has not found out yet.
    pub(super) fn may_be_checked(&self, cx: &Context<'_>) -> bool {
        let is_unknown = self.cost.status().is_none() && !self.declines_checks(cx);
        is_unknown
            || self.cost.cheap_kind().is_some()
            || self.latest.as_ref().is_some_and(|it| it.digests().next().is_some())
    }

    /// Handles the timing of a digest. `snapshot` is the index of the latest snapshot. Returns whether default checks
    /// call for a new one.
    pub(crate) fn timed(&mut self, cx: &mut Context<'_>, timing: Option<DigestTiming>, snapshot: Index) -> bool {
        let was_cheap = self.cost.cheap_kind().is_some();
        self.cost.timed(cx, timing);
        self.measured(cx, was_cheap);

        let is_default = cx.settings.default_consistency_checks && cx.settings.consistency_check_interval.is_none();
        let took = timing.filter(|_| is_default && self.cost.cheap_kind().is_some()).map(|timing| timing.took);
        took.is_some_and(|took| self.cost.prolongs_replay(snapshot, took))
    }

    /// Called when the command, tick or upgrade at `index` is being delivered to the state machine.
    pub(crate) fn command_delivered(&mut self, cx: &Context<'_>, index: Index) {
        self.last_command = index;
        self.schedule(cx);
    }

    /// Called just before a batch that ends with a digest request or a check result is delivered to the state machine.
    pub(crate) fn delivered(&mut self, cx: &mut Context<'_>, entry: &Entry) {
        if DigestKind::requested_by(entry).is_some() {
            return self.keep_own(entry.index, DigestAnswer::Missing);
        }

        let Some(result) = consistency_check(entry).map(Arc::new) else { return };
        let on_mismatch = self.on_mismatch_at(cx, entry.index, &result);
        if std::mem::replace(&mut self.on_mismatch, on_mismatch) != on_mismatch {
            cx.execute(Work::SetOnMismatch(on_mismatch));
        }
        if on_mismatch == OnMismatch::Ignore {
            return;
        }
        if cx.log.storage.divergence(cx.id()) == Some(Reached { index: entry.index, revision: entry.last_revision }) {
            cx.execute(Work::RequireDigestAt(entry.index));
        }

        // The executor reports splits, because they also depend on this replica's digest.
        if result.result() == CheckResult::Diverged {
            cx.host_event(HostEvent::Diverged { group: cx.id(), check: result.clone() });
        }
        if let Some(check) = self.check.as_mut().filter(|check| check.index == result.index) {
            cx.complete(check.request_id.take(), Outcome::ConsistencyChecked(result.clone()));
        }
        self.latest = Some(result);
    }

    /// Whether the entry that was just passed to [`Digests::delivered`] may suspend the state machine.
    pub(crate) fn may_suspend_at(&self, entry: &Entry) -> bool {
        entry.kind == EntryKind::CheckResult && self.on_mismatch == OnMismatch::Suspend
    }

    /// Decides what happens if this replica's state does not match the check result at `index`.
    fn on_mismatch_at(&self, cx: &Context<'_>, index: Index, result: &ConsistencyCheck) -> OnMismatch {
        if cx.common.machine.accepted_at.is_some_and(|accepted_at| index < accepted_at) {
            return OnMismatch::Ignore;
        }

        let has_source =
            |raft: &Raft| raft.configuration().members.iter().any(|it| it.id != raft.id() && !it.is_witness);
        let is_allowed = cx.settings.on_divergence == OnDivergence::Resync && !self.has_resynchronized;
        if (is_allowed || result.chosen.is_some()) && cx.common.raft().is_some_and(has_source) {
            OnMismatch::Suspend
        } else {
            OnMismatch::Stop
        }
    }

    fn keep_own(&mut self, index: Index, answer: DigestAnswer) {
        self.own.insert(index, answer);
        while self.own.len() > MAX_OWN_DIGESTS {
            self.own.pop_first();
        }
    }

    /// Handles the digest that the state machine computed for the request at `index`.
    pub(crate) fn digested(&mut self, cx: &mut Context<'_>, index: Index, digest: Result<Option<StateDigest>, String>) {
        let is_automatic = self.check.as_ref().is_some_and(|check| check.index == index && check.request_id.is_none());
        let is_configured = is_automatic && cx.settings.consistency_check_interval.is_some();
        if is_configured && digest == Ok(None) && !std::mem::replace(&mut self.is_warned, true) {
            cx.warn(
                "consistency_check_interval_ms is set, but the state machine has no `digest`, so nothing is checked",
            );
        }
        let digest = digest.unwrap_or_else(|message| {
            // The warning is rate-limited because checks can be frequent.
            let text = &format!("the state machine failed to compute a digest at entry {index}: {message}");
            cx.warn_about(cx.me(), Topic::Digest(cx.id()), text);
            None
        });

        let Some(leader) = cx.common.raft().map(Raft::leader) else { return };
        self.keep_own(index, digest.map_or(DigestAnswer::Unable, DigestAnswer::Given));

        if let Some(check) = self.check.as_mut().filter(|check| check.index == index) {
            check.answer(cx.me(), digest);
            // The other replicas have applied the request by now, or soon will. Poll those that have not responded
            // after one heartbeat interval.
            check.ask_at = cx.now + cx.settings.heartbeat_interval;
        }
        if let Some(leader) = leader.filter(|&leader| leader != cx.me()) {
            cx.send(leader, &PeerMessage::DigestReport { index, digest });
        }
    }

    /// Handles a leader's request for this replica's digest.
    pub(crate) fn on_query(&mut self, cx: &mut Context<'_>, from: ServerId, index: Index) {
        if index == TIMING && !cx.settings.is_witness && cx.common.leader() == Some(from) {
            self.cost.time_for(cx, from);
        }
        let is_member = cx.common.raft().is_some_and(|raft| raft.configuration().member(from).is_some());
        if index == WANTED && is_member && cx.common.leader() == Some(cx.me()) && !self.want_check(cx, from) {
            cx.send(from, &PeerMessage::DigestReport { index, digest: None });
        }
        if matches!(index, TIMING | WANTED) {
            return;
        }

        let digest = match self.own.get(&index) {
            Some(answer @ (DigestAnswer::Given(_) | DigestAnswer::Unable)) => answer.given(),
            // The state machine moved past the entry without computing a digest.
            None if index <= cx.common.machine.applied.index => None,
            // The report is sent once the digest is known.
            _ => return,
        };
        cx.send(from, &PeerMessage::DigestReport { index, digest });
    }

    /// Handles the executor's report that the state is part of a split, or no longer is.
    pub(crate) fn disputed(&mut self, cx: &mut Context<'_>, dispute: Option<Arc<ConsistencyCheck>>) {
        if let Some(check) = dispute.clone() {
            cx.host_event(HostEvent::Diverged { group: cx.id(), check });
        }
        self.dispute = dispute;
    }

    /// Handles a check result that shows that this replica has diverged. A leader asks a voter that agrees with the
    /// majority to campaign.
    pub(crate) fn diverged(&mut self, cx: &mut Context<'_>, divergence: Divergence) {
        let agrees = |id: ServerId| {
            let given = divergence.check.answer_of(id).and_then(|answer| answer.given());
            given.is_some() && given == divergence.check.majority
        };
        cx.common.run(|raft| raft.resign(cx.now, agrees));
        self.divergence = Some(Arc::new(divergence));

        // The state machine has applied everything before the result, which does not consume a revision.
        let applied = cx.common.machine.applied;
        cx.log.storage.set_divergence(cx.common.id, Some(Reached { index: applied.index + 1, ..applied }));
        cx.log.record_commits();
    }

    /// Handles the executor's report that the last applied entry was a check result, which this replica has passed.
    pub(crate) fn passed(&mut self, cx: &mut Context<'_>) {
        // After a restart, the server must reach the result even without a quorum, or it could serve a wrong state.
        cx.log.record_commits();

        if cx.log.storage.divergence(cx.id()).is_some_and(|at| at.index <= cx.common.machine.applied.index) {
            cx.log.storage.set_divergence(cx.common.id, None);
            cx.common.machine.diverged_at = None;
        }
    }

    /// Handles the executor's report that it has suspended the state machine, because the replica has diverged.
    pub(crate) fn suspended(&mut self, cx: &mut Context<'_>, divergence: Divergence) {
        cx.warn(format_args!("{}. This server is replacing its state with the leader's", divergence.summary()));
        self.has_resynchronized |= divergence.check.chosen.is_none();
        self.diverged(cx, divergence);
        cx.common.run(Raft::suspend);
        // Application-managed state is replaced as well.
        cx.common.machine.included = 0;
    }

    /// Called after the state machine was restored from a snapshot at `index`. Discards earlier digests, which describe
    /// a different state.
    pub(crate) fn restored(&mut self, cx: &mut Context<'_>, index: Index) {
        self.own.retain(|&at, _| at > index);
        self.cost.forget();
        // The snapshot records whether a split is still unresolved.
        self.latest.take_if(|latest| latest.result() == CheckResult::Split);
        // It is unknown whether a check has covered the last commands in the snapshot.
        self.last_command = index;
        if cx.is_suspended() {
            self.divergence = None;
            cx.warn("this server has replaced its diverged state, and is serving requests again");
        }
    }
}

/// Appends an internal entry on the leader. All members are notified as soon as it is committed.
fn append(cx: &mut Context<'_>, kind: EntryKind, payload: Vec<u8>) -> Result<Index, NotApplied> {
    let now = cx.now;
    cx.ask(|raft| {
        let index = raft.propose(now, vec![NewEntry::of_engine(kind, payload.into())])?.start;
        let members: Vec<_> = raft.configuration().members.iter().map(|member| member.id).collect();
        for id in members {
            raft.peer_awaits_commit(id, index);
        }
        Ok::<_, crate::raft::Refusal>(index)
    })
}
