//! The parameters derived from a seed: the number of servers, size limits and fault rates.
//!
//! Sizes are kept small so that segment rollover, cache misses, log compaction and snapshot installation all occur
//! within a few thousand steps. Some seeds disable some kinds of faults, so that one fault cannot mask a bug that
//! another would expose.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::endpoint::Settings;
use raft_proto::types::{GroupSettings, OnDivergence};

use crate::faults::moments::{Attacks, Clocks, LONG_COMMAND_BYTES, SmallDisks};
use crate::faults::schedule::Fault;
use crate::network::{MAX_SERVERS, NetworkProfile};
use crate::random::Rng;

/// The kind of cluster to simulate.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scale {
    /// Up to five groups in one data center.
    #[default]
    Usual,
    /// 100 to 300 groups, most of them idle.
    ManyGroups,
    /// Round trips of tens of milliseconds.
    LongLinks,
    /// Like `Usual`, but some servers are witnesses.
    Witnesses,
    /// Like `Usual`, but servers are restarted with older and newer software versions.
    Upgrades,
}

impl Scale {
    /// The `raft-sim` flag that selects this scale, with a leading space.
    pub fn argument(self) -> &'static str {
        match self {
            Self::Usual => "",
            Self::ManyGroups => " --many-groups",
            Self::LongLinks => " --long-links",
            Self::Witnesses => " --witnesses",
            Self::Upgrades => " --upgrades",
        }
    }

    /// Whether the cluster is small and has low latency, so that all attacks can be used.
    pub(crate) fn is_small(self) -> bool {
        matches!(self, Self::Usual | Self::Witnesses | Self::Upgrades)
    }
}

/// With smaller segments, a full disk may require operator intervention (docs/operating/troubleshooting.md).
pub(crate) const SAFE_SEGMENT_BYTES: u64 = 512 << 10;

/// Few snapshots are larger than this. If one is, the next attempt picks a new random size.
const USUAL_SNAPSHOT_BYTES: u64 = 20_000;

/// All parameters that the seed determines before the run starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub(crate) scale: Scale,
    /// Clients alternate between active and idle periods of this length, so that groups quiesce.
    pub(crate) client_pause: Option<Duration>,
    /// Total number of servers, including those that may be added later.
    pub(crate) servers: usize,
    /// Number of initial members. The first `initial` servers bootstrap each group.
    pub(crate) initial: usize,
    /// Bit mask of the witnesses. With named servers, the bits refer to places (see `volumes.rs`).
    pub(crate) witnesses: u8,
    /// Mean time between operator requests, or `None` if there is no operator.
    pub(crate) operator_interval: Option<Duration>,
    /// The settings with which the groups are bootstrapped.
    pub(crate) group_settings: GroupSettings,
    pub(crate) groups: usize,
    pub(crate) settings: Settings,
    pub(crate) network: NetworkProfile,
    /// The relative frequency of each fault. A zero or missing weight disables the fault.
    pub(crate) weights: BTreeMap<Fault, u32>,
    /// The mean time between two faults.
    pub(crate) fault_interval: Duration,
    /// When fault injection ends.
    pub(crate) faults_end: Duration,
    /// Most disk operations take less than this.
    pub(crate) disk_latency: Duration,
    /// Log writes bypass the page cache.
    pub(crate) direct_disk: bool,
    /// Mean time between client requests.
    pub(crate) request_interval: Duration,
    /// Maximum command size, in bytes.
    pub(crate) max_command_bytes: usize,
    /// Maximum number of commands per request.
    pub(crate) max_batch: usize,
    /// Most state machine tasks take less than this.
    pub(crate) host_latency: Duration,
    /// The application persists its state across kills, and reports what it has applied.
    pub(crate) durable_host: bool,
    /// The application's snapshots include files.
    pub(crate) has_files: bool,
    /// The state machines have timers.
    pub(crate) has_timers: bool,
    /// Mean time between administrative actions (stopping or deleting a group, or changing settings), if enabled.
    pub(crate) administration_interval: Option<Duration>,
    /// When applications start trying to delete a group, and which group.
    pub(crate) deletion: Option<(Duration, usize)>,
    /// Probability, in eighths, that an iteration waits for further events before it ends.
    pub(crate) gather_eighths: u8,
    /// One server is initially started with a different member list than the others.
    pub(crate) other_members: bool,
    /// Whether servers may legitimately be rejected, because a directory was wiped or a server started with a different
    /// member list.
    pub(crate) may_refuse: bool,
    /// Snapshots are padded to at least this size.
    pub(crate) min_snapshot_bytes: usize,
    /// How many clients use sessions.
    pub(crate) session_clients: usize,
    /// Faults at chosen moments and partitions of known shapes.
    pub(crate) attacks: Attacks,
    /// The mean time between two consistency checks, if there are any.
    pub(crate) digest_interval: Option<Duration>,
    /// When to corrupt one replica's state, if at all.
    pub(crate) corrupt_at: Option<Duration>,
    /// Probability, in sixteenths, that a starting server finds flipped bits or lost blocks.
    pub(crate) flipped_bits: u8,
    /// Whether such corruption also occurs while servers are running.
    pub(crate) rots: bool,
    /// Remaining number of snapshot reads that may hit previously undetected corruption.
    pub(crate) damaged_reads: u8,
}

