//! Which peers a server hears, and which seem dead, for hosts that watch this. Other hosts pay nothing for it.

use std::task::Waker;
use std::time::Duration;

use raft_proto::endpoint::Endpoint;
use raft_proto::types::{ServerId, Time};

use crate::os::clock::Clock;

/// The list of heard peers is made anew after this time.
const HEARD_INTERVAL: Duration = Duration::from_millis(50);

/// What a server knows about the life of its peers. Both lists are in order of id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The peers that sent something within the last three election timeouts. A leader hears all living members of its group.
    /// Two followers send each other nothing.
    pub heard: Vec<ServerId>,
    /// The peers whose processes seem dead: no connection with them is left, and their systems refuse a new one. This is no
    /// proof, because a firewall can do the same to a living process.
    pub dead: Vec<ServerId>,
}

#[derive(Default)]
pub(crate) struct PeerWatch {
    pub(crate) status: PeerStatus,
    pub(crate) wakers: Vec<Waker>,
    /// When the list of heard peers is old.
    outdated_at: Time,
}

impl PeerWatch {
    /// The loop has ended an iteration.
    pub(crate) fn update(&mut self, endpoint: &Endpoint, clock: &Clock) {
        if self.wakers.is_empty() {
            return;
        }
        let now = clock.now();
        if now >= self.outdated_at {
            self.outdated_at = now + HEARD_INTERVAL;
            self.status.heard = endpoint.heard_peers(now);
        }
        if !endpoint.dead_peers().eq(self.status.dead.iter().copied()) {
            self.status.dead = endpoint.dead_peers().collect();
            self.wakers.iter().for_each(Waker::wake_by_ref);
        }
    }
}
