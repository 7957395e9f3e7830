//! The features that a run may include, and how a seed chooses among them.
//!
//! Every seed enables a random subset of the features (Groce et al.: Swarm Testing, ISSTA 2012). A run that omits a
//! feature exercises the others more deeply, and over many seeds, the features meet in every combination.

use std::fmt;
use std::str::FromStr;

use super::options::Options;
use super::shrink::Reduction;
use crate::random::Rng;

macro_rules! features {
    ($($(#[doc = $what:literal])+ $feature:ident = $name:literal, $percent:literal;)*) => {
        /// Something that only some runs include.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Feature {
            $($(#[doc = $what])+ $feature,)*
        }

        impl Feature {
            /// All features, in the order in which they are chosen and applied to a profile.
            pub const ALL: &[Self] = &[$(Self::$feature,)*];

            fn name(self) -> &'static str {
                [$($name,)*][self as usize]
            }

            /// The probability that a seed picks the feature, in percent.
            fn percent(self) -> u8 {
                [$($percent,)*][self as usize]
            }
        }
    };
}

features! {
    /// 100 to 300 groups, most of them idle. These runs are rare because they are expensive.
    ManyGroups = "many-groups", 2;
    /// More than one group.
    Groups = "groups", 32;
    /// Round trips of 20 to 80 ms.
    LongLinks = "long-links", 10;
    /// Lost, duplicated, delayed and fragmented messages.
    Network = "network", 90;
    /// Servers that have names instead of fixed IDs.
    Names = "names", 20;
    /// Named servers that lose their volumes and are replaced automatically.
    LostVolumes = "lost-volumes", 18;
    /// Members without a state machine.
    Witnesses = "witnesses", 25;
    /// Restarts with older and newer software.
    Upgrades = "upgrades", 25;
    /// Forged messages from a faulty member, and unknown peers.
    Intruders = "intruders", 33;
    /// Membership changes and leadership transfers.
    Operators = "operators", 30;
    /// Permanent quorum loss.
    QuorumLoss = "quorum-loss", 20;
    /// Consistency checks and periodic snapshots.
    Digests = "digests", 35;
    /// A corrupted state, which a consistency check must detect.
    CorruptState = "corrupt-state", 15;
    /// Wiped data directories.
    Wipes = "wipes", 35;
    /// A server that starts with a different member list.
    OtherMembers = "other-members", 15;
    /// Leader leases.
    Leases = "leases", 15;
    /// Lease reads at the server that has considered itself leader the longest.
    LeaseReads = "lease-reads", 12;
    /// Clients with sessions.
    Sessions = "sessions", 50;
    /// Clients that violate the session protocol.
    CarelessClients = "careless-clients", 33;
    /// Clients that are not members.
    RemoteClients = "remote-clients", 50;
    /// Automatic request retries by servers.
    Deadlines = "deadlines", 33;
    /// State machine timers.
    Timers = "timers", 50;
    /// Snapshots with files.
    Files = "files", 33;
    /// Applications that keep their state on disk.
    DurableState = "durable-state", 25;
    /// Commands that make the state machine fail.
    FailingCommands = "failing-commands", 33;
    /// Stopping and deleting groups, and changing settings.
    Administration = "administration", 33;
    /// Groups that quiesce, wait for permits to campaign, and have their leaders balanced.
    Quiescence = "quiescence", 33;
    /// Returning leadership to a member with a higher priority.
    Priorities = "priorities", 50;
    /// Batching several events into one iteration.
    Gathering = "gathering", 83;
    /// Disk corruption that a starting server finds.
    FlippedBits = "flipped-bits", 33;
    /// Disk corruption while servers are running.
    Rot = "rot", 25;
    /// Small disks and the load that fills them.
    SmallDisks = "small-disks", 25;
    /// Clock drift.
    Drift = "drift", 50;
    /// Partitions of known shapes.
    Shapes = "shapes", 25;
    /// Faults at critical moments.
    Ambushes = "ambushes", 50;
    /// A low `slow_threshold`, so that random faults cause leaders to hand over.
    Impatience = "impatience", 33;
    /// After convergence, a member whose disk or state machine is slow or hangs.
    AilingMember = "ailing-member", 33;
    /// After convergence, a lasting partial partition.
    Stall = "stall", 25;
    /// After convergence, an operator mistake while a minority is down.
    Mistake = "mistake", 25;
    /// After convergence, a server that falls behind.
    Laggard = "laggard", 25;
    /// After convergence, large commands over slow links.
    SlowLinks = "slow-links", 25;
    /// After convergence, restarts with different limits.
    Limits = "limits", 33;
    /// After convergence, a minority whose disks, state machines or links stay slow.
    SlowMinority = "slow-minority", 33;
    /// After the run, the loss of all directories, and new groups for the same clients.
    NewGroups = "new-groups", 12;
    /// Backups during faults and after convergence, each of which is restored.
    Backups = "backups", 33;
    /// Retained history and, together with a quorum loss, point-in-time recovery.
    History = "history", 50;
    /// A group that starts from one member's existing data.
    Adoption = "adoption", 15;
    /// After convergence, clients that offer more commands than the group can apply.
    Overload = "overload", 8;
    /// State machines that run their commands on the leader, with random results.
    Evaluation = "evaluation", 35;
    /// Groups that move, and servers that discard a group and join it again.
    Moves = "moves", 20;
}

/// The features that cannot be combined. A seed that picks both keeps the one that comes first in [`Feature::ALL`].
const CONFLICTS: &[(Feature, &[Feature])] = {
    use Feature::*;
    &[
        // These scenarios follow a single group.
        (Groups, &[AilingMember, Stall, Mistake, Laggard, SlowLinks, Overload]),
        // Hundreds of groups do not fit in tiny logs, and the other features would make such a run too expensive.
        (ManyGroups, &[SmallDisks, Limits, Rot, NewGroups]),
        // Their rates and time limits assume a low latency.
        (LongLinks, &[LostVolumes, Laggard, SlowLinks]),
        // These are the mistakes that only fixed IDs allow.
        (Names, &[Wipes, OtherMembers]),
        // These assume that a server keeps its place.
        (LostVolumes, &[Intruders, Stall, Mistake, Laggard, SlowLinks, Limits]),
        // When the membership changes, no server with a fixed ID is safe to lose.
        (Operators, &[Wipes, OtherMembers]),
        // The survivor must be intact.
        (QuorumLoss, &[Rot]),
        // The group must be able to continue once the corrupted replica has stopped.
        (CorruptState, &[Wipes, OtherMembers, Stall]),
    ]
};

/// The features of runs that record calls. A state machine cannot observe the others, or would be stopped by them.
const FOR_A_STATE_MACHINE: &[Feature] = {
    use Feature::*;
    &[Network, Operators, Wipes, Leases, Sessions, Files, Quiescence, Priorities, Gathering]
};

/// The features that runs with unsupported clocks or links omit, so that only the expected rules are violated.
const NOT_BEYOND_BOUNDS: &[Feature] = {
    use Feature::*;
    &[
        ManyGroups,
        LongLinks,
        Names,
        LostVolumes,
        Witnesses,
        Upgrades,
        RemoteClients,
        SmallDisks,
        AilingMember,
        SlowMinority,
        Overload,
        Moves,
    ]
};

impl Feature {
    /// The feature that this one builds on, or else this one.
    fn prerequisite(self) -> Self {
        match self {
            Self::ManyGroups => Self::Groups,
            Self::LostVolumes => Self::Names,
            Self::QuorumLoss | Self::Moves => Self::Operators,
            Self::CorruptState => Self::Digests,
            Self::LeaseReads => Self::Leases,
            Self::CarelessClients => Self::Sessions,
            Self::Rot => Self::FlippedBits,
            Self::Overload => Self::RemoteClients,
            _ => self,
        }
    }

    fn with_prerequisite(self) -> Features {
        Features(1 << self as u32 | 1 << self.prerequisite() as u32)
    }

    /// Whether no run can include both features.
    pub fn conflicts_with(self, other: Self) -> bool {
        let both = Features(self.with_prerequisite().0 | other.with_prerequisite().0);
        CONFLICTS.iter().any(|(one, others)| both.has(*one) && others.iter().any(|&other| both.has(other)))
    }

    /// The random stream for this feature's parameters, which keeps them independent of all other features.
    pub(crate) fn rng(self, seed: u64) -> Rng {
        Rng::with_seed(seed ^ u64::from(crc32c::crc32c(self.name().as_bytes())) << 32).fork()
    }
}

impl fmt::Display for Feature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Feature {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.iter().copied().find(|feature| feature.name() == text).ok_or_else(|| {
            let names = Vec::from_iter(Self::ALL.iter().map(|feature| feature.name()));
            format!("unknown feature `{text}`: the features are {}", names.join(", "))
        })
    }
}

/// A set of features.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub struct Features(u64);

impl Features {
    /// Chooses the features of a run: the forced ones, and a random subset of those that are compatible with them.
    pub(crate) fn choose(options: &Options) -> Self {
        let is_allowed = |feature: &Feature| match options {
            Options { records_calls: true, .. } => FOR_A_STATE_MACHINE.contains(feature),
            _ => !(options.clocks_beyond_bound || options.links_beyond_bound) || !NOT_BEYOND_BOUNDS.contains(feature),
        };
        let is_picked = |feature: &Feature| feature.rng(options.seed).fork().u8(..100) < feature.percent();
        let picked = Feature::ALL.iter().copied().filter(is_picked);
        // A feature that this kind of run omits still contributes its prerequisite.
        let picked = picked.filter_map(|it| [it, it.prerequisite()].into_iter().find(is_allowed));

        let mut chosen = Self::default();
        for feature in options.forced.iter().copied().chain(picked) {
            if !chosen.iter().any(|other| feature.conflicts_with(other)) {
                chosen.0 |= feature.with_prerequisite().0;
            }
        }

        // Features are disabled last, so that disabling one never makes room for another.
        let is_disabled = |feature| options.reductions.contains(&Reduction::Feature(feature));
        chosen.filter(|feature| !feature.with_prerequisite().iter().any(is_disabled))
    }

    /// Whether the set contains a feature.
    pub fn has(self, feature: Feature) -> bool {
        self.0 >> feature as u32 & 1 == 1
    }

    /// The features, in the order of [`Feature::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Feature> {
        Feature::ALL.iter().copied().filter(move |&feature| self.has(feature))
    }

    pub(crate) fn filter(self, keep: impl Fn(Feature) -> bool) -> Self {
        Self(self.iter().filter(|&feature| keep(feature)).map(|feature| 1 << feature as u32).sum())
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(Feature::name)).join(","))
    }
}

