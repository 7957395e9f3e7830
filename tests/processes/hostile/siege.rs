//! Runs attacks against a cluster under load and checks that the cluster is unaffected.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft_tests::kv::{KvCluster, Setup};
use raft_tests::linux::{connections, resident_bytes, run_at_idle_priority};
use raft_tests::wait::{BOUND, pause, poll};
use raft_tests::workload::Workload;

use super::replay::recorded_links;
use super::unknown_peers::{CONNECTIONS, elsewhere};
use crate::check_with_restart;

/// Number of workload clients. They wait on the disk, which leaves some idle time on fast CPUs but none on two slow
/// CPUs.
const CLIENTS: u32 = 4;
/// Number of concurrent attacker threads.
const ATTACKERS: u64 = 2;
/// Maximum growth of a server's memory during an attack. Unknown peers can consume at most 64 handshakes of 64 KiB (4
/// MiB), 128 connections with an unfinished frame of 128 KiB each (16 MiB), and 8 MiB of unfinished messages in total.
/// The remainder allows for the state that the clients add.
const MAX_GROWTH_BYTES: u64 = 40 << 20;
/// Maximum number of events that one server may deliver to its application during an attack of any duration.
const MAX_EVENTS: usize = 60;
/// Minimum throughput during an attack, as a fraction of the baseline. Attackers and servers share this machine, so the
/// baseline for a CPU-intensive attack is measured while the attackers do similar work that does not involve the
/// servers.
const MIN_THROUGHPUT: f64 = 0.8;
/// Measured standard deviation of one round's result. Disk speed varies from second to second.
const NOISE: f64 = 0.12;
/// Maximum factor by which the number of rounds is extended while the result [`is_close`].
const ROUNDS_WHEN_CLOSE: usize = 16;
/// An attack continues until the servers have acknowledged at least this many requests.
const MIN_REQUESTS: u64 = 50;

/// The information about the cluster that is available to attackers.
#[derive(Debug)]
pub(crate) struct Targets {
    /// The ID and peer address of each server.
    pub(crate) servers: Vec<(u64, SocketAddr)>,
    /// The servers that follow the leader.
    pub(crate) followers: Vec<(u64, SocketAddr)>,
    /// The addresses of the client ports.
    pub(crate) client_addresses: Vec<SocketAddr>,
    /// The current term.
    pub(crate) term: u64,
    is_over: AtomicBool,
}

impl Targets {
    /// Whether the attackers must stop.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// Idles until the round is over.
    fn wait(&self) {
        while !self.is_over() {
            pause();
        }
    }

    /// The address of the leader.
    pub(crate) fn leader(&self) -> SocketAddr {
        self.servers.iter().find(|server| !self.followers.contains(server)).expect("there should be a leader").1
    }

    /// The address of a random server.
    pub(crate) fn any(&self) -> SocketAddr {
        self.servers[fastrand::usize(..self.servers.len())].1
    }
}

/// A server's client port uses the address reserved for its ID plus this offset.
const CLIENT_PORT_OFFSET: u64 = 10;

/// Ends the attack when it is dropped, so that the attackers stop even if the test panics.
struct StopOnDrop<'a>(&'a Targets);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

/// An attack runs on several threads until [`Targets::is_over`] returns true.
type Attack = fn(&Targets);

/// An attack and the effects that it is allowed to have.
#[derive(Clone, Copy)]
pub(crate) struct Scenario {
    pub(crate) name: &'static str,
    attack: Attack,
    /// What the attackers run while the baseline throughput is measured. It loads the machine about as much as the
    /// attack does, but does not involve the servers.
    baseline: Attack,
    /// Whether the attack may close connections between members, which is possible if it impersonates a member.
    may_disconnect: bool,
    /// Whether the attack may reduce throughput, because it takes over the leader's connections.
    may_slow_down: bool,
}

impl Scenario {
    pub(crate) const fn new(name: &'static str, attack: Attack) -> Self {
        Self { name, attack, baseline: elsewhere, may_disconnect: false, may_slow_down: false }
    }

    /// Marks an attack in which the attackers are mostly idle.
    pub(crate) const fn is_slow(self) -> Self {
        self.baseline(Targets::wait)
    }

    pub(crate) const fn baseline(self, baseline: Attack) -> Self {
        Self { baseline, ..self }
    }

    pub(crate) const fn may_disconnect(self) -> Self {
        Self { may_disconnect: true, ..self }
    }

    pub(crate) const fn may_slow_down(self) -> Self {
        Self { may_slow_down: true, ..self }
    }
}

/// What the test does, and for how long.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    /// Number of times each attack is repeated, with a pause of the same length between rounds.
    rounds: usize,
    round: Duration,
    /// Whether to compare the throughput with and without the attack.
    is_measured: bool,
}

