//! All groups of a server: which of them something happened to, and when each must be looked at although nothing did.
//!
//! An iteration costs what happened in it, however many groups there are. Code that changes a group gets it from
//! [`Groups::enter`], which marks it as touched. The end of an iteration looks at the touched groups and at those whose
//! deadline has come, and at no other. What all groups want together is kept, and follows each group when it changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::endpoint::bootstrap::stages::Bootstrap;
use crate::endpoint::context::{Bootstrapped, Common, Context, Shared};
use crate::endpoint::group::Group;
use crate::raft::Raft;
use crate::transport::Load;
use crate::types::{Configuration, GroupId, GroupMap, ServerId, Time};

/// A group, and what this module notes of it.
#[derive(Debug)]
pub(crate) struct Slot {
    pub(crate) common: Common,
    pub(crate) group: Group,
    /// Among [`Groups::touched`], or being looked at.
    is_touched: bool,
    /// Among [`Groups::changed`].
    is_changed: bool,
    /// Its time among the timers; [`Time::NEVER`] if it has none.
    timer: Time,
    /// Counted in [`Groups::wanted`].
    wants: Wants,
    /// Counted in [`Groups::load`].
    counted: Load,
}

/// The connections that a group wants.
#[derive(Debug, Default)]
struct Wants {
    /// To its members.
    configuration: Option<Arc<Configuration>>,
    /// To servers that are no members yet.
    others: Vec<ServerId>,
    /// To any member of a group that this server is to join.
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
                wants.is_joining = slot.group.asks_for_place;
            }
            _ => {}
        }
        wants
    }

    /// Whether both are the same. It does not look into configurations, because it is asked in every iteration.
    fn is(&self, other: &Self) -> bool {
        let places = (self.configuration.as_ref().map(Arc::as_ptr), other.configuration.as_ref().map(Arc::as_ptr));
        places.0 == places.1 && self.others == other.others && self.is_joining == other.is_joining
    }

    fn peers(&self) -> impl Iterator<Item = ServerId> + '_ {
        let members = self.configuration.iter().flat_map(|configuration| &configuration.members);
        members.map(|member| member.id).chain(self.others.iter().copied())
    }
}

impl Slot {
    /// Whether the group quiesces.
    pub(crate) fn is_quiescent(&self) -> bool {
        self.group.quiescence.until().is_some()
    }

    /// What the group adds to the load of the server.
    fn load(&self) -> Load {
        let Some(raft) = self.common.raft() else { return Load::default() };
        Load { leads: raft.is_leader().into(), votes: raft.is_fit_to_lead().into() }
    }

    /// When the group must be looked at, although nothing happens to it.
    fn deadline(&self) -> Time {
        let of_raft = self.common.raft().map_or(Time::NEVER, |raft| self.group.deadline(raft));
        of_raft.min(self.group.warn_at).min(self.group.ask_at).min(self.common.requests.deadline())
    }
}

/// All groups of a server.
#[derive(Debug, Default)]
pub(crate) struct Groups {
    slots: GroupMap<Box<Slot>>,
    /// The next end of an iteration looks at these.
    touched: Vec<GroupId>,
    /// The status of these may have changed since the host was last shown it.
    changed: Vec<GroupId>,
    /// At most one for each group, never later than its deadline. It may be earlier: the deadline of a follower moves
    /// with every heartbeat, and its timer follows only when it is the first of all.
    timers: BTreeSet<(Time, GroupId)>,
    /// How many groups want a connection to each peer.
    wanted: BTreeMap<ServerId, usize>,
    /// How many groups wait to be joined.
    joining: usize,
    load: Load,
}

impl Groups {
    /// The first deadline of a request, in any group.
    pub(crate) fn deadline_of_requests(&self) -> Time {
        self.slots.values().map(|slot| slot.common.requests.first_deadline()).min().unwrap_or(Time::NEVER)
    }

