//! The life cycle of a server process: startup, event loop iterations and termination.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_proto::endpoint::{
    Abilities, Endpoint, Event, ForwardCounts, LocalReads, LocalServer, MemberSpec, RareCounts, StartMode,
};
use raft_proto::memory_disk::{Ending, is_undone};
use raft_proto::types::{ClusterId, DiskDone, DiskWorkId, ResourceShortage, Time, VersionRange};

use super::host::{Host, State};
use super::{Checked, Due, Process, Scheduled, World, group_id, server_id};
use crate::calls::Call;
use crate::checkers::observed;
use crate::checkers::violation::Violation;
use crate::cluster::extensions::{Arguments, Extension, Notice, Rejection};
use crate::faults::moments::{Moment, NOMINAL_RATE};
use crate::run::trace::Kind;
use crate::scenarios::administration;
use crate::scenarios::adoption;

impl Process {
    /// The reading of the process's clock at simulated time `now`.
    pub(crate) fn clock(&self, now: Time) -> Time {
        Time(now.0 * self.clock_rate / NOMINAL_RATE + self.clock_offset)
    }

    /// The simulated time at which the process's clock will read `clock`.
    fn when(&self, clock: Time) -> Time {
        Time((clock.0.saturating_sub(self.clock_offset).saturating_mul(NOMINAL_RATE)).div_ceil(self.clock_rate))
    }
}

impl World {
    /// The cluster name and ID of a server.
    pub(crate) fn me(server: usize) -> LocalServer {
        LocalServer { cluster: ClusterId::new("simulated").expect("a valid name"), id: server_id(server) }
    }

    /// Starts a process using the files currently visible on its disk.
    pub(crate) fn start(&mut self, server: usize, epoch: u32) -> Checked {
        let this = &self.servers[server];
        if this.epoch != epoch || this.process.is_some() || this.is_gone {
            return Ok(());
        }

        if this.disk.capacity_bytes.is_none() {
            self.mount(server);
        }
        self.first_extension(|extension, world| extension.before_start(world, server).err()).map_or(Ok(()), Err)?;

        let clock_offset = self.rng.u64(..1 << 40);
        let clock_rate = self.profile.attacks.clocks.draw(server, &mut self.attack_rng);
        let seed = std::array::from_fn(|_| self.rng.u8(..));
        let mut arguments = Arguments {
            settings: self.profile.server_settings(),
            me: Self::me(server),
            abilities: Abilities { versions: VersionRange::default(), evaluates: self.profile.evaluates },
        };
        arguments.settings.is_witness = self.is_witness(server);
        self.each_extension(&mut |extension, world| extension.configure(world, server, &mut arguments));
        let Arguments { settings, me, abilities } = arguments;

        let this = &mut self.servers[server];
        this.epoch += 1;
        let opened = Endpoint::open(settings.clone(), me, &mut this.disk, seed);
        let mut endpoint = match opened {
            Ok(endpoint) => endpoint,
            Err(error) if self.handle_rejection(server, Rejection::Directory(&error)) => return Ok(()),
            Err(error) => {
                let rule = "a server starts unless the disk format allows it to reject its corrupt data";
                return Err(Violation::new(rule, format!("server {server} failed to open: {error}")));
            }
        };

        // The check runs the skipped components after all, so half of the processes do without it.
        if seed[0] % 2 == 0 {
            endpoint.verify_short_passes();
        }

        let groups = self.profile.groups;
        this.process = Some(Process {
            endpoint,
            local_reads: vec![LocalReads::Closed; groups],
            settings,
            abilities,
            clock_offset,
            clock_rate,
            hosts: (0..groups).map(|_| Host::new(State::default())).collect(),
            started: vec![false; groups],
            is_ready: false,
            wake_at: Time::NEVER,
            is_iteration_open: false,
            dialling: BTreeSet::new(),
            sent: BTreeMap::new(),
            is_sent_scheduled: false,
            next_accepted: 1,
            suspicions: 0,
            forwards: ForwardCounts::default(),
            rare: RareCounts::default(),
            dies_after: None,
            expected_stops: Vec::new(),
            may_have_damage: false,
        });
        let epoch = this.epoch;
        this.identity = this.process.as_ref().map(|process| process.endpoint.server_status().identity);
        self.note(server, Kind::Open, [u64::from(epoch)]);

        for group in 0..groups {
            self.invariants[group].opened(server);
            let micros = if self.rng.bool() { 0 } else { self.rng.u64(..20_000) };
            self.schedule(server, Duration::from_micros(micros), Due::StartGroup { group });
        }

        self.notify(server, &Notice::Moment { group: 0, moment: Moment::Recovering });
        self.end_iteration(server)
    }

