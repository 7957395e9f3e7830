//! Restarts servers with older and newer software, in any order and regardless of the group's current format and state
//! machine version. These rules must hold:
//!
//! - The format and version only increase to values that every member has supported at some point.
//! - No server holds a configuration with a format or version that its software does not support.
//! - A server is only considered outdated if some log contains a format or version that it does not support.
//! - A directory's manifest has at least the format of every snapshot in that directory.
//! - Once all servers run the newest software, both the format and the version are upgraded to match, and the group
//!   evaluates if its state machines do.
//!
//! If older software fails to start, the operator starts the newest software instead.

use std::time::Duration;

use raft_proto::endpoint::Abilities;
use raft_proto::offline::inspect_in;
use raft_proto::types::{FileName, Format, Version, VersionRange, Versions, phrases};

use crate::checkers::convergence::is_rejected_after_wipe;
use crate::checkers::invariants::at as server_at;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Arguments, Extension, Key, Output, Rejection};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, Phase, World};
use crate::exemptions::Exemption;
use crate::random::Rng;

/// A software release: the newest format that its library supports, and its state machine version.
type Program = (Format, Version);

const OLDEST: Program = (Format::FIRST, 0);
const NEWEST: Program = (Format::TRIAL, 3);

/// In runs with evaluation, the oldest software that supports it.
const EVALUATING: Program = (Format::THIRD, 2);

/// Describes a state machine that is compatible with every run.
pub(crate) const ALL_ABILITIES: Abilities =
    Abilities { versions: VersionRange { oldest: 0, newest: NEWEST.1 }, evaluates: true };

/// The oldest software that can run a group.
fn needed_for(versions: Versions) -> Program {
    newest_of((versions.format, versions.host), if versions.evaluates { EVALUATING } else { OLDEST })
}

fn newest_of(one: Program, other: Program) -> Program {
    (one.0.max(other.0), one.1.max(other.1))
}

pub(crate) const PROGRAMS: Key<Programs> = Key::new();

/// The software installed on each server.
pub(crate) struct Programs {
    rng: Rng,
    /// The mean time between two restarts.
    pub(crate) interval: Duration,
    wait: Duration,
    /// For each server, its current software and the newest that it has ever run.
    installed: [(Program, Program); u8::BITS as usize],
    /// The highest format and version in any log so far.
    appended: Program,
}

impl Programs {
    pub(crate) fn new(mut rng: Rng) -> Self {
        let (interval, wait) =
            (Duration::from_millis(rng.u64(50..1_000)), Duration::from_millis(rng.u64(..4) * rng.u64(..500)));
        let first = if rng.u8(..4) == 0 { (Format::FIRST, 1) } else { OLDEST };
        Self { rng, interval, wait, installed: [(first, first); u8::BITS as usize], appended: OLDEST }
    }

    fn install(&mut self, server: usize, program: Program) {
        self.installed[server] = (program, newest_of(self.installed[server].1, program));
    }
}

impl Extension for Programs {
    fn configure(&mut self, _: &mut World, server: usize, arguments: &mut Arguments) {
        (arguments.settings.newest_format, arguments.abilities.versions.newest) = self.installed[server].0;
        arguments.abilities.evaluates &= arguments.abilities.versions.newest >= EVALUATING.1;
        arguments.settings.upgrade_after = Some(self.wait);
    }

    /// Installs the newest software on all servers when fault injection ends.
    fn end_faults(&mut self, world: &mut World) {
        for server in 0..u8::BITS as usize {
            if self.installed[server].0 == NEWEST {
                continue;
            }
            self.install(server, NEWEST);
            if server < world.profile.servers {
                world.kill(server);
            }
        }
    }

    /// Whether a start was correctly rejected because the software is too old. If so, schedules a restart with the
    /// newest software.
    fn handle_rejection(&mut self, world: &mut World, server: usize, rejection: Rejection<'_>) -> bool {
        let reason = match rejection {
            Rejection::Directory(error) => error.to_string(),
            Rejection::Other(reason) => reason.to_owned(),
        };
        let installed = self.installed[server].0;
        let reports_outdated = reason.contains(phrases::NEEDS_RELEASE) || reason.contains(phrases::GROUP_NEEDS);
        let is_outdated = |needed| newest_of(installed, needed) != installed;
        if !reports_outdated || !(is_outdated(self.appended) || is_outdated(newest_on_disk(world, server))) {
            return false;
        }
        world.coverage.programs_refused += 1;
        world.queue.after(Duration::from_millis(1), Scheduled::action(move |world| start_newest(world, server)));
        true
    }

