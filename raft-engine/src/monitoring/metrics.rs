//! Metrics: monotonic counters, latency histograms, and gauges derived from the current status.
//!
//! The server's threads update the counters atomically. Each value that a reader sees is exact, but the values do not
//! form a consistent snapshot.

use std::collections::VecDeque;
use std::fmt::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_proto::endpoint::{GroupStatus, HostEvent, MemberHealth, Role};
use raft_proto::types::{AutomaticChecks, GroupId, Index, ServerId, Time};

use super::status::ServerStatus;
use crate::os::sync::{Mutex, lock};

/// The upper bound of the first bucket. Each subsequent bound is twice the previous one.
const FIRST_BOUND_US: u64 = 16;

/// A latency histogram.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Latencies {
    /// The number of samples.
    pub count: u64,
    /// The sum of all samples.
    pub total: Duration,
    /// Sample counts below 16 µs, from 16 to 32 µs, from 32 to 64 µs, and so on. The last bucket has no upper limit.
    buckets: [u64; Self::BUCKETS],
}

impl Latencies {
    /// The number of buckets.
    const BUCKETS: usize = 24;

    /// Returns the upper bound and sample count of each bucket. The last bucket also counts all samples above its
    /// bound. The bounds may change in any release.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> + '_ {
        (0..Self::BUCKETS).map(|index| Duration::from_micros(FIRST_BOUND_US << index)).zip(self.buckets)
    }

    /// Returns the upper bound of the bucket that contains the quantile `share`, for example 0.99.
    pub fn quantile(&self, share: f64) -> Duration {
        let wanted = (self.count as f64 * share).ceil() as u64;
        let mut sum = 0;
        for (index, bucket) in self.buckets.iter().enumerate() {
            sum += bucket;
            if sum >= wanted {
                return if wanted == 0 { Duration::ZERO } else { Duration::from_micros(FIRST_BOUND_US << index) };
            }
        }
        Duration::from_micros(FIRST_BOUND_US << (Self::BUCKETS - 1))
    }
}

/// A thread-safe latency recorder.
#[derive(Default)]
pub(crate) struct Histogram {
    total_us: AtomicU64,
    buckets: [AtomicU64; Latencies::BUCKETS],
}

