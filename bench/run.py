#!/usr/bin/env python3
"""Benchmarks three servers on loopback against a baseline, prints a table, and writes bench/out/latest.json.

bench/README.md explains each measurement and the baseline ("floor"). `make bench` builds the binaries and runs this
script.
"""

from __future__ import annotations

import argparse
import itertools
import json
import os
import platform
import random
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor, as_completed
from pathlib import Path
from typing import NamedTuple

from features import Features, Programs
from measures import READS, figure, measures, table
from objects import large_objects, migration_seconds, rc_2_package, sorted_pages
from scale import Scale
from servers import DATA, Node, NodeError, NotInTime, Servers

HERE = Path(__file__).resolve().parent
OUT = HERE / "out"

RUN_MS = 2000
FIRST_MS = 10_000
# Log files are prefilled when they are created, and recycled once the history is full. After this many bytes, all of
# them are recycled.
USED_LOG_BYTES = 2 << 30
# A comparison of two builds starts new servers after this many rounds. Small differences require many rounds.
ROUNDS_OF_SERVERS = 4
ROUNDS = 5
MANY_ROUNDS = 24
# Maps (request, outstanding commands, command size) to the measurements and their keys in the response.
WRITES = {
    ("run", 256, 128): {"throughput_256x128": "commands_per_s"},
    ("run", 256, 4096): {"throughput_256x4096": "commands_per_s"},
    ("run", 4096, 128): {"throughput_4096x128": "commands_per_s"},
    ("single", 256, 128): {"single_256x128": "commands_per_s"},
    ("single", 4096, 128): {"single_4096x128": "commands_per_s"},
    ("run", 1, 128): {"latency_p50_1x128": "p50_us", "latency_p99_1x128": "p99_us"},
}
STEADY_LOADS = {
    ("steady", 5000, 128): {"callers_steady_p50": "p50_us", "callers_steady_cpu": "cores"},
    ("reads", 5000, 128): {"callers_reads_p50": "p50_us"},
}
CALLER_LOADS = {
    **STEADY_LOADS,
    ("threads", 64, 128): {"callers_threads_64": "commands_per_s"},
    ("session", 256, 128): {"callers_session_256": "commands_per_s"},
}
DICT_WRITES = {
    ("run", 256, 128): {"dict_256x128": "commands_per_s"},
    ("run", 1, 128): {"dict_p50_1x128": "p50_us"},
}
LEASE_MS = 250
LOADED_COMMANDS = 1_000_000
LOADED_BYTES = 128
# These commands are proposed one at a time, so that each gets its own log entry.
SINGLES = 20_000
SINGLE_BYTES = 16
IDLE_SECONDS = 3.0
# With these settings, the log keeps a million commands, and no snapshot is taken.
KEEP_THE_LOG = {"snapshot_log_bytes": 8 << 30, "log_target_bytes": 16 << 30}
# Each of these options selects only the measurements that have its name as their prefix. `--against` can be
# combined with `--python` or `--features`.
PARTS = ("against", "tls", "abi", "python", "groups", "large", "features")


class Build(NamedTuple):
    """A server binary and configuration that form one side of a comparison. `env` replaces its environment."""

    name: str
    node: Path
    config: dict[str, object] = {}
    env: dict[str, str] | None = None