    /// Starts a group as the application would, using the same call for the first start and for every restart.
    pub(crate) fn start_group(&mut self, server: usize, group: usize) -> Checked {
        let postpones =
            |it: &mut dyn Extension, world: &mut Self| it.postpones_start(world, server, group).then_some(());
        if self.is_witness(server) || self.first_extension(postpones).is_some() {
            return Ok(());
        }

        // A saved state counts as application-managed state only if it includes at least one command.
        let saved = &self.servers[server].saved[group];
        let state = if self.profile.durable_host && saved.revision > 0 { saved.clone() } else { State::default() };
        let held = state.reached();
        let applied = held.revision;
        self.coverage.durable_hosts += u64::from(held.index > 0);

        let mut members = self.members();
        let mut mode_number = 0;
        if self.servers[server].has_other_members {
            mode_number = 2;
            self.coverage.other_members += 1;
            let at = self.rng.usize(..members.len());
            match self.rng.u8(..3) {
                0 => members[at].metadata = vec![1],
                1 => members[at].address.push('0'),
                _ => members.push(MemberSpec::new(server_id(9), members[at].address.clone())),
            }
        }

        let has_entry = self.invariants[group].has_bootstrap_entry(server);
        let mut contacts = Vec::new();
        let mode = if mode_number == 0 && has_entry && self.rng.u8(..4) == 0 {
            mode_number = 1;
            StartMode::Restart
        } else if self.profile.has_names() {
            StartMode::Bootstrap { members: Vec::new(), settings: self.profile.group_settings.clone() }
        } else if server >= self.profile.initial || self.restored.is_some_and(|restored| server != restored) {
            mode_number = 3;
            contacts.extend((0..2).map(|_| self.rng.usize(..self.profile.initial)).chain(self.restored));
            StartMode::Join { contacts: contacts.iter().map(|contact| format!("s{contact}:1")).collect() }
        } else {
            StartMode::Bootstrap { members, settings: self.profile.group_settings.clone() }
        };

        let (mode, state, applied) = adoption::adapt_start(self, (server, group), (mode, state, applied));
        self.note(server, Kind::StartGroup, [group as u64, mode_number, applied]);
        self.invariants[group].started(server, held.index);
        let process = self.servers[server].process.as_mut().expect("the process is running");
        process.hosts[group] = Host { contacts, ..Host::new(state) };
        process.started[group] = true;
        let abilities = process.abilities;
        self.notify(server, &Notice::GroupStarting { group });
        self.states[group].started(server, held.index > 0);
        if let Some(calls) = &mut self.calls {
            calls.start(server);
        }

        self.feed(server, Event::StartGroup { group: group_id(group), mode, applied, abilities })
    }

    /// Handles a group being stopped or deleted on a server. The application finishes its pending work and then
    /// [closes](Self::release_host).
    pub(crate) fn group_ended(&mut self, server: usize, group: usize, is_deleted: bool) -> Checked {
        self.note(server, Kind::GroupEnded, [group as u64 + 1, is_deleted.into()]);
        if is_deleted {
            administration::check_deleted(self, server, group)?;
        }
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        (process.started[group], process.hosts[group].has_ended) = (false, true);
        self.coverage.groups_stopped += u64::from(!is_deleted);
        self.invariants[group].opened(server);
        self.notify(server, &Notice::GroupEnded { group });
        self.schedule_host(server, group);
        Ok(())
    }

    /// Closes the application of a stopped group once it is idle, and checks that all its requests have completed. The
    /// application later tries to start the group again, even if it was deleted.
    pub(crate) fn release_host(&mut self, server: usize, group: usize) -> Checked {
        let epoch = self.servers[server].epoch;
        self.close_host(server, group)?;
        self.end_iteration(server)?;
        if self.process(server, epoch).is_none() {
            return Ok(());
        }

        if let Some(open) = self.history.first_open(server, epoch, Some(group)) {
            let what = format!("server {server} has stopped group {group}, but {open:?} is still pending");
            return Err(Violation::new("every request completes when its group stops", what));
        }

        self.notify(server, &Notice::GroupReleased { group });
        Ok(())
    }

