//! The state machine that the engine calls, and what it shares with the threads of its member.

use std::io::{Cursor, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::task::Wake;
use std::time::Duration;

use raft_engine::service::encode_into;
use raft_engine::{ApplyBatch, ApplyFailure, Event, HostDigest, SnapshotReader, SnapshotSource, StateMachine};
use sha2::{Digest, Sha256};

use crate::clock::{lock, now, wait};
use crate::command::Outcome;
use crate::holding::Holding;
use crate::replica::Replica;

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) replica: Mutex<Replica>,
    /// Keys have changed, the lineage has begun, or a watch must end.
    pub(crate) changed: Condvar,
    /// The leases of the member's own client. It learns here that they have ended.
    pub(crate) holding: Arc<Holding>,
    /// Rings when the member may have new duties.
    pub(crate) bell: Arc<Bell>,
    is_closed: AtomicBool,
    /// What runs as long as the group does. To drop it ends its threads.
    services: Mutex<Vec<Box<dyn Send>>>,
}

impl Shared {
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Keeps a service until the engine drops the state machine.
    pub(crate) fn keep(&self, service: impl Send + 'static) {
        let mut services = lock(&self.services);
        if !self.is_closed() {
            services.push(Box::new(service));
        }
    }

    /// Makes the watches that wait look whether they must end.
    pub(crate) fn wake_watches(&self) {
        let _replica = lock(&self.replica);
        self.changed.notify_all();
    }
}

/// Wakes one thread. It remembers a ring until the thread waits.
#[derive(Default)]
pub(crate) struct Bell {
    has_rung: Mutex<bool>,
    rung: Condvar,
}

impl Bell {
    pub(crate) fn ring(&self) {
        *lock(&self.has_rung) = true;
        self.rung.notify_one();
    }

    /// Waits for a ring, and at most for `timeout`. It may return earlier.
    pub(crate) fn wait(&self, timeout: Option<Duration>) {
        let mut has_rung = lock(&self.has_rung);
        if !*has_rung {
            has_rung = wait(&self.rung, has_rung, timeout);
        }
        *has_rung = false;
    }
}

impl Wake for Bell {
    fn wake(self: Arc<Self>) {
        self.ring();
    }
}

pub(crate) struct Machine(pub(crate) Arc<Shared>);

impl Machine {
    /// Changes the replica, and then tells the threads that wait for it.
    fn change<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        let mut replica = lock(&self.0.replica);
        let latest = |replica: &Replica| replica.state.history.latest().max(replica.state.beginning.revision);
        let before = latest(&replica);
        let result = change(&mut replica);
        if !replica.ended.is_empty() {
            self.0.holding.change(|holder, _| replica.ended.drain(..).for_each(|lease| holder.forget(lease)));
        }
        if latest(&replica) != before {
            self.0.changed.notify_all();
        }
        result
    }
}

impl StateMachine for Machine {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        // This clock sets only the timers of this server. The state and the results do not depend on it.
        let now = now();
        self.change(|replica| {
            let mut result = Vec::new();
            for (position, command) in batch.commands().enumerate() {
                let outcome = replica.apply(command.data, command.revision, command.log_time, now);
                if matches!(outcome, Ok(Outcome::Granted(_))) {
                    self.0.bell.ring();
                }
                if batch.keeps_results() {
                    result.clear();
                    encode_into(&outcome, &mut result);
                    batch.set_result(position, &result).map_err(|message| ApplyFailure::new(position, message))?;
                }
            }
            Ok(())
        })
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(lock(&self.0.replica).snapshot())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.change(|replica| replica.restore(&bytes, now()))?;
        self.0.bell.ring();
        Ok(())
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        let snapshot = lock(&self.0.replica).snapshot();
        Ok(HostDigest::new(&Sha256::digest(snapshot)))
    }

    fn event(&mut self, event: &Event) {
        if matches!(event, Event::Role { .. }) {
            self.0.bell.ring();
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.0.holding.close();
        self.0.wake_watches();
        let services = std::mem::take(&mut *lock(&self.0.services));
        drop(services);
    }
}
