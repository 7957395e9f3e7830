//! Stores all of a server's groups and tracks which of them need processing because of an event or a deadline.
//!
//! The cost of an iteration depends on the events in it, not on the number of groups. Code that modifies a group
//! obtains it from [`Groups::enter`], which marks it as touched. At the end of an iteration, only the touched groups
//! and those whose deadline has passed are processed. Aggregates over all groups are cached and updated incrementally
//! when a group changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::context::{Bootstrapped, Context, GroupState, Shared};
use crate::endpoint::group::Group;
use crate::raft::Raft;
use crate::transport::Load;
use crate::types::{Configuration, GroupId, GroupMap, LogProgress, ServerId, Time};

/// Which of a group's components run at the end of an iteration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Pass {
    /// Only those that replicate, provided that the group is steady (`group/steady.rs`).
    Short,
    Full,
}

/// What may have changed in a group's status.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// The log has advanced. [`Change::Status`] follows with the group's next full pass.
    Progress(LogProgress),
    /// Anything.
    Status,
}

/// A group together with this module's bookkeeping for it.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) common: GroupState,
    pub(crate) group: Group,
    /// Set while the group is in [`Groups::touched`] or is being processed.
    pass: Option<Pass>,
    /// Set while the group is in [`Groups::changed`].
    change: Option<Change>,
    /// The group's time in [`Groups::timers`], or [`Time::NEVER`] if it does not have a timer.
    timer: Time,
    /// The group's contribution to [`Groups::wanted`].
    wants: Wants,
    /// The group's contribution to [`Groups::load`].
    counted: Load,
}

/// The connections that a group needs.
#[derive(Debug, Default)]
struct Wants {
    /// The configuration whose members it needs to reach.
    configuration: Option<Arc<Configuration>>,
    /// Servers that it needs to reach although they are not members yet.
    others: Vec<ServerId>,
    /// Whether this server is joining the group and needs to reach any member.
    is_joining: bool,
}

impl Wants {
    fn of(slot: &Slot) -> Self {
        let mut wants = Self { others: slot.group.membership.awaited().collect(), ..Self::default() };
        match (&slot.group.bootstrap, &slot.common.bootstrapped) {
            (Bootstrap::Bootstrapping(bootstrapping), _) => {
                wants.others.extend(bootstrapping.members.iter().map(|member| member.id))
            }
            (Bootstrap::Joining(_), _) => wants.is_joining = true,
            (_, Some(bootstrapped)) => {
                wants.configuration = Some(bootstrapped.raft.configuration().clone());
                // The leader looks for the servers whose names are vacant (`group/invitations.rs`).
                let has_vacant_name = || bootstrapped.raft.configuration().vacancies.iter().any(|it| it.name.is_some());
                wants.is_joining = slot.group.asks_for_place || bootstrapped.raft.is_leader() && has_vacant_name();
            }
            _ => {}
        }
        wants
    }

    /// Returns whether the two are equal. Configurations are compared by pointer because this runs in every iteration.
    fn is(&self, other: &Self) -> bool {
        let pointers = (self.configuration.as_ref().map(Arc::as_ptr), other.configuration.as_ref().map(Arc::as_ptr));
        pointers.0 == pointers.1 && self.others == other.others && self.is_joining == other.is_joining
    }

    fn peers(&self) -> impl Iterator<Item = ServerId> + '_ {
        let members = self.configuration.iter().flat_map(|configuration| &configuration.members);
        members.map(|member| member.id).chain(self.others.iter().copied())
    }
}

impl Slot {
    /// Returns whether the group is quiescent.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.group.quiescence.until().is_some()
    }

    /// Returns the group's contribution to the server's load.
    fn load(&self) -> Load {
        let Some(raft) = self.common.raft() else { return Load::default() };
        Load { leads: raft.is_leader().into(), votes: raft.is_fit_to_lead().into() }
    }

    /// Moves the group's timer forward to `deadline`, unless it is earlier already.
    fn advance_timer(&mut self, timers: &mut BTreeSet<(Time, GroupId)>, deadline: Time) {
        if deadline < self.timer {
            timers.remove(&(self.timer, self.common.id));
            timers.insert((deadline, self.common.id));
            self.timer = deadline;
        }
    }

    /// Returns when the group must be processed even if no event occurs.
    fn deadline(&self) -> Time {
        let raft_deadline = self.common.raft().map_or(Time::NEVER, |raft| self.group.deadline(raft));
        raft_deadline.min(self.group.warn_at).min(self.group.ask_at).min(self.common.requests.deadline())
    }
}

