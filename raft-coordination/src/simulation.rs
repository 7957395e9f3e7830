//! Runs coordination as a workload in the engine's simulator, using real replicas, holders and endpoints under crashes,
//! power failures, pauses, partitions and quorum loss. `RAFT_TEST_SEEDS=FIRST..END` selects the seeds.
//!
//! Every process modifies keys and competes for two locks, in most cases by queuing. Clock rates differ by up to 10%.
//! Watches move between processes, as those of remote clients do. The checks have access to the true time.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use raft_engine::ServerId;
use raft_engine::service::{decode, encode};
use raft_proto::apply::{PendingQuery, Queries};
use raft_proto::types::{RequestId, Time};
use raft_sim::{Call, Committed, Observation, Workload, run_workload};

use crate::command::{Begin, Command, Grant, Outcome, Process};
use crate::error::Error;
use crate::holder::Holder;
use crate::keys::{Item, KvResponse, Op};
use crate::lease_options::LeaseOptions;
use crate::machine::changes;
use crate::replica::{Replica, View};
use crate::settings::Settings;
use crate::state::{Origin, Topic};

/// The first lock ends only at its deadline. The second one may end early.
const LOCKS: [&str; 2] = ["lock/strict", "lock/early"];
const PREFIXES: [&str; 3] = ["", "lock/", "key/1"];

/// The proposing process, its clock reading just before the proposal, and the command.
type Proposed = (usize, Duration, Command);

struct Program {
    server: u64,
    /// The rate of its clock, in thousandths.
    rate: u32,
    replica: Replica,
    /// The engine's table of waiting queries.
    queries: Queries,
    holder: Holder,
    locks: [Lock; 2],
    has_ended: bool,
}

#[derive(Default)]
struct Lock {
    token: Option<u64>,
    /// The time of the latest successful grant or renewal request, on the holder's clock.
    asked_at: Duration,
    /// The number of the call that waits for the lock, and when it tries next.
    call: u64,
    try_at: Duration,
    ticket: Option<u64>,
}

/// Coverage counters for the situations that the simulation is meant to exercise.
#[derive(Default, Debug)]
struct Counts {
    holders: u64,
    turns: u64,
    revocations: u64,
    lapses: u64,
    expiries: u64,
    early_ends: u64,
    fenced_writes: u64,
    restores: u64,
    watched: u64,
    woken_watches: u64,
    idle_watches: u64,
    behind: u64,
    void_watches: u64,
    void_writes: u64,
}

/// The state needed to check invariants across a recovery.
#[derive(Default)]
struct Past {
    /// All commands that are not lost.
    log: Vec<(Committed, Command)>,
    /// The highest token in any lineage. `void_token` is the highest token from before the current lineage.
    highest_token: u64,
    void_token: u64,
    /// The watches whose revisions are from an earlier lineage.
    void_watches: [bool; 3],
    /// Whether the current commands are being committed by the recovery, and so do not account for the lost commands.
    is_replaying: bool,
    /// The first process of this lineage.
    first_process: usize,
}

struct Run<'a> {
    rng: Rng,
    ttl: Duration,
    programs: Vec<Program>,
    snapshots: Vec<Vec<u8>>,
    /// A replica that applies each command as soon as any process does.
    reference: Replica,
    /// All changes, from comparing the keys before and after each command.
    changes: Vec<(u64, String, Option<Bytes>)>,
    /// The revision that each prefix's watch has reached.
    watches: [u64; 3],
    /// The latest request of each watch. The watch has abandoned its earlier requests.
    watch_requests: [u64; 3],
    /// The highest revision that a process has reached in this lineage. A linearizable query observes at least this.
    read_revision: u64,
    /// For each lock, the highest token that a holder has acted with. `accepted` is the highest that the store
    /// accepted.
    acted: [u64; 2],
    accepted: [u64; 2],
    /// The leases whose holders have observed their loss.
    lost: Vec<(usize, u64)>,
    past: Past,
    counts: &'a mut Counts,
}

impl Program {
    fn clock(&self, now: Duration) -> Duration {
        now * self.rate / 1000
    }
}

fn owner_of(process: usize) -> u64 {
    process as u64 + 1
}

fn keys(replica: &Replica) -> BTreeMap<String, Item> {
    let all = replica.state.query(&[Op::list("")]).unwrap();
    all.items.into_iter().map(|item| (item.key.clone(), item)).collect()
}

