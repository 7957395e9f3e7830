//! An operator who takes backups with the production logic: at random times while faults are injected, and once more
//! after convergence, when the backup must succeed. `checkers/backups.rs` checks and restores each successful backup.
//!
//! The operator runs on a server's machine, so a partition isolates it along with that server.

use std::time::Duration;

use raft_proto::client::OperatorAnswer;
use raft_proto::client::backup::{Answers, Backup, IncompleteBackup, Plan, Query, Step};
use raft_proto::endpoint::{BackupReport, Event};
use raft_proto::types::{Time, WallTime};

use super::{Progress, Scenario};
use crate::checkers::backups::Expected;
use crate::checkers::liveness;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Extension, Key, Notice};
use crate::cluster::scheduled::Scheduled;
use crate::cluster::{Checked, World, group_id};
use crate::exemptions::Exemption;
use crate::random::Rng;

const BACKUPS: Key<Backups> = Key::new();

/// The mean pause between backups while faults are injected.
const INTERVAL: Duration = Duration::from_millis(1_500);
/// Time limit for a backup of a converged cluster, including retries.
const SUCCEEDS_WITHIN: Duration = Duration::from_secs(60);
/// Additional time for each group, because groups are copied one after another. Each takes several round trips.
const TIME_PER_GROUP: Duration = Duration::from_millis(500);
/// A backup that is over its time limit must copy more data at least this often, and gets at most this much time for
/// each group.
const PROGRESS_WITHIN: Duration = Duration::from_secs(5);

/// The operator.
pub(crate) struct Backups {
    rng: Rng,
    running: Option<Running>,
    /// The last call number. It also identifies the scheduled step or timeout that is still valid.
    last_call: u64,
    /// The result of the last backup that has finished.
    result: Option<Result<(), IncompleteBackup>>,
    /// The manifest and the contents of the last backup that succeeded.
    latest: Option<(BackupReport, Vec<u8>)>,
}

/// A backup in progress.
struct Running {
    backup: Backup,
    expected: Expected,
    machine: usize,
    output: Vec<u8>,
    /// The responses to the pending query, whose last request has the number [`Backups::last_call`].
    answers: Vec<Option<OperatorAnswer>>,
}

impl Backups {
    pub(crate) fn new(rng: Rng) -> Self {
        Self { rng, running: None, last_call: 0, result: None, latest: None }
    }

    /// Schedules an action that is dropped if the backup has moved on by then.
    fn schedule(&self, world: &mut World, delay: Duration, action: impl FnOnce(&mut World) -> Checked + 'static) {
        let call = self.last_call;
        let is_valid = move |backups: &Backups| backups.last_call == call && backups.running.is_some();
        let run = move |world: &mut World| if is_valid(&world.extensions[BACKUPS]) { action(world) } else { Ok(()) };
        world.queue.after(delay, Scheduled::action(run));
    }
}

impl Extension for Backups {
    fn notify(&mut self, world: &mut World, server: usize, notice: &Notice<'_>) {
        match (notice, &mut self.running) {
            (Notice::Operated { call, answer }, Some(running)) if !is_cut_off(world, running.machine, server) => {
                let Some(age) = self.last_call.checked_sub(*call) else { return };
                let Some(slot) = running.answers.iter_mut().rev().nth(age as usize) else { return };
                *slot = Some((*answer).clone());
                if let Some(answers) = running.answers.iter().cloned().collect() {
                    let delay = world.network.latency(&mut self.rng);
                    self.schedule(world, delay, |world| answered(world, Ok(answers)));
                }
            }
            // An operator who recovers a group does not let a backup of the old group continue.
            (Notice::Recovered { .. }, _) => self.running = None,
            _ => {}
        }
    }

    fn end_faults(&mut self, _: &mut World) {
        self.running = None;
    }
}

/// Returns the manifest and the contents of the last backup that succeeded.
pub(super) fn take_latest(world: &mut World) -> Option<(BackupReport, Vec<u8>)> {
    world.extensions.get_mut(BACKUPS)?.latest.take()
}

fn is_cut_off(world: &World, machine: usize, server: usize) -> bool {
    machine != server && (world.network.is_blocked(machine, server) || world.network.is_blocked(server, machine))
}

