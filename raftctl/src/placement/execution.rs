//! Carries out a plan, a few groups at a time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use raft_engine::operator::{Operator, OperatorError};
use raft_engine::{GroupId, GroupStatus, NotApplied, Role, ServerId};

use super::DISCARD_TIMEOUT;
use super::layout::{Layout, POLL_INTERVAL};
use super::plan::{Plan, Step};
use crate::arguments::Target;
use crate::connection::{connect, explain};
use crate::output::{Failure, Output};
use crate::survey::timeout;

/// How long a group may be without a leader, and how long a new member may take to start the group.
const PATIENCE: Duration = Duration::from_secs(15);

struct Execution<'a> {
    /// With the default timeout, which applies to connecting and to queries.
    target: Target,
    layout: &'a Layout,
    /// The timeout for the change of one group.
    limit: Duration,
    output: Output,
}

/// Changes up to `parallel` groups at a time, each within `limit`. After a failure, no further change begins.
pub(super) fn run(
    target: &Target,
    layout: &Layout,
    plan: &Plan,
    (parallel, limit): (usize, Duration),
    output: Output,
) -> Result<(), Failure> {
    let execution = Execution { target: Target { timeout: None, ..target.clone() }, layout, limit, output };
    let (next, done, failure) = (AtomicUsize::new(0), AtomicUsize::new(0), Mutex::new(None));
    let work = || {
        while failure.lock().is_ok_and(|failure| failure.is_none())
            && let Some(step) = plan.steps.get(next.fetch_add(1, Ordering::Relaxed))
        {
            match execution.change(step) {
                Ok(()) => {
                    step.discards.iter().for_each(|&server| execution.free(step.group, server));
                    let (done, total) = (done.fetch_add(1, Ordering::Relaxed) + 1, plan.steps.len());
                    output.note(format_args!("[{done}/{total}] group {}: {step}", step.group));
                }
                Err(error) => _ = failure.lock().map(|mut failure| _ = failure.get_or_insert((step.group, error))),
            }
        }
    };
    thread::scope(|scope| (0..parallel.min(plan.steps.len())).for_each(|_| _ = scope.spawn(work)));

    if let Some((group, error)) = failure.into_inner().expect("no thread has panicked") {
        let (done, total) = (done.into_inner(), plan.steps.len());
        return Err(error.reworded(|error| {
            format!("cannot change group {group}: {error}. {done} of {total} changes are done; repeat the command to continue")
        }));
    }
    plan.leftovers.iter().for_each(|&(group, server)| execution.free(group, server));
    Ok(())
}

impl Execution<'_> {
    /// Repeats a step until the leader's configuration includes it.
    fn change(&self, step: &Step) -> Result<(), Failure> {
        let began = Instant::now();
        loop {
            let (mut leader, status) = self.leader(step.group)?;
            let configuration = status.configuration.expect("a leader has a configuration");
            let (changes, left) = (step.remaining(&configuration), self.limit.saturating_sub(began.elapsed()));
            if left.is_zero() {
                return Err(Failure::unknown("the change has not finished within --timeout"));
            }

            if step.is_overtaken(&configuration) {
                return Err(Failure::new("someone else has changed its members in the meantime"));
            }
            if configuration.change.is_none() && !changes.is_empty() {
                match self.while_watching(step, || leader.change_members(step.group, changes, left))? {
                    Ok(_) => return Ok(()),
                    Err(error @ OperatorError::NotApplied(NotApplied::Aborted(_))) => return Err(explain(error)),
                    Err(OperatorError::NotApplied(reason))
                        if !reason.is_retriable() && reason != NotApplied::Removed =>
                    {
                        return Err(explain(OperatorError::NotApplied(reason)));
                    }
                    Err(_) => {}
                }
            } else if configuration.change.is_none() && self.is_committed(&mut leader, step.group, status.last_index) {
                return Ok(());
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Whether the leader has committed the entry at `index` after a short wait. Its latest configuration may not be.
    fn is_committed(&self, leader: &mut Operator, group: GroupId, index: u64) -> bool {
        thread::sleep(POLL_INTERVAL);
        leader
            .group_status(group, timeout(&self.target))
            .is_ok_and(|it| it.role == Role::Leader && it.commit_index >= index)
    }

    /// Runs a membership change, and cancels it if a server that it adds does not start the group.
    fn while_watching<T>(&self, step: &Step, change: impl FnOnce() -> T) -> Result<T, Failure> {
        let (running, ended) = mpsc::channel::<()>();
        let watch = move || {
            if ended.recv_timeout(PATIENCE) != Err(RecvTimeoutError::Timeout) {
                return None;
            }
            let problem = step.added().find_map(|(id, address)| self.check_started(step.group, id, address).err())?;
            let (mut leader, _) = self.leader(step.group).ok()?;
            leader.cancel_change(step.group, PATIENCE).is_ok().then_some(problem)
        };

        thread::scope(|scope| {
            let (watcher, result) = (scope.spawn(watch), change());
            drop(running);
            watcher.join().expect("the watcher does not panic").map_or(Ok(result), Err)
        })
    }

    fn check_started(&self, group: GroupId, id: ServerId, address: &str) -> Result<(), Failure> {
        let address = self.layout.servers.get(&id).map_or(address, |server| &server.address);
        match connect(&self.target, address)?.group_status(group, timeout(&self.target)) {
            Ok(GroupStatus { stopped: Some(reason), .. }) => {
                Err(Failure::new(format_args!("it has stopped on server {id}: {reason}")))
            }
            Err(OperatorError::NotApplied(NotApplied::InvalidState(_))) => Err(Failure::new(format_args!(
                "the application on server {id} has not started it. See docs/developing/many-groups.md"
            ))),
            _ => Ok(()),
        }
    }

    /// Connects to a group's leader, and returns its status.
    fn leader(&self, group: GroupId) -> Result<(Operator, GroupStatus), Failure> {
        let is_member = |id: &ServerId| self.layout.groups[&group].member(*id).is_some();
        let mut servers =
            Vec::from_iter(self.layout.servers.iter().map(|(id, server)| (!is_member(id), server.address.clone())));
        servers.sort();

        let began = Instant::now();
        while began.elapsed() < PATIENCE {
            if let Some(found) = servers.iter().find_map(|(_, address)| self.follow(group, address)) {
                return Ok(found);
            }
            thread::sleep(POLL_INTERVAL);
        }
        Err(Failure::unavailable("it has no leader. Run `raftctl status` for advice"))
    }

    /// Asks one server for the leader, which may be a new member that the layout does not include.
    fn follow(&self, group: GroupId, address: &str) -> Option<(Operator, GroupStatus)> {
        let ask = |address| {
            let mut operator = connect(&self.target, address).ok()?;
            let status = operator.group_status(group, timeout(&self.target)).ok()?;
            Some((operator, status))
        };

        let (operator, status) = ask(address)?;
        if status.role == Role::Leader {
            return Some((operator, status));
        }
        let leader = status.configuration.as_ref()?.member(status.leader?)?;
        let address = self.layout.servers.get(&leader.id).map_or(&leader.address, |server| &server.address);
        ask(address).filter(|(_, status)| status.role == Role::Leader)
    }

    /// Discards a copy that a move has left behind. The move has succeeded even if this fails.
    fn free(&self, group: GroupId, server: ServerId) {
        let operator = connect(&self.target, &self.layout.servers[&server].address);
        if let Err(error) =
            operator.and_then(|mut operator| operator.discard_group(group, false, DISCARD_TIMEOUT).map_err(explain))
        {
            self.output.note(format_args!("server {server} still has a copy of group {group}: {error}"));
        }
    }
}