/// Returns a fenced write to the resource that a lock protects.
fn fenced_write(token: u64, which: usize) -> Command {
    let put = Op::Put { key: format!("resource/{which}"), value: Bytes::new(), lease: 0 };
    Command::Txn(vec![Op::IfLease { lease: token }, put])
}

impl Run<'_> {
    fn options(&self, lock: usize) -> LeaseOptions {
        LeaseOptions { may_end_early: lock == 1, ..LeaseOptions::new(self.ttl) }
    }

    /// Checks a command when it is first applied by any process, which is when its effects can become visible.
    fn commit(&mut self, now: Duration, at: Committed, command: &Command) {
        let before = keys(&self.reference);
        let began = self.reference.state.beginning.revision;
        let queues = LOCKS.map(|name| self.reference.lock_state(name, now).waiters);
        let outcome = self.reference.take(&encode(command), at.revision, at.log_time, now);
        if let (Command::Grant(grant), true) = (command, outcome == Ok(Outcome::Granted(at.revision))) {
            let first = queues[(grant.call % 2) as usize].first();
            assert!(
                first.is_none_or(|waiter| !self.reference.state.leases.contains_key(&waiter.id)),
                "{grant:?} jumped the queue ahead of {first:?}"
            );
            self.counts.turns += u64::from(first.is_some());
        }

        self.past.log.push((at, command.clone()));
        let after = keys(&self.reference);
        let put = after.values().filter(|item| before.get(&item.key) != Some(item));
        self.changes.extend(put.map(|item| (at.revision, item.key.clone(), Some(item.value.clone()))));
        for gone in before.values().filter(|item| !after.contains_key(&item.key)) {
            self.changes.push((at.revision, gone.key.clone(), None));
            let relies = |program: &Program| {
                !program.has_ended && !program.holder.remaining(gone.lease, program.clock(now)).is_zero()
            };
            let is_early = matches!(command, Command::EndEarly(_) | Command::Revoke { at_once: true, .. });
            let may_rely = gone.key == LOCKS[1] && is_early;
            assert!(
                !gone.is_lock || may_rely || self.past.is_replaying || !self.programs.iter().any(relies),
                "{gone:?} ended while its holder still relied on it"
            );
        }

        if self.past.is_replaying {
            self.past.is_replaying = self.reference.state.beginning.revision == began;
            return;
        }

        if outcome == Ok(Outcome::Granted(at.revision)) {
            self.check_grant(now, at.revision, after.get(LOCKS[0]).is_some_and(|item| item.lease == at.revision));
        }
        if let Command::Txn(ops) = command
            && let [Op::IfLease { lease }, Op::Put { key, .. }] = &ops[..]
        {
            let accepted = &mut self.accepted[usize::from(key.ends_with('1'))];
            assert!(outcome.is_err() || *lease >= *accepted, "token {lease} is accepted after {accepted}");
            assert!(outcome.is_err() || *lease > self.past.void_token, "token {lease} outlives its lineage");
            self.counts.void_writes += u64::from(*lease <= self.past.void_token);
            *accepted = if outcome.is_ok() { *lease } else { *accepted };
            self.counts.fenced_writes += u64::from(outcome.is_err());
        }
    }

    /// Checks a newly issued token. A remote client outlives its server's process and may still hold a lock from
    /// another lineage.
    fn check_grant(&mut self, now: Duration, token: u64, is_strict: bool) {
        let highest = std::mem::replace(&mut self.past.highest_token, token);
        assert!(token > highest, "token {token} was issued after {highest}");
        for program in self.programs.iter().skip(1).step_by(2).filter(|_| is_strict) {
            let held =
                program.locks[0].token.filter(|&lease| !program.holder.remaining(lease, program.clock(now)).is_zero());
            assert!(held.is_none(), "token {token} was issued while {held:?} was held");
        }
    }

    /// Returns a process's next command for one lock, if any.
    fn compete(&mut self, now: Duration, process: usize, which: usize) -> Option<Command> {
        let (options, program) = (self.options(which), &mut self.programs[process]);
        let (clock, owner) = (program.clock(now), owner_of(process));
        let lock = &mut program.locks[which];
        let Some(token) = lock.token else {
            let is_woken = lock.ticket.take_if(|ticket| program.replica.state.is_turn_of(*ticket)).is_some();
            if clock < lock.try_at && !is_woken {
                return None;
            }
            lock.try_at = clock + self.ttl / 4;
            let (call, name) = (2 * lock.call + which as u64, LOCKS[which].to_owned());
            let (lock, waits, may_end_early) =
                (Some((name, Bytes::new())), !process.is_multiple_of(3), options.may_end_early);
            let process = Some(Process { server: program.server, incarnation: owner });
            return Some(Command::Grant(Grant { owner, call, ttl: self.ttl, lock, waits, process, may_end_early }));
        };

        let is_lost = program.holder.remaining(token, clock).is_zero();
        if !is_lost {
            assert!(clock < lock.asked_at + self.ttl * 9 / 10, "the lease appears valid after its deadline");
            // The strict lock must be safe even without fencing.
            assert!(which == 1 || token >= self.acted[which], "token {token} acts after {}", self.acted[which]);
            self.acted[which] = self.acted[which].max(token);
        }

        let releases = !is_lost && self.rng.u8(..100) == 0;
        if is_lost || releases {
            (lock.token, lock.call) = (None, lock.call + 1);
            self.lost.push((process, token));
            self.counts.lapses += u64::from(is_lost);
        }
        if releases {
            program.holder.forget(token);
            return Some(Command::Release { lease: token, owner });
        }

        // A holder that was paused after its last check writes late.
        (is_lost || self.rng.u8(..8) == 0).then(|| fenced_write(token, which))
    }

    /// Simulates the clients of one process.
    fn serve(&mut self, now: Duration, process: usize, revision: u64) -> Vec<Command> {
        let mut commands: Vec<_> = (0..2).filter_map(|which| self.compete(now, process, which)).collect();
        commands.extend((self.rng.u8(..16) == 0).then(|| self.change_keys()));
        self.serve_watches(now, process, revision);

        // An operator occasionally revokes a lock: the fenced lock immediately, and the strict lock at its deadline.
        let which = self.rng.usize(..1000);
        let holder = LOCKS.get(which).and_then(|name| self.programs[process].replica.lock_state(name, now).holder);
        self.counts.revocations += u64::from(holder.is_some());
        commands.extend(holder.map(|holder| Command::Revoke { lease: holder.id, at_once: which == 1 }));
        if self.past.void_token > 0 && self.rng.u8(..16) == 0 {
            commands.push(fenced_write(self.past.void_token, 0));
        }
        commands
    }

    fn change_keys(&mut self) -> Command {
        let first = self.rng.u8(..4);
        let put = |number| Op::Put { key: format!("key/{number}"), value: vec![first; 300].into(), lease: 0 };
        let ops = match self.rng.u8(..4) {
            0 => vec![Op::DeletePrefix { prefix: format!("key/{first}") }],
            _ => (0..self.rng.u8(1..4)).map(|more| put(10 * first + more)).collect(),
        };
        Command::Txn(ops)
    }

    /// Reruns the queries on this process that were woken or have expired, and occasionally moves a watch to it.
    fn serve_watches(&mut self, now: Duration, process: usize, revision: u64) {
        let now = Time(0) + now;
        self.programs[process].queries.expire(now);
        while let Some(query) = self.programs[process].queries.next_ready(now) {
            if let Some(which) = self.watch_requests.iter().position(|&id| id == query.request_id.0) {
                self.counts.woken_watches += u64::from(query.wait_until.is_some());
                self.watch(process, which, query, revision);
            }
        }

        self.read_revision = self.read_revision.max(revision);
        for which in 0..PREFIXES.len() {
            if revision == self.read_revision && self.rng.u16(..[8, 400, 60][which]) == 0 {
                let request_id = RequestId(self.watch_requests.iter().max().unwrap() + 1);
                let wait_until = Some(now + Duration::from_millis(self.rng.u64(..50)));
                let query = PendingQuery::local(request_id, None, wait_until, Time::NEVER);
                self.watch_requests[which] = request_id.0;
                self.watch(process, which, query, revision);
            }
        }
    }

    /// Runs the query of a watch on a process that has reached `revision`.
    fn watch(&mut self, process: usize, which: usize, query: PendingQuery, revision: u64) {
        let (prefix, after) = (PREFIXES[which], self.watches[which]);
        let Program { replica, queries, .. } = &mut self.programs[process];
        let answer = match changes(&replica.state, prefix, after, revision, query.waited_through) {
            Err(Error::Compacted { oldest }) => {
                let is_justified = self.past.void_watches[which] || after < replica.state.oldest_revision();
                assert!(is_justified, "a watch after {after} failed as compacted, although its changes are retained");
                self.counts.behind += 1;
                self.counts.void_watches += u64::from(std::mem::take(&mut self.past.void_watches[which]));
                return self.watches[which] = oldest;
            }
            answer => answer.unwrap(),
        };
        let is_idle = answer.items.is_empty();
        if is_idle && query.wait_until.is_some() {
            return queries.wait(query, Topic::key(prefix).into()).unwrap();
        }

        self.accept_changes(which, answer);

        // An application may also resume from a revision that the engine reported, such as that of a read barrier.
        if is_idle && self.rng.bool() {
            self.counts.idle_watches += u64::from(revision > self.watches[which]);
            self.watches[which] = revision;
        }
    }

    /// Checks that a watch received exactly the changes after its revision, and advances it.
    fn accept_changes(&mut self, which: usize, answer: KvResponse) {
        let (prefix, after) = (PREFIXES[which], self.watches[which]);
        assert!(!self.past.void_watches[which], "a watch resumed from revision {after} of an earlier lineage");
        assert!(answer.revision >= after, "a watch's revision decreased from {after} to {}", answer.revision);

        let change = |item: Item| (item.revision, item.key, (!item.is_deleted).then_some(item.value));
        let mut got: Vec<_> = answer.items.into_iter().map(change).collect();
        assert!(got.is_sorted_by_key(|(revision, ..)| *revision));
        let from = self.changes.partition_point(|(revision, ..)| *revision <= after);
        let due = self.changes[from..].iter().take_while(|(revision, ..)| *revision <= answer.revision);
        let mut expected: Vec<_> = due.filter(|(_, key, _)| key.starts_with(prefix)).cloned().collect();
        got.sort();
        expected.sort();
        assert!(got == expected, "a watch of {prefix:?} after {after} lost or duplicated a change");

        self.counts.watched += got.len() as u64;
        self.watches[which] = answer.revision;
    }
}

