//! Runs the callbacks of different groups in parallel, if the `callback_threads` setting allows that.
//!
//! The first group keeps the server's own dispatcher, so it needs no thread switch. Every other group gets a *lane*,
//! which is a queue with a dispatcher for that group alone. A queue lends its dispatcher to one thread at a time, which
//! keeps the group's callbacks in order. The pool's threads serve the lanes in the order in which they got work.
//!
//! A group keeps its lane when it stops, so that its next start follows the end of its previous state machine.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_proto::types::GroupId;

use super::dispatch::{Announcer, Dispatcher, Queue, dispatch};
use super::machine::MachineResources;
use super::shared::Shared;
use super::work::{ApplyBudget, Work};
use crate::os::sync::{Condvar, Mutex, lock, wait};

/// The lanes of a server, and the order in which they are served. Its lock may be taken under that of a lane.
pub(crate) struct Pool {
    threads: usize,
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lanes: BTreeMap<GroupId, Arc<Queue>>,
    /// The lanes that have work and no thread.
    ready: VecDeque<GroupId>,
    is_closing: bool,
}

impl Pool {
    /// The caller starts `threads` threads that call [`Pool::serve`].
    pub(crate) fn new(threads: usize) -> Self {
        Self { threads, state: Mutex::default(), changed: Condvar::new() }
    }

    pub(crate) fn threads(&self) -> usize {
        self.threads
    }

    /// The body of each thread. Returns when the server closes.
    pub(crate) fn serve(&self, shared: &Shared) {
        while let Some(lane) = self.next() {
            let _ = dispatch(shared, &lane, ApplyBudget::ALL, Some(Duration::ZERO));
        }
    }

    fn next(&self) -> Option<Arc<Queue>> {
        let mut state = lock(&self.state);
        while !state.is_closing {
            if let Some(group) = state.ready.pop_front() {
                return Some(state.lanes[&group].clone());
            }
            state = wait(&self.changed, state, None);
        }
        None
    }

    /// Makes the threads exit after their current callbacks.
    pub(crate) fn begin_close(&self) {
        lock(&self.state).is_closing = true;
        self.changed.notify_all();
        self.lanes().iter().for_each(|lane| lane.close());
    }

    /// Returns all lanes. No more are added once the event loop has exited.
    pub(crate) fn lanes(&self) -> Vec<Arc<Queue>> {
        lock(&self.state).lanes.values().cloned().collect()
    }
}

/// A lane's place in the pool.
pub(crate) struct Place {
    pool: Weak<Pool>,
    group: GroupId,
    /// Whether the lane is waiting for a thread. It changes only under the lane's lock.
    is_listed: AtomicBool,
}

impl Place {
    pub(super) fn announce(&self, has_work: bool) {
        let was_listed = self.is_listed.swap(has_work, Ordering::Relaxed);
        if let Some(pool) = self.pool.upgrade().filter(|_| has_work && !was_listed) {
            lock(&pool.state).ready.push_back(self.group);
            pool.changed.notify_one();
        }
    }

    /// Returns whether there are more lanes than threads.
    pub(super) fn is_crowded(&self) -> bool {
        self.pool.upgrade().is_some_and(|pool| lock(&pool.state).lanes.len() > pool.threads)
    }

    /// Returns whether another lane is waiting for a thread.
    pub(super) fn has_rival(&self) -> bool {
        self.pool.upgrade().is_some_and(|pool| !lock(&pool.state).ready.is_empty())
    }
}

/// The event loop's side of a pool.
pub(crate) struct Lanes {
    pool: Arc<Pool>,
    resources: Box<dyn Fn() -> MachineResources + Send>,
    /// The group that has the server's own dispatcher.
    first: Option<GroupId>,
    /// The lane of every other group that has been started.
    others: BTreeMap<GroupId, Arc<Queue>>,
}

impl Lanes {
    pub(crate) fn new(pool: Arc<Pool>, resources: impl Fn() -> MachineResources + Send + 'static) -> Self {
        Self { pool, resources: Box::new(resources), first: None, others: BTreeMap::new() }
    }

    /// Moves work to the lanes, and leaves what is for the server's own dispatcher.
    pub(crate) fn distribute(&mut self, work: &mut Vec<Work>) {
        let mut batches = BTreeMap::<GroupId, Vec<Work>>::new();
        for item in std::mem::take(work) {
            match &item {
                Work::Start { cell, .. } => self.add(cell.id),
                Work::Event(event) if event.group().is_none() => {
                    for &group in self.others.keys() {
                        batches.entry(group).or_default().push(Work::Event(event.clone()));
                    }
                }
                _ => (),
            }
            match item.group().filter(|group| self.others.contains_key(group)) {
                Some(group) => batches.entry(group).or_default().push(item),
                None => work.push(item),
            }
        }

        for (group, batch) in batches {
            self.others[&group].push(batch);
        }
    }

    fn add(&mut self, group: GroupId) {
        if *self.first.get_or_insert(group) == group || self.others.contains_key(&group) {
            return;
        }
        let place = Place { pool: Arc::downgrade(&self.pool), group, is_listed: AtomicBool::new(false) };
        let lane = Arc::new(Queue::new(Box::new(Dispatcher::new((self.resources)())), Announcer::Pool(place)));
        lock(&self.pool.state).lanes.insert(group, lane.clone());
        self.others.insert(group, lane);
    }
}
