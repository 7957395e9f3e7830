//! The commands of a session, and which of them to propose next. Pure bookkeeping: no lock, no clock, no thread.
//!
//! Commands are proposed in the order of the calls. The endpoint repeats them with the same key, and keeps their order. So a
//! command is proposed here a second time only if its session has ended: it continues in the next one, unless it may have been
//! applied. The next session is opened behind all commands of the last one, so they are all back by then.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_proto::types::{PortableSession, SessionId, SessionKey, Time};

/// Which command of the session object it is, in the order of the calls.
pub(super) type CommandId = u64;

/// A command without an answer. `R` is where the answer goes.
pub(super) struct Command<R> {
    pub(super) data: Bytes,
    pub(super) deadline: Time,
    pub(super) responder: R,
}

/// The commands of one session object.
pub(super) struct Plan<R> {
    /// The present session in the group.
    session: Option<PortableSession>,
    /// Commands that wait for a session, or for room in it.
    waiting: BTreeMap<CommandId, Command<R>>,
    /// Commands that were proposed, and their keys.
    proposed: BTreeMap<CommandId, (SessionKey, Command<R>)>,
    last_id: CommandId,
    /// The sequences of the present session that have no answer.
    outstanding: BTreeSet<u64>,
    /// The length of all commands.
    pub(super) bytes: usize,
}

impl<R> Default for Plan<R> {
    fn default() -> Self {
        let (waiting, proposed) = (BTreeMap::new(), BTreeMap::new());
        Self { session: None, waiting, proposed, last_id: 0, outstanding: BTreeSet::new(), bytes: 0 }
    }
}

impl<R> Plan<R> {
    /// Adds a command.
    pub(super) fn add(&mut self, command: Command<R>) -> CommandId {
        self.last_id += 1;
        self.bytes += command.data.len();
        self.waiting.insert(self.last_id, command);
        self.last_id
    }

    /// Proposes the commands that the session has room for.
    ///
    /// # Errors
    /// The first one of `submit`. That command and all later ones continue to wait.
    pub(super) fn propose<E>(
        &mut self,
        mut submit: impl FnMut(CommandId, SessionKey, &Command<R>) -> Result<(), E>,
    ) -> Result<(), E> {
        while let (Some(mut session), Some(first)) = (self.session, self.waiting.first_entry()) {
            session.lowest_outstanding = self.outstanding.first().copied().unwrap_or(session.next_sequence);
            if session.next_sequence - session.lowest_outstanding >= SessionKey::WINDOW {
                break;
            }
            let (id, key) = (*first.key(), session.next_key());
            submit(id, key, first.get())?;
            self.session = Some(session);
            self.outstanding.insert(key.sequence);
            self.proposed.insert(id, (key, first.remove()));
        }
        Ok(())
    }

    /// The group opened this session.
    pub(super) fn opened(&mut self, id: SessionId) {
        self.session = Some(PortableSession::new(id));
    }

    /// The group does not know the session of a command any more. Returns the command if it may have been applied
    /// before. Else it continues in the next session.
    pub(super) fn expired(&mut self, id: CommandId, may_be_applied: bool) -> Option<Command<R>> {
        self.end_session(self.proposed.get(&id)?.0.session);
        if may_be_applied {
            return self.answered(id);
        }
        self.waiting.extend(self.proposed.remove(&id).map(|(_, command)| (id, command)));
        None
    }

    /// The group does not know this session any more.
    pub(super) fn end_session(&mut self, id: SessionId) {
        if self.session() == Some(id) {
            self.session = None;
            self.outstanding.clear();
        }
    }

    /// Removes a command that was proposed, and has ended.
    pub(super) fn answered(&mut self, id: CommandId) -> Option<Command<R>> {
        let (key, command) = self.proposed.remove(&id)?;
        self.bytes -= command.data.len();
        if self.session() == Some(key.session) {
            self.outstanding.remove(&key.sequence);
        }
        Some(command)
    }

    /// Removes the waiting commands that meet a condition. They are certainly not applied.
    pub(super) fn remove_waiting(&mut self, condition: impl Fn(CommandId, &Command<R>) -> bool) -> Vec<Command<R>> {
        let removed = self.waiting.extract_if(.., |id, command| condition(*id, command));
        removed.map(|(_, command)| command).inspect(|command| self.bytes -= command.data.len()).collect()
    }

    /// The deadlines of the waiting commands.
    pub(super) fn deadlines(&self) -> impl Iterator<Item = Time> {
        self.waiting.values().map(|command| command.deadline)
    }

    /// Whether a command waits to be proposed.
    pub(super) fn is_waiting(&self, id: CommandId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Whether commands wait, and there is no session.
    pub(super) fn needs_session(&self) -> bool {
        self.session.is_none() && !self.waiting.is_empty()
    }

    /// Whether there are no commands.
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.proposed.is_empty()
    }

    /// The present session.
    pub(super) fn session(&self) -> Option<SessionId> {
        self.session.map(|session| session.id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(plan: &mut Plan<()>) {
        plan.add(Command { data: "data".into(), deadline: Time::NEVER, responder: () });
    }

    fn open(count: u64) -> Plan<()> {
        let mut plan = Plan::default();
        (0..count).for_each(|_| add(&mut plan));
        assert!(plan.needs_session());
        plan.opened(SessionId(7));
        plan
    }

    /// Proposes, and returns the ids and the keys.
    fn keys(plan: &mut Plan<()>) -> Vec<(CommandId, u64, u64, u64)> {
        let mut keys = Vec::new();
        let submitted = plan.propose(|id, key, _| {
            keys.push((id, key.session.0, key.sequence, key.lowest_outstanding));
            Ok::<_, ()>(())
        });
        submitted.map(|()| keys).unwrap()
    }

    #[test]
    fn no_command_passes_one_that_found_the_queue_full() {
        let mut plan = open(3);
        assert_eq!(plan.propose(|id, _, _| if id == 2 { Err("full") } else { Ok(()) }), Err("full"));
        plan.answered(1);
        assert_eq!(keys(&mut plan), [(2, 7, 2, 2), (3, 7, 3, 2)]);
    }

    #[test]
    fn commands_wait_for_room_in_the_session() {
        let mut plan = open(SessionKey::WINDOW + 1);
        assert_eq!(keys(&mut plan).len() as u64, SessionKey::WINDOW);
        plan.answered(2);
        assert_eq!(keys(&mut plan), [], "the first one is still outstanding");
        plan.answered(1);
        assert_eq!(keys(&mut plan), [(SessionKey::WINDOW + 1, 7, SessionKey::WINDOW + 1, 3)]);
    }

    #[test]
    fn only_a_command_that_may_be_applied_ends_with_its_session() {
        let mut plan = open(3);
        keys(&mut plan);
        assert!(plan.expired(1, true).is_some());
        add(&mut plan);
        assert!(plan.expired(2, false).is_none() && plan.expired(3, false).is_none());
        assert!(plan.needs_session());
        plan.opened(SessionId(9));
        assert_eq!(keys(&mut plan), [(2, 9, 1, 1), (3, 9, 2, 1), (4, 9, 3, 1)]);
    }
}