impl Profile {
    /// Generates a random profile.
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let has_large_entries = rng.u8(..12) == 0;
        let max_command_bytes = match rng.u8(..4) {
            _ if has_large_entries => rng.usize(140_000..400_000),
            0 => 64,
            1 => 6_000,
            _ => 800,
        };

        let mut settings = Settings::default();
        settings.election_timeout = Duration::from_millis(150);
        settings.heartbeat_interval = Duration::from_millis(50);
        settings.disk_stall_timeout = Duration::from_millis(rng.u64(300..1_500));
        settings.max_entry_bytes = if has_large_entries { 400_000 } else { max_command_bytes.max(4_096) };
        settings.in_flight_bytes = rng.usize(4_096..60_000);
        settings.uncommitted_bytes = rng.usize(8_000..400_000).max(max_command_bytes + 1_000);
        settings.queue_bytes = 1 << 20;
        settings.cache_bytes = rng.usize(1_000..60_000);
        settings.connection_bytes = rng.usize(300_000..1_000_000);
        settings.segment_bytes = if has_large_entries { 1 << 20 } else { (64 << 10) << rng.u32(..2) };
        settings.snapshot_log_bytes = if rng.u8(..5) == 0 { 10 << 20 } else { 8 * rng.u64(4_000..120_000) };
        settings.log_target_bytes = settings.segment_bytes * rng.u64(3..8);

        let is_lossy = rng.u8(..3) != 0;
        let permille = |rng: &mut Rng, max: u32| if is_lossy && rng.bool() { rng.u32(..max) } else { 0 };
        let network = NetworkProfile {
            latency: Duration::from_micros(rng.u64(30..3_000)),
            slow_permille: if rng.bool() { rng.u32(..30) } else { 0 },
            loss_permille: permille(rng, 150),
            double_permille: permille(rng, 100),
            late_permille: permille(rng, 200),
            chop_permille: if rng.bool() { rng.u32(..300) } else { 0 },
        };

        let weight = |rng: &mut Rng, max: u32| if rng.u8(..3) == 0 { 0 } else { rng.u32(..=max) };
        let weights = BTreeMap::from([
            (Fault::Kill, weight(rng, 10)),
            (Fault::PowerCut, weight(rng, 10)),
            (Fault::KillThenPowerCut, weight(rng, 8)),
            (Fault::Close, weight(rng, 3)),
            (Fault::Pause, weight(rng, 5)),
            (Fault::Partition, weight(rng, 15)),
            (Fault::BreakStream, weight(rng, 10)),
            (Fault::SlowDisk, weight(rng, 4)),
            (Fault::FailWrite, weight(rng, 2)),
            (Fault::FailSync, weight(rng, 2)),
            (Fault::FullDisk, weight(rng, 3)),
            (Fault::Wipe, if rng.u8(..4) == 0 { rng.u32(1..4) } else { 0 }),
            (Fault::AllDown, weight(rng, 2)),
        ]);

