//! The events that the simulator can schedule.

use raft_proto::types::DiskWorkId;

use super::{Checked, World};
use crate::network::{Place, StreamEvent};

/// A scheduled event. An event that identifies a process by server and epoch is dropped if that process has exited.
pub(crate) enum Scheduled {
    /// An event inside a process. It is postponed while the process is paused.
    InProcess { server: usize, epoch: u32, due: Due },
    /// A connection attempt reaches its target.
    DialArrives { from: Place, to: usize },
    /// A connection attempt fails.
    DialFails { from: Place, is_refused: bool },
    /// A network stream event.
    Stream(StreamEvent),

    /// The server's process is started, if it is not running.
    Start { server: usize, epoch: u32 },

    /// An operator restarts a server that stopped.
    Restart { server: usize, epoch: u32 },
    /// An action of a client, an operator or a checker.
    Action(Action),
    /// An action that is dropped once fault injection has ended.
    Fault(Action),
}

type Action = Box<dyn FnOnce(&mut World) -> Checked>;

impl Scheduled {
    pub(crate) fn action<R: IntoChecked>(run: impl FnOnce(&mut World) -> R + 'static) -> Self {
        Self::Action(Box::new(|world| run(world).into_checked()))
    }

    pub(crate) fn fault<R: IntoChecked>(run: impl FnOnce(&mut World) -> R + 'static) -> Self {
        Self::Fault(Box::new(|world| run(world).into_checked()))
    }
}

/// What an action returns: the result of its checks, or nothing if it does not have any.
pub(crate) trait IntoChecked {
    fn into_checked(self) -> Checked;
}

impl IntoChecked for () {
    fn into_checked(self) -> Checked {
        Ok(())
    }
}

impl IntoChecked for Checked {
    fn into_checked(self) -> Checked {
        self
    }
}

/// A scheduled event inside a process.
#[derive(Debug)]
pub(crate) enum Due {
    /// The endpoint's deadline may have passed.
    Wake,
    /// An iteration that was batching events finishes.
    EndIteration,
    /// The oldest log write completes.
    DiskLog,
    /// The oldest disk job executes its next step.
    DiskStep,
    /// A read completes.
    DiskRead(DiskWorkId),
    /// The operating system has accepted outgoing data.
    Sent,
    /// A group's apply thread runs its next work item.
    Host { group: usize },
    /// The application starts a group.
    StartGroup { group: usize },
}

impl From<StreamEvent> for Scheduled {
    fn from(event: StreamEvent) -> Self {
        Self::Stream(event)
    }
}