    /// The correct list of initial members.
    pub(crate) fn members(&self) -> Vec<MemberSpec> {
        (0..self.profile.initial).map(|server| MemberSpec::new(server_id(server), format!("s{server}:1"))).collect()
    }

    /// Passes an event to an endpoint. The iteration either finishes immediately or stays open to batch more events.
    pub(crate) fn feed(&mut self, server: usize, event: Event) -> Checked {
        let now = self.queue.now();
        let gathers = self.rng.u8(..8) < self.profile.gather_eighths;
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        let clock = process.clock(now);
        process.endpoint.set_wall_clock(clock, self.wall_clocks.read(server, now));
        process.endpoint.handle(clock, event);

        if process.is_iteration_open {
            return Ok(());
        }
        if gathers {
            process.is_iteration_open = true;
            let delay = Duration::from_nanos(self.rng.u64(..300_000));
            self.schedule(server, delay, Due::EndIteration);
            return Ok(());
        }
        self.end_iteration(server)
    }

    /// Finishes an iteration: flushes the endpoint, checks its state, and executes its effects.
    pub(crate) fn end_iteration(&mut self, server: usize) -> Checked {
        let now = self.queue.now();
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        process.is_iteration_open = false;
        let clock = process.clock(now);
        process.endpoint.set_wall_clock(clock, self.wall_clocks.read(server, now));
        process.endpoint.flush(clock);
        let effects = process.endpoint.take_effects();

        let was_ready = process.is_ready;
        if !was_ready && process.endpoint.server_status().log_recovered {
            process.is_ready = true;
            let number = process.endpoint.server_status().incarnation.number;
            self.servers[server].unreported_recoveries.clear();
            self.note(server, Kind::Ready, [number]);
            self.notify(server, &Notice::Ready);
        }

        observed::check_observed(self, server, was_ready)?;

        self.execute_effects(server, effects)?;
        self.set_alarm(server);
        self.notify(server, &Notice::IterationEnded);
        Ok(())
    }

    /// Schedules a wake-up for the endpoint's deadline. Like a real timer, it fires slightly late.
    fn set_alarm(&mut self, server: usize) {
        let now = self.queue.now();
        let late = if self.rng.u8(..64) == 0 { self.rng.u64(..20_000_000) } else { self.rng.u64(..200_000) };
        let Some(process) = &mut self.servers[server].process else { return };
        let deadline = process.endpoint.deadline();
        if deadline == Time::NEVER {
            return;
        }
        let at = Time(process.when(deadline).0.saturating_add(late)).max(now);
        if at < process.wake_at || process.wake_at < now {
            process.wake_at = at;
            self.schedule(server, at.since(now), Due::Wake);
        }
    }

    pub(crate) fn wake(&mut self, server: usize) -> Checked {
        let now = self.queue.now();
        let Some(process) = &mut self.servers[server].process else { return Ok(()) };
        // Accept a late wake-up: a process pause delays it, and there may be no other event to wake the process
        // afterward.
        if process.wake_at > now {
            return Ok(());
        }

        process.wake_at = Time::NEVER;
        if process.endpoint.deadline() > process.clock(now) {
            self.set_alarm(server);
            return Ok(());
        }
        self.note(server, Kind::Wake, []);
        self.end_iteration(server)
    }

    /// Kills the process. Its writes remain visible.
    pub(crate) fn kill(&mut self, server: usize) {
        if self.servers[server].process.is_none() {
            return;
        }
        let this = &mut self.servers[server];
        let report = this.io_queues.kill(&mut this.disk, &mut self.rng);
        this.was_killed = true;
        self.note(server, Kind::Kill, [report.in_flight]);
        self.coverage.processes_killed += 1;
        self.coverage.log_writes_torn += report.torn;
        self.coverage.log_writes_unsynced += report.unsynced;
        self.process_ends(server, false);
    }

    /// Simulates a power failure.
    pub(crate) fn power_cut(&mut self, server: usize) {
        let this = &mut self.servers[server];
        let report = this.io_queues.cut_power(&mut this.disk, &mut self.rng);
        let was_killed = std::mem::take(&mut this.was_killed);
        self.note(server, Kind::PowerCut, [report.in_flight]);
        self.coverage.power_cuts += 1;
        self.coverage.log_writes_torn += report.torn;
        self.coverage.kills_before_a_power_cut += u64::from(was_killed);
        if self.servers[server].process.is_some() {
            self.process_ends(server, true);
        }
    }

