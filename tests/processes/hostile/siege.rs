//! A cluster under load that must serve as if there were no attack.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft_tests::kv::{KvCluster, Setup};
use raft_tests::linux::{connections, only_idle_time, resident_bytes};
use raft_tests::wait::{BOUND, pause, poll};
use raft_tests::workload::Workload;

use super::replay::recorded_links;
use super::unknown_peers::{CONNECTIONS, elsewhere};
use crate::check_with_restart;

/// Clients of the cluster. They wait for the disk, so that fast processors have some time left. Two slow ones have none.
const CLIENTS: u32 = 4;
/// Threads that attack at once.
const ATTACKERS: u64 = 2;
/// How much more memory a server may take than before an attack. Unknown peers cost at most 64 handshakes of 64 KiB (4 MiB),
/// 128 connections with an unfinished frame of 128 KiB each (16 MiB), and unfinished messages of 8 MiB together. The rest is
/// for the growing state of the clients.
const MOST_MORE_BYTES: u64 = 40 << 20;
/// The most events that one server gives its host during an attack, however long it is.
const MOST_EVENTS: usize = 60;
/// The least throughput during an attack, as a part of the normal one. Attackers and servers share this machine. So if an
/// attack keeps the attackers busy, the normal one is measured while they are busy, too, but not with the servers.
const LEAST_THROUGHPUT: f64 = 0.8;
/// The speed of a disk changes from second to second. This is the standard deviation of one round's result, as it was measured.
const NOISE: f64 = 0.12;
/// An attack gets up to so many times its rounds, while its result [`is_close`].
const ROUNDS_WHEN_CLOSE: usize = 16;
/// An attack goes on until the servers have acknowledged so many requests meanwhile.
const LEAST_REQUESTS: u64 = 50;

/// What attackers know of the cluster.
#[derive(Debug)]
pub(crate) struct Targets {
    /// The addresses for peers, by server id.
    pub(crate) servers: Vec<(u64, SocketAddr)>,
    /// The servers that follow the leader.
    pub(crate) followers: Vec<(u64, SocketAddr)>,
    /// The ports of clients.
    pub(crate) for_clients: Vec<SocketAddr>,
    /// The present term.
    pub(crate) term: u64,
    is_over: AtomicBool,
}

impl Targets {
    /// Whether the attack must end.
    pub(crate) fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    /// No attack.
    fn wait(&self) {
        while !self.is_over() {
            pause();
        }
    }

    /// The address of the leader.
    pub(crate) fn leader(&self) -> SocketAddr {
        self.servers.iter().find(|server| !self.followers.contains(server)).expect("a leader").1
    }

    /// The address of a random server.
    pub(crate) fn any(&self) -> SocketAddr {
        self.servers[fastrand::usize(..self.servers.len())].1
    }
}

/// A server takes clients at the address of the id that is so much higher than its own.
const FOR_CLIENTS: u64 = 10;

/// Ends the attack when it is dropped, so that the attackers stop even if the test panics.
struct End<'a>(&'a Targets);

impl Drop for End<'_> {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

/// An attack goes on until [`Targets::is_over`]. Several threads run it.
type Attack = fn(&Targets);

/// An attack, and what is expected of it.
#[derive(Clone, Copy)]
pub(crate) struct Story {
    pub(crate) name: &'static str,
    attack: Attack,
    /// What the attackers do while the normal throughput is measured. It takes about as much of this machine as the attack,
    /// and does nothing to the servers.
    otherwise: Attack,
    /// The attack may close connections between members: it can if it plays a member well.
    may_disconnect: bool,
    /// The attack may cost throughput: it takes the connections of the leader.
    may_slow_down: bool,
}

impl Story {
    pub(crate) const fn new(name: &'static str, attack: Attack) -> Self {
        Self { name, attack, otherwise: elsewhere, may_disconnect: false, may_slow_down: false }
    }

    /// The attackers mostly wait.
    pub(crate) const fn is_slow(self) -> Self {
        self.otherwise(Targets::wait)
    }