impl Histogram {
    /// Records `count` samples with the same latency.
    pub(crate) fn add(&self, latency: Duration, count: usize) {
        let us = u64::try_from(latency.as_micros()).unwrap_or(u64::MAX);
        let index = (us / FIRST_BOUND_US).checked_ilog2().map_or(0, |log| log as usize + 1);
        self.total_us.fetch_add(us.wrapping_mul(count as u64), Ordering::Relaxed);
        self.buckets[index.min(Latencies::BUCKETS - 1)].fetch_add(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn read(&self) -> Latencies {
        let buckets = self.buckets.each_ref().map(|bucket| bucket.load(Ordering::Relaxed));
        let total = Duration::from_micros(self.total_us.load(Ordering::Relaxed));
        Latencies { count: buckets.iter().sum(), total, buckets }
    }
}

/// The counters of one group on this server.
#[derive(Default)]
pub(crate) struct GroupCounters {
    proposals: AtomicU64,
    overloaded: AtomicU64,
    applied: AtomicU64,
    campaigns: AtomicU64,
    leader_changes: AtomicU64,
    snapshots: AtomicU64,
    callback_ns: AtomicU64,
    pub(crate) commit: Histogram,
    growth: Mutex<Growth>,
}

impl GroupCounters {
    pub(crate) fn overloaded(&self, commands: usize) {
        self.overloaded.fetch_add(commands as u64, Ordering::Relaxed);
    }

    pub(crate) fn proposed(&self, commands: usize) {
        self.proposals.fetch_add(commands as u64, Ordering::Relaxed);
    }

    pub(crate) fn applied(&self, commands: usize) {
        self.applied.fetch_add(commands as u64, Ordering::Relaxed);
    }

    pub(crate) fn called(&self, took: Duration) {
        self.callback_ns.fetch_add(took.as_nanos() as u64, Ordering::Relaxed);
    }

    pub(crate) fn count_event(&self, event: &HostEvent) {
        let counter = match event {
            HostEvent::Role { role: Role::Candidate, .. } => &self.campaigns,
            HostEvent::Role { leader: Some(_), .. } => &self.leader_changes,
            HostEvent::Snapshot { .. } => &self.snapshots,
            _ => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Records that the log has grown to index `last`.
    pub(crate) fn grown(&self, now: Time, last: Index) {
        lock(&self.growth).add(now, last);
    }

    /// How far each follower is behind.
    pub(crate) fn lags(&self, now: Time, status: &GroupStatus) -> Vec<Lag> {
        let growth = lock(&self.growth);
        let followers = status.followers.iter().map(|&(server, durable)| Lag {
            server,
            entries: status.last_index.saturating_sub(durable),
            time: growth.age(now, durable),
        });
        followers.collect()
    }

    pub(crate) fn read(&self, id: GroupId, status: &GroupStatus, followers: Vec<Lag>) -> GroupMetrics {
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        GroupMetrics {
            id,
            role: status.role,
            health: status.health,
            is_unchecked: status.role == Role::Leader
                && status.automatic_checks.is_some_and(|it| it != AutomaticChecks::On),
            term: status.term,
            proposals: load(&self.proposals),
            proposals_overloaded: load(&self.overloaded),
            applied: load(&self.applied),
            unapplied_entries: status.commit_index.saturating_sub(status.applied_index),
            campaigns: load(&self.campaigns),
            leader_changes: load(&self.leader_changes),
            snapshots: load(&self.snapshots),
            snapshot_lag_entries: status.last_index.saturating_sub(status.snapshot_index),
            callback_time: Duration::from_nanos(load(&self.callback_ns)),
            commit: self.commit.read(),
            followers,
        }
    }
}

/// Samples of the last log index over time, used to compute the age of the first entry that a member is missing.
#[derive(Default)]
struct Growth(VecDeque<(Time, Index)>);

impl Growth {
    /// The sampling interval. At most `SAMPLES` samples are kept.
    const INTERVAL: Duration = Duration::from_millis(100);
    const SAMPLES: usize = 600;

    fn add(&mut self, now: Time, last: Index) {
        match self.0.back_mut() {
            Some((_, reached)) if *reached >= last => (),
            // A sample keeps the timestamp of its first entry.
            Some((at, reached)) if now.since(*at) < Self::INTERVAL => *reached = last,
            _ => {
                if self.0.len() == Self::SAMPLES {
                    self.0.pop_front();
                }
                self.0.push_back((now, last));
            }
        }
    }

    fn age(&self, now: Time, durable: Index) -> Duration {
        let first_lacking = self.0.partition_point(|(_, reached)| *reached <= durable);
        self.0.get(first_lacking).map_or(Duration::ZERO, |(at, _)| now.since(*at))
    }
}

/// A member's replication lag, as seen by the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Lag {
    /// The member.
    pub server: ServerId,
    /// The number of entries in the leader's log that are not yet on the member's disk.
    pub entries: u64,
    /// The age of the oldest of those entries, with a resolution of 100 ms. The leader keeps only 600 samples, so under
    /// continuous writes the value is capped at about a minute.
    pub time: Duration,
}

/// The metrics of one group on this server. Counters start at 0 when the server is opened.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct GroupMetrics {
    /// The group.
    pub id: GroupId,
    /// The role of this server.
    pub role: Role,
    /// The health of this member.
    pub health: MemberHealth,
    /// Whether this server leads the group and does not run automatic consistency checks.
    pub is_unchecked: bool,
    /// The term.
    pub term: u64,
    /// Commands that were proposed at this server.
    pub proposals: u64,
    /// Those of the proposed commands that were rejected because of overload.
    pub proposals_overloaded: u64,
    /// Commands that the state machine has applied.
    pub applied: u64,
    /// Committed entries that the state machine has not applied yet.
    pub unapplied_entries: u64,
    /// The number of elections that this server has started.
    pub campaigns: u64,
    /// The number of leader changes.
    pub leader_changes: u64,
    /// Snapshots that this server took or received.
    pub snapshots: u64,
    /// The number of entries after the latest snapshot.
    pub snapshot_lag_entries: u64,
    /// The time that the state machine has spent in callbacks, except for completions, events and writing snapshots.
    pub callback_time: Duration,
    /// The time from when the engine accepts a local proposal until it is committed.
    pub commit: Latencies,
    /// The replication lag of every other member. Only the leader reports this.
    pub followers: Vec<Lag>,
}

/// A server's metrics. The [`Display`](fmt::Display) implementation produces the Prometheus text format.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Metrics {
    /// The status of the server.
    pub server: ServerStatus,
    /// The latency of log writes, including the time to make them durable.
    pub sync: Latencies,
    /// The metrics of each group.
    pub groups: Vec<GroupMetrics>,
}

impl fmt::Display for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { server, sync, groups } = self;
        let mut page = Page { text: f, server: server.engine.id };
        let queued = server.queued_bytes as u64;
        page.server("queued_bytes", "gauge", "Size of the requests queued for the engine.", queued)?;
        page.server("log_bytes", "gauge", "Size of the log on disk.", server.engine.log_bytes)?;
        page.server(
            "history_bytes",
            "gauge",
            "Size of the files kept for recovery to a past point.",
            server.history_bytes,
        )?;
        page.server("history_age_seconds", "gauge", "Age of the oldest of those files.", server.history_age.as_secs())?;
        page.server("log_writes_total", "counter", "Writes to the log.", server.engine.log_writes)?;
        let peers = server.engine.connected_peers.len() as u64;
        page.server("connected_peers", "gauge", "Number of connected peers.", peers)?;
        let stopped = u64::from(server.engine.stopped.is_some());
        page.server("stopped", "gauge", "1 if the server stopped because of a failure.", stopped)?;

