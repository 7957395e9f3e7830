//! Faults that random draws seldom produce: faults at chosen moments, and partitions that are known to stall other
//! systems. They are drawn from a random stream of their own, so that a run without them is otherwise the same.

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
    /// They differ by as much as leases allow: the fastest runs a tenth faster than the slowest.
    WithinBound,
    /// They differ by more than leases allow. Only a test uses this, to see stale reads.
    BeyondBound,
}

/// The rate of a correct clock. All rates have this unit.
pub(crate) const USUAL_RATE: u64 = 1024;

impl Clocks {
    /// Draws the rate of one server's clock, mostly the lowest or the highest allowed. Beyond the bound, the first
    /// server's clock is slow and all others are fast: its lease is long and their promises are short.
    pub(crate) fn draw(self, server: usize, rng: &mut Rng) -> u64 {
        let (slowest, fastest) = match self {
            Self::Alike => return USUAL_RATE,
            // A lease counts nine tenths of a promise: 0.9 / 973 is less than 1 / 1075.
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

/// A partition under which some servers still reach a majority, but no server, or almost none, reaches all others.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Shape {
    /// All servers reach one server and no other. A leader that is not that one loses its quorum (Ng, Petrov, Rashmi:
    /// Omni-Paxos, EuroSys 2023).
    Star,
    /// Each server reaches two neighbours. With three servers, this switch failure stopped an etcd cluster (Cloudflare,
    /// 2020).
    Chain,
}

impl Shape {
    /// The blocked links among the servers in this order. The first server of a star is the hub. Servers that are not
    /// in `order` reach only the hub, or the end of the chain.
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

/// A mistake of an operator while a minority of the voters is dead.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mistake {
    /// Removes a living voter instead of a dead one. The rest may have no majority.
    RemoveLiving,
    /// Demotes a living voter to a learner.
    DemoteLiving,
    /// Transfers leadership to a dead voter, with no deadline.
    TransferToDead,
}

/// A moment at which an ambush may come.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Moment {
    /// A leader appended the first entry of a change of members.
    ChangeBegun,
    /// A leader appended a joint configuration.
    Joint,
    /// A leader appended the configuration that ends a change, or that is the whole change.
    Target,
    /// One of these three is known to be committed.
    BegunCommitted,
    JointCommitted,
    TargetCommitted,
    /// A leader tells its successor to campaign.
    Transferring,
    /// A server begins to recover.
    Recovering,
    /// A host begins to write a snapshot.
    SnapshotBegun,
    /// Entries left the end of a log.
    Truncated,
}

/// A fault at a chosen moment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ambush {
    /// The server is cut off: the messages that it sends, those sent to it, or both do not arrive.
    CutOff { sends: bool, hears: bool, lasts: Duration },
    /// The process dies, or the power goes.
    Crash { is_power_cut: bool },
    /// The process is paused.
    Pause { lasts: Duration },
    /// The server is cut off, and its disk is slow meanwhile.
    CutOffSlowly { lasts: Duration },
    /// Its host takes a snapshot now.
    Snapshot,
}

/// The attacks of one seed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attacks {
    /// How the clocks run.
    pub(crate) clocks: Clocks,
    /// The mean time between two reads by lease at the server that has believed longest that it leads.
    pub(crate) lease_interval: Option<Duration>,
    /// The mean time between two partitions of a known shape.
    pub(crate) shape_interval: Option<Duration>,
    /// Of sixteen moments, how many bring an ambush.
    pub(crate) ambushes: u8,
    /// When a majority is lost for good.
    pub(crate) quorum_loss_at: Option<Duration>,
    /// A partition that stays when faults have ended and all servers have converged. It must not stall the group.
    pub(crate) stall: Option<Shape>,
    /// A mistake of the operator at the same point of the run, if no such partition stays.
    pub(crate) mistake: Option<Mistake>,
    /// When faults have ended and all servers have converged, one server is left behind. It must catch up by a snapshot
    /// that is sent at this many bytes a second.
    pub(crate) snapshot_rate: Option<u64>,
    /// After that, links carry this many bytes a second, and long commands are proposed.
    pub(crate) link_rate: Option<u64>,
    /// The disks are no larger than planned, and fill again and again.
    pub(crate) small_disks: Option<SmallDisks>,
    /// Clients with sessions abandon commands and propose them again, and use keys that clients must not use.
    pub(crate) careless_clients: bool,
    /// The mean time between two messages of a member with bad memory, or of unknown peers.
    pub(crate) intrusion_interval: Option<Duration>,
    /// The mean time between two losses of a volume, if the servers have names.
    pub(crate) volume_interval: Option<Duration>,
    /// When faults have ended and all servers have converged, they restart with other limits.
    pub(crate) changed_limits: bool,
    /// State machines fail at one in so many commands.
    pub(crate) failing_commands: Option<u64>,
    /// How long servers try requests of clients again. `None`: not at all.
    pub(crate) deadline: Option<Duration>,
}

/// Disks that fill.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SmallDisks {
    /// When they first begin to fill.
    pub(crate) first_at: Duration,
    /// Overwriting needs capacity, too.
    pub(crate) copy_on_write: bool,
}

impl Attacks {
    /// Draws the attacks of a seed.
    pub(crate) fn new(rng: &mut Rng, faults_end: Duration) -> Self {
        let part = |rng: &mut Rng, of: u8| rng.u8(..of) == 0;
        let until = u64::try_from(faults_end.as_millis()).unwrap_or(u64::MAX);
        // Drawn from a copy, so that the other draws of a seed stay the same.
        let mut mistakes = rng.clone().fork();
        let mistake = [Mistake::RemoveLiving, Mistake::DemoteLiving, Mistake::TransferToDead][mistakes.usize(..3)];
        Self {
            clocks: if part(rng, 2) { Clocks::WithinBound } else { Clocks::Alike },
            lease_interval: part(rng, 2).then(|| Duration::from_millis(rng.u64(2..30))),
            shape_interval: part(rng, 4).then(|| Duration::from_millis(rng.u64(400..3_000))),
            ambushes: if part(rng, 2) { rng.u8(1..12) } else { 0 },
            quorum_loss_at: part(rng, 2).then(|| Duration::from_millis(rng.u64(1_500..until.max(1_600)))),
            stall: part(rng, 4).then(|| if rng.bool() { Shape::Star } else { Shape::Chain }),
            mistake: part(&mut mistakes, 4).then_some(mistake),
            // Drawn from a copy, so that the other draws of a seed stay the same.
            careless_clients: part(&mut rng.clone().fork(), 2),
            ..Self::default()
        }
    }

    /// Draws the ambush of a moment, if there is one.
    pub(crate) fn ambush(&self, moment: Moment, rng: &mut Rng) -> Option<Ambush> {
        // A recovery is the most frequent moment. If each one crashed, no server would ever reach another moment.
        let is_seldom = moment == Moment::Recovering && rng.u8(..4) != 0;
        if self.ambushes == 0 || is_seldom || rng.u8(..16) >= self.ambushes {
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
