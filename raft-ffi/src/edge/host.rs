//! Implements the engine's [`StateMachine`] trait on top of the application's table of C callbacks.

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_char, c_void};
use std::io::Cursor;
use std::ptr;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use raft_engine::{
    ApplyBatch, ApplyFailure, Command, Completion, Deadline, EvaluateBatch, Event, HostDigest, Query, Revision,
    SnapshotFile, SnapshotReader, SnapshotSource, SnapshotStep, StateMachine, ValidateBatch, Version,
};

use crate::edge::call::InCallback;
use crate::edge::completion;
use crate::edge::handle::Lent;
use crate::edge::stride::Stride;
use crate::edge::tsan::Scope;
use crate::error::{Failure, RAFT_ERR_UNAVAILABLE};
use crate::state_machine::*;
use crate::status::role_number;

const DESTROYED: &str = "the state machine was destroyed";

/// The application's callback table. The state machine and its snapshots share ownership, because `destroy` must run
/// after all of them are dropped.
pub(crate) struct Table {
    functions: raft_state_machine,
    /// Whether `destroy` has been called, after which no callback may run. A running callback holds the read lock.
    is_destroyed: RwLock<bool>,
}

// SAFETY: the header documents which threads run the callbacks, and `user` must support that.
unsafe impl Send for Table {}
// SAFETY: as above; the header also documents which callbacks run concurrently.
unsafe impl Sync for Table {}

/// Guard held while an application callback runs.
struct Call<'a> {
    _callback: InCallback,
    _shared: RwLockReadGuard<'a, bool>,
}

impl Table {
    /// Enters a callback; `None` if `destroy` was called.
    fn enter(&self) -> Option<Call<'_>> {
        self.enter_in(Scope::callback)
    }

    fn enter_in(&self, scope: fn() -> Scope) -> Option<Call<'_>> {
        let shared = self.is_destroyed.read().unwrap_or_else(PoisonError::into_inner);
        if *shared {
            return None;
        }
        swap_failure(None);
        Some(Call { _callback: InCallback::enter_in(scope()), _shared: shared })
    }

    /// Like [`Table::enter`], but returns an error message for the engine.
    fn enter_or_fail(&self) -> Result<Call<'_>, String> {
        self.enter().ok_or_else(|| DESTROYED.into())
    }

    /// Calls the callback `name` with the `user` pointer. A nonzero status is a failure.
    fn call(&self, name: &str, callback: impl FnOnce(*mut c_void) -> i32) -> Result<(), String> {
        self.call_in(Scope::callback, name, callback)
    }

    fn call_in(
        &self,
        scope: fn() -> Scope,
        name: &str,
        callback: impl FnOnce(*mut c_void) -> i32,
    ) -> Result<(), String> {
        let status = self.enter_in(scope).map(|_call| callback(self.functions.user));
        match status.ok_or(DESTROYED)? {
            0 => Ok(()),
            status => Err(swap_failure(None).unwrap_or_else(|| format!("`{name}` returned {status}"))),
        }
    }

    /// Waits for running callbacks and then calls `destroy`, at most once.
    pub(crate) fn destroy(&self) {
        let mut is_destroyed = self.is_destroyed.write().unwrap_or_else(PoisonError::into_inner);
        if std::mem::replace(&mut *is_destroyed, true) {
            return;
        }
        if let Some(destroy) = self.functions.destroy {
            let _callback = InCallback::enter();
            // SAFETY: `user` belongs to the application, and no callback receives it after this call.
            unsafe { destroy(self.functions.user) };
        }
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.destroy();
    }
}

/// Client names converted to C strings for the duration of one callback.
#[derive(Default)]
struct Names<'a>(BTreeMap<&'a str, CString>);

impl<'a> Names<'a> {
    #[inline]
    fn of(&mut self, client: Option<&'a str>) -> *const c_char {
        client.map_or(ptr::null(), |name| self.intern(name))
    }

    #[inline(never)]
    fn intern(&mut self, name: &'a str) -> *const c_char {
        self.0.entry(name).or_insert_with(|| c_text(name)).as_ptr()
    }