/// Records which features have run together.
#[derive(Debug)]
pub struct Pairs([Features; Feature::ALL.len()]);

impl Default for Pairs {
    fn default() -> Self {
        Self([Features::default(); Feature::ALL.len()])
    }
}

impl Pairs {
    /// Adds the features of one run.
    pub fn add(&mut self, features: Features) {
        for feature in features.iter() {
            self.0[feature as usize].0 |= features.0;
        }
    }

    /// The features that have never run together with `feature`. Each pair is listed under its first feature only.
    pub fn missing(&self, feature: Feature) -> impl Iterator<Item = Feature> {
        let met = self.0[feature as usize];
        Feature::ALL[feature as usize + 1..].iter().copied().filter(move |&other| !met.has(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(seed: u64, forced: &[Feature]) -> Features {
        Features::choose(&Options { seed, forced: forced.to_vec(), ..Options::default() })
    }

    #[test]
    fn exactly_the_compatible_features_are_combined() {
        let mut pairs = Pairs::default();
        (0..10_000).for_each(|seed| pairs.add(chosen(seed, &[])));

        for (at, &feature) in Feature::ALL.iter().enumerate() {
            let conflicts = Feature::ALL[at + 1..].iter().copied().filter(|&other| feature.conflicts_with(other));
            assert_eq!(Vec::from_iter(pairs.missing(feature)), Vec::from_iter(conflicts), "{feature}");
        }
    }

    #[test]
    fn few_seeds_have_hundreds_of_groups() {
        let count = (0..5_000).filter(|&seed| chosen(seed, &[]).has(Feature::ManyGroups)).count();
        assert!((70..130).contains(&count), "{count}");
    }

    #[test]
    fn forced_features_combine() {
        let forced = [Feature::Witnesses, Feature::Upgrades, Feature::ManyGroups, Feature::Leases, Feature::Digests];
        for seed in 0..100 {
            assert!(forced.iter().all(|&feature| chosen(seed, &forced).has(feature)), "seed {seed}");
        }
    }

    #[test]
    fn disabling_a_feature_removes_only_it_and_what_builds_on_it() {
        for seed in 0..100 {
            let reductions = vec![Reduction::Feature(Feature::Operators)];
            let expected =
                chosen(seed, &[]).filter(|it| ![Feature::Operators, Feature::QuorumLoss, Feature::Moves].contains(&it));
            assert_eq!(Features::choose(&Options { seed, reductions, ..Options::default() }), expected);
        }
    }
}
