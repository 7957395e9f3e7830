"""Performs the events of a schedule. After each one, the operator repairs the deployment by following the advice."""

from __future__ import annotations

import concurrent.futures
import contextlib
import json
import random
import signal
import subprocess
import sys
from collections.abc import Iterator
from typing import NamedTuple

import checks
import raft_engine
from advice import follow_advice, retry_raftctl
from deployment import HERE, Deployment, Failure, Server
from history import Condition, History
from schedule import Event
from workload import Workload

# The documentation promises that a slow or stalled member stops affecting clients within this time.
DETECTION_SECONDS = 9
SLOW_MS = 300
ACCEPT_LOSS = "--i-accept-that-data-may-be-lost"


class Backup(NamedTuple):
    file: str
    began: float
    ended: float
    groups: list[int]
    # The fixed ID of each server, and its join addresses.
    identities: dict[Server, tuple[int, list[str] | None]]


class Stage:
    """The state that all events share, and the steps that they have in common."""

    def __init__(self, deployment: Deployment, history: History, workload: Workload) -> None:
        self.deployment, self.history, self.workload = deployment, history, workload
        self.choices = random.Random()
        self.highest_priority = 1
        self.latest_backup: Backup | None = None
        # The contents of the logs of earlier epochs.
        self.finished_logs: checks.Logs = {}
        self.log_sizes: dict[str, int] | None = None

    def perform(self, event: Event) -> None:
        self.history.note(str(event))
        self.choices.seed(event.seed)
        getattr(self, event.kind)(event)
        self.repair()
        self.history.pause(1.5)
        checks.check_memory(self.deployment)

    def disturb(self, condition: Condition = Condition.TOLERABLE) -> None:
        """Announce that the deployment is about to become unhealthy."""
        if self.log_sizes is not None:
            checks.check_warnings(self.deployment, self.log_sizes)
        self.log_sizes = None
        self.history.enter(condition)

    def disturb_servers(self, servers: list[Server]) -> None:
        is_minority = 2 * len(servers) < len(self.deployment.servers)
        self.disturb(Condition.TOLERABLE if is_minority else Condition.DISRUPTED)

    def repair(self) -> None:
        """Follow the advice until `raftctl` reports a healthy deployment, and hold it to that from then on."""
        if self.log_sizes is not None:
            return
        follow_advice(self.deployment, self.history)
        for server in self.deployment.full_servers:
            self.check_serves(server)

        # Give the clients time to reconnect, and the servers to log what they have already noticed.
        self.history.pause(1.5)
        self.log_sizes = checks.log_sizes(self.deployment)
        self.history.enter(Condition.HEALTHY)

    def check_serves(self, server: Server) -> None:
        """A server that is reported as healthy can serve a read."""
        start = self.history.now()
        outcome, result = server.request("last probe")
        if outcome != "ok" or self.history.now() - start > 3:
            took = self.history.now() - start
            raise Failure("reported health", f"a read on healthy {server.name} took {took:.1f} s: {outcome} {result}")

    def finish_epoch(self) -> None:
        epoch = self.workload.epochs[-1]
        logs = epoch.finish()
        checks.check_exactly_once(self.history, logs)
        checks.check_order(self.history, logs)
        checks.check_linearizability(self.deployment, self.history, logs)
        checks.check_watches(epoch, logs)
        checks.check_timers(self.history, epoch)
        checks.check_fencing(self.history)
        checks.check_reported_health(self.history)
        self.finished_logs |= logs

    def be_idle(self, seconds: float, timer_seconds: float | None) -> None:
        """Nothing happens, except that the watches stay open, a timer may be pending, and one last client visits."""
        epoch = self.workload.epochs[-1]
        self.workload.is_idle = True
        if timer_seconds and self.deployment.topology.service != "coordination":
            epoch.set_timer("sleeper", timer_seconds)

        self.history.pause(1)
        epoch.connect_briefly("last-visitor")
        self.history.pause(seconds)
        self.workload.is_idle = False

    def check_consistency(self, group: int) -> None:
        retry_raftctl(self.deployment, self.history, "check-consistency", "--group", group)

    def take_backup(self, must_succeed: bool) -> None:
        deployment, began = self.deployment, self.history.now()
        file = f"backup-{began:.1f}"
        servers = self.choices.sample(deployment.servers, len(deployment.servers))
        if must_succeed:
            deployment.raftctl("backup", file, "--timeout", 3, servers=servers)
        elif deployment.try_raftctl("backup", file, "--timeout", 1, servers=servers).returncode != 0:
            return

        [report] = json.loads(deployment.raftctl("verify", file, "--json"))["backups"]
        if [group["group"] for group in report["groups"]] != deployment.groups:
            raise Failure("backup", f"the groups are {deployment.groups}, but the backup has {report}")
        identities = {server: (server.id, server.contacts) for server in deployment.servers}
        self.latest_backup = Backup(file, began, self.history.now(), list(deployment.groups), identities)