        let clients = server.engine.clients;
        page.server("client_connections", "gauge", "Number of connected clients.", clients.connections)?;
        page.server("client_bytes", "gauge", "Size of buffered client requests and responses.", clients.held_bytes)?;
        page.server("client_calls_total", "counter", "Client requests received.", clients.calls)?;
        page.server(
            "client_refused_calls_total",
            "counter",
            "Client requests rejected due to overload.",
            clients.refused_calls,
        )?;
        page.server(
            "client_refused_connections_total",
            "counter",
            "Client connections rejected.",
            clients.refused_connections,
        )?;
        page.server(
            "client_evicted_connections_total",
            "counter",
            "Client connections closed to admit another client.",
            clients.evicted_connections,
        )?;
        page.server(
            "evicted_sessions_total",
            "counter",
            "Sessions evicted at max_sessions.",
            clients.evicted_sessions,
        )?;

        for (name, help, times) in [
            (
                "certificate_expiry_timestamp_seconds",
                "Expiry time of the port's certificate chain.",
                server.certificates,
            ),
            (
                "certificate_due_timestamp_seconds",
                "When the port's certificate chain must be renewed.",
                server.certificates_due,
            ),
        ] {
            page.head(name, "gauge", help)?;
            for (port, time) in [("servers", times.servers), ("clients", times.clients)] {
                if let Some(time) = time {
                    page.line(name, &format!("port=\"{port}\""), time)?;
                }
            }
        }

        for (name, help, time) in [
            (
                "client_credentials_expiry_timestamp_seconds",
                "Earliest expiry time among the credentials of the connected clients.",
                server.client_credentials_expiry,
            ),
            (
                "client_credentials_due_timestamp_seconds",
                "When the credentials of a connected client must first be renewed.",
                server.client_credentials_due,
            ),
        ] {
            page.head(name, "gauge", help)?;
            if let Some(time) = time {
                page.line(name, "", time)?;
            }
        }

        page.head("log_sync_seconds", "histogram", "Time to complete a durable log write.")?;
        page.histogram("log_sync_seconds", None, sync)?;

        let rows: [Row; 13] = [
            ("ready", "gauge", "1 if this member can serve requests.", |group| u64::from(group.health.is_ready())),
            ("leader", "gauge", "1 if this server leads the group.", |group| u64::from(group.role == Role::Leader)),
            ("unchecked", "gauge", "1 if this leader runs no automatic checks.", |group| u64::from(group.is_unchecked)),
            ("term", "gauge", "The group's current term.", |group| group.term),
            ("proposals_total", "counter", "Commands proposed on this server.", |group| group.proposals),
            ("proposals_overloaded_total", "counter", "Proposed commands rejected due to overload.", |group| {
                group.proposals_overloaded
            }),
            ("applied_total", "counter", "Commands that the state machine has applied.", |group| group.applied),
            ("unapplied_entries", "gauge", "Committed entries not yet applied.", |group| group.unapplied_entries),
            ("campaigns_total", "counter", "Elections started by this server.", |group| group.campaigns),
            ("leader_changes_total", "counter", "Number of leader changes.", |group| group.leader_changes),
            ("snapshots_total", "counter", "Snapshots taken or received.", |group| group.snapshots),
            ("snapshot_lag_entries", "gauge", "Entries after the latest snapshot.", |group| group.snapshot_lag_entries),
            ("followers", "gauge", "Members whose progress this leader tracks.", |group| group.followers.len() as u64),
        ];
        for (name, kind, help, value) in rows {
            page.head(name, kind, help)?;
            for group in groups {
                page.line(name, &format!("group=\"{}\"", group.id), value(group))?;
            }
        }