/// Returns the server at an address. The operator has shut down the servers that recoveries left behind in all groups.
fn resolve(world: &World, address: &str) -> Option<usize> {
    let place = address.strip_prefix('s')?.split_once(':')?.0.parse().ok()?;
    let server = world.extensions.iter().try_fold(place, |to, extension| extension.resolve(world, to))?;
    let is_old = || world.invariants.iter().all(|group| group.was_left_behind(server));
    (server < world.profile.servers && world.endpoint(server).is_some() && !is_old()).then_some(server)
}

/// The addresses at which a server is running.
fn live_addresses(world: &World) -> Vec<String> {
    let addresses = (0..world.profile.servers).map(|place| format!("s{place}:1"));
    addresses.filter(|address| resolve(world, address).is_some()).collect()
}

/// Begins a backup with random options unless one is running, and schedules the next one.
pub(crate) fn begin_at_random(world: &mut World) -> Checked {
    let mut addresses = live_addresses(world);
    let Backups { rng, running, .. } = &mut world.extensions[BACKUPS];
    world.queue.after(rng.delay(INTERVAL), Scheduled::fault(begin_at_random));
    if running.is_some() || addresses.is_empty() {
        return Ok(());
    }

    let first = rng.usize(..addresses.len());
    addresses.rotate_left(first);
    addresses.truncate(rng.usize(1..=addresses.len()));
    let except = (0..world.profile.groups).filter(|_| world.profile.groups > 1 && rng.u8(..4) == 0).collect();
    let (lists_groups, timeout) = (rng.u8(..4) == 0, rng.millis(100..1_500));
    begin(world, addresses, (except, lists_groups), timeout)
}

/// Begins a backup of all groups but `except`. If `lists_groups` is true, the operator lists the others instead.
fn begin(
    world: &mut World,
    addresses: Vec<String>,
    (except, lists_groups): (Vec<usize>, bool),
    timeout: Duration,
) -> Checked {
    let listed = (0..world.profile.groups).filter(|group| lists_groups && !except.contains(group));
    let backups = &mut world.extensions[BACKUPS];
    let plan = Plan {
        cluster: World::me(0).cluster,
        began_at: WallTime::default(),
        addresses,
        finds_members: true,
        groups: listed.map(group_id).collect(),
        except: except.iter().copied().map(group_id).collect(),
        timeout,
        piece_bytes: backups.rng.u32(2_000..40_000) / if world.profile.groups == 1 { 4 } else { 1 },
    };
    let machine = backups.rng.usize(..world.profile.servers);
    world.comment(machine, format_args!("backup begins: {plan:?}"));

    let (backup, expected) = (Backup::new(plan), Expected::new(world, except));
    world.extensions[BACKUPS].running =
        Some(Running { backup, expected, machine, output: Vec::new(), answers: Vec::new() });
    advance(world)
}

/// Executes the next step of the backup.
fn advance(world: &mut World) -> Checked {
    let (now, backups) = (world.queue.now(), &mut world.extensions[BACKUPS]);
    let Some(running) = &mut backups.running else { return Ok(()) };
    running.output.extend(running.backup.take_output().concat());
    running.answers.clear();
    backups.last_call += 1;

    match running.backup.step(now) {
        Step::Ask(query) => ask(world, query),
        Step::Wait(until) => world.with_extension(BACKUPS, |it, world| it.schedule(world, until.since(now), advance)),
        Step::Finish(result) => {
            let Running { mut backup, expected, machine, output, .. } = backups.running.take().expect("checked above");
            backups.result = Some(result.clone().map(drop));
            let warnings = backup.take_warnings();
            world.comment(machine, format_args!("backup ends: {result:?} {warnings:?}"));

            world.coverage.backups_failed += u64::from(result.is_err());
            world.coverage.backups_with_failover += u64::from(result.is_ok() && !warnings.is_empty());
            if let Ok(report) = result {
                expected.check(world, &report, &output)?;
                world.extensions[BACKUPS].latest = Some((report, output));
            }
        }
    }
    Ok(())
}