class Faults(Stage):
    def choose_victims(self, event: Event, needs_state_machine: bool = False) -> list[Server]:
        deployment = self.deployment
        candidates = deployment.full_servers if needs_state_machine else deployment.servers
        leader = deployment.leader()
        if event.victims in ("leader", "follower"):
            followers = [server for server in candidates if server is not leader and event.victims == "follower"]
            return [self.choices.choice(followers or [leader])]

        size = len(deployment.servers)
        count = {"minority": max(1, size // 2), "majority": size // 2 + 1, "all": size}[event.victims]
        return self.choices.sample(candidates, min(count, len(candidates)))

    @contextlib.contextmanager
    def fault(self, event: Event, needs_state_machine: bool = False) -> Iterator[list[Server]]:
        """Yield the victims, for the caller to inject its fault. Then let it last, and clear the controls."""
        victims = self.choose_victims(event, needs_state_machine)
        self.history.note("victims: " + ", ".join(server.name for server in victims))
        self.disturb_servers(victims)
        is_tolerable = self.history.conditions[-1][1] == Condition.TOLERABLE
        yield victims

        began = self.history.now()
        if is_tolerable and event.is_quiet:
            self.be_idle(event.seconds, timer_seconds=min(event.seconds, 3))
        else:
            self.history.pause(event.seconds)
            if is_tolerable and event.seconds > DETECTION_SECONDS:
                checks.check_latency(self.history, began + DETECTION_SECONDS, limit=0.8 * SLOW_MS / 1000)

        if event.kind in ("fail", "stop_group"):
            checks.check_metrics(self.deployment)
        if event.with_backup:
            self.take_backup(must_succeed=is_tolerable)

        for server in self.deployment.servers:
            server.controls.clear()

    def kill(self, event: Event) -> None:
        with self.fault(event) as victims:
            for server in victims:
                server.stop(signal.SIGKILL)

    def terminate(self, event: Event) -> None:
        with self.fault(event) as victims, concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(lambda server: server.stop(None), victims))

    def pause(self, event: Event) -> None:
        with self.fault(event) as victims:
            for server in victims:
                server.process.send_signal(signal.SIGSTOP)
        for server in victims:
            server.process.send_signal(signal.SIGCONT)

    def cut(self, senders: list[Server], receivers: list[Server]) -> None:
        for server in senders:
            server.controls.unreachable = sum(1 << receiver.slot for receiver in receivers if receiver is not server)

    def partition(self, event: Event) -> None:
        with self.fault(event) as victims:
            self.cut(self.deployment.servers, victims)
            self.cut(victims, self.deployment.servers)

    def mute(self, event: Event) -> None:
        """A one-way partition, in which the victims still receive messages."""
        with self.fault(event) as victims:
            self.cut(victims, self.deployment.servers)

    def slow_disk(self, event: Event) -> None:
        with self.fault(event) as victims:
            for server in victims:
                server.controls.disk_delay_ms = self.choices.choice([SLOW_MS, SLOW_MS, 2000])

    def slow_apply(self, event: Event) -> None:
        with self.fault(event, needs_state_machine=True) as victims:
            for server in victims:
                server.controls.apply_delay_ms = SLOW_MS

    def hang(self, event: Event) -> None:
        with self.fault(event, needs_state_machine=True) as victims:
            for server in victims:
                server.controls.is_hung = 1

    def fail(self, event: Event) -> None:
        with self.fault(event, needs_state_machine=True) as victims:
            for server in victims:
                server.controls.is_failing = 1

    def stop_group(self, event: Event) -> None:
        with self.fault(event, needs_state_machine=True) as victims:
            group = self.choices.choice([1, self.deployment.groups[-1]])
            for server in victims:
                self.deployment.raftctl("stop-group", "--group", group, servers=[server])


class Loads(Stage):
    def idle(self, event: Event) -> None:
        self.be_idle(event.seconds, self.choices.choice([None, event.seconds - 1]))

    def reopen_sessions(self) -> None:
        """Write with the clients that seldom do, because many new sessions may have evicted theirs.

        If such a client only found out while retrying a command during the next fault, the outcome would be unknown.
        """
        key = self.workload.epochs[-1].key("a")
        for name in ("rare", "sleeper"):
            self.workload.append(f"{name}-reopening", self.workload.client(name), 1, key)

    def short_jobs(self, event: Event) -> None:
        """Processes that write once, and exit without closing their clients. Evicting their sessions is a warning."""
        self.disturb()
        self.workload.is_idle = self.choices.random() < 0.5
        deployment = self.deployment
        arguments = json.dumps([deployment.topology.service, deployment.client_addresses, deployment.client_settings])
        ended = subprocess.run([sys.executable, HERE / "jobs.py", arguments], capture_output=True, text=True)
        self.workload.is_idle = False
        if ended.returncode != 0:
            raise Failure("unexpected error", f"a short job failed: {ended.stderr}")
        self.reopen_sessions()

    def flood(self, event: Event) -> None:
        """Far more requests than the limits allow at once. Each must complete, and memory must stay bounded."""
        self.disturb(Condition.DISRUPTED)
        clients = [self.deployment.connect().handle for _ in range(8)]
        pending = []
        for client in clients * 60:
            with contextlib.suppress(raft_engine.OverloadedError):
                query = client.query_submit(b"blob - %d" % self.choices.randrange(1 << 20), timeout=5)
                pending += [query, client.propose_submit(b"nothing " + bytes(self.choices.randrange(20_000)), 5)]

        if concurrent.futures.wait(pending, timeout=30).not_done:
            raise Failure("stuck client", "a request did not complete long after its timeout")
        for client in clients:
            client.close()
        self.reopen_sessions()


class Procedures(Stage):
    """The procedures in docs/operating, performed as they are written."""

    def for_each_group(self, *words: object) -> None:
        for group in self.deployment.groups:
            retry_raftctl(self.deployment, self.history, *words, "--group", group)

    def maintain(self, event: Event) -> None:
        """Routine commands, which must not disturb anything."""
        deployment, server = self.deployment, self.choices.choice(self.deployment.full_servers)
        deployment.try_raftctl("snapshot", servers=[server])
        for words in (["members"], ["events"], ["settings"], ["bundle", f"bundle-{event.seed}"], ["log", server.name]):
            deployment.raftctl(*words, servers=[server])
        self.check_consistency(1)

        # The servers log a changed setting as a warning.
        self.disturb()
        deployment.raftctl("set", f"snapshot_bytes_per_second={self.choices.choice([0, 10 << 20])}")

    def backup(self, event: Event) -> None:
        self.take_backup(must_succeed=True)

    def transfer(self, event: Event) -> None:
        self.disturb()
        leader = self.deployment.leader()
        target = self.choices.choice([server for server in self.deployment.full_servers if server is not leader])
        self.deployment.raftctl("transfer", self.deployment.ids()[target])

    def prefer_leader(self, event: Event) -> None:
        self.disturb()
        id = self.deployment.ids()[self.choices.choice(self.deployment.full_servers)]
        self.highest_priority += 1
        retry_raftctl(self.deployment, self.history, "priority", id, self.highest_priority)

    def restart_and_wait(self, server: Server) -> None:
        deployment = self.deployment
        if len(deployment.servers) > 1 and server is deployment.leader():
            deployment.try_raftctl("transfer")
        server.restart()

        deadline = self.history.now() + 60
        while deployment.try_raftctl("health").returncode != 0:
            if self.history.now() > deadline:
                raise Failure(
                    "restart", f"not healthy after restarting {server.name}: {deployment.status()['problems']}"
                )
            self.history.pause(0.2)
        if not server.is_witness:
            self.check_serves(server)

    def rolling_restart(self, event: Event) -> None:
        """The state may be so large that restoring it takes seconds."""
        self.disturb_servers(self.deployment.servers[:1])
        for server in self.deployment.servers:
            self.deployment.try_raftctl("snapshot", servers=[server])
            server.controls.restore_delay_ms = self.choices.choice([0, 0, 5000])
            self.restart_and_wait(server)
            server.controls.clear()

    def upgrade(self, event: Event) -> None:
        """Upgrade the application with a version limit on one server, roll one server back, and then finish."""
        deployment = self.deployment
        self.disturb_servers(deployment.servers[:1])
        old, limiting = deployment.version, self.choices.choice(deployment.servers)
        limiting.extra_settings = {"version_limit": old}
        for server in sorted(deployment.servers, key=lambda server: server is not limiting):
            server.version = old + 1
            self.restart_and_wait(server)

        self.history.pause(1)
        server = self.choices.choice(deployment.full_servers)
        for server.version in (old, old + 1):
            self.restart_and_wait(server)

        deployment.raftctl("set", "version_limit=off")
        deployment.version, limiting.extra_settings = old + 1, {}

    def lose_directory(self, event: Event) -> None:
        self.disturb()
        leader = self.deployment.leader()
        (leader if event.victims == "leader" else self.choices.choice(self.deployment.servers)).lose_directory()
        self.history.pause(min(event.seconds, 2))

    def add_and_remove(self, event: Event) -> None:
        deployment = self.deployment
        self.disturb()
        new = Server(deployment, 9, self.choices.choice(deployment.full_servers).language)
        new.id, new.contacts = 100 + event.seed % 1_000_000, [server.address for server in deployment.full_servers]
        new.start()
        self.for_each_group("add", new.id, new.address, *self.choices.choice([[], ["--learner"]]))
        self.check_serves(new)

        self.history.pause(min(event.seconds, 2))
        self.for_each_group("remove", new.id)
        new.stop(None)
        new.lose_directory()

    def move(self, event: Event) -> None:
        self.disturb()
        server = self.choices.choice(self.deployment.servers)
        server.stop(None)
        server.port += 10
        server.start()
        self.for_each_group("move", server.id, server.address)

    def delete_group(self, event: Event) -> None:
        """The last group does not have long-lived clients."""
        self.disturb()
        group = self.deployment.groups.pop()
        self.deployment.raftctl("delete-group", group, "--i-accept-that-its-data-is-lost")
        self.finished_logs = {place: log for place, log in self.finished_logs.items() if place[0] != group}

    # ---- Procedures that start a new lineage

    @contextlib.contextmanager
    def disaster(self) -> Iterator[Server]:
        """End the epoch and stop all servers. Yield the only one whose directory is left, and start it afterward."""
        self.finish_epoch()
        self.disturb(Condition.DISRUPTED)
        survivor = self.choices.choice(self.deployment.full_servers)
        survivor.stop()
        for server in self.deployment.servers:
            if server is not survivor:
                server.lose_directory()

        yield survivor
        survivor.start()
        self.repair()

    def check_survivors(self, complete_until: float, discarded_from: float) -> None:
        logs = self.workload.read_logs(self.finished_logs)
        # Timers that were pending at that point fire again, possibly in the next epoch.
        before = {place: log for place, log in self.finished_logs.items() if not place[1].endswith("timers")}
        after = {place: logs[place] for place in before}
        checks.check_survivors(self.history, before, after, complete_until, discarded_from)
        self.finished_logs = after
        self.workload.begin_epoch()

    def restore(self, event: Event) -> None:
        if self.latest_backup is None or self.latest_backup.groups != self.deployment.groups:
            self.take_backup(must_succeed=True)
        backup = self.latest_backup

        with self.disaster() as survivor:
            survivor.lose_directory()
            survivor.id, survivor.contacts = backup.identities[survivor]
            who = ["--id", survivor.id] if survivor.id else ["--name", survivor.name]
            who += ["--member-address", survivor.address, "--only-this-server"]
            self.deployment.raftctl("restore", backup.file, survivor.name, *who, "--holders-gone")
        self.check_survivors(backup.began, backup.ended)

    def recover(self, survivor: Server, group: int, *how: object) -> None:
        self.deployment.raftctl("recover", survivor.name, "--group", group, *how, "--holders-gone", ACCEPT_LOSS)

    def recover_quorum(self, survivor: Server, groups: list[int]) -> None:
        [directory] = json.loads(self.deployment.raftctl("inspect", survivor.name, "--json"))["directories"]
        for group in directory["groups"]:
            if group["group"] in groups and len(self.deployment.servers) > 1:
                self.recover(survivor, group["group"], "--id", directory["server"], "--last", group["last"])
        self.latest_backup = None

    def lose_quorum(self, event: Event) -> None:
        began = self.history.now()
        with self.disaster() as survivor:
            self.recover_quorum(survivor, self.deployment.groups)
        self.check_survivors(began - 1, float("inf"))

    def undo(self, event: Event) -> None:
        """Recover group 1 to just before a command that is found with `raftctl log`."""
        began, mistake = self.history.now(), f"mistake-{event.seed}"
        self.workload.append("closer", self.workload.client("closer"), 1, self.workload.epochs[-1].key("b"), mistake)
        self.history.pause(0.5)

        with self.disaster() as survivor:
            commands = map(json.loads, self.deployment.raftctl("log", survivor.name, "--json").splitlines())
            revision = next(each["revision"] for each in commands if mistake.encode() in to_bytes(each["data"]))
            self.recover(survivor, 1, "--before", revision)
            self.recover_quorum(survivor, self.deployment.groups[1:])

        if any(mistake in log for log in self.workload.read_logs(self.finished_logs).values()):
            raise Failure("restore", "the command that was to be undone has survived")
        self.check_survivors(began - 1, float("inf"))


def to_bytes(value: str | list[int]) -> bytes:
    """Decode a byte sequence in the JSON output of raftctl."""
    return value.encode() if isinstance(value, str) else bytes(value)


class Events(Faults, Loads, Procedures):
    """Has a method for each kind of event."""