        page.head("health", "gauge", "Always 1. The `state` label gives the health of this member.")?;
        for group in groups {
            page.line("health", &format!("group=\"{}\",state=\"{}\"", group.id, group.health), 1)?;
        }

        page.head("callback_seconds_total", "counter", "Time that the state machine has spent in callbacks.")?;
        for group in groups {
            page.line("callback_seconds_total", &format!("group=\"{}\"", group.id), group.callback_time.as_secs_f64())?;
        }

        page.head("commit_seconds", "histogram", "Time from proposal to commit, on the proposing server.")?;
        for group in groups {
            page.histogram("commit_seconds", Some(group.id), &group.commit)?;
        }

        page.head("follower_lag_entries", "gauge", "Entries not yet on the member's disk.")?;
        for (group, lag) in groups.iter().flat_map(|group| group.followers.iter().map(|lag| (group.id, lag))) {
            page.line("follower_lag_entries", &format!("group=\"{group}\",member=\"{}\"", lag.server), lag.entries)?;
        }
        page.head("follower_lag_seconds", "gauge", "Age of the oldest entry that the member is missing.")?;
        for (group, lag) in groups.iter().flat_map(|group| group.followers.iter().map(|lag| (group.id, lag))) {
            let labels = format!("group=\"{group}\",member=\"{}\"", lag.server);
            page.line("follower_lag_seconds", &labels, lag.time.as_secs_f64())?;
        }
        Ok(())
    }
}

/// A per-group metric: its name, type, help text and accessor.
type Row = (&'static str, &'static str, &'static str, fn(&GroupMetrics) -> u64);

/// Writes the Prometheus text format. Every name has the prefix `raft_`, and every sample has a `server` label.
struct Page<'a, 'f> {
    text: &'a mut fmt::Formatter<'f>,
    server: ServerId,
}

impl Page<'_, '_> {
    fn head(&mut self, name: &str, kind: &str, help: &str) -> fmt::Result {
        writeln!(self.text, "# HELP raft_{name} {help}\n# TYPE raft_{name} {kind}")
    }

    fn line(&mut self, name: &str, labels: &str, value: impl fmt::Display) -> fmt::Result {
        let comma = if labels.is_empty() { "" } else { "," };
        writeln!(self.text, "raft_{name}{{server=\"{}\"{comma}{labels}}} {value}", self.server)
    }

    fn server(&mut self, name: &str, kind: &str, help: &str, value: u64) -> fmt::Result {
        self.head(name, kind, help)?;
        self.line(name, "", value)
    }

    fn histogram(&mut self, name: &str, group: Option<GroupId>, latencies: &Latencies) -> fmt::Result {
        let mut labels = String::new();
        if let Some(group) = group {
            write!(labels, "group=\"{group}\",")?;
        }

        let mut sum = 0;
        for (index, bucket) in latencies.buckets[..Latencies::BUCKETS - 1].iter().enumerate() {
            sum += bucket;
            let bound = Duration::from_micros(FIRST_BOUND_US << index).as_secs_f64();
            self.line(&format!("{name}_bucket"), &format!("{labels}le=\"{bound}\""), sum)?;
        }
        self.line(&format!("{name}_bucket"), &format!("{labels}le=\"+Inf\""), latencies.count)?;
        self.line(&format!("{name}_sum"), labels.trim_end_matches(','), latencies.total.as_secs_f64())?;
        self.line(&format!("{name}_count"), labels.trim_end_matches(','), latencies.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latencies_fall_into_buckets_that_double() {
        let histogram = Histogram::default();
        for us in [0, 15, 16, 31, 32, 1 << 60] {
            histogram.add(Duration::from_micros(us), 1);
        }
        let read = histogram.read();
        assert_eq!((read.count, &read.buckets[..4]), (6, &[2, 2, 1, 0][..]));
        assert_eq!(read.buckets[Latencies::BUCKETS - 1], 1);
        assert_eq!(read.quantile(0.5), Duration::from_micros(32));
        assert_eq!(Latencies::default().quantile(0.99), Duration::ZERO);
    }

    #[test]
    fn the_age_of_a_missing_entry_is_known() {
        let (mut growth, at) = (Growth::default(), |ms| Time::default() + Duration::from_millis(ms));
        growth.add(at(0), 10);
        growth.add(at(50), 11);
        growth.add(at(1_000), 12);
        assert_eq!(growth.age(at(2_000), 12), Duration::ZERO);
        assert_eq!(growth.age(at(2_000), 11), Duration::from_secs(1));
        assert_eq!(growth.age(at(2_000), 3), Duration::from_secs(2));
    }
}
