//! Unrelated files fill one voter's disk and remain there. The group must continue to serve requests.

use std::time::Duration;

use raft_proto::types::{Revision, Time};

use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::{Checked, World, requests};
use crate::faults::full_disks;
use crate::scenarios::{Progress, Scenario};

const GROUP: usize = 0;
/// The interval between requests while one disk stays full.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// How long to wait for the server to notice its full disk. A log that reuses its files may never notice.
const NOTICED_WITHIN: Duration = Duration::from_secs(2);
/// Time limit for a leader with free disk space to commit. It allows for a failed leadership transfer and an election.
const SERVES_WITHIN: Duration = Duration::from_secs(12);

/// The voter whose disk stays full.
#[derive(Default)]
pub(crate) struct FullVoter {
    server: usize,
    since: Time,
    /// The last acknowledged command at the time the server first ran out of space.
    noticed_at: Option<Revision>,
}

impl Scenario for FullVoter {
    /// Called after all servers have converged. If this run uses small disks, lifts their size limit, because later
    /// phases need more space. Then fills one voter's disk if the group can tolerate losing a voter.
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        if world.profile.attacks.small_disks.take().is_none() {
            return Ok(Progress::Skipped);
        }

        for server in 0..world.profile.servers {
            world.mount(server);
        }

        let Some((leader, voters)) = super::leader_and_voters(world).filter(|(_, voters)| voters.len() >= 3) else {
            return Ok(Progress::Skipped);
        };
        let server = if world.attack_rng.bool() { leader } else { voters[world.attack_rng.usize(..voters.len())] };
        world.network.profile.slow_permille = 0;
        full_disks::leave_capacity(world, server, 0);
        (self.server, self.since) = (server, world.queue.now());
        liveness::check_after(world, REQUEST_INTERVAL);
        Ok(Progress::Running)
    }

    /// Keeps sending requests until a leader with free disk space has committed more commands, then removes the
    /// unrelated files.
    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, REQUEST_INTERVAL);
        let has_capacity = |server: usize| world.endpoint(server).map(|it| it.has_capacity_on_disk());
        let (passed, acknowledged) = (world.queue.now().since(self.since), world.history.acknowledged(GROUP));
        if has_capacity(self.server) == Some(false) {
            self.noticed_at.get_or_insert(acknowledged);
        }

        let leader = world.leader(GROUP);
        let serves =
            leader.and_then(has_capacity) == Some(true) && self.noticed_at.is_some_and(|at| acknowledged > at + 100);
        if serves || (self.noticed_at.is_none() && passed > NOTICED_WITHIN) {
            world.coverage.full_voters += u64::from(serves);
            world.disk_heals(self.server);
            return Ok(Progress::Finished);
        }
        if passed > SERVES_WITHIN {
            let what =
                format!("server {} has had a full disk for {passed:?}, and the leader is {leader:?}", self.server);
            return Err(Violation::new("a group serves while the disk of one voter is full", what));
        }

        requests::request(world)?;
        Ok(Progress::Running)
    }
}
