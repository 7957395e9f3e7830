//! What can be done to a cluster from outside. Faults, scenarios and interactive runs are built from these operations.

use std::time::Duration;

use raft_proto::memory_disk::Disk;

use crate::checkers::stops::ExpectedStop;
use crate::cluster::host::State;
use crate::cluster::{Server, World};
use crate::exemptions::Exemption;
use crate::network::{MAX_SERVERS, Masks};
use crate::run::trace::Kind;

impl World {
    pub(crate) fn pause(&mut self, server: usize, lasts: Duration) {
        self.coverage.pauses += 1;
        self.note(server, Kind::Pause, [u64::try_from(lasts.as_micros()).unwrap_or(u64::MAX)]);
        self.servers[server].paused_until = self.queue.now() + lasts;
    }

    /// Crashes a server now.
    pub(crate) fn crash(&mut self, server: usize, is_power_cut: bool) {
        if is_power_cut { self.power_cut(server) } else { self.kill(server) }
    }

    /// Kills a process without restarting it.
    pub(crate) fn stop_for_now(&mut self, server: usize) {
        self.kill(server);
        // Advancing the epoch cancels the scheduled restart.
        self.servers[server].epoch += 1;
    }

    /// Allows a server's current process to stop for this reason. Returns whether the server is running.
    pub(crate) fn expect_stop(&mut self, server: usize, group: Option<usize>, reason: &str) -> bool {
        let Some(process) = &mut self.servers[server].process else { return false };
        process.expected_stops.push(ExpectedStop { group, reason: reason.to_owned() });
        true
    }

    pub(crate) fn block(&mut self, masks: Masks) {
        self.note(None, Kind::Partition, masks.map(u64::from));
        self.network.block(masks, &mut self.queue, &mut self.rng);
    }

    pub(crate) fn heal(&mut self) {
        self.note(None, Kind::Heal, []);
        self.network.is_partition_lasting = false;
        self.network.block([0; MAX_SERVERS], &mut self.queue, &mut self.rng);
    }

    /// Resets a disk to the size and file system type for this run, without unrelated files.
    pub(crate) fn mount(&mut self, server: usize) {
        let Server { disk, added_disk_bytes, .. } = &mut self.servers[server];
        let bytes = self.profile.planned_disk_bytes() + *added_disk_bytes;
        disk.capacity_bytes = self.profile.attacks.small_disks.map(|_| bytes);
        disk.copies_on_write = self.profile.attacks.small_disks.is_some_and(|disks| disks.copy_on_write);
    }

    pub(crate) fn disk_heals(&mut self, server: usize) {
        self.note(server, Kind::CapacityAgain, []);
        let this = &mut self.servers[server];
        this.disk_slowdown = 1;
        this.disk.failing_opens = 0;
        self.mount(server);
    }

    /// Kills the process and leaves an empty directory for the next one.
    pub(crate) fn empty_directory(&mut self, server: usize) {
        self.note(server, Kind::Wipe, []);
        self.kill(server);
        let this = &mut self.servers[server];
        this.disk = Disk::default();
        this.corruptions.clear();
        this.was_killed = false;
        this.identity = None;
        this.saved.fill(State::default());
        this.synced_terms.fill(0);
        this.deleted.clear();
        this.unreported_recoveries.clear();
        self.profile.adopter.take_if(|adopter| *adopter == server);
        self.profile.may_refuse = true;
    }

    /// Empties a directory as a fault, so that the server can no longer participate in any bootstrapped group.
    pub(crate) fn lose_directory(&mut self, server: usize) {
        self.empty_directory(server);
        self.servers[server].was_wiped = true;
        for group in &mut self.states {
            group.wiped(server);
        }

        for group in &mut self.invariants {
            if self.exemptions.grant(Exemption::WipedFixedId, group.is_bootstrapped()) {
                self.coverage.wipes += 1;
            } else {
                self.coverage.wipes_while_bootstrapping += 1;
            }
            group.wiped(server);
        }
    }
}
