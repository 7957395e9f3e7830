//! The interface between the cluster and the faults, clients and checkers that a seeded run adds to it.
//!
//! Each of them keeps its state in an [`Extension`], which `run/script.rs` adds to the world. The cluster calls
//! extensions only through this trait, so a program that does not run seeds does not link them.
//!
//! An extension is taken out of the world while one of its methods runs, and misses whatever happens meanwhile. These
//! methods must therefore not pass events to an endpoint. Code that does so runs as a
//! [scheduled action](super::scheduled::Scheduled), and looks up its state by [`Key`].

use std::any::Any;
use std::marker::PhantomData;
use std::ops::{Index, IndexMut, Range};

use bytes::Bytes;
use raft_proto::apply::{Batch, Command, Completion, Executor, Task, TaskResult};
use raft_proto::client::OperatorAnswer;
use raft_proto::endpoint::{Abilities, ConnectionId, HostEvent, LocalServer, OpenError, Outcome, Report, Settings};
use raft_proto::types::{Divergence, Entry, FileName, GroupId, Message, Placement, Revision, SessionKey, WallTime};

use super::{Checked, World};
use crate::faults::moments::Moment;

/// A fault, client or checker with its own state. Extensions are called in the order in which they were added.
#[allow(unused_variables, reason = "the default methods do nothing")]
pub(crate) trait Extension: Any {
    /// Prepares the disk of a server that is about to start.
    fn before_start(&mut self, world: &mut World, server: usize) -> Checked {
        Ok(())
    }

    /// Adjusts the arguments with which a server starts.
    fn configure(&mut self, world: &mut World, server: usize, arguments: &mut Arguments) {}

    /// Returns whether the application postpones the start of a group. This extension then starts it.
    fn postpones_start(&mut self, world: &mut World, server: usize, group: usize) -> bool {
        false
    }

    /// Takes care of a rejected server if the rejection is legitimate. Returns whether it did.
    fn handle_rejection(&mut self, world: &mut World, server: usize, rejection: Rejection<'_>) -> bool {
        false
    }

    /// Returns the server that is reached by dialing the original address of `server`, if any.
    fn resolve(&self, world: &World, server: usize) -> Option<usize> {
        Some(server)
    }

    /// Runs a query or a validation, which the built-in state machine does not implement.
    fn run_task(
        &mut self,
        world: &mut World,
        at: (usize, usize),
        task: &Task,
        executor: &mut Executor,
    ) -> Checked<Option<TaskResult>> {
        Ok(None)
    }

    /// Reacts to something that happened on a server.
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {}

    /// Checks something that a server produced.
    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        Ok(())
    }

    /// Undoes this extension's faults when fault injection ends.
    fn end_faults(&mut self, world: &mut World) {}

    /// Returns the reason if a group that has otherwise converged is not yet in its final state.
    fn converged(&self, world: &World, group: usize) -> Result<(), String> {
        Ok(())
    }
}

/// What a server's process starts with.
pub(crate) struct Arguments {
    pub(crate) settings: Settings,
    pub(crate) me: LocalServer,
    /// What its state machines support.
    pub(crate) abilities: Abilities,
}

