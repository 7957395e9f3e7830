//! The simulated world: servers with their disks, applications and clients, and the network that connects them.
//!
//! The world advances one event at a time on a single thread, in an order determined by the seed. It only transports
//! bytes and records what happens. The endpoints decide what the servers send and write. Faults, scenarios
//! and most checkers are not part of the world: they are attached to it as [extensions].

pub(crate) mod clients;
mod controls;
mod effects;
mod evaluator;
pub(crate) mod extensions;
pub(crate) mod host;
mod hosts;
mod process;
mod queries;
pub(crate) mod remote;
pub(crate) mod request_ids;
pub(crate) mod requests;
pub(crate) mod scheduled;
pub(crate) mod session_objects;
pub(crate) mod sessions;
mod timers;
pub(crate) mod workload;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use raft_proto::endpoint::{Abilities, ConnectionId, Endpoint, Event, ForwardCounts, LocalReads, RareCounts, Settings};
use raft_proto::memory_disk::{Disk, IoQueues};
use raft_proto::types::{GroupId, Identity, Lineage, ServerId, Time};

use self::host::{Host, State};
use self::scheduled::{Due, Scheduled};
use crate::calls::{Call, Calls};
use crate::checkers::exactly_once::ExactlyOnce;
use crate::checkers::history::History;
use crate::checkers::invariants::Invariants;
use crate::checkers::operations::Operations;
use crate::checkers::states::States;
use crate::checkers::stops::ExpectedStop;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::Extensions;
use crate::exemptions::Exemptions;
use crate::faults::wall_clocks::WallClocks;
use crate::interactive::Wire;
use crate::network::{Arrival, Network, Place};
use crate::queue::Queue;
use crate::random::Rng;
use crate::run::coverage::Coverage;
use crate::run::options::Options;
use crate::run::panics::caught_panic;
use crate::run::profile::Profile;
use crate::run::trace::{Kind, Trace};
use crate::scenarios::limits::memory_limits;

pub(crate) use crate::checkers::violation::Checked;

/// A running process.
pub(crate) struct Process {
    pub(crate) endpoint: Endpoint,
    /// For each group, the reads that the event loop would let callers answer themselves.
    pub(crate) local_reads: Vec<LocalReads>,
    /// The settings that the endpoint was opened with.
    pub(crate) settings: Settings,
    /// What its state machines support.
    pub(crate) abilities: Abilities,
    /// The reading of the process's clock at time 0.
    pub(crate) clock_offset: u64,
    /// The rate of the process's clock, where 1,024 is the nominal rate.
    pub(crate) clock_rate: u64,
    pub(crate) hosts: Vec<Host>,
    pub(crate) started: Vec<bool>,
    pub(crate) is_ready: bool,
    /// The time of the next [`Due::Wake`].
    pub(crate) wake_at: Time,
    /// The endpoint has handled events but has not finished its iteration.
    pub(crate) is_iteration_open: bool,
    /// Connection attempts in progress.
    pub(crate) dialling: BTreeSet<ConnectionId>,
    /// Bytes that the operating system has sent but not yet reported to the endpoint, by connection.
    pub(crate) sent: BTreeMap<ConnectionId, usize>,
    pub(crate) is_sent_scheduled: bool,
    pub(crate) next_accepted: u64,
    /// The suspicions counted so far.
    pub(crate) suspicions: u64,
    /// The forwards counted so far.
    pub(crate) forwards: ForwardCounts,
    /// The rare events counted so far.
    pub(crate) rare: RareCounts,
    /// If set, the process crashes in its next iteration after this many effects.
    pub(crate) dies_after: Option<usize>,
    /// The reasons for which the process is allowed to stop.
    pub(crate) expected_stops: Vec<ExpectedStop>,
    /// The disk was corrupted while this process was running.
    pub(crate) may_have_damage: bool,
}

/// One server, running or not.
#[derive(Default)]
pub(crate) struct Server {
    pub(crate) epoch: u32,
    /// The index that determines its name and whether it is a witness. Named servers take over each other's places.
    pub(crate) place: usize,
    pub(crate) process: Option<Process>,
    pub(crate) disk: Disk,
    /// The number of bytes that the operator has added to the disk.
    pub(crate) added_disk_bytes: u64,
    /// Disk work that has been submitted but has not completed.
    pub(crate) io_queues: IoQueues,
    pub(crate) disk_slowdown: u32,
    /// Added to every disk operation. Unlike `disk_slowdown`, it remains when the disk heals.
    pub(crate) extra_disk_latency: Duration,
    /// Added to every work item of the apply threads.
    pub(crate) extra_apply_latency: Duration,
    /// Set while commands take time to apply.
    pub(crate) command_cost: Option<remote::CommandCost>,
    /// The apply threads do nothing while this is set.
    pub(crate) is_application_hung: bool,
    pub(crate) paused_until: Time,
    /// The server's apply threads are stalled until this time.
    pub(crate) hosts_stalled_until: Time,
    pub(crate) last_log_at: Time,
    /// The application's durable state, by group.
    pub(crate) saved: Vec<State>,
    /// The server starts with a member list that differs from its peers'.
    pub(crate) has_other_members: bool,
    pub(crate) was_wiped: bool,
    /// The recoveries that took effect on this server without reporting success, with each group's new lineage.
    pub(crate) unreported_recoveries: BTreeMap<usize, Lineage>,
    /// The server will never start again.
    pub(crate) is_gone: bool,
    /// The last process was killed, so its unsynced writes may still be visible.
    pub(crate) was_killed: bool,
    /// All corruption injected into the data directory.
    pub(crate) corruptions: Vec<crate::faults::damage::Corruption>,
    /// The identity of the data directory, once a process has opened it.
    pub(crate) identity: Option<Identity>,
    /// The highest term found in the synced data, by group.
    pub(crate) synced_terms: Vec<u64>,
    /// The groups that the server has reported to its application as deleted.
    pub(crate) deleted: BTreeSet<usize>,
}