    /// Converts a command. The result points into the command's batch, and to these names.
    #[inline(always)]
    fn convert(&mut self, command: Command<'a>) -> raft_command {
        raft_command {
            revision: command.revision,
            term: command.term,
            log_time: command.log_time.0,
            data: command.data.as_ptr(),
            length: command.data.len(),
            tag: 0,
            flags: flags_of(&command),
            version: command.version,
            wall_time: command.wall_time.0,
            client: self.of(command.client),
        }
    }

    /// Keeps the C strings alive while releasing the borrow of the batch.
    fn into_strings(self) -> Vec<CString> {
        self.0.into_values().collect()
    }
}

/// A state machine implemented by C callbacks.
pub(crate) struct HostMachine {
    table: Arc<Table>,
    applied: Revision,
    /// Reusable buffer for the commands of the current batch.
    commands: Vec<raft_command>,
    /// Reusable buffer for the completions being delivered.
    completions: Vec<raft_completion>,
    /// Holds either array when the application's header has a different stride.
    spare: Vec<u64>,
}

// SAFETY: `table` is Send, and the two vectors hold pointers during a callback only.
unsafe impl Send for HostMachine {}

impl HostMachine {
    /// Takes ownership of the callback table. From this point, `destroy` is guaranteed to be called exactly once.
    pub(crate) fn new(table: raft_state_machine, applied: Revision) -> Self {
        let table = Arc::new(Table { functions: table, is_destroyed: RwLock::new(false) });
        Self { table, applied, commands: Vec::new(), completions: Vec::new(), spare: Vec::new() }
    }

    /// Returns the command stride and, if `completed` is set, the completion stride.
    pub(crate) fn strides(&self) -> Result<(Stride, Option<Stride>), Failure> {
        let &raft_state_machine { command_stride, completion_stride, completed, .. } = self.functions();
        let completions = completed.map(|_| Stride::of::<raft_completion>(completion_stride, "`completion_stride`"));
        Ok((Stride::of::<raft_command>(command_stride, "`command_stride`")?, completions.transpose()?))
    }

    /// Returns the application's callbacks.
    pub(crate) fn functions(&self) -> &raft_state_machine {
        &self.table.functions
    }

    /// Calls a callback that returns its output through a `raft_reply`.
    fn call_with_reply(
        &self,
        name: &str,
        callback: impl FnOnce(*mut c_void, *mut raft_reply) -> i32,
    ) -> Result<raft_reply, String> {
        let mut reply = Lent::new(raft_reply::default());
        self.table.call(name, |user| callback(user, reply.pointer()))?;
        Ok(std::mem::take(reply.value()))
    }

    /// Returns the table, so that the caller can destroy the state machine if the engine rejects it.
    pub(crate) fn table(&self) -> Arc<Table> {
        self.table.clone()
    }
}

