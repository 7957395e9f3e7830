//! The profile of a seed: how many servers, how large everything is, how many faults.
//!
//! Sizes are small, so that segments roll, caches miss, logs are compacted and snapshots are installed within a few
//! thousand steps. Some seeds leave out a kind of fault, so that no fault hides what another would show.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_proto::endpoint::Settings;
use raft_proto::types::GroupSettings;

use crate::faults::moments::{Attacks, Clocks, LONG_COMMAND_BYTES, SmallDisks};
use crate::faults::schedule::Fault;
use crate::network::{MAX_SERVERS, NetworkProfile};
use crate::random::Rng;

/// What kind of cluster a run has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Scale {
    /// Up to five groups, in one data centre.
    #[default]
    Usual,
    /// 100 to 300 groups, most of them idle.
    ManyGroups,
    /// Round trips of tens of milliseconds.
    LongLinks,
    /// As usual, and some servers are witnesses.
    Witnesses,
    /// As usual, and servers are restarted with older and newer programs.
    Upgrades,
}

impl Scale {
    /// The argument of `raft-sim` that chooses it, with a space before it.
    pub fn argument(self) -> &'static str {
        match self {
            Self::Usual => "",
            Self::ManyGroups => " --many-groups",
            Self::LongLinks => " --long-links",
            Self::Witnesses => " --witnesses",
            Self::Upgrades => " --upgrades",
        }
    }

    /// Whether the cluster is small and its links are short, as all attacks need it.
    pub(crate) fn is_small(self) -> bool {
        matches!(self, Self::Usual | Self::Witnesses | Self::Upgrades)
    }
}

/// With shorter segments, a full disk may need an operator (docs/guides/operations.md).
pub(crate) const SAFE_SEGMENT_BYTES: u64 = 512 << 10;

/// Few snapshots are longer. The attempt after such a one draws another length.
const USUAL_SNAPSHOT_BYTES: u64 = 20_000;

/// Everything that a seed decides before its run begins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    pub(crate) scale: Scale,
    /// Clients send requests for this time, and then none for as long, so that groups quiesce.
    pub(crate) client_pause: Option<Duration>,
    /// How many servers there are: the initial members and those that may be added.
    pub(crate) servers: usize,
    /// How many of them bootstrap each group: the first ones.
    pub(crate) initial: usize,
    /// The servers that are witnesses, one bit for each. If the servers have names, the places.
    pub(crate) witnesses: u8,
    /// The mean time between two requests of an operator, if there is an operator.
    pub(crate) operator_interval: Option<Duration>,
    /// The settings with which the groups are bootstrapped.
    pub(crate) group_settings: GroupSettings,
    pub(crate) groups: usize,
    pub(crate) settings: Settings,
    pub(crate) network: NetworkProfile,
    /// How often each fault comes, as a relative weight. Zero or absent: never.
    pub(crate) weights: BTreeMap<Fault, u32>,
    /// The mean time between two faults.
    pub(crate) fault_interval: Duration,
    /// When faults end.
    pub(crate) faults_end: Duration,
    /// Most disk operations take less than this.
    pub(crate) disk_latency: Duration,
    /// Log writes go around the page cache.
    pub(crate) direct_disk: bool,
    /// The mean time between two requests of clients.
    pub(crate) request_interval: Duration,
    /// The longest command, in bytes.
    pub(crate) max_command_bytes: usize,
    /// The most commands that one request proposes.
    pub(crate) max_batch: usize,
    /// Most tasks of a host take less than this.
    pub(crate) host_latency: Duration,
    /// The host keeps its state across kills, and reports what it has applied.
    pub(crate) durable_host: bool,
    /// The snapshots of the hosts have files.
    pub(crate) has_files: bool,
    /// The state machines have timers.
    pub(crate) has_timers: bool,
    /// The mean time between two stops of a group, deletions or changes of settings, if there are any.
    pub(crate) administration_interval: Option<Duration>,
    /// From when on hosts try to delete a group, and which one.
    pub(crate) deletion: Option<(Duration, usize)>,
    /// Of eight events, how many wait for later ones before the iteration ends.
    pub(crate) gather_eighths: u8,
    /// One server is first started with another list of members than the others.
    pub(crate) other_members: bool,
    /// How many clients use sessions.
    pub(crate) session_clients: usize,
    /// Faults at chosen moments and partitions of known shapes.
    pub(crate) attacks: Attacks,
    /// The mean time between two consistency checks, if there are any.
    pub(crate) digest_interval: Option<Duration>,
    /// When the state of one replica is corrupted, if it is.
    pub(crate) corrupt_at: Option<Duration>,
    /// Of sixteen starts, how many find flipped bits or lost blocks.
    pub(crate) flipped_bits: u8,
    /// Whether such damage also comes while servers run.
    pub(crate) rots: bool,
    /// How many more reads of snapshots may meet damage that no server has seen.
    pub(crate) damaged_reads: u8,
}

