//! The coordination state machine and the state that it shares with the member's threads.

use std::collections::BTreeMap;
use std::io::{Cursor, Read};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use raft_engine::service::encode_into;
use raft_engine::{
    ApplyBatch, ApplyFailure, Event, Group, HostDigest, MemberRole, Query, Revision, SnapshotReader, SnapshotSource,
    StateMachine, ValidateBatch,
};
use serde::Serialize;
use sha2::{Digest, Sha256};

use crate::clock::{Bell, lock, now};
use crate::command::read;
use crate::error::Error;
use crate::holding::Holding;
use crate::keys::{KvResponse, check_prefix};
use crate::metrics;
use crate::replica::Replica;
use crate::request::{MemberState, Request};
use crate::state::{Origin, State, Topic};

/// The error message of a member that is not ready to serve requests.
pub(crate) const NOT_BEGUN: &str = "the member is still catching up with its group";

#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) replica: Mutex<Replica>,
    /// Set as soon as the group is started.
    pub(crate) group: OnceLock<Group>,
    /// The leases of the member's own client. The state machine marks them as lost when they end.
    pub(crate) holding: Arc<Holding>,
    /// The bells of the client's threads that are blocked on a request, by address.
    pub(crate) blocked: Mutex<BTreeMap<usize, Arc<Bell>>>,
    /// Notified when the member may have new duties.
    pub(crate) bell: Arc<Bell>,
    /// Whether the replica has begun this server's lineage. Once set, it is never cleared.
    has_begun: AtomicBool,
    is_closed: AtomicBool,
    /// A background service that lives as long as the group. Dropping it stops its thread.
    service: Mutex<Option<Box<dyn Send>>>,
}

impl Shared {
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Keeps a service until the engine drops the state machine.
    pub(crate) fn keep(&self, service: impl Send + 'static) {
        let mut kept = lock(&self.service);
        if !self.is_closed() {
            *kept = Some(Box::new(service));
        }
    }

    /// Returns whether the replica has begun the server's current lineage. The member does not serve clients until
    /// then.
    pub(crate) fn has_begun(&self) -> bool {
        if !self.has_begun.load(Ordering::Acquire) {
            let lineage = self.group.get().and_then(Group::status).and_then(|status| status.lineage);
            let has_begun = lineage.is_some_and(|lineage| lock(&self.replica).state.has_begun(lineage));
            self.has_begun.fetch_or(has_begun, Ordering::AcqRel);
        }
        self.has_begun.load(Ordering::Acquire)
    }

    /// Closes the member's own client and interrupts its blocking calls.
    pub(crate) fn close_client(&self) {
        self.holding.close();
        for bell in lock(&self.blocked).values() {
            bell.ring();
        }
    }

    pub(crate) fn metrics(&self) -> String {
        self.group.get().map_or_else(String::new, |group| metrics::text(group.id(), &lock(&self.replica).state))
    }

    fn members(&self) -> Vec<MemberState> {
        let configuration = self.group.get().and_then(Group::status).and_then(|status| status.configuration);
        let silent = lock(&self.replica).state.silent.clone();
        let members = configuration.iter().flat_map(|configuration| &configuration.members).map(|member| MemberState {
            id: member.id.0,
            address: member.address.clone(),
            is_voter: member.role == MemberRole::Voter,
            is_alive: !silent.contains(&member.id.0),
        });
        members.collect()
    }
}

pub(crate) struct Machine(pub(crate) Arc<Shared>);

impl Machine {
    /// Updates the replica, then notifies the member's threads.
    fn change<T>(&self, change: impl FnOnce(&mut Replica) -> T) -> T {
        let mut replica = lock(&self.0.replica);
        let result = change(&mut replica);
        if !replica.ended.is_empty() {
            self.0.holding.forget(replica.ended.drain(..));
        }
        if std::mem::take(&mut replica.has_new_duties) {
            self.0.bell.ring();
        }
        result
    }

