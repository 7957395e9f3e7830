//! The [`Placement`] of each group, which the event loop publishes and the application reads or waits for.
//!
//! The end of a group is not reported until its state machine has been dropped, so that the application can remove its
//! files or start the group again right away.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_proto::types::{GroupId, Placement, Time};

use super::cell::GroupCell;
use crate::error::Refused;
use crate::os::clock::Clock;
use crate::os::sync::{Condvar, Mutex, lock, wait};

#[derive(Default)]
pub(crate) struct Placements {
    state: Mutex<State>,
    has_changed: Condvar,
}

#[derive(Default)]
struct State {
    current: BTreeMap<GroupId, Placement>,
    /// The groups whose current placement the application has not taken yet.
    changed: BTreeSet<GroupId>,
    /// The groups that have ended, but still have a state machine.
    ending: BTreeMap<GroupId, Arc<GroupCell>>,
    is_closed: bool,
}

impl Placements {
    pub(crate) fn publish(&self, group: GroupId, placement: Option<Placement>) {
        let mut state = lock(&self.state);
        match placement {
            Some(placement) if state.current.insert(group, placement) == Some(placement) => return,
            Some(_) => state.changed.insert(group),
            None => state.current.remove(&group).is_some() && state.changed.remove(&group),
        };
        self.has_changed.notify_all();
    }

    /// Holds back a group's changes until [`Placements::release`].
    pub(crate) fn hold(&self, cell: Arc<GroupCell>) {
        lock(&self.state).ending.insert(cell.id, cell);
    }

    /// Records that a state machine has been dropped.
    pub(crate) fn release(&self, cell: &Arc<GroupCell>) {
        let mut state = lock(&self.state);
        if state.ending.get(&cell.id).is_some_and(|held| Arc::ptr_eq(held, cell)) {
            state.ending.remove(&cell.id);
            self.has_changed.notify_all();
        }
    }

    pub(crate) fn close(&self) {
        lock(&self.state).is_closed = true;
        self.has_changed.notify_all();
    }

    pub(crate) fn all(&self) -> Vec<(GroupId, Placement)> {
        let state = lock(&self.state);
        let reported = |(&group, &placement)| match state.ending.contains_key(&group) {
            true => (group, Placement::Stopped),
            false => (group, placement),
        };
        state.current.iter().map(reported).collect()
    }

    /// Waits for a change and takes it. Returns `None` at the deadline.
    pub(crate) fn next(&self, clock: &Clock, deadline: Time) -> Result<Option<(GroupId, Placement)>, Refused> {
        self.wait_for(clock, deadline, |state| {
            let group = *state.changed.iter().find(|group| !state.ending.contains_key(group))?;
            state.changed.remove(&group);
            Some((group, state.current[&group]))
        })
    }

    /// Waits until a group that has ended has no state machine. Returns `None` at the deadline.
    pub(crate) fn wait_for_release(
        &self,
        group: GroupId,
        clock: &Clock,
        deadline: Time,
    ) -> Result<Option<()>, Refused> {
        self.wait_for(clock, deadline, |state| (!state.ending.contains_key(&group)).then_some(()))
    }

    fn wait_for<T>(
        &self,
        clock: &Clock,
        deadline: Time,
        take: impl Fn(&mut State) -> Option<T>,
    ) -> Result<Option<T>, Refused> {
        let mut state = lock(&self.state);
        while !state.is_closed {
            let (taken, left) = (take(&mut state), deadline.since(clock.now()));
            if taken.is_some() || left.is_zero() {
                return Ok(taken);
            }
            state = wait(&self.has_changed, state, Some(left));
        }
        Err(Refused::Closed)
    }
}
