//! Disks of the size that docs/guides/operations.md plans. While faults last, and clients and the operator go on, these disks fill:
//! with the log, because hosts stand still, or with other files. Afterwards the hosts go on and the other files are removed.
//! Then all servers must converge, without more capacity.
//!
//! At last, other files fill the disk of one voter and stay. The group must continue to serve.

use std::time::Duration;

use raft_proto::types::{Revision, Time};

use crate::checkers::violation::Violation;
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, Server, World};
use crate::exemptions::Exemption;
use crate::run::profile::SAFE_SEGMENT_BYTES;
use crate::run::trace::Kind;

const GROUP: usize = 0;
/// The time between two requests while one disk stays full.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// A log that reuses its files may never notice the full disk. It gets this time.
const NOTICED_WITHIN: Duration = Duration::from_secs(2);
/// A leader with capacity commits within this time. It may take a transfer of leadership that fails, and an election.
const SERVES_WITHIN: Duration = Duration::from_secs(12);

/// An operator looks at full disks so long after the faults.
const OPERATOR_AFTER: Duration = Duration::from_secs(3);

/// The voter whose disk stays full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct FullVoter {
    server: usize,
    since: Time,
    /// The last acknowledged command when the server first lacked capacity.
    noticed_at: Option<Revision>,
}

impl World {
    /// Gives a disk the size and the file system that it has in this run, without other files.
    pub(crate) fn mount(&mut self, server: usize) {
        let Server { disk, added_disk_bytes, .. } = &mut self.servers[server];
        let bytes = self.profile.planned_disk_bytes() + *added_disk_bytes;
        disk.capacity_bytes = self.profile.attacks.small_disks.map(|_| bytes);
        disk.copies_on_write = self.profile.attacks.small_disks.is_some_and(|disks| disks.copy_on_write);
    }

    /// Other files take all but so many bytes of a disk.
    pub(crate) fn leave_capacity(&mut self, server: usize, capacity_bytes: u64) {
        self.note(server, Kind::FullDisk, [capacity_bytes]);
        let disk = &mut self.servers[server].disk;
        disk.set_capacity(Some(capacity_bytes.min(disk.capacity().unwrap_or(u64::MAX))));
    }

    /// One disk or all of them begin to fill, and the next time is scheduled.
    pub(crate) fn fill_disks(&mut self) {
        let rng = &mut self.attack_rng;
        self.queue.after(Duration::from_millis(rng.u64(..5_000)), Scheduled::FillDisks);
        let (lasts, are_other_files) = (Duration::from_millis(rng.u64(500..8_000)), rng.bool());
        let one = rng.usize(..self.profile.servers);
        for server in if rng.u8(..3) == 0 { 0..self.profile.servers } else { one..one + 1 } {
            if are_other_files {
                let capacity_bytes = self.attack_rng.u64(..2 * self.profile.settings.segment_bytes);
                self.leave_capacity(server, capacity_bytes);
                self.queue.after(lasts, Scheduled::DiskHeals { server });
            } else {
                self.note(server, Kind::Standstill, [lasts.as_millis() as u64]);
                self.coverage.standstills += 1;
                let faults_end = Time(0) + self.profile.faults_end;
                self.servers[server].hosts_stand_until = faults_end.min(self.queue.now() + lasts);
            }
        }
    }

    /// The reserve of a log with short segments lasts for few writes. If it is used up, the operator frees space.
    pub(crate) fn enlarge_exhausted_disks(&mut self, passed: Duration) {
        if passed >= OPERATOR_AFTER {
            self.enlarge_exhausted_disks_now();
        }
    }

    /// The same at once: a recovery from the loss of a quorum asks for that.
    pub(crate) fn enlarge_exhausted_disks_now(&mut self) {
        let segment_bytes = self.profile.settings.segment_bytes;
        if segment_bytes >= SAFE_SEGMENT_BYTES {
            return;
        }
        for server in 0..self.profile.servers {
            let waits = self.endpoint(server).is_some_and(|endpoint| !endpoint.has_capacity_on_disk());
            let Server { disk, added_disk_bytes, .. } = &mut self.servers[server];
            let Some(free_bytes) = disk.capacity() else { continue };
            // A start overwrites the rest of the newest segment, which a long checkpoint makes longer than the setting.
            let newest = disk.names().into_iter().rfind(|file| file.0.starts_with("segment-"));
            let overwritten = newest.filter(|_| waits && disk.copies_on_write).and_then(|file| disk.content(&file));
            let needed_bytes = segment_bytes.max(overwritten.map_or(0, |content| content.len() as u64));
            if self.exemptions.grant(Exemption::ShortSegments, free_bytes < needed_bytes) {
                *added_disk_bytes += 2 * needed_bytes - free_bytes;
                disk.set_capacity(Some(2 * needed_bytes));
            }
        }
    }

    /// All servers have converged. If this run has small disks, that is over: what follows needs more capacity. If the group
    /// can do without a voter, fills the disk of one. Returns whether it does.
    pub(crate) fn fill_one_disk(&mut self) -> bool {
        if self.profile.attacks.small_disks.take().is_none() {
            return false;
        }
        (0..self.profile.servers).for_each(|server| self.mount(server));
        let Some((leader, voters)) = self.leader_and_voters().filter(|(_, voters)| voters.len() >= 3) else {
            return false;
        };
        let server = if self.attack_rng.bool() { leader } else { voters[self.attack_rng.usize(..voters.len())] };
        self.network.profile.slow_permille = 0;
        self.leave_capacity(server, 0);
        self.phase = Phase::FullVoter(FullVoter { server, since: self.queue.now(), noticed_at: None });
        self.queue.after(REQUEST_INTERVAL, Scheduled::CheckConvergence);
        true
    }

    /// Clients go on until a leader with capacity has committed more. Then the other files are removed.
    pub(crate) fn check_full_voter(&mut self, mut full: FullVoter) -> Checked {
        self.queue.after(REQUEST_INTERVAL, Scheduled::CheckConvergence);
        let has_capacity = |server: usize| self.endpoint(server).map(|it| it.has_capacity_on_disk());
        let (passed, acknowledged) = (self.queue.now().since(full.since), self.history.acknowledged(GROUP));
        if has_capacity(full.server) == Some(false) {
            full.noticed_at.get_or_insert(acknowledged);
        }
        let leader = self.leader(GROUP);
        let serves =
            leader.and_then(has_capacity) == Some(true) && full.noticed_at.is_some_and(|at| acknowledged > at + 100);
        if serves || (full.noticed_at.is_none() && passed > NOTICED_WITHIN) {
            self.coverage.full_voters += u64::from(serves);
            self.disk_heals(full.server);
            self.expect_convergence();
            return Ok(());
        }
        if passed > SERVES_WITHIN {
            let what = format!("the disk of server {} is full for {passed:?}, and {leader:?} leads", full.server);
            return Err(Violation::new("a group serves while the disk of one voter is full", what));
        }
        self.phase = Phase::FullVoter(full);
        self.request()
    }
}