    pub(crate) const fn otherwise(self, otherwise: Attack) -> Self {
        Self { otherwise, ..self }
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
    /// How often each attack is repeated, with a pause of the same length in between.
    rounds: usize,
    round: Duration,
    /// Whether to compare the throughput with and without the attack.
    is_measured: bool,
}

impl Plan {
    /// The long campaign if `RAFT_TEST_HOSTILE_ROUNDS` says how long. Otherwise a sample: every attack once, and no
    /// comparison of throughputs, because other tests run at the same time.
    pub(crate) fn from_environment() -> Self {
        match std::env::var("RAFT_TEST_HOSTILE_ROUNDS") {
            Ok(rounds) => Self {
                rounds: rounds.parse().expect("RAFT_TEST_HOSTILE_ROUNDS is a number"),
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
    /// Where each server connects to each other one.
    dialled: BTreeMap<(u64, u64), SocketAddr>,
    leader: u64,
    term: u64,
}

impl Siege {
    /// Starts three servers with these settings, and clients. `is_recorded`: the servers talk through recorders.
    pub(crate) fn begin(settings: &[(&'static str, String)], is_recorded: bool) -> Self {
        // The newest entries of the log stay in memory. This would fill up during the attacks.
        let setup = Setup::new(3).with("cache_bytes", 1 << 20);
        // glibc keeps long pieces of memory that were freed, unless it is told not to. What the server holds is the question.
        let setup = Setup { wrapper: ["env", "MALLOC_MMAP_THRESHOLD_=131072"].map(str::to_owned).into(), ..setup };
        let setup = settings.iter().fold(setup, |setup, (key, value)| setup.with(key, value));
        let mut cluster = KvCluster::prepare(setup);
        let addresses: Vec<_> = cluster.ids().into_iter().map(|id| (id, cluster.address(id))).collect();
        let recorders = is_recorded.then(|| recorded_links(&addresses));
        let mut dialled = BTreeMap::new();
        for &(from, _) in &addresses {
            cluster.configure(from, "client_listen", cluster.address(from + FOR_CLIENTS));
            for &(to, address) in addresses.iter().filter(|(to, _)| *to != from) {
                let recorded = recorders.as_ref().map(|recorders| recorders.address(from, to));
                recorded.into_iter().for_each(|recorded| cluster.configure(from, &format!("peer.{to}"), recorded));
                dialled.insert((from, to), recorded.unwrap_or(address));
            }
        }
        cluster.start_all();
        let workload = Workload::start(&cluster.client_addresses(), CLIENTS, 1);
        workload.wait_progress(1_000);
        let leader = cluster.leader();
        let term = cluster.status(leader).expect("it answers").number("term");
        let siege = Self { cluster, workload, dialled, leader, term };
        poll("connections between all servers", || siege.links().ok());
        siege
    }

    /// What attackers know now.
    fn targets(&self) -> Targets {
        let servers: Vec<_> = self.cluster.ids().into_iter().map(|id| (id, self.cluster.address(id))).collect();
        let followers = servers.iter().copied().filter(|(id, _)| *id != self.leader).collect();
        let for_clients = servers.iter().map(|(id, _)| self.cluster.address(id + FOR_CLIENTS)).collect();
        Targets { servers, followers, for_clients, term: self.term, is_over: AtomicBool::new(false) }
    }

    /// The connections between the servers: the ports of each dialler. The error names one that is missing.
    fn links(&self) -> Result<BTreeMap<(u64, u64), BTreeSet<u16>>, String> {
        let mut links = BTreeMap::new();
        for (&(from, to), address) in &self.dialled {
            let found = connections(self.cluster.process(from)).into_iter().filter(|(_, peer)| peer == address);
            let ports: BTreeSet<u16> = found.map(|(own, _)| own.port()).collect();
            if ports.is_empty() {
                return Err(format!("server {from} is not connected to server {to}"));
            }
            links.insert((from, to), ports);
        }
        Ok(links)
    }

    /// Attacks, and checks that nothing has changed.
    pub(crate) fn endure(&self, story: &Story, plan: Plan) -> Result<String, String> {
        let Story { attack, otherwise, may_disconnect, may_slow_down, .. } = *story;
        let (before, resident, events) = (self.links()?, self.resident()?, self.events());
        let (mut ratios, mut most_bytes, mut made) = (Vec::new(), 0, 0);
        for round in 0..plan.rounds * ROUNDS_WHEN_CLOSE {
            if round >= plan.rounds && !is_close(&mut ratios) {
                break;
            }
            let normal = plan.is_measured.then(|| self.rate_during(otherwise, plan.round, || Ok(()))).transpose()?;
            let made_before = CONNECTIONS.load(Ordering::Relaxed);
            let attacked = self.rate_during(attack, plan.round, || {
                most_bytes = most_bytes.max(self.check_processes(&resident)?);
                Ok(())
            })?;
            ratios.extend(normal.map(|normal| attacked / normal));
            made += CONNECTIONS.load(Ordering::Relaxed) - made_before;
        }
        self.check_leader()?;
        let more = self.events().iter().zip(events).map(|(now, before)| now - before).max().unwrap_or(0);
        if more > MOST_EVENTS {
            return Err(format!("a server gave its host {more} events"));
        }
        if may_disconnect {
            poll("connections between all servers", || self.links().ok());
        }
        let now = self.links()?;
        if let Some((from, to)) = before.keys().find(|link| now[link].is_disjoint(&before[link]) && !may_disconnect) {
            return Err(format!("server {from} has lost its connection to server {to}"));
        }
        let report = format!("{made} connections, {} MiB more memory, {more} events", most_bytes >> 20);
        let Some(ratio) = median(&mut ratios) else { return Ok(report) };
        let report = format!("{report}, throughput {ratio:.2} of the normal one in {} rounds", ratios.len());
        if ratio < LEAST_THROUGHPUT && !may_slow_down { Err(report) } else { Ok(report) }
    }

    /// How many requests a second are acknowledged while attackers do this. Calls `check` again and again.
    fn rate_during(
        &self,
        attack: Attack,
        time: Duration,
        mut check: impl FnMut() -> Result<(), String>,
    ) -> Result<f64, String> {
        let targets = self.targets();
        std::thread::scope(|scope| {
            let _end = End(&targets);
            let attacker = || {
                // Attackers have machines of their own. Here they take only time that the servers leave.
                only_idle_time();
                attack(&targets);
            };
            let attackers: Vec<_> = (0..ATTACKERS).map(|_| scope.spawn(attacker)).collect();
            self.rate(time, || {
                assert!(!attackers.iter().any(|it| it.is_finished()), "an attacker has ended");
                check()
            })
        })
    }

    /// How many requests a second are acknowledged during this time. Calls `check` again and again.
    fn rate(&self, time: Duration, mut check: impl FnMut() -> Result<(), String>) -> Result<f64, String> {
        let (begun, before) = (Instant::now(), self.workload.acknowledged());
        while begun.elapsed() < time || self.workload.acknowledged() < before + LEAST_REQUESTS {
            check()?;
            if begun.elapsed() > BOUND {
                return Err(format!("the servers acknowledged fewer than {LEAST_REQUESTS} requests in {BOUND:?}"));
            }
            pause();
        }
        Ok((self.workload.acknowledged() - before) as f64 / begun.elapsed().as_secs_f64())
    }

    /// How many events each server has printed.
    fn events(&self) -> Vec<usize> {
        let of = |id| self.cluster.output(id).lines().filter(|line| line.starts_with("! ")).count();
        self.cluster.ids().into_iter().map(of).collect()
    }

    /// The memory of every server.
    fn resident(&self) -> Result<BTreeMap<u64, u64>, String> {
        let of =
            |id| Ok((id, resident_bytes(self.cluster.process(id)).ok_or_else(|| format!("server {id} has died"))?));
        self.cluster.ids().into_iter().map(of).collect()
    }

    /// Checks that every server runs. Returns how much more memory they take than `before`: that of the server that takes
    /// the most.
    fn check_processes(&self, before: &BTreeMap<u64, u64>) -> Result<u64, String> {
        let mut most = 0;
        for (id, now) in self.resident()? {
            let more = now.saturating_sub(before[&id]);
            if more > MOST_MORE_BYTES {
                return Err(format!("server {id} takes {} MiB more memory than before the attack", more >> 20));
            }
            most = most.max(more);
        }
        Ok(most)
    }

    /// Checks that every server follows the same leader as before, in the same term.
    fn check_leader(&self) -> Result<(), String> {
        for id in self.cluster.ids() {
            let status = self.cluster.status(id).ok_or_else(|| format!("server {id} does not answer"))?;
            let (leader, term) = (status.number("leader"), status.number("term"));
            if (leader, term) != (self.leader, self.term) {
                let (leader_before, term_before) = (self.leader, self.term);
                return Err(format!(
                    "server {id} follows server {leader} in term {term}, and not server {leader_before} in term {term_before}"
                ));
            }
        }
        Ok(())
    }

    /// Stops everything after an attack that succeeded. Returns what the servers printed last.
    pub(crate) fn abandon(self) -> String {
        self.workload.stop();
        self.cluster.last_lines()
    }

    /// Everything that clients saw is right, and every server opens its data directory again.
    pub(crate) fn end(mut self) {
        self.workload.wait_progress(100);
        check_with_restart(&mut self.cluster, self.workload);
    }
}

/// Whether the median is within three standard errors of [`LEAST_THROUGHPUT`], above or below. Noise could then decide the test.
fn is_close(ratios: &mut [f64]) -> bool {
    let standard_error = 1.25 * NOISE / (ratios.len() as f64).sqrt();
    median(ratios).is_some_and(|median| (median - LEAST_THROUGHPUT).abs() <= 3.0 * standard_error)
}

/// Of an even number of ratios, the lower of the two in the middle.
fn median(ratios: &mut [f64]) -> Option<f64> {
    ratios.sort_by(f64::total_cmp);
    ratios.get(ratios.len().checked_sub(1)? / 2).copied()
}
