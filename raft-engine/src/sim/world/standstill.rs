//! The hosts of one server stand still for some seconds, while the group continues to write. The log can fill every disk. When
//! the hosts go on, all servers must converge, without an operator and without more room, unless a disk is smaller than planned.

use std::time::Duration;

use super::super::exemptions::Exemption;
use super::super::trace::Kind;
use super::{Checked, Phase, Scheduled, World};
use crate::types::Time;

/// The time between two writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// How many commands are written at a time.
const WRITES: u32 = 8;
/// What snapshots of hosts and their copies may take besides, in bytes.
const ROOM_FOR_SNAPSHOTS: u64 = 700_000;

/// An operator looks at disks that are too small so long after the faults.
const OPERATOR_AFTER: Duration = Duration::from_secs(5);

/// The server whose hosts stand still.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Standstill {
    server: usize,
    /// When they go on.
    until: Time,
    /// The process is killed then, and finds its disk as it is.
    dies_at: Option<Time>,
}

impl World {
    /// All servers have converged. If this run has small disks, lets the hosts of a voter stand still. Returns whether it
    /// does.
    pub(super) fn stand_still(&mut self) -> bool {
        let Some(segments) = self.profile.attacks.small_disks.take() else { return false };
        let Some((_, voters)) = self.leader_and_voters() else { return false };
        let server = voters[self.attack_rng.usize(..voters.len())];
        let now = self.queue.now();
        let until = now + Duration::from_millis(self.attack_rng.u64(1_000..8_000));
        let dies_at = now + Duration::from_millis(self.attack_rng.u64(..8_000));
        let settings = self.profile.server_settings();
        // What an operator must plan for the log. Snapshots without files are so short that they get less.
        let least_bytes = if self.profile.has_files { 2 * (settings.log_bytes + settings.segment_bytes) } else { 0 };
        let room_bytes = least_bytes.max(segments * settings.segment_bytes + ROOM_FOR_SNAPSHOTS);
        self.note(server, Kind::Standstill, [room_bytes]);
        self.coverage.standstills += 1;
        self.network.profile.slow_permille = 0;
        // Hosts that are far behind would be ambushed again and again.
        self.profile.attacks.ambushes = 0;
        // Requests that wait for room would all come at once when there is a little.
        self.profile.attacks.deadline = None;
        self.servers.iter_mut().for_each(|server| server.disk.set_room(Some(room_bytes)));
        self.servers[server].hosts_stand_until = until;
        let dies_at = self.attack_rng.bool().then_some(dies_at);
        self.phase = Phase::StandingStill(Standstill { server, until, dies_at });
        self.queue.after(WRITE_INTERVAL, Scheduled::CheckConvergence);
        true
    }

    /// On a disk that is smaller than planned, the last segment may leave too little for a snapshot or a manifest. Only an
    /// operator can help then.
    pub(super) fn enlarge_exhausted_disks(&mut self, passed: Duration) {
        if passed < OPERATOR_AFTER {
            return;
        }
        let settings = self.profile.server_settings();
        let is_exhausted = |(capacity, free)| {
            capacity < 2 * (settings.log_bytes + settings.segment_bytes) && free < settings.segment_bytes
        };
        for server in self.servers.iter_mut().filter(|server| server.disk.room().is_some_and(is_exhausted)) {
            self.exemptions.grant(Exemption::SmallDisk, true);
            server.disk.set_room(Some(settings.segment_bytes));
        }
    }

    /// The group continues to write until the hosts go on.
    pub(super) fn check_standstill(&mut self, mut standstill: Standstill) -> Checked {
        let now = self.queue.now();
        self.queue.after(WRITE_INTERVAL, Scheduled::CheckConvergence);
        if standstill.dies_at.take_if(|at| *at <= now).is_some() {
            self.kill(standstill.server);
        }
        if now >= standstill.until {
            let drivers = self.servers.iter().filter_map(|server| Some(&server.process.as_ref()?.driver));
            self.coverage.disks_filled += drivers.filter(|driver| !driver.has_room_on_disk()).count() as u64;
            let process = self.servers[standstill.server].process.as_ref();
            let is_refused = process.is_some_and(|process| !process.driver.has_room(super::group_id(0)));
            self.coverage.backlogs_refused += u64::from(is_refused);
            self.expect_convergence();
            return Ok(());
        }
        self.phase = Phase::StandingStill(standstill);
        let Some(leader) = self.leader(0) else { return Ok(()) };
        // When a disk turns out to be full, the rest of a segment must take what waits for the disk. As with the default
        // settings, that is the greater part of a segment.
        let process = self.servers[leader].process.as_ref();
        let waiting_bytes =
            process.and_then(|process| Some(process.driver.observe(super::group_id(0))?.uncommitted_bytes));
        if waiting_bytes.is_none_or(|bytes| bytes as u64 > self.profile.settings.segment_bytes / 16) {
            return Ok(());
        }
        (0..WRITES).try_for_each(|_| self.propose(leader, 0, 1))
    }
}
