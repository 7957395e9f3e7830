//! The future events of a world.

use raft_proto::types::DiskWorkId;

use crate::faults::moments::{Ambush, Mistake};
use crate::network::{Masks, Place, StreamEvent};

/// A future event. It names a process by its server and epoch, and is dropped if that process has ended.
#[derive(Debug)]
pub(crate) enum Scheduled {
    /// The endpoint's deadline may have come.
    Wake { server: usize, epoch: u32 },
    /// An iteration that gathered events ends.
    EndIteration { server: usize, epoch: u32 },
    /// The oldest log write completes.
    DiskLog { server: usize, epoch: u32 },
    /// The oldest job does its next step.
    DiskStep { server: usize, epoch: u32 },
    /// A read completes.
    DiskRead { server: usize, epoch: u32, id: DiskWorkId },
    /// A dial reaches its server.
    DialArrives { from: Place, to: usize },
    /// A dial fails.
    DialFails { from: Place, is_refused: bool },
    /// Something happens to a stream.
    Stream(StreamEvent),
    /// The system has taken what was sent.
    Sent { server: usize, epoch: u32 },
    /// The apply thread has a turn.
    Host { server: usize, epoch: u32, group: usize },
    /// The host starts a group.
    StartGroup { server: usize, epoch: u32, group: usize },
    /// The server's process is started, if it is not running.
    Start { server: usize, epoch: u32 },
    /// The power of one server goes, running or not.
    PowerCut { server: usize },
    /// An operator restarts a server that stopped.
    Restart { server: usize, epoch: u32 },
    /// The disk has its usual speed again, and room.
    DiskHeals { server: usize },
    /// Small disks begin to fill.
    FillDisks,
    /// The network heals.
    Heal,
    /// A client sends a request.
    Request,
    /// The operator sends a request.
    Operate,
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

impl From<StreamEvent> for Scheduled {
    fn from(event: StreamEvent) -> Self {
        Self::Stream(event)
    }
}