impl Profile {
    /// The profile of a seed.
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
        settings.log_bytes = settings.segment_bytes * rng.u64(3..8);
        let is_lossy = rng.u8(..3) != 0;
        let permille = |rng: &mut Rng, most: u32| if is_lossy && rng.bool() { rng.u32(..most) } else { 0 };
        let network = NetworkProfile {
            latency: Duration::from_micros(rng.u64(30..3_000)),
            slow_permille: if rng.bool() { rng.u32(..30) } else { 0 },
            loss_permille: permille(rng, 150),
            double_permille: permille(rng, 100),
            late_permille: permille(rng, 200),
            chop_permille: if rng.bool() { rng.u32(..300) } else { 0 },
        };
        let weight = |rng: &mut Rng, most: u32| if rng.u8(..3) == 0 { 0 } else { rng.u32(..=most) };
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

    /// A calm cluster for a person to act on. Messages are slow enough to be seen beside the election timeout.
    pub(crate) fn by_hand(initial: usize) -> Self {
        let mut settings = Settings::default();
        settings.election_timeout = Duration::from_millis(150);
        settings.heartbeat_interval = Duration::from_millis(50);
        // A long command travels alone, as Figure 8 needs it.
        settings.in_flight_bytes = 4_096;
        // A snapshot takes the place of its entries at once.
        settings.cache_bytes = 0;
        settings.segment_bytes = 64 << 10;
        settings.snapshot_log_bytes = 512 << 10;
        settings.log_bytes = 1 << 20;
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

    /// Draws the sessions. Drawn from a copy, so that the other draws of a seed stay the same. Sessions expire, are
    /// evicted and lose replies within a run, but seldom all of this at once, so that some retries are answered.
    fn with_sessions(mut self, mut rng: Rng) -> Self {
        // A stream other than the one that the sizes came from.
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

    /// Draws batches, forwarding and missing descriptors. Drawn from a copy, so that the other draws of a seed stay the
    /// same.
    fn with_batches(mut self, mut rng: Rng) -> Self {
        self.settings.batch_bytes = rng.usize(4 << 10..512 << 10);
        self.settings.forwarding = rng.u8(..8) != 0;
        self.settings.forward_bytes = rng.usize(4 << 10..200_000);
        self.weights.insert(Fault::NoDescriptors, if rng.bool() { rng.u32(1..6) } else { 0 });
        self
    }

    /// In some runs members change and leadership is transferred. In some, leases are in force.
    fn with_operators(mut self, mut rng: Rng) -> Self {
        // Skip the draw that the sizes came from.
        rng.u64(..);
        if rng.u8(..4) == 0 {
            let longest = u64::try_from(self.settings.election_timeout.as_micros()).unwrap_or(u64::MAX);
            self.group_settings.lease = Duration::from_micros(rng.u64(longest / 5..=longest));
        }
        if rng.u8(..6) == 0 {
            self.settings.snapshot_bytes_per_second = rng.u64(100_000..3_000_000);
        }
        if rng.u8(..5) < 2 && !self.other_members {
            self.operator_interval = Some(Duration::from_millis(rng.u64(30..1_500)));
            self.servers = (self.initial + rng.usize(..=4)).min(MAX_SERVERS);
            // With changing members, there is no safe number of directories to wipe.
            self.weights.insert(Fault::Wipe, 0);
        }
        self
    }

    /// Makes room for a witness among the initial members.
    pub(crate) fn with_three_at_least(mut self) -> Self {
        (self.initial, self.servers) = (self.initial.max(3), self.servers.max(3));
        self
    }

    /// Chooses the witnesses: one of the initial members, seldom two of five, and a third of the servers that may be added. The first
    /// name belongs to a full server.
    pub(crate) fn with_witnesses(mut self, rng: &mut Rng) -> Self {
        let first = usize::from(self.attacks.volume_interval.is_some());
        for _ in 0..if self.initial == 5 && rng.u8(..4) == 0 { 2 } else { 1 } {
            self.witnesses |= 1 << rng.usize(first..self.initial);
        }
        (self.initial..MAX_SERVERS).for_each(|server| self.witnesses |= u8::from(rng.u8(..3) == 0) << server);
        self
    }

    /// Adds the attacks, from a random stream of their own.
    pub(crate) fn with_attacks(mut self, rng: &mut Rng) -> Self {
        self.attacks = Attacks::new(rng, self.faults_end);
        if self.group_settings.lease.is_zero() {
            self.attacks.lease_interval = None;
        }
        // The server that is left needs new servers to add. And a lost quorum concerns one group only.
        if self.groups > 1 || !self.has_operator() || self.servers == self.initial {
            self.attacks.quorum_loss_at = None;
        }
        self
    }

    /// In some runs replicas are compared. Drawn from a random stream of its own. A state is corrupted only where the
    /// group can continue without the replica that this stops: members do not change, and no directory is wiped.
    pub(crate) fn with_digests(mut self, rng: &mut Rng) -> Self {
        // After the loss of a quorum, an index can hold another entry, and the servers of the old group do not know
        // this.
        if rng.u8(..3) != 0 || self.attacks.quorum_loss_at.is_some() {
            return self;
        }
        self.digest_interval = Some(Duration::from_millis(rng.u64(50..3_000)));
        let is_fit = !self.has_operator() && !self.other_members && self.weights[&Fault::Wipe] == 0;
        if rng.bool() && is_fit && self.attacks.stall.is_none() {
            let micros = u64::try_from(self.faults_end.as_micros()).unwrap_or(u64::MAX);
            self.corrupt_at = Some(Duration::from_micros(rng.u64(micros / 5..micros)));
        }
        self
    }

    /// Adds what a single draw decides, each from a random stream of its own.
    pub(crate) fn with_extras(mut self, stream: impl Fn(u64) -> Rng) -> Self {
        // In a quarter of the runs, a server is left behind.
        let mut rng = stream(0x6c61_6767_6172);
        self.attacks.snapshot_rate = (rng.u8(..4) == 0).then(|| rng.u64(200_000..800_000));
        // In a quarter, links are slow at the end: a frame takes them up to a third of the election timeout.
        let mut rng = stream(0x736c_6f77);
        self.attacks.link_rate = (rng.u8(..4) == 0).then(|| rng.u64(2_500_000..12_000_000));
        // In a third, state machines fail at some commands.
        let mut rng = stream(0x6661_696c);
        self.attacks.failing_commands = (rng.u8(..3) == 0).then(|| rng.u64(100..2_000));
        // In a third, snapshots have files.
        self.has_files = stream(0x66_696c_6573).u8(..3) == 0;
        // In half, state machines have timers.
        self.has_timers = stream(0x7469_6d65_7273).bool();
        // In half, leadership returns to a higher priority.
        let mut rng = stream(0x686f_6d65);
        self.settings.return_leadership_after = rng.bool().then(|| Duration::from_millis(rng.u64(50..200)));
        // In half, segments begin as short as they can be.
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

    /// In a quarter of the runs, disks are small, and clients are busy enough to fill them. Drawn from a random stream of its
    /// own.
    pub(crate) fn with_small_disks(mut self, rng: &mut Rng) -> Self {
        let disks = SmallDisks { first_at: Duration::from_millis(rng.u64(..3_000)), copy_on_write: rng.u8(..4) == 0 };
        if rng.u8(..4) == 0 {
            self.attacks.small_disks = Some(disks);
            self.request_interval = self.request_interval.min(Duration::from_millis(10));
            if rng.bool() {
                self.settings.segment_bytes = self.settings.segment_bytes.max(SAFE_SEGMENT_BYTES);
                self.settings.log_bytes = 2 * self.settings.segment_bytes;
            }
        }
        self
    }

    /// The size of a disk, as docs/guides/operations.md plans it.
    pub(crate) fn planned_disk_bytes(&self) -> u64 {
        let settings = self.server_settings();
        2 * (settings.log_bytes + settings.segment_bytes) + 4 * self.groups as u64 * USUAL_SNAPSHOT_BYTES
    }

    /// In a third of the runs, a member is confused and unknown peers come. Drawn from a random stream of its own.
    pub(crate) fn with_unknown_peers(mut self, rng: &mut Rng) -> Self {
        let interval = Duration::from_millis(rng.u64(10..400));
        self.attacks.intrusion_interval = (rng.u8(..3) == 0 && self.initial > 1).then_some(interval);
        self
    }

    /// In a third of the runs, the limits of the servers change. Drawn from a random stream of its own.
    pub(crate) fn with_changed_limits(mut self, rng: &mut Rng) -> Self {
        self.attacks.changed_limits = rng.u8(..3) == 0;
        self
    }

    /// In some seeds, the servers themselves try requests again. In half of these, leaders have little capacity, so they refuse
    /// some of the commands that a server has under way, and would take others.
    pub(crate) fn with_deadlines(mut self, rng: &mut Rng) -> Self {
        self.attacks.deadline = (rng.u8(..3) == 0).then(|| Duration::from_millis(rng.u64(20..2_000)));
        if self.attacks.deadline.is_some() && rng.bool() {
            self.settings.uncommitted_bytes = (self.max_command_bytes + 1_000).max(4_096);
        }
        self
    }

    /// In a third of the runs, the servers behave as with many groups: groups quiesce, wait for permits to campaign, and are
    /// balanced. Drawn from a random stream of its own.
    pub(crate) fn with_quiesces(mut self, rng: &mut Rng) -> Self {
        if rng.u8(..3) == 0 {
            self.settings.many_groups = 1;
            self.settings.campaigns = rng.usize(1..=3);
            self.client_pause = Some(Duration::from_millis(rng.u64(150..1_500)));
        }
        self
    }

    /// In a sixth of the runs, the servers have names, lose their volumes, and are replaced without an operator. Attacks that
    /// need fixed members are left out. Drawn from a random stream of its own.
    pub(crate) fn with_lost_volumes(mut self, rng: &mut Rng) -> Self {
        if rng.u8(..6) > 0 {
            return self;
        }
        (self.initial, self.servers) = ([3, 3, 3, 4, 5, 5][rng.usize(..6)], MAX_SERVERS);
        (self.operator_interval, self.other_members) = (None, false);
        self.weights.insert(Fault::Wipe, 0);
        (self.digest_interval, self.corrupt_at) = (None, None);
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

    /// Makes the cluster larger. Attacks that need a single group, small disks or short links are left out.
    pub(crate) fn at_scale(mut self, scale: Scale, rng: &mut Rng) -> Self {
        self.scale = scale;
        if !scale.is_small() {
            // A frame that takes a hundred times as long holds up its stream. Here, that would leave no time for an election.
            self.network.slow_permille = 0;
        }
        match scale {
            Scale::Usual | Scale::Witnesses | Scale::Upgrades => {}
            Scale::ManyGroups => {
                self.groups = rng.usize(100..=300);
                self.settings.campaigns = rng.usize(16..=256);
                self.settings.segment_bytes = 1 << 20;
                self.settings.log_bytes = rng.u64(3..8) << 20;
                self.group_settings.lease = Duration::ZERO;
                self.faults_end /= 2;
                (self.digest_interval, self.corrupt_at) = (None, None);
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

    /// A cluster for a program's own state machine: one group with many crashes, partitions and snapshots, and with
    /// some hundred commands. It leaves out what no state machine notices, and what makes one stop.
    pub(crate) fn for_a_state_machine(mut self) -> Self {
        (self.groups, self.client_pause, self.has_timers, self.administration_interval) = (1, None, false, None);
        (self.durable_host, self.other_members, self.flipped_bits, self.damaged_reads) = (false, false, 0, 0);
        (self.digest_interval, self.corrupt_at) = (None, None);
        self.attacks = Attacks::default();
        self.max_command_bytes = self.max_command_bytes.min(800);
        self.max_batch = self.max_batch.min(4);
        self.request_interval = self.request_interval.max(Duration::from_millis(10));
        self.settings.snapshot_log_bytes = self.settings.snapshot_log_bytes.min(160_000);
        self.fault_interval = self.fault_interval.min(Duration::from_millis(300));
        self.faults_end /= 3;
        self
    }

    /// The length of the longest command that is proposed over slow links, in bytes; 0 if links are never slow.
    pub(crate) fn long_command_bytes(&self) -> usize {
        self.attacks.link_rate.map_or(0, |_| LONG_COMMAND_BYTES)
    }

    /// The settings of a server. If snapshots are sent slowly, the log is long enough for what is written meanwhile. If links
    /// are slow, long commands are allowed.
    pub(crate) fn server_settings(&self) -> Settings {
        let mut settings = self.settings.clone();
        if let Some(rate) = self.attacks.snapshot_rate {
            settings.snapshot_bytes_per_second = rate;
            settings.log_bytes = 64 * settings.segment_bytes;
        }
        settings.max_entry_bytes = settings.max_entry_bytes.max(self.long_command_bytes());
        settings
    }

    /// In half of the runs, bits flip on disks. Drawn from a random stream of its own.
    pub(crate) fn with_flipped_bits(mut self, rng: &mut Rng) -> Self {
        self.flipped_bits = if rng.bool() { rng.u8(1..=16) } else { 0 };
        self
    }

    /// In half of these runs, that also happens while servers run, and they read their logs again every second or so. Not
    /// with hundreds of groups, which would take long to read, and not before the loss of a quorum. Snapshots may also be
    /// damaged when they are needed.
    pub(crate) fn with_rot(mut self, rng: &mut Rng) -> Self {
        let is_fit = self.scale != Scale::ManyGroups && self.attacks.quorum_loss_at.is_none();
        self.rots = self.flipped_bits > 0 && is_fit && rng.bool();
        self.damaged_reads = if self.flipped_bits > 0 && is_fit { rng.u8(..4) } else { 0 };
        self.settings.scrub_interval = self.rots.then(|| Duration::from_millis(rng.u64(200..2_000)));
        self
    }

    /// Clocks that differ by more than leases allow, and leases in force, so that some reads are stale.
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

    /// Whether there is an operator.
    pub(crate) fn has_operator(&self) -> bool {
        self.operator_interval.is_some()
    }
}
