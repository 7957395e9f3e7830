//! The parameters derived from a seed: the number of servers, size limits and fault rates.
//!
//! Sizes are kept small so that segment rollover, cache misses, log compaction and snapshot installation all occur
//! within a few thousand steps. Some seeds disable some kinds of faults, so that one fault cannot mask a bug that
//! another would expose.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::endpoint::Settings;
use raft_proto::types::{GroupSettings, MAX_REVISION_FLOOR, OnDivergence};

use crate::faults::moments::{Attacks, Clocks, LONG_COMMAND_BYTES, Mistake, Shape, SmallDisks};
use crate::faults::schedule::Fault;
use crate::network::{MAX_SERVERS, NetworkProfile};
use crate::random::Rng;
use crate::run::features::{Feature, Features};
use crate::run::options::Options;

/// With smaller segments, a full disk may require operator intervention (docs/internals/disk-format.md).
pub(crate) const SAFE_SEGMENT_BYTES: u64 = 512 << 10;

/// Few snapshots are larger than this. If one is, the next attempt picks a new random size.
const USUAL_SNAPSHOT_BYTES: u64 = 20_000;

/// All parameters that the seed determines before the run starts.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub(crate) features: Features,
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
    /// The server whose existing data the first group starts from, for as long as it has its directory.
    pub(crate) adopter: Option<usize>,
    /// The application's snapshots include files.
    pub(crate) has_files: bool,
    /// The state machines have timers.
    pub(crate) has_timers: bool,
    /// The state machines evaluate commands. In a run with upgrades, only the newer ones do.
    pub(crate) evaluates: bool,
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
    /// How long every digest is reported to take.
    pub(crate) digest_time: Duration,
    /// Whether default checks use a running digest. It has the same value as the full one.
    pub(crate) has_running_digest: bool,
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
    /// Generates the profile of a seed.
    pub(crate) fn new(options: &Options, rng: &mut Rng) -> Self {
        let mut profile = Self { features: Features::choose(options), ..Self::without_features(rng) };
        for feature in profile.features.iter() {
            profile.enable(feature, &mut feature.rng(options.seed));
        }

        if options.clocks_beyond_bound {
            profile.put_clocks_beyond_the_bound();
        }
        if options.links_beyond_bound {
            profile.attacks.link_rate = profile.attacks.link_rate.map(|rate| rate / 16);
        }
        if options.records_calls {
            profile.adapt_to_a_state_machine(rng);
        }
        if options.has_workload && options.seed % 2 == 1 {
            profile.attacks.quorum_loss_at = Some(profile.faults_end / 2);
        }
        for reduction in &options.reductions {
            reduction.apply(&mut profile);
        }
        profile
    }

    /// Generates the parameters that every run has: one group, plain clients and random faults.
    fn without_features(rng: &mut Rng) -> Self {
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
        settings.history_retention = None;
        settings.default_consistency_checks = false;
        settings.max_entry_bytes = if has_large_entries { 400_000 } else { max_command_bytes.max(4_096) };
        settings.in_flight_bytes = rng.usize(4_096..60_000);
        settings.uncommitted_bytes = rng.usize(8_000..400_000).max(max_command_bytes + 1_000);
        settings.queue_bytes = 1 << 20;
        settings.cache_bytes = rng.usize(1_000..60_000);
        settings.connection_bytes = rng.usize(300_000..1_000_000);
        settings.segment_bytes = if has_large_entries { 1 << 20 } else { (64 << 10) << rng.u32(..2) };
        settings.snapshot_log_bytes = if rng.u8(..5) == 0 { 10 << 20 } else { 8 * rng.u64(4_000..120_000) };
        settings.log_target_bytes = settings.segment_bytes * rng.u64(3..8);

        settings.batch_bytes = rng.usize(4 << 10..512 << 10);
        settings.forwarding = rng.u8(..8) != 0;
        settings.forward_bytes = rng.usize(4 << 10..200_000);
        settings.first_segment_bytes = if rng.bool() { 64 << 10 } else { u64::MAX };
        if rng.u8(..6) == 0 {
            settings.snapshot_bytes_per_second = rng.u64(100_000..3_000_000);
        }
        (settings.return_leadership_after, settings.scrub_interval, settings.revision_floor) = (None, None, 0);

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
            (Fault::AllDown, weight(rng, 2)),
            (Fault::NoDescriptors, weight(rng, 5)),
        ]);

        // Several features enlarge a single server, which is therefore picked more often than it occurs.
        let servers = [3, 3, 3, 3, 3, 5, 5, 4, 2, 1, 1][rng.usize(..11)];
        Self {
            servers,
            initial: servers,
            groups: 1,
            settings,
            network: NetworkProfile { latency: Duration::from_micros(rng.u64(30..3_000)), ..NetworkProfile::default() },
            weights,
            fault_interval: Duration::from_millis(rng.u64(60..1_200)),
            faults_end: Duration::from_millis(rng.u64(3_000..12_000)),
            disk_latency: Duration::from_micros([50, 300, 2_000, 10_000][rng.usize(..4)]),
            direct_disk: rng.bool(),
            request_interval: Duration::from_millis(rng.u64(2..60)),
            max_command_bytes,
            max_batch: if has_large_entries { 2 } else { [1, 4, 20][rng.usize(..3)] },
            host_latency: Duration::from_micros([20, 500, 20_000][rng.usize(..3)]),
            ..Self::default()
        }
    }

    /// Adds a feature. The features that come before it in [`Feature::ALL`] have already been added.
    fn enable(&mut self, feature: Feature, rng: &mut Rng) {
        let (features, attacks, settings) = (self.features, &mut self.attacks, &mut self.settings);
        match feature {
            Feature::ManyGroups => {
                self.groups = rng.usize(100..=300);
                settings.campaigns = rng.usize(16..=256);
                settings.segment_bytes = 1 << 20;
                settings.log_target_bytes = rng.u64(3..8) << 20;
                self.faults_end /= 2;
            }
            Feature::Groups => self.groups = self.groups.max(if rng.bool() { 3 } else { 5 }),
            Feature::LongLinks => {
                self.network.latency = rng.millis(10..40);
                settings.election_timeout *= 2;
                settings.heartbeat_interval *= 2;
            }
            Feature::Network => self.add_network_faults(rng),
            Feature::Names => settings.replace_after = Some(rng.millis(200..1_000)),
            Feature::LostVolumes => {
                self.initial = [3, 3, 3, 4, 5, 5][rng.usize(..6)];
                self.servers = self.initial;
                attacks.volume_interval = Some(rng.millis(200..2_000));
            }
            Feature::Witnesses => self.add_witnesses(rng),
            // These choose their own parameters.
            Feature::Upgrades
            | Feature::RemoteClients
            | Feature::AilingMember
            | Feature::SlowMinority
            | Feature::Moves => {}
            Feature::Intruders => {
                attacks.intrusion_interval = Some(rng.millis(10..400));
                self.require_members(2);
            }
            Feature::Operators => {
                self.operator_interval = Some(rng.millis(30..1_500));
                // New volumes need the remaining servers, and a spare named server keeps asking for each group.
                let is_scarce = features.has(Feature::LostVolumes)
                    || features.has(Feature::Names) && features.has(Feature::ManyGroups);
                let max_added = if is_scarce { 1 } else { 4 };
                self.servers = (self.initial + rng.usize(..=max_added)).min(MAX_SERVERS);
            }
            Feature::QuorumLoss => {
                attacks.quorum_loss_at = Some(rng.millis(1_500..self.faults_end.as_millis() as u64));
                // The survivor needs a spare server to add.
                self.servers = self.servers.max(self.initial + 1);
            }
            Feature::Digests => self.add_digests(rng),
            Feature::CorruptState => self.corrupt_at = Some(self.faults_end * rng.u32(200..1_000) / 1_000),
            Feature::Wipes => _ = self.weights.insert(Fault::Wipe, rng.u32(1..4)),
            Feature::OtherMembers => {
                (self.other_members, self.may_refuse) = (true, true);
                // A single server would bootstrap the group with whatever members it is given.
                self.require_members(2);
            }
            Feature::Leases => self.group_settings.lease = settings.election_timeout * rng.u32(200..=1_000) / 1_000,
            Feature::LeaseReads => attacks.lease_interval = Some(rng.millis(2..30)),
            Feature::Sessions => self.add_sessions(rng),
            Feature::CarelessClients => attacks.careless_clients = true,
            Feature::Deadlines => {
                attacks.deadline = Some(rng.millis(20..2_000) + 10 * self.network.latency);
                // A leader with little capacity rejects some of a server's in-flight commands, but would accept others.
                if rng.bool() {
                    settings.uncommitted_bytes = (self.max_command_bytes + 1_000).max(4_096);
                }
            }
            Feature::Timers => self.has_timers = true,
            Feature::Evaluation => self.evaluates = true,
            Feature::Files => self.has_files = true,
            Feature::DurableState => self.durable_host = true,
            Feature::FailingCommands => attacks.failing_commands = Some(rng.u64(100..2_000)),
            Feature::Administration => {
                self.administration_interval = Some(rng.millis(30..800));
                self.deletion = rng.bool().then(|| (self.faults_end * rng.u32(..90) / 100, rng.usize(..self.groups)));
            }
            Feature::Quiescence => {
                self.client_pause = Some(rng.millis(150..1_500));
                if !features.has(Feature::ManyGroups) {
                    (settings.many_groups, settings.campaigns) = (1, rng.usize(1..=3));
                }
            }
            Feature::Priorities => settings.return_leadership_after = Some(rng.millis(50..200)),
            Feature::Gathering => self.gather_eighths = rng.u8(1..6),
            Feature::FlippedBits => {
                self.flipped_bits = rng.u8(1..=16);
                // Corrupt snapshots appear while servers are running, so the same conflicts apply as for rot.
                if !features.iter().any(|other| other.conflicts_with(Feature::Rot)) {
                    self.damaged_reads = rng.u8(..4);
                }
            }
            Feature::Rot => (self.rots, settings.scrub_interval) = (true, Some(rng.millis(200..2_000))),
            Feature::SmallDisks => self.add_small_disks(rng),
            Feature::Drift => attacks.clocks = Clocks::WithinBound,
            Feature::Shapes => attacks.shape_interval = Some(rng.millis(400..3_000)),
            Feature::Ambushes => attacks.ambushes = rng.u8(1..12),
            Feature::Impatience => settings.slow_threshold = rng.millis(25..60),
            Feature::Stall => attacks.stall = Some(if rng.bool() { Shape::Star } else { Shape::Chain }),
            Feature::Mistake => {
                attacks.mistake =
                    rng.choice([Mistake::RemoveLiving, Mistake::DemoteLiving, Mistake::TransferToDead].into_iter())
            }
            Feature::Laggard => attacks.snapshot_rate = Some(rng.u64(200_000..800_000)),
            // A frame takes up to a third of the election timeout.
            Feature::SlowLinks => attacks.link_rate = Some(rng.u64(2_500_000..12_000_000)),
            Feature::Limits => attacks.changed_limits = true,
            // With the highest floor, the new groups reuse the revisions of the old ones.
            Feature::NewGroups => settings.revision_floor = if rng.u8(..3) == 0 { MAX_REVISION_FLOOR } else { 0 },
            Feature::Backups | Feature::Overload => {}
            Feature::History => {
                settings.history_retention = Some(Duration::from_secs(1 << rng.u8(1..8)));
                settings.max_history_bytes = settings.segment_bytes << rng.u8(..6);
            }
            Feature::Adoption => {
                let full = Vec::from_iter((0..self.initial).filter(|server| self.witnesses >> server & 1 == 0));
                self.adopter = Some(full[rng.usize(..full.len())]);
            }
        }
    }

    fn require_members(&mut self, count: usize) {
        (self.initial, self.servers) = (self.initial.max(count), self.servers.max(count));
    }

    fn add_network_faults(&mut self, rng: &mut Rng) {
        let is_lossy = rng.u8(..4) != 0;
        let mut permille = |is_possible: bool, max: u32| if rng.bool() && is_possible { rng.u32(..max) } else { 0 };
        // A frame that takes 100 times as long stalls its stream, which on a large scale leaves no time for an
        // election.
        let is_large = self.features.has(Feature::ManyGroups) || self.features.has(Feature::LongLinks);
        self.network = NetworkProfile {
            latency: self.network.latency,
            slow_permille: permille(!is_large, 30),
            loss_permille: permille(is_lossy, 150),
            double_permille: permille(is_lossy, 100),
            late_permille: permille(is_lossy, 200),
            chop_permille: permille(true, 300),
        };
    }

    /// Chooses the witnesses: one initial member (rarely two out of five), and a third of the servers that may be
    /// added. With named servers, the first is always a full member.
    fn add_witnesses(&mut self, rng: &mut Rng) {
        self.require_members(3);
        let first = usize::from(self.has_names());
        for _ in 0..if self.initial == 5 && rng.u8(..4) == 0 { 2 } else { 1 } {
            self.witnesses |= 1 << rng.usize(first..self.initial);
        }
        for server in self.initial..MAX_SERVERS {
            self.witnesses |= u8::from(rng.u8(..3) == 0) << server;
        }

        // Checks cannot be confirmed while a witness covers an outage, which must not block anything.
        if rng.bool() {
            self.settings.consistency_check_interval = Some(rng.millis(100..1_500));
        }
        self.settings.default_consistency_checks = true;
    }

    fn add_digests(&mut self, rng: &mut Rng) {
        self.digest_interval = Some(rng.millis(50..3_000));
        if rng.bool() {
            self.settings.consistency_check_interval = Some(rng.millis(20..1_500));
        }
        self.settings.default_consistency_checks = rng.u8(..4) != 0;
        self.digest_time = Duration::from_millis([0, 0, 5, 40, 500][rng.usize(..5)]);
        self.has_running_digest = rng.u8(..3) == 0;
        if rng.u8(..3) == 0 {
            self.settings.snapshot_interval = Some(rng.millis(200..5_000));
        }
        if rng.bool() {
            self.settings.on_divergence = OnDivergence::Resync;
        }
    }

    /// Sessions expire, get evicted and lose replies, but rarely all in the same run, so that some retries succeed.
    fn add_sessions(&mut self, rng: &mut Rng) {
        // Among hundreds of clients, most would get no further than opening their session.
        self.session_clients = rng.usize(1..=6) * self.groups.min(5);
        let expiry = Duration::from_millis([200, 1_000, 4_000, 60_000][rng.usize(..4)]);
        self.group_settings.session_expiry = expiry.max(self.min_session_expiry());
        let settings = &mut self.group_settings;
        settings.max_sessions = [1, 2, 4, 16, 64][rng.usize(..5)];
        settings.session_reply_bytes = [0, 60, 200, 10_000, 10_000][rng.usize(..5)];
    }

    /// A session must outlast the round trips between its opening and its first command, or no client could be served.
    pub(crate) fn min_session_expiry(&self) -> Duration {
        20 * self.network.latency
    }

    /// Makes the disks small, and the clients busy enough to fill them.
    fn add_small_disks(&mut self, rng: &mut Rng) {
        self.attacks.small_disks = Some(SmallDisks { first_at: rng.millis(0..3_000), copy_on_write: rng.u8(..4) == 0 });
        self.request_interval = self.request_interval.min(Duration::from_millis(10));
        if rng.bool() {
            self.settings.segment_bytes = self.settings.segment_bytes.max(SAFE_SEGMENT_BYTES);
            self.settings.log_target_bytes = 2 * self.settings.segment_bytes;
        }
    }

    /// Adapts the profile for testing an application's state machine: many crashes, partitions and snapshots, and a few
    /// hundred commands.
    fn adapt_to_a_state_machine(&mut self, rng: &mut Rng) {
        self.client_pause = None;
        self.max_command_bytes = self.max_command_bytes.min(800);
        if rng.u8(..6) == 0 {
            // A leader with little capacity rejects some commands.
            self.settings.uncommitted_bytes = 4_096;
        }
        self.max_batch = self.max_batch.min(4);
        self.request_interval = self.request_interval.max(Duration::from_millis(10));
        self.settings.snapshot_log_bytes = self.settings.snapshot_log_bytes.min(160_000);
        self.fault_interval = self.fault_interval.min(Duration::from_millis(300));
        self.faults_end /= 3;
    }

    /// Enables leases, with clock rates that differ by more than leases tolerate, so that some reads are stale.
    fn put_clocks_beyond_the_bound(&mut self) {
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
    }

    /// A fault-free cluster for manual control. Message latency is high enough to be visible relative to the election
    /// timeout.
    pub(crate) fn by_hand(initial: usize) -> Self {
        let mut settings = Settings::default();
        settings.election_timeout = Duration::from_millis(150);
        settings.heartbeat_interval = Duration::from_millis(50);
        settings.default_consistency_checks = false;
        // A large command is sent in a separate message, which the Figure 8 scenario requires.
        settings.in_flight_bytes = 4_096;
        // A snapshot replaces its log entries immediately.
        settings.cache_bytes = 0;
        settings.segment_bytes = 64 << 10;
        settings.snapshot_log_bytes = 512 << 10;
        settings.log_target_bytes = 1 << 20;
        settings.scrub_interval = None;
        // Revisions that are ahead of the clock are never skipped, so the logs have only the entries of the paper.
        settings.revision_floor = MAX_REVISION_FLOOR;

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

    /// The disk size recommended in docs/operating/high-availability.md.
    pub(crate) fn planned_disk_bytes(&self) -> u64 {
        let settings = self.server_settings();
        2 * (settings.log_target_bytes + settings.segment_bytes) + 4 * self.groups as u64 * USUAL_SNAPSHOT_BYTES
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

    /// Whether the servers are named.
    pub(crate) fn has_names(&self) -> bool {
        self.features.has(Feature::Names)
    }

    /// Whether there is an operator.
    pub(crate) fn has_operator(&self) -> bool {
        self.operator_interval.is_some()
    }
}