        let servers = [3, 3, 3, 3, 3, 3, 5, 5, 4, 2, 1][rng.usize(..11)];
        Self {
            servers,
            initial: servers,
            groups: [1, 1, 1, 1, 3, 5][rng.usize(..6)],
            settings,
            network,
            weights,
            fault_interval: Duration::from_millis(rng.u64(60..1_200)),
            faults_end: Duration::from_millis(rng.u64(3_000..12_000)),
            disk_latency: Duration::from_micros([50, 300, 2_000, 10_000][rng.usize(..4)]),
            direct_disk: rng.bool(),
            request_interval: Duration::from_millis(rng.u64(2..60)),
            max_command_bytes,
            max_batch: if has_large_entries { 2 } else { [1, 4, 20][rng.usize(..3)] },
            host_latency: Duration::from_micros([20, 500, 20_000][rng.usize(..3)]),
            durable_host: rng.u8(..4) == 0,
            gather_eighths: rng.u8(..6),
            // A single server would bootstrap the group with whatever members it is given.
            other_members: rng.u8(..12) == 0 && servers > 1,
            ..Self::default()
        }
        .with_batches(rng.clone())
        .with_operators(rng.clone())
        .with_sessions(rng.clone())
    }

    /// A fault-free cluster for manual control. Message latency is high enough to be visible relative to the election
    /// timeout.
    pub(crate) fn by_hand(initial: usize) -> Self {
        let mut settings = Settings::default();
        settings.election_timeout = Duration::from_millis(150);
        settings.heartbeat_interval = Duration::from_millis(50);
        // A large command is sent in a separate message, which the Figure 8 scenario requires.
        settings.in_flight_bytes = 4_096;
        // A snapshot replaces its log entries immediately.
        settings.cache_bytes = 0;
        settings.segment_bytes = 64 << 10;
        settings.snapshot_log_bytes = 512 << 10;
        settings.log_target_bytes = 1 << 20;
        settings.scrub_interval = None;
        settings.revision_floor = 0;

        Self {
            servers: MAX_SERVERS,
            initial,
            groups: 1,
            settings,
            network: NetworkProfile { latency: Duration::from_millis(12), ..NetworkProfile::default() },
            fault_interval: Duration::MAX,
            faults_end: Duration::ZERO,
            disk_latency: Duration::from_micros(500),
            direct_disk: true,
            request_interval: Duration::MAX,
            max_command_bytes: 4_096,
            max_batch: 1,
            host_latency: Duration::from_micros(100),
            ..Self::default()
        }
    }

    /// Randomizes the session settings, using a copy of the generator so that the seed's other choices are unaffected.
    /// Sessions expire, get evicted and lose replies, but rarely all in the same run, so that some retries succeed.
    fn with_sessions(mut self, mut rng: Rng) -> Self {
        // Fork to avoid reusing the random numbers that determined the sizes.
        let mut rng = rng.fork();
        if rng.u8(..3) == 0 {
            return self;
        }

        self.session_clients = rng.usize(1..=6) * self.groups;
        let settings = &mut self.group_settings;
        settings.session_expiry = Duration::from_millis([200, 1_000, 4_000, 60_000][rng.usize(..4)]);
        settings.max_sessions = [1, 2, 4, 16, 64][rng.usize(..5)];
        settings.session_reply_bytes = [0, 60, 200, 10_000, 10_000][rng.usize(..5)];

        self
    }

    /// Randomizes batching, forwarding and descriptor exhaustion, using a copy of the generator so that the seed's
    /// other choices are unaffected.
    fn with_batches(mut self, mut rng: Rng) -> Self {
        self.settings.batch_bytes = rng.usize(4 << 10..512 << 10);
        self.settings.forwarding = rng.u8(..8) != 0;
        self.settings.forward_bytes = rng.usize(4 << 10..200_000);
        self.weights.insert(Fault::NoDescriptors, if rng.bool() { rng.u32(1..6) } else { 0 });
        self
    }

    /// Enables membership changes and leadership transfers in some runs, and leases in some runs.
    fn with_operators(mut self, mut rng: Rng) -> Self {
        // Skip the random number that determined the sizes.
        rng.u64(..);
        if rng.u8(..4) == 0 {
            let max_lease = u64::try_from(self.settings.election_timeout.as_micros()).unwrap_or(u64::MAX);
            self.group_settings.lease = Duration::from_micros(rng.u64(max_lease / 5..=max_lease));
        }
        if rng.u8(..6) == 0 {
            self.settings.snapshot_bytes_per_second = rng.u64(100_000..3_000_000);
        }
        if rng.u8(..5) < 2 && !self.other_members {
            self.operator_interval = Some(Duration::from_millis(rng.u64(30..1_500)));
            self.servers = (self.initial + rng.usize(..=4)).min(MAX_SERVERS);
            // When membership changes, no number of directories is safe to wipe.
            self.weights.insert(Fault::Wipe, 0);
        }
        self
    }

    /// Makes room for a witness among the initial members.
    pub(crate) fn with_three_at_least(mut self) -> Self {
        (self.initial, self.servers) = (self.initial.max(3), self.servers.max(3));
        self
    }

    /// Chooses the witnesses: one initial member (rarely two out of five), and a third of the servers that may be
    /// added. With named servers, the first is always a full member.
    pub(crate) fn with_witnesses(mut self, rng: &mut Rng) -> Self {
        let first = usize::from(self.attacks.volume_interval.is_some());
        for _ in 0..if self.initial == 5 && rng.u8(..4) == 0 { 2 } else { 1 } {
            self.witnesses |= 1 << rng.usize(first..self.initial);
        }
        for server in self.initial..MAX_SERVERS {
            self.witnesses |= u8::from(rng.u8(..3) == 0) << server;
        }

        // Checks cannot be confirmed while a witness covers an outage, which must not block anything.
        if rng.bool() {
            self.settings.consistency_check_interval = Some(Duration::from_millis(rng.u64(100..1_500)));
        }
        self
    }

    /// Adds the attacks, using a separate random stream.
    pub(crate) fn with_attacks(mut self, rng: &mut Rng) -> Self {
        self.attacks = Attacks::new(rng, self.faults_end);
        if self.group_settings.lease.is_zero() {
            self.attacks.lease_interval = None;
        }
        // The quorum loss scenario needs spare servers for the survivor to add, and supports only one group.
        if self.groups > 1 || !self.has_operator() || self.servers == self.initial {
            self.attacks.quorum_loss_at = None;
        }
        self
    }

    /// Enables consistency checks in some runs, using a separate random stream. A state is only corrupted if the group
    /// can continue once that replica is stopped, which requires fixed membership and no wiped directories.
    pub(crate) fn with_digests(mut self, rng: &mut Rng) -> Self {
        // After a quorum recovery, an index can hold a different entry without the old group's servers knowing it.
        if rng.u8(..3) != 0 || self.attacks.quorum_loss_at.is_some() {
            return self;
        }
        self.digest_interval = Some(Duration::from_millis(rng.u64(50..3_000)));
        let is_eligible = !self.has_operator() && !self.other_members && self.weights[&Fault::Wipe] == 0;
        if rng.bool() && is_eligible && self.attacks.stall.is_none() {
            let micros = u64::try_from(self.faults_end.as_micros()).unwrap_or(u64::MAX);
            self.corrupt_at = Some(Duration::from_micros(rng.u64(micros / 5..micros)));
        }

        if rng.u8(..3) != 0 {
            self.settings.consistency_check_interval = Some(Duration::from_millis(rng.u64(20..1_500)));
        }
        if rng.u8(..3) == 0 {
            self.settings.snapshot_interval = Some(Duration::from_millis(rng.u64(200..5_000)));
        }
        if rng.bool() {
            self.settings.on_divergence = OnDivergence::Resync;
        }
        self
    }

    /// Disables consistency checks, and the corruption that they detect.
    pub(crate) fn remove_digests(&mut self) {
        (self.digest_interval, self.corrupt_at) = (None, None);
        (self.settings.consistency_check_interval, self.settings.snapshot_interval) = (None, None);
    }

    /// Adds the features that depend on a single random choice, each using a separate random stream.
    pub(crate) fn with_extras(mut self, stream: impl Fn(u64) -> Rng) -> Self {
        // In a quarter of the runs, a server is left behind.
        let mut rng = stream(0x6c61_6767_6172);
        self.attacks.snapshot_rate = (rng.u8(..4) == 0).then(|| rng.u64(200_000..800_000));
        // In a quarter, links become slow at the end, so that a frame takes up to a third of the election timeout.
        let mut rng = stream(0x736c_6f77);
        self.attacks.link_rate = (rng.u8(..4) == 0).then(|| rng.u64(2_500_000..12_000_000));
        // In a third, state machines fail on some commands.
        let mut rng = stream(0x6661_696c);
        self.attacks.failing_commands = (rng.u8(..3) == 0).then(|| rng.u64(100..2_000));
        // In a third, snapshots have files.
        self.has_files = stream(0x66_696c_6573).u8(..3) == 0;
        // In half, state machines have timers.
        self.has_timers = stream(0x7469_6d65_7273).bool();
        // In half, leadership returns to a member with a higher priority.
        let mut rng = stream(0x686f_6d65);
        self.settings.return_leadership_after = rng.bool().then(|| Duration::from_millis(rng.u64(50..200)));
        // In half, segments start at the minimum size.
        self.settings.first_segment_bytes = if stream(0x6772_6f77).bool() { 64 << 10 } else { u64::MAX };
        self
    }

    /// In a third of the runs, groups are stopped and settings change. In half of these, a group is deleted.
    pub(crate) fn with_administration(mut self, rng: &mut Rng) -> Self {
        if rng.u8(..3) == 0 {
            self.administration_interval = Some(Duration::from_millis(rng.u64(30..800)));
            self.deletion = rng.bool().then(|| (self.faults_end * rng.u32(..90) / 100, rng.usize(..self.groups)));
        }
        self
    }

    /// In a quarter of the runs, disks are small and clients are busy enough to fill them. Uses a separate random
    /// stream.
    pub(crate) fn with_small_disks(mut self, rng: &mut Rng) -> Self {
        let disks = SmallDisks { first_at: Duration::from_millis(rng.u64(..3_000)), copy_on_write: rng.u8(..4) == 0 };
        if rng.u8(..4) == 0 {
            self.attacks.small_disks = Some(disks);
            self.request_interval = self.request_interval.min(Duration::from_millis(10));
            if rng.bool() {
                self.settings.segment_bytes = self.settings.segment_bytes.max(SAFE_SEGMENT_BYTES);
                self.settings.log_target_bytes = 2 * self.settings.segment_bytes;
            }
        }
        self
    }

    /// The disk size recommended in docs/operating/high-availability.md.
    pub(crate) fn planned_disk_bytes(&self) -> u64 {
        let settings = self.server_settings();
        2 * (settings.log_target_bytes + settings.segment_bytes) + 4 * self.groups as u64 * USUAL_SNAPSHOT_BYTES
    }

    /// In a third of the runs, one member sends forged messages and unknown peers connect. Uses a separate random
    /// stream.
    pub(crate) fn with_unknown_peers(mut self, rng: &mut Rng) -> Self {
        let interval = Duration::from_millis(rng.u64(10..400));
        self.attacks.intrusion_interval = (rng.u8(..3) == 0 && self.initial > 1).then_some(interval);
        self
    }

    /// In a third of the runs, the servers' limits change. Uses a separate random stream.
    pub(crate) fn with_changed_limits(mut self, rng: &mut Rng) -> Self {
        self.attacks.changed_limits = rng.u8(..3) == 0;
        self
    }

    /// In some runs, the servers retry requests automatically. In half of those, leaders have little capacity, so they
    /// reject some of a server's in-flight commands while they would accept others.
    pub(crate) fn with_deadlines(mut self, rng: &mut Rng) -> Self {
        self.attacks.deadline = (rng.u8(..3) == 0).then(|| Duration::from_millis(rng.u64(20..2_000)));
        if self.attacks.deadline.is_some() && rng.bool() {
            self.settings.uncommitted_bytes = (self.max_command_bytes + 1_000).max(4_096);
        }
        self
    }

    /// In a third of the runs, servers behave as if they had many groups: groups quiesce, wait for permits to campaign,
    /// and have their leaders balanced. Uses a separate random stream.
    pub(crate) fn with_quiesces(mut self, rng: &mut Rng) -> Self {
        if rng.u8(..3) == 0 {
            self.settings.many_groups = 1;
            self.settings.campaigns = rng.usize(1..=3);
            self.client_pause = Some(Duration::from_millis(rng.u64(150..1_500)));
        }
        self
    }

    /// In a sixth of the runs, named servers lose their volumes and are replaced automatically. Attacks that require
    /// fixed membership are disabled. Uses a separate random stream.
    pub(crate) fn with_lost_volumes(mut self, rng: &mut Rng) -> Self {
        if rng.u8(..6) > 0 {
            return self;
        }

        (self.initial, self.servers) = ([3, 3, 3, 4, 5, 5][rng.usize(..6)], MAX_SERVERS);
        (self.operator_interval, self.other_members) = (None, false);
        self.weights.insert(Fault::Wipe, 0);
        self.remove_digests();
        self.settings.replace_after = Some(Duration::from_millis(rng.u64(200..1_000)));

        let Attacks { ambushes, clocks, shape_interval, lease_interval, deadline, .. } = self.attacks;
        let volume_interval = Some(Duration::from_millis(rng.u64(200..2_000)));
        self.attacks = Attacks {
            ambushes,
            clocks,
            shape_interval,
            lease_interval,
            deadline,
            volume_interval,
            ..Attacks::default()
        };
        self
    }

    /// Scales up the cluster. Attacks that require a single group, small disks or low latency are disabled.
    pub(crate) fn at_scale(mut self, scale: Scale, rng: &mut Rng) -> Self {
        self.scale = scale;
        if !scale.is_small() {
            // A frame that takes 100 times as long stalls its stream, which at this scale would leave no time for an
            // election.
            self.network.slow_permille = 0;
        }

        match scale {
            Scale::Usual | Scale::Witnesses | Scale::Upgrades => {}
            Scale::ManyGroups => {
                self.groups = rng.usize(100..=300);
                self.settings.campaigns = rng.usize(16..=256);
                self.settings.segment_bytes = 1 << 20;
                self.settings.log_target_bytes = rng.u64(3..8) << 20;
                self.group_settings.lease = Duration::ZERO;
                self.faults_end /= 2;
                self.remove_digests();
                self.attacks = Attacks { deadline: self.attacks.deadline, ..Attacks::default() };
            }
            Scale::LongLinks => {
                self.network.latency = Duration::from_millis(rng.u64(10..40));
                self.attacks.deadline = self.attacks.deadline.map(|deadline| deadline + 10 * self.network.latency);
                self.settings.election_timeout *= 2;
                self.settings.heartbeat_interval *= 2;
                (self.attacks.link_rate, self.attacks.snapshot_rate) = (None, None);
            }
        }
        self
    }

    /// Adapts the profile for testing an application's state machine: one group, many crashes, partitions and
    /// snapshots, and a few hundred commands. Disables features that a state machine cannot observe or that would stop
    /// it.
    pub(crate) fn for_a_state_machine(mut self) -> Self {
        (self.groups, self.client_pause, self.has_timers, self.administration_interval) = (1, None, false, None);
        (self.durable_host, self.other_members, self.flipped_bits, self.damaged_reads) = (false, false, 0, 0);
        self.remove_digests();
        self.attacks = Attacks::default();
        self.max_command_bytes = self.max_command_bytes.min(800);
        self.max_batch = self.max_batch.min(4);
        self.request_interval = self.request_interval.max(Duration::from_millis(10));
        self.settings.snapshot_log_bytes = self.settings.snapshot_log_bytes.min(160_000);
        self.fault_interval = self.fault_interval.min(Duration::from_millis(300));
        self.faults_end /= 3;
        self
    }

    /// Size in bytes of the largest command proposed over slow links, or 0 if links are never slow.
    pub(crate) fn long_command_bytes(&self) -> usize {
        self.attacks.link_rate.map_or(0, |_| LONG_COMMAND_BYTES)
    }

    /// Returns the server settings. If snapshot transfers are throttled, the log is large enough for the writes made
    /// during a transfer. If links are slow, large commands are allowed.
    pub(crate) fn server_settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        if let Some(rate) = self.attacks.snapshot_rate {
            settings.snapshot_bytes_per_second = rate;
            settings.log_target_bytes = 64 * settings.segment_bytes;
        }
        settings.max_entry_bytes = settings.max_entry_bytes.max(self.long_command_bytes());
        settings
    }

    /// In half of the runs, bits flip on disk. Uses a separate random stream.
    pub(crate) fn with_flipped_bits(mut self, rng: &mut Rng) -> Self {
        self.flipped_bits = if rng.bool() { rng.u8(1..=16) } else { 0 };
        self
    }

    /// In half of the runs with bit flips, corruption also occurs while servers are running, and they scrub their logs
    /// about once a second. This is disabled with hundreds of groups, where scrubbing would be slow, and in runs with a
    /// quorum loss. Snapshots may also turn out to be corrupt when they are needed.
    pub(crate) fn with_rot(mut self, rng: &mut Rng) -> Self {
        let is_eligible = self.scale != Scale::ManyGroups && self.attacks.quorum_loss_at.is_none();
        self.rots = self.flipped_bits > 0 && is_eligible && rng.bool();
        self.damaged_reads = if self.flipped_bits > 0 && is_eligible { rng.u8(..4) } else { 0 };
        self.settings.scrub_interval = self.rots.then(|| Duration::from_millis(rng.u64(200..2_000)));
        self
    }

    /// Enables leases, with clock rates that differ by more than leases tolerate, so that some reads are stale.
    pub(crate) fn with_clocks_beyond_the_bound(mut self) -> Self {
        self.group_settings.lease = self.settings.election_timeout;
        self.weights.clear();
        self.client_pause = None;
        self.request_interval = Duration::from_millis(5);
        self.operator_interval = None;
        self.attacks = Attacks {
            clocks: Clocks::BeyondBound,
            lease_interval: Some(Duration::from_millis(1)),
            ..Attacks::default()
        };
        self
    }

    /// Whether the servers are named, and may lose their volumes.
    pub(crate) fn has_names(&self) -> bool {
        self.attacks.volume_interval.is_some()
    }

    /// Whether there is an operator.
    pub(crate) fn has_operator(&self) -> bool {
        self.operator_interval.is_some()
    }
}