/// All groups of a server.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    slots: GroupMap<Box<Slot>>,
    /// The groups to process at the end of the iteration.
    touched: Vec<GroupId>,
    /// The groups whose status may have changed since it was last published to the application.
    changed: Vec<GroupId>,
    /// At most one timer per group, never later than the group's deadline. A timer may be earlier, because a follower's
    /// deadline advances with every heartbeat while its timer is updated only when it becomes the earliest.
    timers: BTreeSet<(Time, GroupId)>,
    /// The number of groups that need a connection to each peer.
    wanted: BTreeMap<ServerId, usize>,
    /// The number of groups that this server is waiting to join.
    joining: usize,
    load: Load,
    /// Whether a group has had a short pass in this iteration.
    is_replicating: bool,
}

impl Groups {
    /// Returns the earliest request deadline across all groups.
    pub(crate) fn deadline_of_requests(&self) -> Time {
        self.slots.values().map(|slot| slot.common.requests.first_deadline()).min().unwrap_or(Time::NEVER)
    }

    pub(crate) fn get(&self, id: GroupId) -> Option<&Slot> {
        self.slots.get(&id).map(Box::as_ref)
    }

    /// Returns a group's state if it is bootstrapped and has not stopped.
    pub(crate) fn active(&self, id: GroupId) -> Option<&Bootstrapped> {
        self.get(id)?.common.active()
    }

    /// Returns a group's Raft instance, unless the group has stopped.
    pub(crate) fn raft(&self, id: GroupId) -> Option<&Raft> {
        self.get(id)?.common.raft()
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns the number of groups that this server was waiting to join at the end of the last iteration.
    pub(crate) fn joining(&self) -> usize {
        self.joining
    }

    /// Returns this server's load at the end of the last iteration.
    pub(crate) fn load(&self) -> Load {
        self.load
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> + '_ {
        self.slots.values().map(Box::as_ref)
    }

    /// Returns all group IDs in order. Use this only for events that affect every group, such as a peer connecting or
    /// shutdown.
    pub(crate) fn ids(&self) -> Vec<GroupId> {
        self.ids_where(|_| true)
    }

    /// Returns the group IDs in order, starting at `from`.
    pub(crate) fn ids_from(&self, from: GroupId) -> impl Iterator<Item = GroupId> + '_ {
        self.slots.ids().range(from..).copied()
    }

    /// Returns the IDs of the groups that satisfy `predicate`, in order.
    pub(crate) fn ids_where(&self, predicate: impl Fn(&Slot) -> bool) -> Vec<GroupId> {
        self.slots.iter().filter(|(_, slot)| predicate(slot)).map(|(&id, _)| id).collect()
    }

    /// Adds a group.
    pub(crate) fn insert(&mut self, common: GroupState, group: Group) {
        let id = common.id;
        let slot = Slot {
            common,
            group,
            pass: None,
            change: None,
            timer: Time::NEVER,
            wants: Wants::default(),
            counted: Load::default(),
        };
        let before = self.slots.insert(id, Box::new(slot));
        assert!(before.is_none(), "group {id} already exists");
        self.touch(id);
    }

    /// Removes a group that has stopped.
    pub(crate) fn remove(&mut self, id: GroupId) -> Option<GroupState> {
        self.mark_processed(id);
        let slot = self.slots.remove(&id)?;
        self.timers.remove(&(slot.timer, id));
        self.uncount(&slot.wants);
        Some(slot.common)
    }

