//! Runs one seed and reports the result.

use std::fmt;
use std::time::Duration;

use super::coverage::Coverage;
use super::options::Options;
use super::panics::catching;
use super::shrink::{self, Reduction};
use crate::calls::Calls;
use crate::checkers::violation::Violation;
use crate::cluster::World;
use crate::cluster::workload::Guest;
use crate::exemptions::Exemption;
use crate::run::features::{Feature, Features};
use crate::run::script;
use crate::scenarios::lineages;
use crate::workload::Workload;

/// Number of trailing trace lines printed for a failed run.
const TAIL_LINES: usize = 300;

/// The result of a seed.
#[derive(Clone, Debug)]
pub struct Report {
    /// The seed.
    pub seed: u64,
    /// How many steps the run took.
    pub steps: u64,
    /// How long the run took in virtual time.
    pub simulated: Duration,
    /// A hash of all steps. It is the same for every run of the seed.
    pub trace_hash: u64,
    /// The features that the run included, except for those whose scenario never took place.
    pub features: Features,
    /// How often rare events happened.
    pub coverage: Coverage,
    /// The known limitations that the run encountered.
    pub exemptions: Vec<Exemption>,
    /// The failure, if the run failed.
    pub failure: Option<Failure>,
}

/// Returns the URL at which the web page served by `make lab` replays a run.
pub fn address(seed: u64, forced: &[Feature], reductions: &[Reduction]) -> String {
    format!("http://localhost:8000/?seed={seed}{}{}", list("&with=", ",", forced), list("&without=", ",", reductions))
}

/// Joins `items` after a prefix. The result is empty if there are no items.
fn list(prefix: &str, separator: &str, items: &[impl ToString]) -> String {
    let names = Vec::from_iter(items.iter().map(ToString::to_string));
    if names.is_empty() { String::new() } else { format!("{prefix}{}", names.join(separator)) }
}

/// A seed that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed.
    pub seed: u64,
    /// The features that were forced.
    pub forced: Vec<Feature>,
    /// The features that were disabled.
    pub reductions: Vec<Reduction>,
    /// The profile of the run.
    pub options: String,
    /// The violated rule or the panic message.
    pub what: String,
    /// The last steps, one per line.
    pub tail: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.tail)?;
        writeln!(f, "options: {}", self.options)?;
        writeln!(f, "seed {} failed: {}", self.seed, self.what)?;
        writeln!(
            f,
            "to view this run, start `make lab` and open {}",
            address(self.seed, &self.forced, &self.reductions)
        )?;
        let (forced, without) = (list(" --", " --", &self.forced), list(" --without ", ",", &self.reductions));
        write!(f, "to reproduce with a full trace: raft-sim --seed {}{forced}{without} --trace", self.seed)
    }
}

/// Runs a seed. A failing seed is run a second time, to print its last steps.
pub fn run(options: Options) -> Report {
    let report = run_once(&options, 0);
    if report.failure.is_some() && !options.trace { run_once(&options, TAIL_LINES) } else { report }
}

/// Reruns a failing seed repeatedly, disabling one more feature each time. Returns the failure of the smallest run that
/// violates the same rule.
pub fn shrink(report: &Report) -> Option<Failure> {
    let failure = report.failure.as_ref()?;
    let original = Options {
        seed: report.seed,
        forced: failure.forced.clone(),
        reductions: failure.reductions.clone(),
        ..Options::default()
    };
    let reduced =
        |more: &[Reduction]| Options { reductions: [&original.reductions, more].concat(), ..original.clone() };

    let kept = shrink::shrink(&failure.what, report.steps, Features::choose(&original).iter(), |reductions| {
        let report = run_once(&reduced(reductions), 0);
        report.failure.map(|failure| (failure.what, report.steps))
    });
    run(reduced(&kept)).failure
}

/// Runs a single-group cluster and returns the state machine calls, for replay against an application's state machine.
///
/// # Errors
///
/// Fails if the run violates a rule, which indicates a bug in the engine or the simulator.
pub fn record(seed: u64) -> Result<Calls, Box<Failure>> {
    let options = Options { seed, records_calls: true, ..Options::default() };
    let mut world = script::world_of(&options, 0);
    let report = run_world(&options, &mut world, None);
    match report.failure {
        None => Ok(world.calls.take().unwrap_or_default()),
        Some(failure) => Err(Box::new(failure)),
    }
}

/// Runs a single-group cluster with a workload that proposes its own commands. Every second seed includes a quorum
/// loss.
pub fn run_workload(seed: u64, workload: &mut dyn Workload) -> Report {
    let options = Options { seed, records_calls: true, has_workload: true, ..Options::default() };
    run_world(&options, &mut script::world_of(&options, 0), Some(Guest::new(workload)))
}

fn run_once(options: &Options, keep: usize) -> Report {
    let mut world = script::world_of(options, keep);
    let mut report = run_world(options, &mut world, None);
    if let Some(mut sequel) = lineages::sequel(world, options, keep).filter(|_| report.failure.is_none()) {
        let Report { coverage, exemptions, failure, .. } = run_world(options, &mut sequel, None);
        report.coverage.add(&coverage);
        report.exemptions.retain(|exemption| !exemptions.contains(exemption));
        report.exemptions.extend(exemptions);
        report.failure = failure;
    }
    report
}

fn run_world(options: &Options, world: &mut World, guest: Option<Guest<'_>>) -> Report {
    let Options { seed, reductions, .. } = options;
    let seed = *seed;
    let what = match catching(|| script::run(world, guest)) {
        Ok(Ok(())) => None,
        Ok(Err(violation)) => Some(Violation::to_string(&violation)),
        Err(panic) => Some(panic),
    };

    let failure = what.map(|what| Failure {
        seed,
        forced: options.forced.clone(),
        reductions: reductions.to_vec(),
        options: format!("{:?}", world.profile),
        what,
        tail: world.trace.tail(),
    });

    let simulated = Duration::from_nanos(world.queue.now().0);
    Report {
        seed,
        steps: world.steps,
        simulated,
        trace_hash: world.trace.hash(),
        features: world.profile.features.filter(|feature| took_place(feature, &world.coverage)),
        coverage: world.coverage,
        exemptions: world.exemptions.used(),
        failure,
    }
}

/// Whether a feature had an effect. A scenario is skipped if the cluster is not suitable when its turn comes.
fn took_place(feature: Feature, coverage: &Coverage) -> bool {
    let count = match feature {
        Feature::QuorumLoss => coverage.quorum_losses,
        Feature::CorruptState => coverage.states_corrupted,
        Feature::AilingMember => coverage.ailing_members,
        Feature::Overload => coverage.overloads,
        Feature::Stall => coverage.stalls,
        Feature::Mistake => coverage.mistakes,
        Feature::Laggard => coverage.servers_left_behind,
        Feature::SlowLinks => coverage.slow_links,
        Feature::Limits => coverage.limits_lowered,
        Feature::SlowMinority => coverage.slow_minorities,
        _ => return true,
    };
    count > 0
}