impl StateMachine for HostMachine {
    fn apply(&mut self, batch: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> {
        let (Some(apply), Ok((stride, _))) = (self.table.functions.apply, self.strides()) else {
            return Err(ApplyFailure::new(0, "the state machine has no `apply`".into()));
        };

        let (count, mut names) = (batch.len(), Names::default());
        self.commands.clear();
        self.commands.extend((0..count).map(|position| names.convert(batch.command(position))));
        batch.proposed_here().for_each(|(position, tag)| {
            let command = &mut self.commands[position];
            (command.tag, command.flags) = (tag, RAFT_COMMAND_PROPOSED_HERE);
        });
        assert_eq!(self.commands.len(), count);

        let unneeded = if batch.keeps_results() { 0 } else { count };
        // SAFETY: `results` is dropped before the batch is used again.
        let batch = Collecting::Apply(unsafe { &mut *ptr::from_mut(batch).cast() });
        let mut results = Lent::new(raft_apply_results { batch, unneeded });
        let commands = stride.lay_out(&self.commands, &mut self.spare);
        let applied = {
            let call = self.table.enter_or_fail();
            let _call = call.map_err(|message| ApplyFailure::new(0, message))?;
            // SAFETY: the application supplied the callback; commands and results outlive the call.
            unsafe { apply(self.table.functions.user, commands, count, results.pointer()) }
        };
        self.commands.clear();

        if applied == count {
            return Ok(());
        }

        let message = match swap_failure(None) {
            _ if applied > count => format!("`apply` returned {applied}, but there are only {count} commands"),
            Some(message) => message,
            None => "`apply` failed without giving a reason".into(),
        };
        Err(ApplyFailure::new(if applied > count { 0 } else { applied }, message))
    }

    fn evaluates(&self) -> bool {
        self.table.functions.evaluate.is_some()
    }

    fn evaluate(&mut self, batch: &mut EvaluateBatch<'_>) -> Result<(), String> {
        let (Some(evaluate), Ok((stride, _))) = (self.table.functions.evaluate, self.strides()) else {
            return Err("the state machine has no `evaluate`".into());
        };

        let (count, mut names) = (batch.len(), Names::default());
        self.commands.clear();
        self.commands.extend((0..count).map(|position| names.convert(batch.command(position))));
        let _names = names.into_strings();

        // SAFETY: `results` is dropped before the batch is used again.
        let batch = Collecting::Evaluate(unsafe { &mut *ptr::from_mut(batch).cast() });
        let mut results = Lent::new(raft_apply_results { batch, unneeded: 0 });
        let commands = stride.lay_out(&self.commands, &mut self.spare);
        // SAFETY: the application supplied the callback; commands and results outlive the call.
        let result = self.table.call("evaluate", |user| unsafe { evaluate(user, commands, count, results.pointer()) });
        self.commands.clear();
        result
    }

    fn deadline(&self) -> Deadline {
        let mut next = raft_time { log_time: u64::MAX, wall_time: u64::MAX };
        if let Some(deadline) = self.table.functions.deadline
            && let Some(_call) = self.table.enter()
        {
            // SAFETY: the application supplied the callback; `next` is writable.
            unsafe { deadline(self.table.functions.user, &raw mut next) };
        }
        next.into()
    }

    fn version(&self) -> Version {
        self.table.functions.version
    }

    fn oldest_version(&self) -> Version {
        self.table.functions.oldest_version
    }

    fn set_group_version(&mut self, version: Version) -> Result<(), String> {
        let Some(set_group_version) = self.table.functions.set_group_version else { return Ok(()) };
        let _call = self.table.enter_or_fail()?;
        // SAFETY: the application supplied the callback.
        unsafe { set_group_version(self.table.functions.user, version) };
        Ok(())
    }

    fn upgrade(&mut self, to: Version, revision: Revision) -> Result<(), String> {
        let Some(upgrade) = self.table.functions.upgrade else { return Ok(()) };
        // SAFETY: the application supplied the callback.
        self.table.call("upgrade", |user| unsafe { upgrade(user, to, revision) })
    }

    fn query(&mut self, query: Query<'_>, reply: &mut Vec<u8>) -> Result<(), String> {
        let Some(callback) = self.table.functions.query else { return Err("the state machine has no `query`".into()) };
        let Query { request, revision, log_time, wall_time, client, may_wait, waited_through, .. } = query;
        let mut names = Names::default();
        let c_query = raft_query {
            size: size_of::<raft_query>(),
            data: if request.is_empty() { ptr::null() } else { request.as_ptr() },
            length: request.len(),
            revision,
            log_time: log_time.0,
            wall_time: wall_time.0,
            client: names.of(client),
            waited_through,
            may_wait: may_wait.into(),
            reserved0: 0,
        };

        // SAFETY: the application supplied the callback; query and reply outlive the call.
        let raft_reply { bytes, prefix } =
            self.call_with_reply("query", |user, reply| unsafe { callback(user, &raw const c_query, reply) })?;

        if let Some(prefix) = prefix {
            query.wait(&prefix);
        }
        if reply.is_empty() {
            *reply = bytes
        } else {
            reply.extend_from_slice(&bytes)
        }
        Ok(())
    }

    fn validate(&mut self, batch: &mut ValidateBatch<'_>) -> Result<(), String> {
        let (Some(validate), Ok((stride, _))) = (self.table.functions.validate, self.strides()) else {
            batch.accept_all();
            return Ok(());
        };

        let mut names = Names::default();
        let command = |(client, data): (_, &[u8])| raft_command {
            data: data.as_ptr(),
            length: data.len(),
            client: names.of(Some(client)),
            ..raft_command::default()
        };
        let commands: Vec<_> = (0..batch.len()).map(|position| batch.command(position)).map(command).collect();
        let _names = names.into_strings();

        // SAFETY: `results` is dropped before the batch is used again.
        let batch = Collecting::Validate(unsafe { &mut *ptr::from_mut(batch).cast() });
        let mut results = Lent::new(raft_apply_results { batch, unneeded: 0 });
        let first = stride.lay_out(&commands, &mut self.spare);
        let _call = self.table.enter_or_fail()?;
        // SAFETY: the application supplied the callback; commands and results outlive the call.
        unsafe { validate(self.table.functions.user, first, commands.len(), results.pointer()) };
        swap_failure(None).map_or(Ok(()), Err)
    }

    fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> {
        if let Some(save) = self.table.functions.save {
            // SAFETY: the application supplied the callback; the reply outlives the call.
            let state = self.call_with_reply("save", |user, reply| unsafe { save(user, reply) })?;
            return Ok(Box::new(Cursor::new(state.bytes)));
        }

        let Some(begin) = self.table.functions.snapshot_begin else {
            return Err("the state machine does not support snapshots".into());
        };
        let mut snapshot = ptr::null_mut();
        // SAFETY: the application supplied the callback; `snapshot` is writable.
        let callback = |user| unsafe { begin(user, &raw mut snapshot) };
        self.table.call_in(Scope::snapshot_begin, "snapshot_begin", callback)?;
        Ok(Box::new(HostSnapshot { table: self.table.clone(), snapshot }))
    }

    fn restore(&mut self, snapshot: &mut SnapshotReader) -> Result<(), String> {
        let Some(restore) = self.table.functions.restore else {
            return Err("cannot restore the snapshot: the state machine has no `restore`".into());
        };
        let mut reader =
            Lent::new(raft_snapshot_reader { reader: ptr::from_mut(snapshot), rest: Vec::new(), directory: None });
        // SAFETY: the application supplied the callback; the reader outlives the call.
        self.table.call("restore", |user| unsafe { restore(user, reader.pointer()) })
    }

    fn digest(&mut self) -> Result<Option<HostDigest>, String> {
        let Some(digest) = self.table.functions.digest else { return Ok(None) };
        let (mut bytes, mut status) = ([0; HostDigest::BYTES], 0);
        let called = self.table.call("digest", |user| {
            // SAFETY: the application supplied the callback; `bytes` is writable.
            status = unsafe { digest(user, bytes.as_mut_ptr()) };
            status
        });
        if status == RAFT_ERR_UNAVAILABLE {
            return Ok(None);
        }
        called.map(|()| Some(HostDigest(bytes)))
    }

    fn completed(&mut self, completions: &[Completion]) {
        let (Some(completed), Ok((_, Some(stride)))) = (self.table.functions.completed, self.strides()) else { return };
        let mut messages = Vec::new();
        completion::translate(completions, &mut messages, &mut self.completions);
        let first = stride.lay_out(&self.completions, &mut self.spare);
        if let Some(_call) = self.table.enter() {
            // SAFETY: the application supplied the callback; completions, results and messages outlive the call.
            unsafe { completed(self.table.functions.user, first, self.completions.len()) };
        }
        self.completions.clear();
    }

    fn event(&mut self, event: &Event) {
        let Some(callback) = self.table.functions.event else { return };
        let message = c_text(&event.to_string());
        let c_event = raft_event::new(event, &message);
        let Some(_call) = self.table.enter() else { return };
        // SAFETY: the application supplied the callback; the event and its message outlive the call.
        unsafe { callback(self.table.functions.user, &raw const c_event) };
    }

    fn applied_revision(&self) -> Revision {
        self.applied
    }
}

/// A snapshot started by `snapshot_begin`.
struct HostSnapshot {
    table: Arc<Table>,
    snapshot: *mut c_void,
}

// SAFETY: the header documents that the snapshot is written on a different thread.
unsafe impl Send for HostSnapshot {}

impl SnapshotSource for HostSnapshot {
    fn write(&mut self, buffer: &mut [u8]) -> Result<SnapshotStep, String> {
        let Some(write) = self.table.functions.snapshot_write else {
            return Ok(SnapshotStep::new(0, true));
        };
        let mut written = 0;
        // Use a u8 because C code may store any byte, whereas a Rust bool must be 0 or 1.
        let mut done = 0_u8;

        // SAFETY: the application supplied the callback; buffer, `written` and `done` are writable.
        self.table.call_in(Scope::snapshot_step, "snapshot_write", |user| unsafe {
            write(user, self.snapshot, buffer.as_mut_ptr(), buffer.len(), &raw mut written, (&raw mut done).cast())
        })?;

        if written > buffer.len() {
            return Err(format!("`snapshot_write` reported {written} bytes, but the buffer holds {}", buffer.len()));
        }
        Ok(SnapshotStep::new(written, done != 0))
    }