    /// Returns a group for modification. This wakes the group and schedules it for processing at the end of the
    /// iteration.
    pub(crate) fn enter<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
    ) -> Option<(&'a mut Group, Context<'a>)> {
        self.enter_for(shared, now, id, Pass::Full)
    }

    /// Like [`Groups::enter`], for a modification that requires at least this pass.
    pub(crate) fn enter_for<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
        pass: Pass,
    ) -> Option<(&'a mut Group, Context<'a>)> {
        let slot = self.touched_slot(id, pass)?;
        let cx = shared.context(now, &mut slot.common);
        slot.group.quiescence.wake(now, cx.common);
        Some((&mut slot.group, cx))
    }

    /// Returns a group that is being processed, and the pass that it requires.
    pub(crate) fn process<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
    ) -> Option<(&'a mut Group, Context<'a>, Pass)> {
        let slot = self.slots.get_mut(&id)?;
        Some((&mut slot.group, shared.context(now, &mut slot.common), slot.pass.unwrap_or(Pass::Full)))
    }

    /// Returns a group's shared state for a modification that does not require the group to be processed afterward.
    pub(crate) fn common_mut(&mut self, id: GroupId) -> Option<&mut GroupState> {
        self.slots.get_mut(&id).map(|slot| &mut slot.common)
    }

    /// Returns the context of a group that is untouched in this iteration, for a modification that only moves its
    /// Raft deadline. The caller must then call [`Groups::update_raft_timer`].
    pub(crate) fn enter_quietly<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
    ) -> Option<Context<'a>> {
        let slot = self.slots.get_mut(&id).filter(|slot| slot.pass.is_none())?;
        Some(shared.context(now, &mut slot.common))
    }

    /// Schedules a group for processing at the end of the iteration.
    pub(crate) fn touch(&mut self, id: GroupId) {
        self.touched_slot(id, Pass::Full);
    }

    fn touched_slot(&mut self, id: GroupId, pass: Pass) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(&id)?;
        if slot.pass.is_none() {
            self.touched.push(id);
        }
        slot.pass = slot.pass.max(Some(pass));
        if pass == Pass::Full && slot.change.replace(Change::Status).is_none() {
            self.changed.push(id);
        }
        Some(slot)
    }

    /// Records that a group's status may have changed.
    pub(crate) fn note_change(&mut self, id: GroupId) {
        if self.slots.get_mut(&id).is_some_and(|slot| slot.change.replace(Change::Status).is_none()) {
            self.changed.push(id);
        }
    }

    /// Records a follower's acknowledgment, which is visible in the status. A pending full pass reports it anyway.
    pub(crate) fn note_acknowledgment(&mut self, id: GroupId) {
        if self.get(id).is_some_and(|slot| !slot.group.awaits_full_pass()) {
            self.note_change(id);
        }
    }

    /// Touches the groups whose deadline has passed.
    pub(crate) fn touch_due(&mut self, now: Time) {
        while let Some(&(at, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, id));
            let Some(slot) = self.slots.get_mut(&id) else { continue };
            slot.timer = Time::NEVER;
            if slot.deadline() <= now {
                self.touch(id);
            } else {
                self.update_timer(id);
            }
        }
    }

    /// Returns the groups to process now, in order. They remain touched until [`Groups::mark_processed`] is called.
    pub(crate) fn take_touched(&mut self) -> Vec<GroupId> {
        let mut touched = std::mem::take(&mut self.touched);
        touched.sort_unstable();
        // A group appears twice if it was removed and started again.
        touched.dedup();
        touched
    }

    /// Returns the peers that the groups need connections to, and whether this server is waiting to join a group.
    pub(crate) fn wanted_peers(&mut self) -> (BTreeSet<ServerId>, bool) {
        for at in 0..self.touched.len() {
            self.count_wants(self.touched[at]);
        }
        (self.wanted.keys().copied().collect(), self.joining > 0)
    }

    /// Updates the totals to reflect the connections that a group needs now.
    fn count_wants(&mut self, id: GroupId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        let wants = Wants::of(slot);
        if slot.wants.is(&wants) {
            return;
        }
        for peer in wants.peers() {
            *self.wanted.entry(peer).or_default() += 1;
        }
        self.joining += usize::from(wants.is_joining);
        let before = std::mem::replace(&mut slot.wants, wants);
        self.uncount(&before);
    }

    fn uncount(&mut self, before: &Wants) {
        for peer in before.peers() {
            let count = self.wanted.get_mut(&peer).expect("the peer was counted earlier");
            *count -= 1;
            if *count == 0 {
                self.wanted.remove(&peer);
            }
        }
        self.joining -= usize::from(before.is_joining);
    }

    /// Records that a group has been processed in this iteration.
    pub(crate) fn mark_processed(&mut self, id: GroupId) {
        self.count_wants(id);
        let Some(slot) = self.slots.get_mut(&id) else { return };
        slot.pass = None;
        let load = slot.load();
        let before = std::mem::replace(&mut slot.counted, load);
        self.load.leads = self.load.leads + load.leads - before.leads;
        self.load.votes = self.load.votes + load.votes - before.votes;
        self.update_timer(id);
    }

    /// Records that a group has had a short pass, which may have brought its deadline forward to `deadline`.
    pub(crate) fn mark_replicated(&mut self, id: GroupId, deadline: Time) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        (slot.pass, self.is_replicating) = (None, true);
        if slot.change.is_none() {
            self.changed.push(id);
        }
        if slot.change != Some(Change::Status) {
            slot.change = Some(slot.common.raft().map_or(Change::Status, |raft| Change::Progress(raft.progress())));
        }
        slot.advance_timer(&mut self.timers, deadline);
    }

    /// When a group's timer expires.
    pub(crate) fn timer(&self, id: GroupId) -> Time {
        self.get(id).map_or(Time::NEVER, |slot| slot.timer)
    }

    /// Recycles the vector returned by [`Groups::take_touched`].
    pub(crate) fn reuse(&mut self, mut ids: Vec<GroupId>) {
        if self.touched.is_empty() {
            ids.clear();
            self.touched = ids;
        }
    }

    /// Like [`Groups::update_timer`], if nothing but the Raft instance has changed. It usually avoids loading the other
    /// components into the CPU cache.
    pub(crate) fn update_raft_timer(&mut self, id: GroupId) {
        if self.get(id).is_some_and(|slot| slot.common.raft().is_none_or(|raft| raft.deadline() < slot.timer)) {
            self.update_timer(id);
        }
    }

    /// Reschedules a group's timer if its deadline has moved earlier.
    fn update_timer(&mut self, id: GroupId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        slot.advance_timer(&mut self.timers, slot.deadline());
    }

    /// Postpones the earliest timers if their deadlines have moved later, so that the event loop does not wake up
    /// needlessly. That is not worth the effort while entries keep it awake.
    pub(crate) fn settle_timers(&mut self) {
        if std::mem::take(&mut self.is_replicating) {
            return;
        }
        while let Some(&(at, id)) = self.timers.first() {
            let Some(slot) = self.slots.get_mut(&id).filter(|slot| slot.deadline() > at) else { return };
            slot.timer = Time::NEVER;
            self.timers.remove(&(at, id));
            self.update_timer(id);
        }
    }

    /// Returns when a group next needs processing, which is immediately if any group is touched.
    pub(crate) fn deadline(&self) -> Time {
        if self.touched.is_empty() { self.timers.first().map_or(Time::NEVER, |&(at, _)| at) } else { Time(0) }
    }

    pub(crate) fn changed(&self) -> &[GroupId] {
        &self.changed
    }

    /// Replaces the contents of `changed` with the groups whose status may have changed since the last call.
    pub(crate) fn take_changed(&mut self, changed: &mut Vec<(GroupId, Change)>) {
        changed.clear();
        for id in self.changed.drain(..) {
            let change = self.slots.get_mut(&id).and_then(|slot| slot.change.take());
            changed.push((id, change.unwrap_or(Change::Status)));
        }
    }

    /// Returns the number of timers.
    #[cfg(test)]
    pub(crate) fn timers(&self) -> usize {
        self.timers.len()
    }
}
