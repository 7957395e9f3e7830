//! Makes a failing run smaller. It leaves out one thing after another, as long as the same rule still breaks, and no
//! later than before. The result is a shorter trace, and the list of what the failure does not need.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::profile::Profile;
use crate::faults::moments::Clocks;
use crate::faults::schedule::Fault;
use crate::network::NetworkProfile;

/// One thing that a run leaves out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reduction {
    /// Faults of one kind.
    Fault(Fault),
    /// Messages that are lost, doubled, late or cut in pieces.
    Network,
    /// All groups but the first.
    Groups,
    /// Operators. Members do not change then.
    Operators,
    /// Consistency checks, and corrupted states.
    Digests,
    /// The timers of state machines.
    Timers,
    /// Groups that are stopped or deleted, and settings that change.
    Administration,
    /// Bits that flip on disks.
    FlippedBits,
    /// Iterations that gather events.
    Gathering,
    /// Clocks of different rates.
    Drift,
    /// Partitions of known shapes.
    Shapes,
    /// Faults at chosen moments.
    Ambushes,
    /// The loss of a quorum for good.
    QuorumLoss,
    /// The partition that is left when faults have ended.
    Stall,
    /// The operator's mistake when faults have ended.
    Mistake,
    /// The server that is left behind when faults have ended.
    Laggard,
    /// The slow links at the end.
    SlowLinks,
    /// The small disks, and what fills them.
    SmallDisks,
    /// Reads by lease at the server that has believed longest that it leads.
    LeaseReads,
    /// Clients that break the rules of their sessions.
    CarelessClients,
    /// The confused member, and unknown peers.
    Intruders,
    /// The change of limits when faults have ended.
    Limits,
    /// Commands at which the state machine fails.
    FailingCommands,
    /// Clients that are no members.
    RemoteClients,
    /// Requests that servers try again.
    Deadlines,
    /// Named servers that lose their volumes. The run has servers with fixed ids, and other attacks instead.
    LostVolumes,
    /// Faults later than this many milliseconds.
    After(u64),
}

/// All reductions but the end of faults, with their names, in the order in which they are tried.
const NAMES: &[(Reduction, &str)] = &[
    (Reduction::Groups, "groups"),
    (Reduction::Operators, "operators"),
    (Reduction::Digests, "digests"),
    (Reduction::Timers, "timers"),
    (Reduction::Administration, "administration"),
    (Reduction::Network, "network"),
    // The attacks. Without them, only random faults are left.
    (Reduction::FlippedBits, "flipped-bits"),
    (Reduction::Drift, "drift"),
    (Reduction::Shapes, "shapes"),
    (Reduction::Ambushes, "ambushes"),
    (Reduction::QuorumLoss, "quorum-loss"),
    (Reduction::Stall, "stall"),
    (Reduction::Mistake, "mistake"),
    (Reduction::Laggard, "laggard"),
    (Reduction::SlowLinks, "slow-links"),
    (Reduction::SmallDisks, "small-disks"),
    (Reduction::LeaseReads, "lease-reads"),
    (Reduction::CarelessClients, "careless-clients"),
    (Reduction::Intruders, "intruders"),
    (Reduction::Limits, "limits"),
    (Reduction::FailingCommands, "failing-commands"),
    (Reduction::RemoteClients, "remote-clients"),
    (Reduction::Deadlines, "deadlines"),
    (Reduction::LostVolumes, "lost-volumes"),
    (Reduction::Fault(Fault::Kill), "kill"),
    (Reduction::Fault(Fault::PowerCut), "power-cut"),
    (Reduction::Fault(Fault::KillThenPowerCut), "kill-then-power-cut"),
    (Reduction::Fault(Fault::Close), "close"),
    (Reduction::Fault(Fault::Pause), "pause"),
    (Reduction::Fault(Fault::Partition), "partition"),
    (Reduction::Fault(Fault::BreakStream), "break-stream"),
    (Reduction::Fault(Fault::SlowDisk), "slow-disk"),
    (Reduction::Fault(Fault::FailWrite), "fail-write"),
    (Reduction::Fault(Fault::FailSync), "fail-sync"),
    (Reduction::Fault(Fault::FullDisk), "full-disk"),
    (Reduction::Fault(Fault::Wipe), "wipe"),
    (Reduction::Fault(Fault::AllDown), "all-down"),
    (Reduction::Fault(Fault::NoDescriptors), "no-descriptors"),
    (Reduction::Gathering, "gathering"),
];

/// The earliest end of faults to try, in milliseconds. Groups have bootstrapped by then.
const EARLIEST_END: u64 = 500;