/// Why a server cannot take part.
#[derive(Clone, Copy)]
pub(crate) enum Rejection<'a> {
    /// It failed to open its data directory.
    Directory(&'a OpenError),
    /// It failed to start a group or to connect to a peer, for this reason.
    Other(&'a str),
}

/// Something that happened on a server.
pub(crate) enum Notice<'a> {
    /// A group reached a critical moment.
    Moment { group: usize, moment: Moment },
    /// The process has synced what it found on disk.
    Ready,
    /// A group's placement may have changed.
    Placed { group: usize, placement: Placement },
    /// The application is about to start a group.
    GroupStarting { group: usize },
    /// The application has closed the state machine of a stopped group.
    GroupReleased { group: usize },
    /// The endpoint has unloaded a group. Its application may still be running.
    GroupEnded { group: usize },
    /// An entry of commands is about to be proposed.
    Proposing { group: usize, payload_crc: u32 },
    /// The server is about to read part of a file in order to use it.
    Reading { file: &'a FileName, part: Range<usize> },
    /// The server sent a frame to a peer.
    FrameSent { connection: ConnectionId, bytes: &'a Bytes, is_raft: bool },
    /// The server sent data to a client, or closed the connection if `bytes` is `None`.
    SentToClient { connection: ConnectionId, bytes: Option<&'a Bytes> },
    /// The server responded to an operator request.
    Operated { call: u64, answer: &'a OperatorAnswer },
    /// The effects of an iteration have been executed.
    IterationEnded,
    /// The process exited. A power failure is silent.
    ProcessEnded { is_silent: bool },
    /// A group was recovered from quorum loss, which skipped these revisions. `kept` is the last committed entry that
    /// it kept, and the last entry of any kind.
    Recovered { group: usize, skipped: Range<Revision>, kept: (u64, u64), accepts_state: bool },
}

/// Something that a server produced.
pub(crate) enum Output<'a> {
    /// The endpoint's state after an iteration, before its effects are executed. Only these groups may have changed.
    Iteration { groups: &'a [GroupId] },
    /// A Raft message that is about to be sent.
    Message { group: usize, message: &'a Message },
    /// An event for the application.
    HostEvent(&'a HostEvent),
    /// A batch that is about to be applied, and the wall time of the command before it.
    Batch { group: usize, batch: &'a Batch, before: WallTime },
    /// A command that was applied.
    Command(&'a Command<'a>),
    /// A check result that was applied without stopping the replica.
    CheckPassed { group: usize, entry: &'a Entry },
    /// A replica stopped applying after this revision, because it has diverged.
    Diverged { group: usize, revision: Revision, divergence: &'a Divergence },
    /// A report from an apply thread to its endpoint.
    Report { group: usize, report: &'a Report },
    /// The completion of a proposal, with its position in the log and its session key.
    Proposal { group: usize, tag: u64, logged: (&'a Entry, Revision, Option<SessionKey>), completion: &'a Completion },
    /// The completion of a read.
    Read { group: usize, tag: u64, completion: &'a Completion },
    /// The outcome of a request that the endpoint completed without the state machine.
    Outcome { group: usize, tag: u64, outcome: &'a Outcome },
}

/// Identifies the extension of type `T`.
pub(crate) struct Key<T>(PhantomData<T>);

impl<T> Key<T> {
    pub(crate) const fn new() -> Self {
        Self(PhantomData)
    }
}

/// The extensions of a world. A slot is empty while its extension is running.
#[derive(Default)]
pub(crate) struct Extensions(Vec<Option<Box<dyn Extension>>>);

impl Extensions {
    pub(crate) fn add(&mut self, extension: impl Extension) {
        self.0.push(Some(Box::new(extension)));
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &dyn Extension> {
        self.0.iter().filter_map(Option::as_deref)
    }

    /// Returns an extension that only some runs have.
    pub(crate) fn get<T: Extension>(&self, _: Key<T>) -> Option<&T> {
        self.iter().find_map(|extension| (extension as &dyn Any).downcast_ref())
    }

    pub(crate) fn get_mut<T: Extension>(&mut self, _: Key<T>) -> Option<&mut T> {
        self.0.iter_mut().find_map(|slot| (slot.as_deref_mut()? as &mut dyn Any).downcast_mut())
    }
}

impl<T: Extension> Index<Key<T>> for Extensions {
    type Output = T;

    fn index(&self, key: Key<T>) -> &T {
        self.get(key).expect("the extension was added and is not running")
    }
}

impl<T: Extension> IndexMut<Key<T>> for Extensions {
    fn index_mut(&mut self, key: Key<T>) -> &mut T {
        self.get_mut(key).expect("the extension was added and is not running")
    }
}

impl World {
    /// Calls every extension that is not already running.
    pub(crate) fn each_extension(&mut self, call: &mut dyn FnMut(&mut dyn Extension, &mut Self)) {
        for at in 0..self.extensions.0.len() {
            if let Some(mut extension) = self.extensions.0[at].take() {
                call(&mut *extension, self);
                self.extensions.0[at] = Some(extension);
            }
        }
    }

    /// Calls the extensions until one returns a result.
    pub(crate) fn first_extension<R>(
        &mut self,
        mut call: impl FnMut(&mut dyn Extension, &mut Self) -> Option<R>,
    ) -> Option<R> {
        let mut result = None;
        self.each_extension(&mut |extension, world| result = result.take().or_else(|| call(extension, world)));
        result
    }

    /// Calls one extension, which is taken out of the world meanwhile.
    pub(crate) fn with_extension<T: Extension, R>(
        &mut self,
        _: Key<T>,
        mut call: impl FnMut(&mut T, &mut Self) -> R,
    ) -> R {
        self.first_extension(|extension, world| Some(call((extension as &mut dyn Any).downcast_mut()?, world)))
            .expect("the extension was added and is not running")
    }

    pub(crate) fn notify(&mut self, server: usize, notice: &Notice<'_>) {
        self.each_extension(&mut |extension, world| extension.notify(world, server, notice));
    }

    pub(crate) fn check(&mut self, server: usize, output: &Output<'_>) -> Checked {
        self.first_extension(|extension, world| extension.check(world, server, output).err()).map_or(Ok(()), Err)
    }

    /// Returns whether an extension expected this rejection.
    pub(crate) fn handle_rejection(&mut self, server: usize, rejection: Rejection<'_>) -> bool {
        self.first_extension(|extension, world| extension.handle_rejection(world, server, rejection).then_some(()))
            .is_some()
    }
}