impl Server {
    pub(crate) fn new(profile: &Profile, place: usize) -> Self {
        Self {
            place,
            io_queues: IoQueues::new(profile.direct_disk),
            disk_slowdown: 1,
            saved: vec![State::default(); profile.groups],
            synced_terms: vec![0; profile.groups],
            ..Self::default()
        }
    }
}

/// The cluster, and the records against which every run checks it.
pub(crate) struct World {
    pub(crate) profile: Profile,
    pub(crate) rng: Rng,
    /// The random stream for attacks.
    pub(crate) attack_rng: Rng,
    pub(crate) extensions: Extensions,
    pub(crate) wall_clocks: WallClocks,
    pub(crate) queue: Queue<Scheduled>,
    pub(crate) trace: Trace,
    pub(crate) coverage: Coverage,
    pub(crate) exemptions: Exemptions,
    pub(crate) steps: u64,
    pub(crate) network: Network,
    pub(crate) servers: Vec<Server>,
    pub(crate) invariants: Vec<Invariants>,
    pub(crate) history: History,
    /// Client operations on keys, by group.
    pub(crate) operations: Vec<Operations>,
    /// The commands of session objects, by group.
    pub(crate) exactly_once: Vec<ExactlyOnce>,

    /// The last known leader of each group.
    pub(crate) leaders: Vec<Option<usize>>,
    /// The server onto which the operator has restored a backup. The others then join it.
    pub(crate) restored: Option<usize>,
    pub(crate) phase: Phase,
    /// Which replicas of each group have a correct state.
    pub(crate) states: Vec<States>,
    /// The calls to the first group's state machines, if this run records them.
    pub(crate) calls: Option<Calls>,
    /// The messages in flight, if this run is interactive.
    pub(crate) wire: Option<Wire>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Phase {
    Faults,
    /// Fault injection has stopped, and the groups must converge.
    Liveness,
    Done,
}

/// Maximum number of steps in a run. The busiest runs, with several groups, fast disks and tiny logs, need about half.
pub(crate) const MAX_STEPS: u64 = 1_000_000;

impl World {
    /// Creates a cluster without extensions, in which nothing is scheduled. The trace keeps its last `keep` records.
    pub(crate) fn new(options: &Options, profile: Profile, [rng, attack_rng]: [Rng; 2], keep: usize) -> Self {
        let limits = memory_limits(&profile);
        Self {
            rng,
            attack_rng,
            extensions: Extensions::default(),
            wall_clocks: WallClocks::new(options.seed ^ 0x7761_6c6c, &profile, options.records_calls),
            queue: Queue::new(),
            trace: Trace::new(keep, options.trace),
            coverage: Coverage::default(),
            exemptions: Exemptions::default(),
            steps: 0,
            network: Network::new(profile.network.clone()),
            servers: (0..profile.servers).map(|place| Server::new(&profile, place)).collect(),
            invariants: (0..profile.groups)
                .map(|group| {
                    Invariants::new(profile.servers, profile.initial, limits)
                        .with_origin(group == 0 && profile.adopter.is_some())
                })
                .collect(),
            history: History::default(),
            operations: (0..profile.groups).map(|_| Operations::default()).collect(),
            exactly_once: (0..profile.groups).map(|_| ExactlyOnce::default()).collect(),
            leaders: vec![None; profile.groups],
            restored: None,
            phase: Phase::Faults,
            states: (0..profile.groups).map(|_| States::default()).collect(),
            calls: options.records_calls.then(Calls::default),
            wire: None,
            profile,
        }
    }

