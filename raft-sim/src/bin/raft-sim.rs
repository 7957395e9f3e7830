//! Runs simulator seeds and reports the results.
//!
//! - `raft-sim --seeds N [--from S] [--threads T]` runs a range of seeds. The first few failures are shrunk by
//!   rerunning them without the features that the failure does not depend on.
//! - `raft-sim --seed X [--trace] [--without FEATURE,...]` runs one seed. `--trace` prints every step.
//!
//! Each seed picks a random subset of the features. In both forms, `--FEATURE` forces one on: for example,
//! `--witnesses --upgrades --many-groups`.

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use raft_sim::{Coverage, Exemption, Feature, Options, Pairs, Report, address, run, shrink};

/// The parsed command line.
struct Arguments {
    /// Options for the first seed.
    options: Options,
    count: u64,
    threads: u64,
    is_single: bool,
    shrinks: bool,
}

fn main() -> ExitCode {
    let arguments = match parse(std::env::args().skip(1)) {
        Ok(arguments) => arguments,
        Err(message) => {
            eprintln!("raft-sim: {message}");
            eprintln!("usage: raft-sim --seeds N [--from S] [--threads T] [--no-shrink]");
            eprintln!("       raft-sim --seed X [--trace] [--without FEATURE,...]");
            eprintln!("       both forms accept --FEATURE to force a feature on, such as --witnesses --upgrades");
            return ExitCode::from(2);
        }
    };

    if arguments.is_single {
        let Options { seed, forced, reductions, .. } = &arguments.options;
        let report = run(arguments.options.clone());
        println!("seed {seed}: {} steps, trace hash {:016x}", report.steps, report.trace_hash);
        if let Some(failure) = &report.failure {
            println!("{failure}");
            return ExitCode::FAILURE;
        }

        print!("{}", report.coverage);
        println!("features: {:?}", report.features);
        println!("exemptions: {:?}", report.exemptions);
        println!("to view this run, start `make lab` and open {}", address(*seed, forced, reductions));
        return ExitCode::SUCCESS;
    }

    many(&arguments)
}

fn parse(mut words: impl Iterator<Item = String>) -> Result<Arguments, String> {
    let mut arguments =
        Arguments { options: Options::default(), count: 200, threads: 1, is_single: false, shrinks: true };
    while let Some(word) = words.next() {
        if word == "--without" {
            let list = words.next().ok_or("--without requires a comma-separated list of features")?;
            arguments.options.reductions = list.split(',').map(str::parse).collect::<Result<_, _>>()?;
            continue;
        }

        let mut number = || {
            let text = words.next().ok_or_else(|| format!("{word} requires a number"))?;
            text.parse::<u64>().map_err(|error| format!("{word} {text}: {error}"))
        };
        match word.as_str() {
            "--seeds" => arguments.count = number()?,
            "--from" => arguments.options.seed = number()?,
            "--threads" => arguments.threads = number()?.max(1),
            "--seed" => {
                arguments.options.seed = number()?;
                arguments.is_single = true;
            }

            "--no-shrink" => arguments.shrinks = false,
            "--trace" => arguments.options.trace = true,
            other => {
                let name = other.strip_prefix("--").ok_or_else(|| format!("unknown argument {other}"))?;
                arguments.options.forced.push(name.parse()?);
            }
        }
    }

    arguments.options.check()?;
    Ok(arguments)
}

/// Runs seeds in parallel on worker threads. Each individual seed is single-threaded.
#[allow(clippy::disallowed_methods, reason = "measures throughput; the simulation never sees this clock")]
fn many(arguments: &Arguments) -> ExitCode {
    let begin = Instant::now();
    let first = arguments.options.seed;
    let end = first.saturating_add(arguments.count);
    let next = AtomicU64::new(first);
    let (reports, received) = mpsc::channel::<Report>();
    let (mut coverage, mut steps, mut done, mut failed) = (Coverage::default(), 0, 0_u64, Vec::new());
    let mut pairs = Pairs::default();
    let mut simulated = Duration::ZERO;
    let mut exempted = vec![Vec::new(); Exemption::ALL.len()];

    std::thread::scope(|scope| {
        for _ in 0..arguments.threads {
            let (reports, next) = (reports.clone(), &next);
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end || reports.send(run(Options { seed, ..arguments.options.clone() })).is_err() {
                        return;
                    }
                }
            });
        }
        drop(reports);

        for report in received {
            coverage.add(&report.coverage);
            pairs.add(report.features);
            for &exemption in &report.exemptions {
                exempted[exemption as usize].push(report.seed);
            }
            steps += report.steps;
            simulated += report.simulated;
            done += 1;

            if let Some(failure) = &report.failure {
                // Shrinking can take minutes, so the failure is reported first.
                println!("seed {} failed: {}", failure.seed, failure.what);
                if arguments.shrinks && failed.len() < 3 {
                    println!("{}\n", shrink(&report).as_ref().unwrap_or(failure));
                }
                failed.push(failure.seed);
            }
            if done.is_multiple_of(500) {
                let hours = simulated.as_secs_f64() / 3600.0;
                let failed = failed.len();
                println!("{done} seeds, {failed} failed, {:.0} steps/s, {hours:.1} h simulated", rate(steps, begin));
            }
        }
    });

    print!("{coverage}");
    for never in coverage.never() {
        println!("NEVER REACHED: {never}");
    }
    print_missing(&pairs);
    for (exemption, seeds) in Exemption::ALL.iter().zip(exempted) {
        let rare = if (1..=5).contains(&seeds.len()) { format!(": {seeds:?}") } else { String::new() };
        println!(
            "{:>10}  seeds with the exemption {exemption:?} (docs/{}){rare}",
            seeds.len(),
            exemption.documented().0
        );
    }

    let average = steps / done.max(1);
    let hours = simulated.as_secs_f64() / 3600.0;
    println!(
        "{done} seeds, {steps} steps ({average} per seed), {:.0} steps/s, {hours:.1} h simulated",
        rate(steps, begin)
    );

    if failed.is_empty() {
        return ExitCode::SUCCESS;
    }
    failed.sort_unstable();
    println!("{} failed: {failed:?}", failed.len());
    ExitCode::FAILURE
}

/// Lists the pairs of features that never ran together, separating those that cannot from those that could have.
fn print_missing(pairs: &Pairs) {
    for (label, is_conflict) in [("cannot be combined", true), ("NEVER TOGETHER", false)] {
        for &feature in Feature::ALL {
            let others = pairs.missing(feature).filter(|&other| feature.conflicts_with(other) == is_conflict);
            let names = Vec::from_iter(others.map(|other| other.to_string()));
            if !names.is_empty() {
                println!("{label}: {feature} with {}", names.join(", "));
            }
        }
    }
}

fn rate(steps: u64, begin: Instant) -> f64 {
    steps as f64 / begin.elapsed().as_secs_f64().max(1e-9)
}
