//! Faults that random injection rarely produces: faults timed to hit critical moments, and partitions known to stall
//! other systems. They use a separate random stream so that disabling them leaves the rest of a run unchanged.

use std::time::Duration;

use crate::network::{MAX_SERVERS, Masks};
use crate::random::Rng;

/// The length of the commands that are proposed over slow links, in bytes.
pub(crate) const LONG_COMMAND_BYTES: usize = 1 << 20;

/// How the rates of the servers' clocks differ.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Clocks {
    /// All run at the same rate.
    #[default]
    Alike,
    /// The rates differ by as much as leases allow: the fastest clock runs 10% faster than the slowest.
    WithinBound,
    /// The rates differ by more than leases allow. Used only by a test that provokes stale reads.
    BeyondBound,
}

/// The rate of a correct clock. All rates are relative to this value.
pub(crate) const NOMINAL_RATE: u64 = 1024;

impl Clocks {
    /// Picks the rate of a server's clock, usually the minimum or maximum allowed. With `BeyondBound`, the first
    /// server's clock is slow and all others are fast, which lengthens its lease and shortens their promises.
    pub(crate) fn draw(self, server: usize, rng: &mut Rng) -> u64 {
        let (slowest, fastest) = match self {
            Self::Alike => return NOMINAL_RATE,
            // A lease lasts 90% of a promise, and 0.9 / 973 is less than 1 / 1075.
            Self::WithinBound => (973, 1_075),
            Self::BeyondBound => return if server == 0 { 600 } else { 1_500 },
        };
        match rng.u8(..4) {
            0 => slowest,
            1 | 2 => fastest,
            _ => rng.u64(slowest..=fastest),
        }
    }
}

/// A partition topology in which some servers can still reach a majority, but few or none can reach all other servers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shape {
    /// Every server can reach only the hub. A leader other than the hub loses its quorum (Ng, Haridi, Carbone:
    /// Omni-Paxos, EuroSys 2023).
    Star,
    /// Each server can reach only its two neighbors. A switch failure of this kind stalled a three-server etcd cluster
    /// (Cloudflare, 2020).
    Chain,
}

impl Shape {
    /// The blocked links among the servers in this order. The first server of a star is the hub. Links to and from
    /// servers that are not in `order` stay open.
    pub(crate) fn masks(self, order: &[usize]) -> Masks {
        let mut masks = [0; MAX_SERVERS];
        let is_open = |one: usize, other: usize| match self {
            Self::Star => one == 0 || other == 0,
            Self::Chain => one.abs_diff(other) == 1,
        };
        for (at, &from) in order.iter().enumerate() {
            for (other, &to) in order.iter().enumerate() {
                if at != other && !is_open(at, other) {
                    masks[from] |= 1 << to;
                }
            }
        }
        masks
    }
}

/// An operator mistake made while a minority of the voters is down.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mistake {
    /// Removes a live voter instead of a dead one, which may leave the group without a majority.
    RemoveLiving,
    /// Demotes a live voter to a learner.
    DemoteLiving,
    /// Transfers leadership to a dead voter, with no deadline.
    TransferToDead,
}

/// A critical moment that may trigger an ambush.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// A leader appended the first entry of a membership change.
    ChangeBegun,
    /// A leader appended a joint configuration.
    Joint,
    /// A leader appended the final, or only, configuration of a change.
    Target,
    /// This variant and the next two indicate that the corresponding entry above is known to be committed.
    BegunCommitted,
    JointCommitted,
    TargetCommitted,
    /// A leader tells its successor to campaign.
    Transferring,
    /// A server begins to recover.
    Recovering,
    /// An application starts writing a snapshot.
    SnapshotBegun,
    /// Entries were truncated from the end of a log.
    Truncated,
}

/// A targeted fault, injected at a critical [`Moment`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ambush {
    /// The server is isolated: its outgoing messages, incoming messages, or both are blocked.
    CutOff { sends: bool, hears: bool, lasts: Duration },
    /// The process is killed, or the power fails.
    Crash { is_power_cut: bool },
    /// The process is paused.
    Pause { lasts: Duration },
    /// The server is isolated while its disk is slow.
    CutOffSlowly { lasts: Duration },
    /// The application takes a snapshot immediately.
    Snapshot,
}