    /// Runs one step, and checks for panics and for exceeding the step limit.
    pub(crate) fn counted_step(&mut self, what: Scheduled) -> Checked {
        self.steps += 1;
        let checked = self.step(what);
        // An endpoint catches panics in its Raft instances. Report a panic first, because it may have caused any other
        // violation.
        if let Some(panic) = caught_panic() {
            return Err(Violation::new("nothing panics", panic));
        }
        checked?;
        if self.steps > MAX_STEPS * self.profile.groups.div_ceil(20) as u64 {
            return Err(Violation::new("a run terminates", format!("still running after {} steps", self.steps)));
        }
        Ok(())
    }

    /// Adds a record to the trace.
    pub(crate) fn note<const N: usize>(&mut self, server: impl Into<Option<usize>>, kind: Kind, numbers: [u64; N]) {
        self.trace.add(self.queue.now(), server.into(), kind, numbers);
    }

    /// Adds a line of text to the trace. It is formatted only if the trace is read.
    pub(crate) fn comment(&mut self, server: usize, text: fmt::Arguments<'_>) {
        self.trace.comment(self.queue.now(), server, text);
    }

    /// Records a call to a server's state machine, if this run records calls.
    pub(crate) fn called(&mut self, server: usize, call: Call) {
        if let Some(calls) = &mut self.calls {
            calls.call(self.steps, server, call);
        }
    }

    /// The running process of `server`, if it belongs to this epoch.
    pub(crate) fn process(&mut self, server: usize, epoch: u32) -> Option<&mut Process> {
        let server = &mut self.servers[server];
        if server.epoch == epoch { server.process.as_mut() } else { None }
    }

    /// Schedules an event in a server's current process.
    pub(crate) fn schedule(&mut self, server: usize, delay: Duration, due: Due) {
        self.queue.after(delay, Scheduled::InProcess { server, epoch: self.servers[server].epoch, due });
    }

    pub(crate) fn step(&mut self, what: Scheduled) -> Checked {
        let Some(what) = self.unless_paused(what) else { return Ok(()) };

        match what {
            Scheduled::InProcess { server, epoch, .. } | Scheduled::Restart { server, epoch }
                if self.process(server, epoch).is_none() => {}
            Scheduled::Fault(_) if self.phase != Phase::Faults => {}
            Scheduled::InProcess { server, due, .. } => match due {
                Due::Wake => self.wake(server)?,
                Due::EndIteration => self.end_iteration(server)?,
                Due::DiskLog => self.disk_log(server)?,
                Due::DiskStep => self.disk_step(server)?,
                Due::DiskRead(id) => self.disk_read(server, id)?,
                Due::Sent => self.sent(server)?,
                Due::Host { group } => self.run_apply_thread(server, group)?,
                Due::StartGroup { group } => self.start_group(server, group)?,
            },
            Scheduled::DialArrives { from, to } => self.dial_arrives(from, to)?,
            Scheduled::DialFails { from, is_refused } => self.dial_fails(from, is_refused)?,
            Scheduled::Stream(event) => {
                let arrivals = self.network.happen(event, &mut self.queue, &mut self.rng);
                arrivals.into_iter().try_for_each(|(place, arrival)| self.arrive(place, arrival))?;
            }
            Scheduled::Start { server, epoch } => self.start(server, epoch)?,
            Scheduled::Restart { server, .. } => self.kill(server),
            Scheduled::Action(action) | Scheduled::Fault(action) => action(self)?,
        }
        Ok(())
    }

    /// Postpones an event if its process is paused, and returns it otherwise.
    pub(crate) fn unless_paused(&mut self, what: Scheduled) -> Option<Scheduled> {
        let server = match what {
            Scheduled::InProcess { server, .. }
            | Scheduled::DialArrives { to: server, .. }
            | Scheduled::DialFails { from: Place { server, .. }, .. } => server,
            Scheduled::Stream(event) => self.network.receiver(event)?,
            _ => return Some(what),
        };

        let until = self.servers[server].paused_until;
        if until <= self.queue.now() {
            return Some(what);
        }
        self.queue.at(until, what);
        None
    }

    pub(crate) fn arrive(&mut self, place: Place, arrival: Arrival) -> Checked {
        if self.process(place.server, place.epoch).is_none() {
            return Ok(());
        }

        let connection = place.connection;
        match arrival {
            Arrival::Bytes(bytes) => {
                self.note(place.server, Kind::Received, [bytes.len() as u64, connection.0]);
                self.feed(place.server, Event::Received { connection, bytes })
            }
            Arrival::Closed => {
                self.note(place.server, Kind::Closed, [connection.0]);
                self.feed(place.server, Event::Closed { connection, refused: false })
            }
        }
    }
}

/// Converts a server's index in the simulation to its ID.
pub(crate) fn server_id(server: usize) -> ServerId {
    ServerId(server as u64 + 1)
}

/// Converts a group's index in the simulation to its ID.
pub(crate) fn group_id(group: usize) -> GroupId {
    GroupId(group as u64 + 1)
}

/// Converts a group ID to the group's index in the simulation.
pub(crate) fn group_at(id: GroupId) -> usize {
    usize::try_from(id.0 - 1).expect("ids are small")
}