impl Reduction {
    /// Changes a profile so that the run leaves this out.
    pub(crate) fn apply(self, profile: &mut Profile) {
        match self {
            Self::Fault(fault) => _ = profile.weights.remove(&fault),
            Self::Network => {
                profile.network = NetworkProfile { latency: profile.network.latency, ..Default::default() }
            }
            Self::Groups => profile.groups = 1,
            Self::Operators => profile.operator_interval = None,
            Self::Timers => profile.has_timers = false,
            Self::Administration => profile.administration_interval = None,
            Self::Drift => profile.attacks.clocks = Clocks::Alike,
            Self::Shapes => profile.attacks.shape_interval = None,
            Self::Ambushes => profile.attacks.ambushes = 0,
            Self::QuorumLoss => profile.attacks.quorum_loss_at = None,
            Self::Stall => profile.attacks.stall = None,
            Self::Mistake => profile.attacks.mistake = None,
            Self::Laggard => profile.attacks.snapshot_rate = None,
            Self::SlowLinks => profile.attacks.link_rate = None,
            Self::SmallDisks => profile.attacks.small_disks = None,
            Self::LeaseReads => profile.attacks.lease_interval = None,
            Self::CarelessClients => profile.attacks.careless_clients = false,
            Self::Intruders => profile.attacks.intrusion_interval = None,
            Self::Limits => profile.attacks.changed_limits = false,
            Self::FailingCommands => profile.attacks.failing_commands = None,
            // The world draws them, apart from the profile.
            Self::RemoteClients => {}
            Self::Deadlines => profile.attacks.deadline = None,
            Self::LostVolumes => profile.attacks.volume_interval = None,
            Self::Digests => (profile.digest_interval, profile.corrupt_at) = (None, None),
            Self::FlippedBits => (profile.flipped_bits, profile.damaged_reads) = (0, 0),
            Self::Gathering => profile.gather_eighths = 0,
            Self::After(milliseconds) => {
                profile.faults_end = profile.faults_end.min(Duration::from_millis(milliseconds));
            }
        }
    }
}

impl fmt::Display for Reduction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::After(milliseconds) => write!(f, "after={milliseconds}"),
            _ => f.write_str(NAMES.iter().find(|(it, _)| it == self).expect("each has a name").1),
        }
    }
}

impl FromStr for Reduction {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let named = NAMES.iter().find(|(_, name)| *name == text).map(|&(reduction, _)| reduction);
        let after = text.strip_prefix("after=").and_then(|number| number.parse().ok()).map(Self::After);
        named.or(after).ok_or_else(|| format!("a run cannot leave out `{text}`: there is no such thing"))
    }
}

/// The rule that a failure names. The rest of the text differs from run to run.
fn rule_of(what: &str) -> &str {
    match what.strip_prefix("violated: ") {
        Some(rest) => rest.split(": ").next().unwrap_or(rest),
        None => what.lines().next().unwrap_or(what),
    }
}

/// Finds what a failure does not need. `run` runs the seed with these reductions, and returns how it failed, if it did,
/// and after how many steps. `what` and `steps` are those of the whole run.
pub(crate) fn shrink(
    what: &str,
    steps: u64,
    mut run: impl FnMut(&[Reduction]) -> Option<(String, u64)>,
) -> Vec<Reduction> {
    let mut kept: Vec<Reduction> = Vec::new();
    let mut fewest = steps;
    let mut is_smaller = |reductions: &[Reduction]| {
        let same = run(reductions).filter(|(other, _)| rule_of(other) == rule_of(what));
        let steps = same.map(|(_, steps)| steps).filter(|steps| *steps <= fewest);
        fewest = steps.unwrap_or(fewest);
        steps.is_some()
    };
    for &(candidate, _) in NAMES {
        let with = [&kept[..], &[candidate]].concat();
        if is_smaller(&with) {
            kept = with;
        }
    }
    // Search for the earliest end of faults, by halves.
    let (mut fails_at, mut holds_at) = (16_000, EARLIEST_END);
    while fails_at - holds_at > 100 {
        let middle = (fails_at + holds_at) / 2;
        let with = [&kept[..], &[Reduction::After(middle)]].concat();
        match is_smaller(&with) {
            true => fails_at = middle,
            false => holds_at = middle,
        }
    }
    if fails_at < 16_000 {
        kept.push(Reduction::After(fails_at));
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_smaller_run_keeps_only_what_the_failure_needs() {
        // The failure needs kills, network faults, and faults for three seconds. Without kills, the run breaks another
        // rule.
        let kill = Reduction::Fault(Fault::Kill);
        let run = |reductions: &[Reduction]| {
            let is_without = |what| reductions.contains(&what);
            let ends = reductions.iter().find_map(|reduction| match reduction {
                Reduction::After(milliseconds) => Some(*milliseconds),
                _ => None,
            });
            if is_without(Reduction::Network) || ends.is_some_and(|end| end < 3_000) {
                return None;
            }
            let rule = if is_without(kill) { "another" } else { "one leader a term" };
            Some((format!("violated: {rule}: {reductions:?}"), 1))
        };
        let kept = shrink("violated: one leader a term: servers 1 and 2", 1, run);
        assert!(!kept.contains(&kill) && !kept.contains(&Reduction::Network));
        assert!(kept.contains(&Reduction::Groups) && kept.contains(&Reduction::Fault(Fault::Partition)));
        assert!(matches!(kept.last(), Some(Reduction::After(3_000..=3_100))));
    }

    #[test]
    fn a_run_that_fails_later_is_not_smaller() {
        let run = |reductions: &[Reduction]| Some(("violated: a rule: x".to_owned(), 100 + reductions.len() as u64));
        assert_eq!(shrink("violated: a rule: y", 100, run), []);
    }

    #[test]
    fn every_reduction_can_be_printed_and_parsed() {
        for reduction in NAMES.iter().map(|&(reduction, _)| reduction).chain([Reduction::After(1_234)]) {
            assert_eq!(reduction.to_string().parse(), Ok(reduction));
        }
        assert!("everything".parse::<Reduction>().is_err());
    }

    #[test]
    fn a_run_without_every_fault_has_none() {
        let mut profile = Profile::new(&mut crate::random::Rng::with_seed(3));
        let faults = NAMES.iter().filter(|(reduction, _)| matches!(reduction, Reduction::Fault(_)));
        faults.for_each(|(reduction, _)| reduction.apply(&mut profile));
        assert!(crate::faults::schedule::draw(&profile, &mut crate::random::Rng::with_seed(4)).is_none());
    }
}