    /// Cleans up after a process exits and schedules the restart.
    pub(crate) fn process_ends(&mut self, server: usize, is_silent: bool) {
        let this = &mut self.servers[server];
        let epoch = this.epoch;
        let Some(process) = this.process.take() else { return };
        // Both the downtime and the next process get a new epoch.
        this.epoch += 1;
        this.paused_until = Time(0);
        this.last_log_at = Time(0);
        let next_epoch = this.epoch;

        if process.started.contains(&true) {
            self.called(server, Call::End { is_power_cut: is_silent });
        }
        self.coverage.crashes_before_ready += u64::from(!process.is_ready);
        self.coverage.crashes_while_bootstrapping +=
            u64::from(self.invariants.iter().any(|group| !group.is_bootstrapped()));

        self.history.process_ends(server, epoch);
        self.notify(server, &Notice::ProcessEnded { is_silent });
        self.network.process_ends(server, is_silent, &mut self.queue, &mut self.rng);

        let millis = if self.rng.bool() { self.rng.u64(..100) } else { self.rng.u64(..2_000) };
        let delay = Duration::from_millis(if self.phase == super::Phase::Faults { millis } else { millis.min(100) });
        self.queue.after(delay, Scheduled::Start { server, epoch: next_epoch });
    }

    /// Completes the oldest log write.
    pub(crate) fn disk_log(&mut self, server: usize) -> Checked {
        let this = &mut self.servers[server];
        let completed = this.io_queues.complete_log_write(&mut this.disk, &mut self.rng);
        let Some((id, result)) = completed else { return Ok(()) };
        self.note(server, Kind::DoneLog, [id.0, u64::from(is_undone(&result))]);
        self.coverage.write_errors += u64::from(result.is_err());
        self.count_shortage(server, &result);
        self.feed(server, Event::Disk { id, result })
    }

    /// Executes the next step of the oldest disk job.
    pub(crate) fn disk_step(&mut self, server: usize) -> Checked {
        let this = &mut self.servers[server];
        let Some((id, step, end)) = this.io_queues.step_job(&mut this.disk) else { return Ok(()) };
        self.count_step(server, id, &step, end.as_ref().is_some_and(is_undone));
        if self.servers[server].io_queues.has_job() {
            let delay = self.disk_delay(server);
            self.schedule(server, delay, Due::DiskStep);
        }
        let Some(result) = end else { return Ok(()) };
        self.note(server, Kind::DoneJob, [id.0, u64::from(is_undone(&result))]);
        self.coverage.sync_errors += u64::from(result.is_err());
        self.count_shortage(server, &result);
        self.feed(server, Event::Disk { id, result })
    }

    fn count_shortage(&mut self, server: usize, result: &Ending) {
        let Ok(DiskDone::Lacking(lacking)) = result else { return };
        match lacking.what {
            ResourceShortage::Space | ResourceShortage::Length | ResourceShortage::Spare => {
                self.coverage.full_disks += 1
            }
            _ => self.coverage.failed_opens += 1,
        }
        let is_ready = self.servers[server].process.as_ref().is_some_and(|process| process.is_ready);
        self.coverage.waiting_starts += u64::from(!is_ready);
    }

    pub(crate) fn disk_read(&mut self, server: usize, id: DiskWorkId) -> Checked {
        let this = &mut self.servers[server];
        let Some(result) = this.io_queues.complete_read(&mut this.disk, id) else { return Ok(()) };
        self.count_shortage(server, &result);
        let length = match &result {
            Ok(DiskDone::Read(bytes)) => bytes.len() as u64,
            _ => 0,
        };
        self.note(server, Kind::DoneRead, [id.0, length]);
        self.feed(server, Event::Disk { id, result })
    }

    /// Picks the latency of an operation on a server's disk.
    pub(crate) fn disk_delay(&mut self, server: usize) -> Duration {
        let nanos = u64::try_from(self.profile.disk_latency.as_nanos()).unwrap_or(u64::MAX);
        let usual = self.rng.u64(nanos / 8..=nanos);
        let is_rare = self.rng.u8(..100) == 0 && self.network.bytes_per_second.is_none();
        let rare = if is_rare { 20 } else { 1 };
        let this = &self.servers[server];
        Duration::from_nanos(usual * rare).saturating_mul(this.disk_slowdown).min(Duration::from_secs(3))
            + this.extra_disk_latency
    }
}