    pub(crate) fn get(&self, id: GroupId) -> Option<&Slot> {
        self.slots.get(&id).map(Box::as_ref)
    }

    /// The bootstrapped group, unless it stopped.
    pub(crate) fn active(&self, id: GroupId) -> Option<&Bootstrapped> {
        self.get(id)?.common.active()
    }

    /// The Raft instance of a group, unless the group stopped.
    pub(crate) fn raft(&self, id: GroupId) -> Option<&Raft> {
        self.get(id)?.common.raft()
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// How many groups waited to be joined at the end of the last iteration.
    pub(crate) fn joining(&self) -> usize {
        self.joining
    }

    /// The load of this server at the end of the last iteration.
    pub(crate) fn load(&self) -> Load {
        self.load
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Slot> + '_ {
        self.slots.values().map(Box::as_ref)
    }

    /// All groups, in order. Only what concerns every group walks them all: a peer that connected, or the end.
    pub(crate) fn ids(&self) -> Vec<GroupId> {
        self.ids_where(|_| true)
    }

    /// The groups from this id on, in order.
    pub(crate) fn ids_from(&self, from: GroupId) -> impl Iterator<Item = GroupId> + '_ {
        self.slots.ids().range(from..).copied()
    }

    /// The groups for which a condition holds, in order.
    pub(crate) fn ids_where(&self, holds: impl Fn(&Slot) -> bool) -> Vec<GroupId> {
        self.slots.iter().filter(|(_, slot)| holds(slot)).map(|(&id, _)| id).collect()
    }

    /// Adds a group.
    pub(crate) fn insert(&mut self, common: Common, group: Group) {
        let id = common.id;
        let slot = Slot {
            common,
            group,
            is_touched: false,
            is_changed: false,
            timer: Time::NEVER,
            wants: Wants::default(),
            counted: Load::default(),
        };
        let before = self.slots.insert(id, Box::new(slot));
        assert!(before.is_none(), "group {id} exists already");
        self.touch(id);
    }

    /// Removes a group that has stopped.
    pub(crate) fn remove(&mut self, id: GroupId) -> Option<Common> {
        self.looked_at(id);
        let slot = self.slots.remove(&id)?;
        self.timers.remove(&(slot.timer, id));
        self.uncount(&slot.wants);
        Some(slot.common)
    }