impl Workload for Run<'_> {
    fn start(&mut self, _process: usize, ServerId(server): ServerId) {
        let replica = Replica::default();
        let (rate, (holder, locks)) = ([901, 1000][self.rng.usize(..2)], Default::default());
        self.programs.push(Program {
            server,
            rate,
            replica,
            queries: Queries::default(),
            holder,
            locks,
            has_ended: false,
        });
    }

    fn apply(&mut self, now: Duration, process: usize, at: Committed, data: &[u8]) {
        let (proposer, asked_at, command): Proposed = decode(data).unwrap();
        if at.revision > self.reference.state.revision {
            self.commit(now, at, &command);
        }

        let (options, program) = ([self.options(0), self.options(1)], &mut self.programs[process]);
        let clock = program.clock(now);
        let origin = Origin { client: None, revision: at.revision, time: at.log_time };
        let outcome = program.replica.apply(&encode(&command), origin, clock, |topic| program.queries.wake(topic));
        program.queries.applied_through(at.revision);

        // Remote clients are not notified when a lease ends. Half of the processes simulate this.
        for id in program.replica.ended.drain(..) {
            if process.is_multiple_of(2) {
                program.holder.forget(id);
            }
        }

        match (command, outcome) {
            _ if proposer != process => {}
            (Command::Grant(grant), Ok(Outcome::Queued { ticket, .. })) => {
                program.locks[(grant.call % 2) as usize].ticket = Some(ticket)
            }
            (Command::Grant(grant), Ok(Outcome::Granted(token))) => {
                let which = (grant.call % 2) as usize;
                let lock = &mut program.locks[which];
                if lock.token.is_none() && lock.call == grant.call / 2 {
                    program.holder.granted(token, options[which], asked_at);
                    (lock.token, lock.asked_at) = (Some(token), asked_at);
                    self.counts.holders += 1;
                }
            }
            (Command::Renew { leases, .. }, Ok(Outcome::Renewed { ended })) => {
                for lease in ended {
                    program.holder.forget(lease);
                }
                for lease in leases {
                    if !program.holder.renewed(lease, asked_at, clock) {
                        continue;
                    }
                    assert!(!self.lost.contains(&(process, lease)), "lease {lease} was lost but is held again");
                    for lock in program.locks.iter_mut().filter(|lock| lock.token == Some(lease)) {
                        lock.asked_at = lock.asked_at.max(asked_at);
                    }
                }
            }
            _ => {}
        }
    }

    fn call(&mut self, now: Duration, process: usize, call: Call) {
        let program = &mut self.programs[process];
        match call {
            Call::BeginSnapshot { .. } => self.snapshots.push(program.replica.snapshot()),
            Call::Restore { snapshot } => {
                program.replica.restore(&self.snapshots[snapshot], program.clock(now)).unwrap();
                program.queries.wake_all();
                self.counts.restores += 1;
            }
            Call::End { .. } => program.has_ended = true,
            Call::Apply { .. } | Call::WriteSnapshot { .. } => {}
        }
    }

    fn recovered(&mut self, through: u64) {
        let past = &mut self.past;
        past.log.retain(|(at, _)| at.revision <= through);
        self.changes.retain(|(revision, ..)| *revision <= through);
        self.reference = Replica::default();
        self.read_revision = 0;
        for (at, command) in &past.log {
            let _ = self.reference.take(&encode(command), at.revision, at.log_time, Duration::ZERO);
        }
        past.void_watches = self.watches.map(|after| after > 0);
        (past.void_token, past.is_replaying, past.first_process) = (past.highest_token, true, self.programs.len());
    }

    fn tick(&mut self, now: Duration, process: usize, seen: &Observation) -> Vec<Vec<u8>> {
        let limits = Settings { max_ttl: self.ttl, ..Settings::default() };
        let begin = seen.lineage.map(|(lineage, may_have_old_holders)| Begin { lineage, limits, may_have_old_holders });
        let has_begun = begin.is_some_and(|begin| self.programs[process].replica.state.has_begun(begin.lineage));
        let mut commands = if has_begun { self.serve(now, process, seen.revision) } else { Vec::new() };

        let program = &mut self.programs[process];
        let clock = program.clock(now);
        commands.extend(
            program
                .holder
                .due(clock)
                .map(|renewal| Command::Renew { owner: owner_of(process), leases: renewal.leases }),
        );

        let others = (1..=3).filter(|id| *id != program.server);
        let unheard: Vec<_> = others.filter(|id| !seen.heard.contains(&ServerId(*id))).collect();
        // Occasionally, a firewall makes live processes appear dead.
        let dead = if self.rng.u8(..200) == 0 { vec![1, 2, 3] } else { seen.dead.iter().map(|id| id.0).collect() };
        let own = Process { server: program.server, incarnation: owner_of(process) };
        commands.extend(
            program.replica.duties(&View { own, is_leader: seen.is_leader, begin, unheard, dead }, clock).commands,
        );

        commands.into_iter().map(|command| encode::<Proposed>(&(process, clock, command))).collect()
    }
}