/// The attacks of one seed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attacks {
    /// How the clock rates differ.
    pub(crate) clocks: Clocks,
    /// The mean interval between lease reads on the stalest server that considers itself leader.
    pub(crate) lease_interval: Option<Duration>,
    /// The mean interval between partitions with a known topology.
    pub(crate) shape_interval: Option<Duration>,
    /// The probability that a moment triggers an ambush, in sixteenths.
    pub(crate) ambushes: u8,
    /// When a majority is permanently lost.
    pub(crate) quorum_loss_at: Option<Duration>,
    /// A lasting partition created after the fault phase, once all servers have converged. It must not stall the group.
    pub(crate) stall: Option<Shape>,
    /// An operator mistake made at the same point in the run, if there is no such partition.
    pub(crate) mistake: Option<Mistake>,
    /// If set, one server is made to lag after convergence, and must catch up from a snapshot sent at this rate, in
    /// bytes per second.
    pub(crate) snapshot_rate: Option<u64>,
    /// If set, the links are then limited to this many bytes per second while large commands are proposed.
    pub(crate) link_rate: Option<u64>,
    /// The disks are no larger than the recommended size, and fill up repeatedly.
    pub(crate) small_disks: Option<SmallDisks>,
    /// Session clients abandon commands and propose them again, and use invalid keys.
    pub(crate) careless_clients: bool,
    /// The mean interval between messages from a member with faulty memory or from unknown peers.
    pub(crate) intrusion_interval: Option<Duration>,
    /// The mean interval between volume losses, in runs with named servers.
    pub(crate) volume_interval: Option<Duration>,
    /// After convergence, the servers restart with different limits.
    pub(crate) changed_limits: bool,
    /// State machines fail on one in this many commands.
    pub(crate) failing_commands: Option<u64>,
    /// How long servers retry client requests. `None` disables retries.
    pub(crate) deadline: Option<Duration>,
}

/// Parameters for disks that fill up.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallDisks {
    /// When they first begin to fill.
    pub(crate) first_at: Duration,
    /// Whether overwriting existing data also requires free space.
    pub(crate) copy_on_write: bool,
}

impl Attacks {
    /// Picks the ambush for a moment, if any.
    pub(crate) fn ambush(&self, moment: Moment, rng: &mut Rng) -> Option<Ambush> {
        // Recovery is the most frequent moment. If every recovery crashed, servers would never reach any other moment.
        let is_skipped = moment == Moment::Recovering && rng.u8(..4) != 0;
        if self.ambushes == 0 || is_skipped || rng.u8(..16) >= self.ambushes {
            return None;
        }

        let lasts = Duration::from_micros(rng.u64(50_000..1_500_000));
        let crash = Ambush::Crash { is_power_cut: rng.bool() };
        let cut_off = match rng.u8(..4) {
            0 => Ambush::CutOff { sends: false, hears: true, lasts },
            1 => Ambush::CutOff { sends: true, hears: false, lasts },
            _ => Ambush::CutOff { sends: false, hears: false, lasts },
        };

        Some(match (moment, rng.u8(..8)) {
            (Moment::Recovering, _) => crash,
            (Moment::Truncated, 0..3) => crash,
            (Moment::Truncated, _) => Ambush::Snapshot,
            (Moment::SnapshotBegun, 0..2) => crash,
            (Moment::SnapshotBegun, _) => Ambush::CutOffSlowly { lasts },
            (_, 0) => Ambush::Pause { lasts },
            (_, 1 | 2) => crash,
            _ => cut_off,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many servers each server reaches in both directions, itself included.
    fn reach(masks: &Masks, servers: usize) -> Vec<usize> {
        let is_open = |one: usize, other: usize| masks[one] >> other & 1 == 0 && masks[other] >> one & 1 == 0;
        (0..servers).map(|one| (0..servers).filter(|&other| is_open(one, other)).count()).collect()
    }

    #[test]
    fn only_the_hub_of_a_star_reaches_a_majority() {
        assert_eq!(reach(&Shape::Star.masks(&[2, 0, 1, 3, 4]), 5), [2, 2, 5, 2, 2]);
        assert_eq!(reach(&Shape::Star.masks(&[3, 0, 1, 2]), 4), [2, 2, 2, 4]);
    }

    #[test]
    fn all_but_the_ends_of_a_chain_of_five_reach_a_majority() {
        assert_eq!(reach(&Shape::Chain.masks(&[0, 1, 2, 3, 4]), 5), [2, 3, 3, 3, 2]);
        assert_eq!(reach(&Shape::Chain.masks(&[1, 0, 2]), 3), [3, 2, 2]);
    }

    #[test]
    fn clocks_within_the_bound_differ_by_less_than_a_tenth() {
        let mut rng = Rng::with_seed(1);
        let rates: Vec<u64> = (0..1_000).map(|_| Clocks::WithinBound.draw(0, &mut rng)).collect();
        let (slowest, fastest) = (rates.iter().min().unwrap(), rates.iter().max().unwrap());
        assert!(fastest * 9 < slowest * 10 && fastest * 10 > slowest * 11, "{slowest} to {fastest}");
    }
}