    /// Checks the upgrade rules at the end of an iteration.
    fn check(&mut self, world: &mut World, server: usize, output: &Output<'_>) -> Checked {
        let (Output::Iteration { groups }, Some(process)) = (output, &world.servers[server].process) else {
            return Ok(());
        };
        let broken = |rule, what: String| Err(Violation::new(rule, format!("server {server}: {what}")));
        let (installed, is_witness) = (self.installed[server].0, process.settings.is_witness);

        for &id in *groups {
            let Some((_, configuration)) = process.endpoint.observe_configurations(id).last() else { continue };
            let numbers = needed_for(configuration.versions);
            let knows = |program: Program, is_witness| numbers.0 <= program.0 && (is_witness || numbers.1 <= program.1);
            if !knows(installed, is_witness) {
                return broken(
                    "no server accepts a format or version that it does not support",
                    format!("{numbers:?} with {installed:?}"),
                );
            }

            if newest_of(self.appended, numbers) != self.appended {
                // Skip named servers, because they and their software move between places.
                let mut members = configuration.members.iter().filter(|member| member.name.is_none());
                if let Some(old) =
                    members.find(|member| !knows(self.installed[server_at(member.id)].1, member.is_witness))
                {
                    return broken(
                        "a format or version only increases once all members support it",
                        format!("{numbers:?} is not supported by server {}", old.id),
                    );
                }
                world.coverage.formats_raised += u64::from(numbers.0 > self.appended.0);
                self.appended = newest_of(self.appended, numbers);
            }

            if let Some(reason) = process.endpoint.observe_outdated(id) {
                world.coverage.servers_outdated += 1;
                if newest_of(installed, self.appended) == installed {
                    return broken(
                        "a server that supports all formats and versions in use is not outdated",
                        reason.into(),
                    );
                }
            }
        }

        let disk = &world.servers[server].disk;
        let format_of = |file: &FileName| disk.content(file).and_then(|bytes| bytes.get(8).copied());
        let manifest = FileName("manifest".into());
        let trial = Some(Format::TRIAL.0 as u8);
        let is_manifest_old = self.appended.0 == Format::TRIAL && format_of(&manifest) < trial;
        if is_manifest_old && world.servers[server].corruptions.is_empty() {
            let names = disk.names();
            if let Some(newer) = names.iter().find(|file| file.0.starts_with("snapshot-") && format_of(file) == trial) {
                return broken(
                    "the manifest is upgraded before any data is written in a newer format",
                    newer.0.clone(),
                );
            }
        }
        Ok(())
    }

    /// Checks that a group has the newest format and version, provided that all its members are running.
    fn converged(&self, world: &World, group: usize) -> Result<(), String> {
        let status = world.leader(group).and_then(|leader| world.status_of(leader, group));
        let Some((versions, configuration)) = status.and_then(|status| Some((status.versions, status.configuration?)))
        else {
            return Ok(());
        };

        let runs = |server| {
            world.invariants[group].takes_part(server)
                && world.status_of(server, group).is_some_and(|status| status.stopped.is_none())
                && !world.exemptions.grant(Exemption::WipedFixedId, is_rejected_after_wipe(world, server))
        };
        let is_member = |server, id| runs(server) && world.id_of(server) == id;
        let all_run = configuration
            .members
            .iter()
            .all(|member| (0..world.profile.servers).any(|server| is_member(server, member.id)));
        if all_run && ((versions.format, versions.host) != NEWEST || versions.evaluates != world.profile.evaluates) {
            Err(format!("group {group} is still at {versions:?}"))
        } else {
            Ok(())
        }
    }
}

/// Returns the highest format and version in a server's directory. They may be in a bootstrap entry that no process has
/// reported, because the power failed while it was being written. If that entry was torn, only the manifest has its
/// format.
fn newest_on_disk(world: &mut World, server: usize) -> Program {
    let disk = &mut world.servers[server].disk;
    let groups = inspect_in(disk, Format::TRIAL).map(|report| report.groups).unwrap_or_default();
    let manifest = disk.content(&FileName("manifest".into())).filter(|_| groups.len() < world.profile.groups);
    let torn = manifest.and_then(|bytes| Some((Format((*bytes.get(8)?).into()), 0)));
    groups.iter().map(|group| needed_for(group.configuration.versions)).chain(torn).fold(OLDEST, newest_of)
}

/// Restarts some servers, usually with a newer library or state machine but sometimes with an older one.
pub(crate) fn change_program(world: &mut World) {
    let Some(programs) = world.extensions.get_mut(PROGRAMS).filter(|_| world.phase == Phase::Faults) else { return };
    let rng = &mut programs.rng;
    world.queue.after(rng.delay(programs.interval), Scheduled::action(change_program));
    let (first, is_silent) = (rng.usize(..world.profile.servers), rng.bool());
    let count = if rng.u8(..4) == 0 { 2 } else { 1 };

    for server in (first..world.profile.servers).take(count) {
        let programs = &mut world.extensions[PROGRAMS];
        let (format, version) = programs.installed[server].0;
        let program = match programs.rng.u8(..8) {
            0 => (Format::FIRST, version),
            1 => (format, version.saturating_sub(1)),
            2 => (Format::TRIAL, version),
            3 => (format, NEWEST.1.min(version + 1)),
            _ => (Format::TRIAL, NEWEST.1.min(version + programs.rng.u32(1..3))),
        };

        // Peers do not notice a power cut, so they keep relying on the versions that the server last announced.
        if is_silent {
            world.power_cut(server)
        } else {
            world.kill(server)
        }
        world.extensions[PROGRAMS].install(server, program);
    }
}

/// Restarts a server with the newest software, as an operator would after reading the error.
fn start_newest(world: &mut World, server: usize) {
    world.kill(server);
    world.extensions[PROGRAMS].install(server, NEWEST);
    world.queue.after(Duration::from_millis(1), Scheduled::Start { server, epoch: world.servers[server].epoch });
}
