//! The future events of a world.

use raft_proto::types::DiskWorkId;

use crate::faults::moments::{Ambush, Mistake};
use crate::network::{Masks, Place, StreamEvent};

/// A future event. It names a process by its server and epoch, and is dropped if that process has ended.
#[derive(Debug)]
pub(crate) enum Scheduled {
    /// Something is due in a process. It waits while the process is paused.
    InProcess { server: usize, epoch: u32, due: Due },
    /// A dial reaches its server.
    DialArrives { from: Place, to: usize },
    /// A dial fails.
    DialFails { from: Place, is_refused: bool },
    /// Something happens to a stream.
    Stream(StreamEvent),
    /// Something happens to a client that is no member.
    Remote(super::remote::Due),
    /// The server's process is started, if it is not running.
    Start { server: usize, epoch: u32 },
    /// The power of one server goes, running or not.
    PowerCut { server: usize },
    /// An operator restarts a server that stopped.
    Restart { server: usize, epoch: u32 },
    /// The disk has its usual speed and capacity again.
    DiskHeals { server: usize },
    /// Small disks begin to fill.
    FillDisks,
    /// The network heals.
    Heal,
    /// A client sends a request.
    Request,
    /// The operator sends a request.
    Operate,
    /// A group is stopped or deleted, or settings change.
    Administer,
    /// A server is restarted with another program.
    ChangeProgram,
    /// A server has refused to start with its program, and gets the newest one.
    StartNewest { server: usize },
    /// A client with a session sends a request.
    SessionRequest,
    /// The operator compares the replicas.
    CheckConsistency,
    /// The state of a replica is corrupted.
    Corrupt,
    /// A fault comes.
    Fault,
    /// A fault at a chosen moment.
    Ambush { server: usize, epoch: u32, group: usize, ambush: Ambush },
    /// A partition of a known shape comes.
    Shape,
    /// The partition takes its second shape.
    Reshape { masks: Masks },
    /// The operator makes a mistake.
    Mistake { mistake: Mistake, living: usize, dead: usize },
    /// A read by lease at the server that has believed longest that it leads.
    ProbeLease,
    /// A majority is lost for good.
    QuorumLoss,
    /// The confused member sends a message, or an unknown peer comes.
    Intrude,
    /// A named server loses its volume, or gets an earlier one back.
    LoseVolume,
    /// The disk of a running server may be damaged.
    Damage,
    /// Faults end.
    FaultsEnd,
    /// Checks whether all servers have converged.
    CheckConvergence,
}

impl Scheduled {
    /// Whether it is dropped once the faults have ended. That end heals all disks.
    pub(crate) fn ends_with_faults(&self) -> bool {
        matches!(
            self,
            Self::DiskHeals { .. }
                | Self::FillDisks
                | Self::Operate
                | Self::Administer
                | Self::CheckConsistency
                | Self::Corrupt
                | Self::Fault
                | Self::Ambush { .. }
                | Self::Shape
                | Self::Reshape { .. }
                | Self::ProbeLease
                | Self::QuorumLoss
                | Self::Intrude
                | Self::LoseVolume
        )
    }
}

/// What can be due in a process.
#[derive(Debug)]
pub(crate) enum Due {
    /// The endpoint's deadline may have come.
    Wake,
    /// An iteration that gathered events ends.
    EndIteration,
    /// The oldest log write completes.
    DiskLog,
    /// The oldest job does its next step.
    DiskStep,
    /// A read completes.
    DiskRead(DiskWorkId),
    /// The system has taken what was sent.
    Sent,
    /// The apply thread of a group does its next piece of work.
    Host { group: usize },
    /// The host starts a group.
    StartGroup { group: usize },
}

impl From<StreamEvent> for Scheduled {
    fn from(event: StreamEvent) -> Self {
        Self::Stream(event)
    }
}