    fn answer(&self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), Error> {
        let replica = || lock(&self.0.replica);
        match read(query.request)? {
            Request::Metrics => succeed(self.0.metrics(), reply),
            _ if !self.0.has_begun() => return Err(Error::Unavailable(NOT_BEGUN.into())),
            Request::Read(ops) => succeed(replica().state.query(&ops)?, reply),
            Request::Changes { prefix, after } => {
                let answer = changes(&replica().state, &prefix, after, query.revision, query.waited_through)?;
                if answer.items.is_empty() && query.may_wait {
                    query.wait(&Topic::key(&prefix));
                }
                succeed(answer, reply);
            }
            Request::Turn(ticket) => {
                let is_turn = replica().state.is_turn_of(ticket);
                if !is_turn && query.may_wait {
                    query.wait(&Topic::ticket(ticket));
                }
                succeed(is_turn, reply);
            }
            Request::Lock(name) => succeed(replica().lock_state(&name, now()), reply),
            Request::Members => succeed(self.0.members(), reply),
        }

        Ok(())
    }
}

fn succeed(answer: impl Serialize, reply: &mut Vec<u8>) {
    encode_into(&Ok::<_, Error>(answer), reply);
}

/// Answers the linearizable query of a watch. `revision` and `waited_through` come from the [`Query`].
pub(crate) fn changes(
    state: &State,
    prefix: &str,
    after: Revision,
    revision: Revision,
    waited_through: Revision,
) -> Result<KvResponse, Error> {
    check_prefix(prefix)?;

    // A revision that the group has not reached must come from another lineage. `state.revision` is the wrong bound,
    // because it does not count session entries.
    if after > revision {
        return Err(Error::Compacted { oldest: state.revision });
    }

    // Skip the changes that did not wake the query, because they may already have been compacted.
    state.watch_once(prefix, after.max(waited_through))
}

impl StateMachine for Machine {
    fn version(&self) -> raft_engine::Version {
        crate::command::VERSION
    }

    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        // The clock affects only this server's timers. The replicated state and the results do not depend on it.
        let now = now();
        self.change(|replica| {
            let mut result = Vec::new();
            for (position, command) in batch.commands().enumerate() {
                let origin = Origin { client: command.client, revision: command.revision, time: command.log_time };
                let outcome = replica.apply(command.data, origin, now, |topic| batch.wake(topic));
                if batch.keeps_results() {
                    result.clear();
                    encode_into(&outcome, &mut result);
                    batch.set_result(position, &result).map_err(|message| ApplyFailure::new(position, message))?;
                }
            }
            Ok(())
        })
    }

    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        self.answer(query, reply).unwrap_or_else(|error| encode_into(&Err::<(), _>(error), reply));
        Ok(())
    }

    /// Rejects commands until the lineage has begun. No other validation is needed, because `apply` tolerates arbitrary
    /// input and checks client permissions itself.
    fn validate(&mut self, batch: &mut ValidateBatch<'_>) -> Result<(), String> {
        if self.0.has_begun() {
            batch.accept_all();
            return Ok(());
        }
        (0..batch.len()).try_for_each(|position| batch.reject(position, 0, NOT_BEGUN))
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        Ok(Box::new(Cursor::new(lock(&self.0.replica).snapshot())))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let mut bytes = Vec::new();
        snapshot.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
        self.change(|replica| replica.restore(&bytes, now()))
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        let snapshot = lock(&self.0.replica).snapshot();
        Ok(HostDigest::new(&Sha256::digest(snapshot)))
    }

    fn running_digest(&self) -> Option<HostDigest> {
        lock(&self.0.replica).state.running_digest()
    }

    fn event(&mut self, event: &Event) {
        match event {
            Event::Role { .. } => self.0.bell.ring(),
            Event::Deleted { .. } => self.0.holding.is_deleted.store(true, Ordering::Release),
            _ => {}
        }
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.0.is_closed.store(true, Ordering::Release);
        self.0.close_client();
        let service = lock(&self.0.service).take();
        drop(service);
    }
}