fn ask(world: &mut World, query: Query) {
    world.with_extension(BACKUPS, |backups, world| {
        backups.last_call += query.requests.len() as u64;
        backups.running.as_mut().expect("a backup is running").answers = vec![None; query.requests.len()];

        let (delay, query) = (world.network.latency(&mut backups.rng), query.clone());
        backups.schedule(world, query.timeout, |world| answered(world, Err("timed out".into())));
        backups.schedule(world, delay, |world| arrive(world, query));
    });
}

/// Passes a query's requests to their server.
fn arrive(world: &mut World, query: Query) -> Checked {
    let is_expected = |server: &usize| query.server.is_none_or(|id| id == world.id_of(*server));
    let Some(server) = resolve(world, &query.address).filter(is_expected) else {
        return answered(world, Err("no process is listening".into()));
    };

    let Backups { running, last_call, .. } = &world.extensions[BACKUPS];
    let first_call = last_call + 1 - query.requests.len() as u64;
    let is_paused = world.servers[server].paused_until > world.queue.now();
    if is_paused || running.as_ref().is_none_or(|running| is_cut_off(world, running.machine, server)) {
        return Ok(());
    }
    for (call, (group, request)) in (first_call..).zip(query.requests) {
        world.feed(server, Event::Operate { call, group, request: request.into() })?;
    }
    Ok(())
}

fn answered(world: &mut World, answers: Answers) -> Checked {
    let now = world.queue.now();
    let Some(running) = &mut world.extensions[BACKUPS].running else { return Ok(()) };
    if let Ok([OperatorAnswer::Inventory(inventory)]) = answers.as_deref() {
        running.expected.responded.push(inventory.identity);
    }
    running.backup.answered(now, answers);
    advance(world)
}

/// The backup after convergence. It includes every group that has a leader.
#[derive(Default)]
pub(crate) struct FinalBackup {
    began_at: Option<Time>,
    lists_groups: bool,
    /// The size of the output in bytes, and when it last changed.
    progress: (usize, Time),
}

impl Scenario for FinalBackup {
    fn begin(&mut self, world: &mut World) -> Checked<Progress> {
        let Some(backups) = world.extensions.get_mut(BACKUPS).filter(|_| self.began_at.is_none()) else {
            return Ok(Progress::Skipped);
        };
        backups.result = None;
        self.began_at = Some(world.queue.now());
        self.advance(world)
    }

    fn advance(&mut self, world: &mut World) -> Checked<Progress> {
        liveness::check_after(world, Duration::from_millis(100));
        let Backups { running, result, .. } = &world.extensions[BACKUPS];
        let is_leaderless = |group: &usize| world.leader(*group).is_none_or(|leader| !world.is_up(leader, *group));
        let is_unavailable = |group: &usize| is_leaderless(group) || super::digests::is_split(world, *group);
        let except = Vec::from_iter((0..world.profile.groups).filter(is_unavailable));
        if running.is_none() && (*result == Some(Ok(())) || except.len() == world.profile.groups) {
            return Ok(Progress::Finished);
        }

        let (now, groups) = (world.queue.now(), world.profile.groups as u32);
        let output_bytes = running.as_ref().map_or(0, |running| running.output.len());
        if output_bytes != self.progress.0 {
            self.progress = (output_bytes, now);
        }

        let passed = now.since(self.began_at.unwrap_or_default());
        let exceeds = |time_per_group| passed > SUCCEEDS_WITHIN + time_per_group * (groups - 1);
        let is_copying = result.is_none() && now.since(self.progress.1) < PROGRESS_WITHIN && !exceeds(PROGRESS_WITHIN);
        if exceeds(TIME_PER_GROUP) && !world.exemptions.grant(Exemption::SequentialBackup, is_copying) {
            return Err(Violation::new(
                "after faults end, a backup succeeds",
                format!("the last result is {result:?}"),
            ));
        }
        // This is what `raftctl` recommends. A single server that never starts again must not make it necessary.
        self.lists_groups |=
            matches!(result, Some(Err(IncompleteBackup::Unreachable { reasons })) if reasons.len() > 1);

        // The backup may fail at first, because snapshots continue to rot and leaders to change.
        if running.is_none() {
            begin(world, live_addresses(world), (except, self.lists_groups), Duration::from_secs(10))?;
        }
        Ok(Progress::Running)
    }
}