    fn files(&mut self) -> Result<Vec<SnapshotFile>, String> {
        let Some(name_files) = self.table.functions.snapshot_files else { return Ok(Vec::new()) };
        let mut files = Lent::new(raft_snapshot_files { files: Ok(Vec::new()) });
        // SAFETY: the application supplied the callback; the list outlives the call.
        let callback = |user| unsafe { name_files(user, self.snapshot, files.pointer()) };
        let ended = self.table.call_in(Scope::snapshot_step, "snapshot_files", callback);
        let named = std::mem::replace(&mut files.value().files, Ok(Vec::new()))?;
        ended.map(|()| named)
    }
}

impl Drop for HostSnapshot {
    fn drop(&mut self) {
        let Some(release) = self.table.functions.snapshot_release else { return };
        if let Some(_call) = self.table.enter_in(Scope::snapshot_step) {
            // SAFETY: the application supplied the callback, and the snapshot is not used again.
            unsafe { release(self.table.functions.user, self.snapshot) };
        }
    }
}

impl raft_event {
    /// Converts an event to its C representation. `message` must outlive the result.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub(crate) fn new(event: &Event, message: &CStr) -> Self {
        let mut c_event = Self { size: size_of::<Self>(), message: message.as_ptr(), ..Self::default() };
        c_event.kind = match event {
            Event::Bootstrapped { .. } => RAFT_EVENT_BOOTSTRAPPED,
            Event::Role { role, term, leader, .. } => {
                (c_event.role, c_event.term, c_event.leader) =
                    (role_number(*role), *term, leader.map_or(0, |leader| leader.0));
                RAFT_EVENT_ROLE
            }
            Event::Configuration { .. } => RAFT_EVENT_MEMBERS,
            Event::Removed { .. } => RAFT_EVENT_REMOVED,
            Event::Diverged { check, .. } => {
                c_event.index = check.index;
                RAFT_EVENT_DIVERGED
            }
            Event::Snapshot { .. } => RAFT_EVENT_SNAPSHOT,
            Event::GroupStopped { .. } => RAFT_EVENT_GROUP_STOPPED,
            Event::ServerStopped { .. } => RAFT_EVENT_SERVER_STOPPED,
            Event::Refused { peer, .. } => {
                c_event.server = peer.map_or(0, |peer| peer.0);
                RAFT_EVENT_REFUSED
            }
            Event::Warning { .. } => RAFT_EVENT_WARNING,
            Event::Writable => RAFT_EVENT_WRITABLE,
            Event::Deleted { .. } => RAFT_EVENT_DELETED,
            _ => unreachable!("Clippy checks that every variant is handled"),
        };
        c_event
    }
}

/// Converts `text` to a C string, truncating it at the first NUL.
pub(crate) fn c_text(text: &str) -> CString {
    CString::new(text.split_once('\0').map_or(text, |(before, _)| before)).unwrap_or_default()
}