impl Plan {
    /// Returns the long campaign if `RAFT_TEST_HOSTILE_ROUNDS` is set. Otherwise, returns a sample that runs each
    /// attack once and does not compare throughput, because other tests run concurrently.
    pub(crate) fn from_environment() -> Self {
        match std::env::var("RAFT_TEST_HOSTILE_ROUNDS") {
            Ok(rounds) => Self {
                rounds: rounds.parse().expect("RAFT_TEST_HOSTILE_ROUNDS must be a number"),
                round: Duration::from_secs(1),
                is_measured: true,
            },
            Err(_) => Self { rounds: 1, round: Duration::from_millis(500), is_measured: false },
        }
    }
}

/// A cluster under load.
pub(crate) struct Siege {
    cluster: KvCluster,
    workload: Workload,
    /// The address that each server dials to reach each other server.
    dialed: BTreeMap<(u64, u64), SocketAddr>,
    leader: u64,
    term: u64,
}

impl Siege {
    /// Starts three servers with the given settings, and a workload. If `is_recorded` is set, traffic between the
    /// servers is recorded.
    pub(crate) fn begin(settings: &[(&'static str, String)], is_recorded: bool) -> Self {
        // Keep the entry cache small, because it would otherwise keep growing during the attacks.
        let setup = Setup::new(3).with("cache_bytes", 1 << 20);
        // By default, glibc retains large freed blocks. Disable that to measure only the memory that the server holds.
        let setup = Setup { wrapper: ["env", "MALLOC_MMAP_THRESHOLD_=131072"].map(str::to_owned).into(), ..setup };
        let setup = settings.iter().fold(setup, |setup, (key, value)| setup.with(key, value));
        let mut cluster = KvCluster::prepare(setup);

        let addresses: Vec<_> = cluster.ids().into_iter().map(|id| (id, cluster.address(id))).collect();
        let recorders = is_recorded.then(|| recorded_links(&addresses));
        let mut dialed = BTreeMap::new();
        for &(from, _) in &addresses {
            cluster.configure(from, "client_listen", cluster.address(from + CLIENT_PORT_OFFSET));
            cluster.configure(from, "client_plaintext", "anywhere");
            for &(to, address) in addresses.iter().filter(|(to, _)| *to != from) {
                let recorded = recorders.as_ref().map(|recorders| recorders.address(from, to));
                if let Some(recorded) = recorded {
                    cluster.configure(from, &format!("peer.{to}"), recorded);
                }
                dialed.insert((from, to), recorded.unwrap_or(address));
            }
        }

        cluster.start_all();
        let workload = Workload::start(&cluster.client_addresses(), CLIENTS, 1);
        workload.make_ledger_sparse();
        workload.wait_progress(1_000);

        let leader = cluster.leader();
        let term = cluster.status(leader).expect("the server should respond").number("term");
        let siege = Self { cluster, workload, dialed, leader, term };
        poll("connections between all servers", || siege.links().ok());
        siege
    }

    /// Returns the attackers' current view of the cluster.
    fn targets(&self) -> Targets {
        let servers: Vec<_> = self.cluster.ids().into_iter().map(|id| (id, self.cluster.address(id))).collect();
        let followers = servers.iter().copied().filter(|(id, _)| *id != self.leader).collect();
        let client_addresses = servers.iter().map(|(id, _)| self.cluster.address(id + CLIENT_PORT_OFFSET)).collect();
        Targets { servers, followers, client_addresses, term: self.term, is_over: AtomicBool::new(false) }
    }

    /// Returns the dialer's local ports for each pair of servers, or an error that identifies a missing connection.
    fn links(&self) -> Result<BTreeMap<(u64, u64), BTreeSet<u16>>, String> {
        let mut links = BTreeMap::new();
        for (&(from, to), address) in &self.dialed {
            let found = connections(self.cluster.process(from)).into_iter().filter(|(_, peer)| peer == address);
            let ports: BTreeSet<u16> = found.map(|(own, _)| own.port()).collect();
            if ports.is_empty() {
                return Err(format!("server {from} is not connected to server {to}"));
            }
            links.insert((from, to), ports);
        }
        Ok(links)
    }

    /// Runs an attack and checks that the cluster is unaffected.
    pub(crate) fn endure(&self, scenario: &Scenario, plan: Plan) -> Result<String, String> {
        let Scenario { attack, baseline, may_disconnect, may_slow_down, .. } = *scenario;
        let (before, resident, events) = (self.links()?, self.resident()?, self.events());
        let (mut ratios, mut peak_bytes, mut made) = (Vec::new(), 0, 0);

        for round in 0..plan.rounds * ROUNDS_WHEN_CLOSE {
            if round >= plan.rounds && !is_close(&mut ratios) {
                break;
            }

            let normal = plan.is_measured.then(|| self.rate_during(baseline, plan.round, || Ok(()))).transpose()?;
            let made_before = CONNECTIONS.load(Ordering::Relaxed);
            let attacked = self.rate_during(attack, plan.round, || {
                peak_bytes = peak_bytes.max(self.check_processes(&resident)?);
                Ok(())
            })?;
            ratios.extend(normal.map(|normal| attacked / normal));
            made += CONNECTIONS.load(Ordering::Relaxed) - made_before;
        }

        self.check_leader()?;
        let more = self.events().iter().zip(events).map(|(now, before)| now - before).max().unwrap_or(0);
        if more > MAX_EVENTS {
            return Err(format!("a server delivered {more} events to its application"));
        }

        if may_disconnect {
            poll("connections between all servers", || self.links().ok());
        }
        let now = self.links()?;
        if let Some((from, to)) = before.keys().find(|link| now[link].is_disjoint(&before[link]) && !may_disconnect) {
            return Err(format!("server {from} has lost its connection to server {to}"));
        }

        let report = format!("{made} connections, {} MiB more memory, {more} events", peak_bytes >> 20);
        let Some(ratio) = median(&mut ratios) else { return Ok(report) };
        let report = format!("{report}, throughput {ratio:.2} of the baseline over {} rounds", ratios.len());
        if ratio < MIN_THROUGHPUT && !may_slow_down { Err(report) } else { Ok(report) }
    }

    /// Measures acknowledged requests per second while the attackers run `attack`. Calls `check` repeatedly.
    fn rate_during(
        &self,
        attack: Attack,
        time: Duration,
        mut check: impl FnMut() -> Result<(), String>,
    ) -> Result<f64, String> {
        let targets = self.targets();
        std::thread::scope(|scope| {
            let _end = StopOnDrop(&targets);
            let attacker = || {
                // Real attackers have their own machines, so only let these use CPU time that the servers leave idle.
                run_at_idle_priority();
                attack(&targets);
            };
            let attackers: Vec<_> = (0..ATTACKERS).map(|_| scope.spawn(attacker)).collect();

            self.rate(time, || {
                assert!(!attackers.iter().any(|thread| thread.is_finished()), "an attacker exited early");
                check()
            })
        })
    }

    /// Measures acknowledged requests per second over at least `time`. Calls `check` repeatedly.
    fn rate(&self, time: Duration, mut check: impl FnMut() -> Result<(), String>) -> Result<f64, String> {
        let (begun, before) = (Instant::now(), self.workload.acknowledged());
        while begun.elapsed() < time || self.workload.acknowledged() < before + MIN_REQUESTS {
            check()?;
            if begun.elapsed() > BOUND {
                return Err(format!("the servers acknowledged fewer than {MIN_REQUESTS} requests in {BOUND:?}"));
            }
            pause();
        }
        Ok((self.workload.acknowledged() - before) as f64 / begun.elapsed().as_secs_f64())
    }

    /// Returns the number of events that each server has printed.
    fn events(&self) -> Vec<usize> {
        let of = |id| self.cluster.output(id).lines().filter(|line| line.starts_with("! ")).count();
        self.cluster.ids().into_iter().map(of).collect()
    }

    /// Returns the resident memory of each server, in bytes.
    fn resident(&self) -> Result<BTreeMap<u64, u64>, String> {
        let of =
            |id| Ok((id, resident_bytes(self.cluster.process(id)).ok_or_else(|| format!("server {id} has died"))?));
        self.cluster.ids().into_iter().map(of).collect()
    }

    /// Checks that every server is running and within the memory limit. Returns the largest growth of any server since
    /// `before`, in bytes.
    fn check_processes(&self, before: &BTreeMap<u64, u64>) -> Result<u64, String> {
        let mut max_growth = 0;
        for (id, now) in self.resident()? {
            let more = now.saturating_sub(before[&id]);
            if more > MAX_GROWTH_BYTES {
                return Err(format!("server {id} uses {} MiB more memory than before the attack", more >> 20));
            }
            max_growth = max_growth.max(more);
        }
        Ok(max_growth)
    }

    /// Checks that every server follows the same leader as before, in the same term.
    fn check_leader(&self) -> Result<(), String> {
        for id in self.cluster.ids() {
            let status = self.cluster.status(id).ok_or_else(|| format!("server {id} does not answer"))?;
            let (leader, term) = (status.number("leader"), status.number("term"));
            if (leader, term) != (self.leader, self.term) {
                let (leader_before, term_before) = (self.leader, self.term);
                return Err(format!(
                    "server {id} follows server {leader} in term {term}; expected server {leader_before} in term \
                     {term_before}"
                ));
            }
        }
        Ok(())
    }

    /// Stops everything after a successful attack. Returns the last lines of the servers' output.
    pub(crate) fn abandon(self) -> String {
        self.workload.stop();
        self.cluster.last_lines()
    }

    /// Verifies the clients' history and checks that every server can reopen its data directory.
    pub(crate) fn end(mut self) {
        self.workload.wait_progress(100);
        check_with_restart(&mut self.cluster, self.workload);
    }
}

/// Whether the median is within three standard errors of [`MIN_THROUGHPUT`], in either direction. In that case, noise
/// could decide the result.
fn is_close(ratios: &mut [f64]) -> bool {
    let standard_error = 1.25 * NOISE / (ratios.len() as f64).sqrt();
    median(ratios).is_some_and(|median| (median - MIN_THROUGHPUT).abs() <= 3.0 * standard_error)
}

/// Returns the median, or the lower of the two middle values if the number of ratios is even.
fn median(ratios: &mut [f64]) -> Option<f64> {
    ratios.sort_by(f64::total_cmp);
    ratios.get(ratios.len().checked_sub(1)? / 2).copied()
}