#[test]
fn lock_and_watch_guarantees_hold_under_faults() {
    let seeds = std::env::var("RAFT_TEST_SEEDS").unwrap_or("0..40".into());
    let (first, end) = seeds.split_once("..").expect("FIRST..END");
    let (mut counts, mut faults) = (Counts::default(), [0; 3]);

    for seed in first.parse().unwrap()..end.parse().unwrap() {
        let mut rng = Rng::with_seed(seed);
        let (ttl, reference) = (Duration::from_millis(rng.u64(100..500)), Replica::default());
        let (programs, snapshots, changes, watches, acted, accepted, lost) = Default::default();
        let mut run = Run {
            rng,
            ttl,
            programs,
            snapshots,
            reference,
            changes,
            watches,
            watch_requests: [0; 3],
            read_revision: 0,
            acted,
            accepted,
            lost,
            past: Past::default(),
            counts: &mut counts,
        };

        let report = run_workload(seed, &mut run);
        if let Some(failure) = report.failure {
            panic!("RAFT_TEST_SEEDS={seed}..{} fails: {}", seed + 1, failure.what);
        }

        let state = &run.reference.state;
        let mut caught_up = run.programs[run.past.first_process..]
            .iter()
            .filter(|program| program.replica.state.revision == state.revision);
        assert!(caught_up.all(|program| program.replica.state == *state), "seed {seed}: replicas differ");

        run.counts.expiries += state.expired_leases;
        run.counts.early_ends += state.early_ends;
        let coverage = report.coverage;
        faults[0] += coverage.pauses;
        faults[1] += coverage.partitions;
        faults[2] += coverage.processes_killed + coverage.power_cuts;
    }

    println!("pauses, partitions, kills: {faults:?}; {counts:?}");
    let Counts {
        holders,
        turns,
        revocations,
        lapses,
        expiries,
        early_ends,
        fenced_writes,
        restores,
        watched,
        woken_watches,
        idle_watches,
        behind,
        void_watches,
        void_writes,
    } = counts;
    let all = [
        holders,
        turns,
        revocations,
        lapses,
        expiries,
        early_ends,
        fenced_writes,
        restores,
        watched,
        woken_watches,
        idle_watches,
        behind,
        void_watches,
        void_writes,
    ];
    assert!(
        first != "0" || end.len() < 2 || !all.contains(&0) && !faults.contains(&0),
        "the seeds do not cover every scenario"
    );
}