    /// The group, to be changed. It wakes, and the end of the iteration will look at it.
    pub(crate) fn enter<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
    ) -> Option<(&'a mut Group, Context<'a>)> {
        let slot = self.touched_slot(id)?;
        let cx = shared.context(now, &mut slot.common);
        slot.group.quiescence.wake(now, cx.common);
        Some((&mut slot.group, cx))
    }

    /// What the parts of a group have in common, to be changed in a way that calls for no other look at the group.
    pub(crate) fn common_mut(&mut self, id: GroupId) -> Option<&mut Common> {
        self.slots.get_mut(&id).map(|slot| &mut slot.common)
    }

    /// A group to which nothing else happened in this iteration, to be changed in a way that only moves its deadline:
    /// [`Groups::keep_time`] must follow.
    pub(crate) fn enter_quietly<'a>(
        &'a mut self,
        shared: &'a mut Shared,
        now: Time,
        id: GroupId,
    ) -> Option<Context<'a>> {
        let slot = self.slots.get_mut(&id).filter(|slot| !slot.is_touched)?;
        Some(shared.context(now, &mut slot.common))
    }

    /// Lets the end of the iteration look at a group.
    pub(crate) fn touch(&mut self, id: GroupId) {
        self.touched_slot(id);
    }

    fn touched_slot(&mut self, id: GroupId) -> Option<&mut Slot> {
        let slot = self.slots.get_mut(&id)?;
        if !std::mem::replace(&mut slot.is_touched, true) {
            self.touched.push(id);
        }
        if !std::mem::replace(&mut slot.is_changed, true) {
            self.changed.push(id);
        }
        Some(slot)
    }

    /// The status of a group may have changed.
    pub(crate) fn note_change(&mut self, id: GroupId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        if !std::mem::replace(&mut slot.is_changed, true) {
            self.changed.push(id);
        }
    }

    /// Touches the groups whose deadline has come.
    pub(crate) fn touch_due(&mut self, now: Time) {
        while let Some(&(at, id)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.remove(&(at, id));
            let Some(slot) = self.slots.get_mut(&id) else { continue };
            slot.timer = Time::NEVER;
            if slot.deadline() <= now {
                self.touch(id);
            } else {
                self.keep_time(id);
            }
        }
    }

    /// The groups to look at now, in order. They stay touched until [`Groups::looked_at`].
    pub(crate) fn take_touched(&mut self) -> Vec<GroupId> {
        let mut touched = std::mem::take(&mut self.touched);
        touched.sort_unstable();
        // A group may have ended and started again.
        touched.dedup();
        touched
    }

    /// The peers that groups want to be connected to, and whether this server waits to join a group.
    pub(crate) fn wanted_peers(&mut self) -> (BTreeSet<ServerId>, bool) {
        for at in 0..self.touched.len() {
            self.count_wants(self.touched[at]);
        }
        (self.wanted.keys().copied().collect(), self.joining > 0)
    }

    /// Counts what a group wants now, instead of what it wanted.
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
            let count = self.wanted.get_mut(&peer).expect("it was counted");
            *count -= 1;
            if *count == 0 {
                self.wanted.remove(&peer);
            }
        }
        self.joining -= usize::from(before.is_joining);
    }

    /// The iteration has looked at a group.
    pub(crate) fn looked_at(&mut self, id: GroupId) {
        self.count_wants(id);
        let Some(slot) = self.slots.get_mut(&id) else { return };
        slot.is_touched = false;
        let load = slot.load();
        let before = std::mem::replace(&mut slot.counted, load);
        self.load.leads = self.load.leads + load.leads - before.leads;
        self.load.votes = self.load.votes + load.votes - before.votes;
        self.keep_time(id);
    }

    /// Takes back the memory of [`Groups::take_touched`].
    pub(crate) fn reuse(&mut self, mut ids: Vec<GroupId>) {
        if self.touched.is_empty() {
            ids.clear();
            self.touched = ids;
        }
    }

    /// Moves a group's timer forward if its deadline is earlier.
    pub(crate) fn keep_time(&mut self, id: GroupId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        let deadline = slot.deadline();
        if deadline < slot.timer {
            self.timers.remove(&(slot.timer, id));
            self.timers.insert((deadline, id));
            slot.timer = deadline;
        }
    }

    /// Moves the first timers back if their deadlines are later, so that the loop does not wake for nothing.
    pub(crate) fn settle_timers(&mut self) {
        while let Some(&(at, id)) = self.timers.first() {
            let Some(slot) = self.slots.get_mut(&id).filter(|slot| slot.deadline() > at) else { return };
            slot.timer = Time::NEVER;
            self.timers.remove(&(at, id));
            self.keep_time(id);
        }
    }

    /// When a group must be looked at next: at once, if something happened since the last look.
    pub(crate) fn deadline(&self) -> Time {
        if self.touched.is_empty() { self.timers.first().map_or(Time::NEVER, |&(at, _)| at) } else { Time(0) }
    }

    /// Replaces `changed` by the groups whose status may have changed since the last call.
    pub(crate) fn take_changed(&mut self, changed: &mut Vec<GroupId>) {
        changed.clear();
        std::mem::swap(&mut self.changed, changed);
        for id in changed {
            if let Some(slot) = self.slots.get_mut(id) {
                slot.is_changed = false;
            }
        }
    }

    /// How many timers there are.
    #[cfg(test)]
    pub(crate) fn timers(&self) -> usize {
        self.timers.len()
    }
}