class Bench:
    def __init__(self, options: argparse.Namespace) -> None:
        self.node = options.bin / "bench-node"
        self.floor_program = options.bin / "floor"
        self.other: Path | None = options.against
        self.rounds = options.rounds or (
            MANY_ROUNDS if options.against and not options.features or options.abi else ROUNDS
        )
        self.kills = options.kills
        self.state_bytes = options.state_mb * 1_000_000
        self.config: dict[str, object] = dict(item.split("=", 1) for item in options.config)
        self.all = measures()
        self.wanted = {name for name in self.all if is_wanted(name, options)}
        self.disk: str | None = None
        self.leader_changes = 0
        self.busy_elsewhere = 0.0

    def run(self) -> None:
        began, busy = time.monotonic(), busy_seconds()
        self.workloads()
        self.callers()
        self.evaluation()
        self.empty()
        self.first_seconds()
        self.reads()
        self.failover()
        self.million()
        self.singles()
        self.idle()
        self.encryption()
        self.abi()
        self.against()
        self.against_python()
        self.python()
        self.objects()
        self.snapshot_pause()
        self.scale()
        self.features()

        # The average number of CPUs used by other processes. Results are unreliable if, for example, a build is
        # running.
        self.busy_elsewhere = max(0.0, busy_seconds() - busy) / (time.monotonic() - began)

    def record(self, name: str, ours: float, floor: float | None = None) -> None:
        measure = self.all[name]
        measure.ours.append(ours)
        if floor is not None:
            measure.floor.append(floor)
        beside = "" if floor is None else f"   floor {figure(floor)}   ratio {ours / floor:.2f}"
        print(f"  {measure.title:<42} {figure(ours):>12} {measure.unit}{beside}", flush=True)

    def floor(self, commands: int, size: int) -> dict:
        command = [str(self.floor_program), "--dir", str(DATA), "--commands", str(commands), "--bytes", str(size)]
        done = subprocess.run([*command, "--ms", str(RUN_MS)], check=True, capture_output=True, text=True, timeout=60)
        return json.loads(done.stdout)

    def ours(self, servers: Servers, how: str, commands: int, size: int) -> dict:
        for _ in range(3):
            leader, _ = servers.settled()
            began_ns, cpu_ns = time.monotonic_ns(), servers.cpu_ns()
            try:
                figures = leader.ask(f"{how} {commands} {size} {RUN_MS}")
                return {**figures, "cores": (servers.cpu_ns() - cpu_ns) / (time.monotonic_ns() - began_ns)}
            except NodeError as error:
                self.leader_changes += 1
                print(f"  retrying: {error}", file=sys.stderr)
        raise NodeError("the leader changed during each of three runs")

    def warm_up_log(self, *clusters: Servers, request: str = "run") -> None:
        """Writes enough data that the servers start recycling their log files."""
        print(f"warming up the log with {USED_LOG_BYTES >> 20} MiB", flush=True)
        for servers in clusters:
            left = float(USED_LOG_BYTES)
            while left > 0:
                left -= 4096 * self.ours(servers, request, 256, 4096)["commands_per_s"] * RUN_MS / 1000

    def workloads(self) -> None:
        """Measures throughput and latency, alternating between the floor and the engine."""
        workloads = {workload: names for workload, names in WRITES.items() if self.wanted & names.keys()}
        if not workloads:
            return

        with Servers(self.node, self.config) as servers:
            _, status = servers.settled()
            self.disk = status.get("disk")
            # The floor also writes to prefilled files.
            self.warm_up_log(servers)

            for number in range(self.rounds):
                print(f"round {number + 1} of {self.rounds}", flush=True)
                for (how, commands, size), names in workloads.items():
                    # Alternate the order, because the first run may leave the disk busy for the second.
                    if number % 2 == 0:
                        floor = self.floor(commands, size)
                        ours = self.ours(servers, how, commands, size)
                    else:
                        ours = self.ours(servers, how, commands, size)
                        floor = self.floor(commands, size)
                    for name in sorted(self.wanted & names.keys()):
                        self.record(name, ours[names[name]], floor[names[name]])
            servers.check_replicas()

    def callers(self) -> None:
        """Compares blocking threads and a session with array submission, and measures randomly timed commands."""
        if not any(name.startswith("callers_") for name in self.wanted):
            return

        print("callers", flush=True)
        with (
            Servers(self.node.with_name("bench-callers"), self.config) as callers,
            Servers(self.node, self.config) as arrays,
        ):
            self.warm_up_log(arrays)
            for number in range(self.rounds):
                for how, count in (("threads", 64), ("session", 256)):
                    found = self.run_alternating(number, [(callers, how), (arrays, "run")], count, 128)
                    self.record(f"callers_{how}_{count}", *(figures["commands_per_s"] for figures in found))
                for load, names in STEADY_LOADS.items():
                    figures = self.ours(callers, *load)
                    for name, key in names.items():
                        self.record(name, figures[key])
            callers.check_replicas()

    def run_alternating(self, number: int, loads: list[tuple[Servers, str]], commands: int, size: int) -> list[dict]:
        """Runs the loads and returns their results. The execution order is reversed in every other round."""
        step = -1 if number % 2 else 1
        return [self.ours(servers, how, commands, size) for servers, how in loads[::step]][::step]

    def empty(self) -> None:
        """Measures the disk usage of an empty server after it has had time to prepare its next segment."""
        if "empty_server" not in self.wanted:
            return
        with Servers(self.node, self.config) as servers:
            servers.settled()
            time.sleep(IDLE_SECONDS)
            self.record("empty_server", sum(file.stat().st_size for file in (servers.directory / "1").iterdir()) / 1e6)

    def first_seconds(self) -> None:
        """Measures latencies in a new cluster, whose log files are still being filled."""
        if "first_seconds_p99" not in self.wanted:
            return
        print("the first ten seconds", flush=True)
        for _ in range(self.rounds):
            with Servers(self.node, self.config) as servers:
                leader, _ = servers.settled()
                self.record("first_seconds_p99", leader.ask(f"run 256 128 {FIRST_MS}")["p99_us"])

    def reads(self) -> None:
        """Measures reads at the leader and at a follower, in a group with leases."""
        wanted = [name for name in self.wanted if name.startswith("read_")]
        if not wanted:
            return

        print("reads", flush=True)
        with Servers(self.node, self.config, ["--lease", str(LEASE_MS)]) as servers:
            for _ in range(self.rounds):
                for name in sorted(wanted):
                    _, kind, where, outstanding = name.split("_")
                    leader, _ = servers.settled()
                    node = next(peer for peer in servers.nodes.values() if (peer is leader) == (where == "leader"))
                    answer = node.ask(f"{READS[kind]} {outstanding} 8 {RUN_MS}")
                    self.record(name, answer["p50_us" if outstanding == "1" else "commands_per_s"])

    def failover(self) -> None:
        """Measures the time from SIGKILL of the leader to the next commit, while both other servers propose."""
        if "failover" not in self.wanted:
            return

        print("failover", flush=True)
        with Servers(self.node, self.config) as servers:
            times = []
            for _ in range(self.kills):
                leader, status = servers.settled()
                # Kill the leader at a random moment between two heartbeats.
                time.sleep(random.uniform(0.0, 0.1))
                killed_ns = time.monotonic_ns()
                leader.send_signal(signal.SIGKILL)
                survivors = [node for node in servers.nodes.values() if node is not leader]
                times.append((first_commit_ns(survivors, status["term"]) - killed_ns) / 1e9)
                self.record("failover", times[-1])
                leader.end()
                servers.start([leader.number])

            times.sort()
            self.record("failover_p99", times[len(times) * 99 // 100])
            self.record("failover_worst", times[-1])
            servers.check_replicas()

    def load(self, servers: Servers, commands: int, size: int, outstanding: int, timeout_s: float = 120) -> Node:
        """Proposes until this many commands are applied. Returns the leader."""
        for _ in range(5):
            leader, status = servers.settled()
            missing = commands - status["commands"]
            if missing <= 0:
                return leader
            try:
                leader.ask(f"load {missing} {size} {outstanding}", timeout_s)
                return leader
            except NodeError as error:
                self.leader_changes += 1
                print(f"  continuing with another leader: {error}", file=sys.stderr)
        raise NodeError(f"the leader changed five times before {commands} commands were applied")

    def million(self) -> None:
        """Measures the leader's memory after a million commands, and the time from a full restart to the first
        commit.
        """
        restarts = ("restart_1m", "restart_1m_cached")
        if not self.wanted & {"leader_rss_1m", *restarts}:
            return

        print(f"{LOADED_COMMANDS} commands of {LOADED_BYTES} B", flush=True)
        for _ in range(self.rounds):
            with Servers(self.node, {**self.config, **KEEP_THE_LOG}) as servers:
                leader = self.load(servers, LOADED_COMMANDS, LOADED_BYTES, 4096)
                if "leader_rss_1m" in self.wanted:
                    self.record("leader_rss_1m", leader.resident_mb())
                if not self.wanted & set(restarts):
                    continue

                # Log writes bypass the page cache, so the first restart reads the log from disk.
                for name in restarts:
                    _, status = servers.settled()
                    servers.end(signal.SIGKILL)
                    started_ns = time.monotonic_ns()
                    servers.start()
                    seconds = (first_commit_ns(list(servers.nodes.values()), status["term"]) - started_ns) / 1e9
                    if name in self.wanted:
                        self.record(name, seconds)
                    servers.check_replicas()

    def singles(self) -> None:
        """Measures the memory usage of a restarted server whose log consists of small, single-command entries."""
        if "rss_after_restart" not in self.wanted:
            return
        print(f"{SINGLES} commands of {SINGLE_BYTES} B, one at a time", flush=True)
        with Servers(self.node, {**self.config, **KEEP_THE_LOG}) as servers:
            self.load(servers, SINGLES, SINGLE_BYTES, 1, timeout_s=600)
            for _ in range(self.rounds):
                servers.end(signal.SIGKILL)
                servers.start()
                servers.settled()
                self.record("rss_after_restart", max(node.resident_mb() for node in servers.nodes.values()))
            servers.check_replicas()

    def idle(self) -> None:
        """Measures the CPU usage of idle servers."""
        if "idle_cpu" not in self.wanted:
            return
        print("idle", flush=True)
        with Servers(self.node, self.config) as servers:
            servers.settled()
            time.sleep(1.0)
            for _ in range(self.rounds):
                before = {number: node.cpu_ns() for number, node in servers.nodes.items()}
                began_ns = time.monotonic_ns()
                time.sleep(IDLE_SECONDS)
                spent = max(node.cpu_ns() - before[number] for number, node in servers.nodes.items())
                self.record("idle_cpu", 100.0 * spent / (time.monotonic_ns() - began_ns))

    def compare_builds(
        self, prefix: str, workloads: dict, ours: Build, floor: Build, warm_up: str | None = "run"
    ) -> None:
        """Compares two builds. Only one is under load at a time, and their order alternates between rounds.

        `warm_up` is the request that fills their logs first, if any.
        """
        wanted = {
            workload: {f"{prefix}_{name}": key for name, key in names.items()} for workload, names in workloads.items()
        }
        wanted = {workload: names for workload, names in wanted.items() if self.wanted & names.keys()}
        if not wanted:
            return

        print(f"{ours.name}, with {floor.name} as the floor", flush=True)
        # Memory and file placement are fixed for the life of a process and affect the results by a few percent, so use
        # several sets of servers.
        for begin in range(0, self.rounds, ROUNDS_OF_SERVERS):
            with (
                Servers(ours.node, {**self.config, **ours.config}, env=ours.env) as first,
                Servers(floor.node, {**self.config, **floor.config}, env=floor.env) as second,
            ):
                self.disk = first.settled()[1].get("disk")
                if warm_up:
                    self.warm_up_log(first, second, request=warm_up)

                for number in range(begin, min(begin + ROUNDS_OF_SERVERS, self.rounds)):
                    for (how, commands, size), names in wanted.items():
                        found = self.run_alternating(number, [(first, how), (second, how)], commands, size)
                        for name in sorted(self.wanted & names.keys()):
                            self.record(name, *(figures[names[name]] for figures in found))
                first.check_replicas()
                second.check_replicas()

    def evaluation(self) -> None:
        """Compares a state machine that evaluates with a plain one, and its followers with its leader."""
        trivial, costly = ({**os.environ, "BENCH_EVALUATE_US": microseconds} for microseconds in ("0", "100"))
        self.compare_builds(
            "evaluating", WRITES, Build("evaluation", self.node, env=trivial), Build("plain", self.node)
        )
        if "evaluating_follower_cpu" not in self.wanted:
            return

        with Servers(self.node, self.config, env=costly) as servers:
            for _ in range(self.rounds):
                leader, _ = servers.settled()
                began_ns, before = time.monotonic_ns(), {node: node.cpu_ns() for node in servers.nodes.values()}
                leader.ask(f"run 256 128 {RUN_MS}")
                cores = {node: (node.cpu_ns() - ns) / (time.monotonic_ns() - began_ns) for node, ns in before.items()}
                of_leader = cores.pop(leader)
                self.record("evaluating_follower_cpu", max(cores.values()), of_leader)
            servers.check_replicas()

    def encryption(self) -> None:
        """Compares encrypted with unencrypted connections."""
        if not any(name.startswith("tls_") for name in self.wanted):
            return
        secret = subprocess.run([str(self.node), "--secret"], check=True, capture_output=True, text=True).stdout.strip()
        encrypted = Build("encrypted connections", self.node, {"secret": secret})
        self.compare_builds("tls", WRITES, encrypted, Build("unencrypted connections", self.node))

    def abi(self) -> None:
        """Compares a C application with a Rust application that bypasses the C ABI."""
        in_rust = Build("a Rust application", self.node.with_name("bench-node-rust"))
        self.compare_builds("abi", WRITES, Build("a C application", self.node), in_rust)

    def against(self) -> None:
        """Measures this build against another one."""
        if self.other is None:
            return

        for program, workloads, warm_up in (("bench-node", WRITES, "run"), ("bench-callers", CALLER_LOADS, "session")):
            ours, other = self.node.with_name(program), self.other / "build" / "bench" / program
            builds = Build("this build", ours), Build(str(other), other)
            self.compare_builds("against", workloads, *builds, warm_up=warm_up)

    def against_python(self) -> None:
        """Measures replicated objects against another checkout's package."""
        if self.other is None:
            return

        # Each side runs its own server program, because the package's API may differ.
        node = Path("bench", "python", "replicated_node.py")
        builds = [
            Build(str(root), root / node, env={**os.environ, "PYTHONPATH": str(root / "python")})
            for root in (HERE.parent, self.other.resolve())
        ]
        self.compare_builds("against_python", DICT_WRITES, *builds)

        if "against_python_snapshot_pause" in self.wanted:
            for number in range(min(self.rounds, ROUNDS)):
                step = -1 if number % 2 else 1
                pauses = [snapshot_pause_ms(build.env) for build in builds[::step]][::step]
                self.record("against_python_snapshot_pause", *pauses)

    def python(self) -> None:
        """Compares the Python applications with the C application. Only one is under load at a time."""
        others = ("python_snapshot_pause", "python_rc2_", "python_migration", "python_sorted_page")
        if not any(name.startswith("python_") and not name.startswith(others) for name in self.wanted):
            return

        print("Python", flush=True)
        with (
            Servers(self.node, self.config) as c,
            Servers(HERE / "python" / "raft_engine_node.py", self.config) as python,
            Servers(HERE / "python" / "replicated_node.py", self.config) as replicated,
            Servers(HERE / "python" / "pysyncobj_node.py", {}) as pysyncobj,
        ):
            many = {"throughput": (python, "run"), "timeouts": (python, "timeouts"), "dict": (replicated, "run")}
            many["pysyncobj"] = (pysyncobj, "run")
            one = {
                "latency_p50": (python, "run"),
                "beside_p50": (python, "beside"),
                "pysyncobj_p50": (pysyncobj, "run"),
            }

            for number in range(self.rounds):
                for loads, commands, key in ((many, 256, "commands_per_s"), (one, 1, "p50_us")):
                    floor, *found = self.run_alternating(number, [(c, "run"), *loads.values()], commands, 128)
                    for name, figures in zip(loads, found):
                        self.record(f"python_{name}_{commands}x128", figures[key], floor[key])
            for servers in (c, python, replicated, pysyncobj):
                servers.check_replicas()

    def objects(self) -> None:
        """Compares replicated objects with those of 1.0.0-rc.2, and times a migration and sorted pages."""
        if any(name.startswith("python_rc2_") for name in self.wanted):
            package = rc_2_package()
            node = Path("bench", "python", "replicated_node.py")
            ours = Build("this build", HERE.parent / node)
            rc_2 = Build("rc.2", package.parent / node, env={**os.environ, "PYTHONPATH": str(package)})
            self.compare_builds("python_rc2", DICT_WRITES, ours, rc_2)
            plain = (build._replace(node=build.node.with_name("raft_engine_node.py")) for build in (ours, rc_2))
            self.compare_builds("python_rc2", WRITES, *plain)

            if any(name.startswith("python_rc2_") and not name.endswith("x128") for name in self.wanted):
                for figures, floor in large_objects(self.rounds, rc_2.env):
                    for name, value in figures.items():
                        self.record(f"python_rc2_{name}", value, floor[name])

        if "python_migration" in self.wanted:
            self.record("python_migration", migration_seconds())

        if "python_sorted_page" in self.wanted:
            for many, few in sorted_pages(self.rounds):
                self.record("python_sorted_page", many, few)

    def snapshot_pause(self) -> None:
        """Measures how long a snapshot of a large replicated object pauses commands."""
        if "python_snapshot_pause" in self.wanted:
            for _ in range(self.rounds):
                self.record("python_snapshot_pause", snapshot_pause_ms())

    def scale(self) -> None:
        """Measures many groups, large states and large commands."""
        scale = Scale(self.node.with_name("bench-scale"), self.config, self.state_bytes, self.record)
        parts = {
            "groups_idle": scale.idle_groups,
            "groups_crowded": scale.crowded_start,
            "groups_busy": scale.busy_groups,
            "large_snapshot": scale.snapshot,
            "large_near": scale.near_transfer,
            "large_far": scale.far_transfer,
            "large_commands": scale.commands,
        }

        for _ in range(self.rounds):
            for prefix, measure in parts.items():
                if any(name.startswith(prefix) for name in self.wanted):
                    measure()

    def features(self) -> None:
        """Measures barriers, a client, a new cluster, raftctl and many groups."""
        ours = Programs.of(HERE.parent)._replace(servers=self.node.parent)
        features = Features(ours, self.other and Programs.of(self.other), self.config, self.rounds)
        for name in self.all:
            _, is_feature, method = name.partition("features_")
            for figures in getattr(features, method)() if is_feature and name in self.wanted else ():
                self.record(name, *figures)

    def report(self, seconds: float) -> dict:
        return {
            "about": {
                "machine": platform.machine(),
                "kernel": platform.release(),
                "processors": os.cpu_count(),
                "commit": commit(),
                "disk": self.disk,
                "leader_changes": self.leader_changes,
                "processors_busy_elsewhere": round(self.busy_elsewhere, 2),
                "seconds": round(seconds, 1),
            },
            "measures": {name: measure.as_json() for name, measure in self.all.items() if measure.ours},
        }


def is_wanted(name: str, options: argparse.Namespace) -> bool:
    """Returns whether the command line selects this measurement."""
    prefixes = set(itertools.takewhile(PARTS.__contains__, name.split("_")))
    is_in_part = prefixes == {part for part in PARTS if getattr(options, part)}
    return is_in_part and (not options.only or any(text in name for text in options.only))


def snapshot_pause_ms(env: dict[str, str] | None = None) -> float:
    """Runs python/snapshot_pause.py in a new process, and returns its result."""
    with tempfile.TemporaryDirectory(dir=DATA) as directory:
        command = [HERE / "python" / "snapshot_pause.py", "--data", Path(directory) / "1"]
        done = subprocess.run(command, check=True, stdout=subprocess.PIPE, env=env, timeout=600)
    return json.loads(done.stdout)["pause_ms"]


def first_commit_ns(nodes: list[Node], above_term: int) -> int:
    """Returns the earliest time at which a node's probe was applied in a later term. Cancels the other probes."""
    for node in nodes:
        node.say(f"probe {above_term}")
    found: list[int] = []
    with ThreadPoolExecutor(len(nodes)) as pool:
        for probe in as_completed([pool.submit(node.answer, "probe") for node in nodes]):
            if "at_ns" in probe.result():
                found.append(probe.result()["at_ns"])
                for node in nodes:
                    node.say("cancel")
    return min(found)


def busy_seconds() -> float:
    """Returns the system-wide CPU time in seconds, excluding this process and its terminated children."""
    user, nice, system = (int(ticks) for ticks in Path("/proc/stat").read_text().split(maxsplit=4)[1:4])
    own = os.times()
    own_seconds = own.user + own.system + own.children_user + own.children_system
    return (user + nice + system) / os.sysconf("SC_CLK_TCK") - own_seconds


def commit() -> str | None:
    done = subprocess.run(["git", "-C", str(HERE), "describe", "--always", "--dirty"], capture_output=True, text=True)
    return done.stdout.strip() or None


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--bin", type=Path, default=HERE.parent / "build" / "bench", help="directory of the binaries")
    parser.add_argument("--rounds", type=int, help=f"default: {ROUNDS}, or {MANY_ROUNDS} with --against and --abi")
    parser.add_argument("--kills", type=int, default=10, help="number of leader kills for `failover`")
    parser.add_argument("--only", action="append", default=[], help="select measurements by substring; repeatable")
    parser.add_argument("--config", action="append", default=[], metavar="KEY=VALUE", help="any engine setting")
    parser.add_argument("--against", type=Path, metavar="DIR", help="only compare with the build in another checkout")
    parser.add_argument("--tls", action="store_true", help="only compare encrypted with unencrypted connections")
    parser.add_argument("--abi", action="store_true", help="only compare the C application with a Rust application")
    parser.add_argument(
        "--python", action="store_true", help="only compare the Python package with C, or with that of --against"
    )
    parser.add_argument("--groups", action="store_true", help="only measure thousands of groups")
    parser.add_argument("--large", action="store_true", help="only measure large states and commands")
    parser.add_argument("--features", action="store_true", help="only measure features beside the commit path")
    parser.add_argument("--state-mb", type=int, default=4000, help="state size for --large, in MB")
    options = parser.parse_args()

    shutil.rmtree(DATA, ignore_errors=True)
    DATA.mkdir(parents=True)
    if options.against is not None:
        target = [options.against, "python"] if options.python else [options.against / "bench"]
        subprocess.run(["make", "--no-print-directory", "-C", *target], check=True)

    bench = Bench(options)
    began = time.monotonic()
    try:
        bench.run()
    except (NodeError, NotInTime) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    finally:
        shutil.rmtree(DATA, ignore_errors=True)

    seconds = time.monotonic() - began
    report = bench.report(seconds)
    # The results of a partial run must not replace those of a full one.
    parts = tuple(part for part in PARTS if getattr(options, part))
    name = (
        "partial.json" if options.only else {(): "latest.json", ("python",): "python.json"}.get(parts, "partial.json")
    )
    (OUT / name).write_text(json.dumps(report, indent=2) + "\n")

    rows = [measure for measure in bench.all.values() if measure.ours]
    print(f"\n{table(rows)}\n\n{seconds:.0f} s, log writes: {bench.disk}; {OUT / name}")
    if bench.busy_elsewhere > 0.1:
        print(
            f"Other processes kept {bench.busy_elsewhere:.2f} CPUs busy during the run. Repeat it on an idle machine."
        )
    return 0


if __name__ == "__main__":
    sys.exit(main())
