"""Runs the servers of a topology as processes, and runs `raftctl` against them."""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import services
from cluster import Cluster, Process, until
from schedule import Topology
from tutorial import own_host

HERE = Path(__file__).resolve().parent
# Contains raftctl and the library.
BUILT = Path(os.environ.get("BUILT", HERE.parents[1] / "target" / "checked"))
# Contains the programs that the Makefile in this directory builds.
PROGRAMS = HERE.parents[1] / "build" / "system"

SMALL_LIMITS = {
    "segment_bytes": 1 << 20,
    "log_target_bytes": 8 << 20,
    "snapshot_log_bytes": 30_000,
    "cache_bytes": 16 << 10,
    "in_flight_bytes": 8 << 10,
    "max_entry_bytes": 256 << 10,
    "queue_bytes": 1 << 20,
    "uncommitted_bytes": 1 << 20,
    "max_client_bytes": 8 << 20,
}


class Failure(Exception):
    """A check has failed. `check` is its name, which identifies the failure when a schedule is reduced."""

    def __init__(self, check: str, details: str) -> None:
        super().__init__(f"{check}: {details}")
        self.check = check


class ServerProcess(Process):
    has_started = False

    def heard(self, line: str | None) -> None:
        if line == "ready":
            self.has_started = True
        else:
            super().heard(line)


class Server:
    """A machine that runs one server at a time. Its ID changes if it has a fixed ID and loses its directory."""

    def __init__(self, deployment: Deployment, slot: int, language: str) -> None:
        self.deployment, self.slot, self.language = deployment, slot, language
        self.name = f"s{slot}"
        self.directory = deployment.directory / self.name
        self.controls = services.Controls.open(deployment.directory / f"{self.name}.controls")
        self.log_file = deployment.directory / f"{self.name}.log"
        self.client_address = f"{deployment.host}:{7100 + slot}"

        self.id = 0 if deployment.topology.is_named else slot
        # faults.c identifies the destination by the last digit of the port.
        self.port = 7000 + slot
        # The addresses to join through, or None for an initial member.
        self.contacts: list[str] | None = None
        self.version = deployment.version
        self.extra_settings: dict[str, Any] = {}

        self.process: ServerProcess | None = None
        self.request_lock = threading.Lock()
        self.peak_memory_bytes = 0

    @property
    def address(self) -> str:
        return f"{self.deployment.host}:{self.port}"

    @property
    def is_witness(self) -> bool:
        return self.language == "witness"

    @property
    def is_running(self) -> bool:
        return self.process is not None

    @property
    def has_started(self) -> bool:
        """Whether the application has started its groups."""
        return (process := self.process) is not None and process.has_started

    def start(self) -> None:
        deployment, topology = self.deployment, self.deployment.topology
        deployment.note(f"{self.name} starts")
        settings = {**deployment.common_settings(), **self.extra_settings}
        if topology.is_named:
            settings["name"] = self.name

        if self.is_witness:
            own = {"cluster": services.CLUSTER, "id": self.id or "auto", "listen": self.address, "data_dir": self.name}
            file = deployment.directory / f"{self.name}.conf"
            file.write_text("".join(f"{key}={value}\n" for key, value in (own | settings).items()))
            command = [BUILT / "raftctl", "witness", file]
        else:
            command = self.member_command(settings)

        environment = {**os.environ, "LD_PRELOAD": str(PROGRAMS / "faults.so"), "LD_LIBRARY_PATH": str(BUILT)}
        environment["CONTROLS"] = f"{self.directory}.controls"
        self.process = ServerProcess(
            deployment.cluster, self.name, *command, talks=not self.is_witness, env=environment
        )

    def member_command(self, settings: dict[str, Any]) -> list[Any]:
        deployment, topology = self.deployment, self.deployment.topology
        settings = {**settings, "client_listen": self.client_address}
        if topology.has_tls:
            settings["client_secret_file"] = "client.secret"

        if self.contacts:
            mode, peers = "join", ",".join(f"{number}={address}" for number, address in enumerate(self.contacts))
        else:
            mode, peers = "bootstrap", "-" if topology.is_named else deployment.initial_members

        program = [sys.executable, HERE / "member.py"] if self.language == "python" else [PROGRAMS / "member"]
        max_sessions = services.FEW_SESSIONS if topology.has_small_limits else 4096
        place = [
            "evaluating" if topology.evaluates else topology.service,
            self.id,
            self.name,
            self.address,
            mode,
            peers,
        ]
        application = [",".join(map(str, deployment.groups)), self.version, max_sessions]
        return [*program, *place, *application, *(f"{key}={value}" for key, value in settings.items())]

    def stop(self, how: signal.Signals | None = signal.SIGKILL) -> None:
        """Stop the process with a signal or, with None, let it close its server."""
        self.check_process()
        process, self.process = self.process, None
        if process is None:
            return
        if how is None and self.is_witness:
            how = signal.SIGTERM

        self.deployment.note(f"{self.name} stops" + (f" with {how.name}" if how else ""))
        status = process.end(how)
        if how != signal.SIGKILL and status != 0:
            raise Failure("clean exit", f"{self.name} exited with status {status}")

    def restart(self) -> None:
        self.stop(None)
        self.start()

    def lose_directory(self) -> None:
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)

    def check_process(self) -> None:
        """Record the memory usage, and check that the process has not exited by itself."""
        if (process := self.process) is None:
            return
        if process.poll() is not None:
            if process is self.process:
                raise Failure("crash", f"{self.name} exited with status {process.returncode}: {process.log()[-400:]}")
        elif peak := re.search(r"VmHWM:\s*(\d+) kB", read_if_exists(f"/proc/{process.pid}/status")):
            self.peak_memory_bytes = max(self.peak_memory_bytes, 1024 * int(peak[1]))

    def request(self, line: str) -> tuple[str, str]:
        """Have the server make a request with its own handle. Returns the outcome, and the result or error."""
        with self.request_lock:
            if (process := self.process) is None:
                return "not-applied", "the server is not running"
            until(lambda: self.has_started or process is not self.process, f"{self.name} to start")
            response = process.say(line) and process.line(seconds=120)
        outcome, _, rest = (response or "unknown the server has exited").partition(" ")
        return outcome, rest


def read_if_exists(path: str) -> str:
    try:
        return Path(path).read_text()
    except OSError:
        return ""


class Deployment:
    def __init__(self, cluster: Cluster, topology: Topology, note: Callable[[str], None]) -> None:
        self.cluster, self.topology, self.directory = cluster, topology, cluster.directory
        # Adds a line to the timeline.
        self.note = note
        self.host = own_host(cluster)
        self.groups = list(range(1, topology.groups + 1))
        self.version = 1 if topology.service == "machine" else 0
        self.servers = [Server(self, slot, language) for slot, language in enumerate(topology.languages, 1)]
        self.initial_members = ",".join(f"{server.id or server.name}={server.address}" for server in self.servers)

        self.client_settings = {}
        if topology.has_tls:
            self.raftctl("secret", "cluster.secret")
            self.raftctl("secret", "client.secret")
            self.raftctl("credentials", "--client-secret-file", "client.secret", "test", "credentials")
            self.client_settings["credentials_file"] = str(self.directory / "credentials")

    @property
    def full_servers(self) -> list[Server]:
        return [server for server in self.servers if not server.is_witness]

    @property
    def client_addresses(self) -> list[str]:
        return [server.client_address for server in self.full_servers]

    def common_settings(self) -> dict[str, Any]:
        settings: dict[str, Any] = dict(SMALL_LIMITS) if self.topology.has_small_limits else {}
        if self.topology.has_tls:
            settings["secret_file"] = "cluster.secret"
        if self.topology.is_named:
            settings |= {"initial_members": self.initial_members, "replace_after_ms": 2000}
        return settings

    def connect(self, group: int = 1) -> Any:
        return services.connect(self.topology.service, self.client_addresses, {**self.client_settings, "group": group})

    def try_raftctl(self, *words: Any, servers: list[Server] | None = None) -> subprocess.CompletedProcess:
        addresses = ",".join(server.address for server in servers or self.servers)
        environment = {"RAFT_CLUSTER": services.CLUSTER, "RAFT_ADDRESS": addresses}
        if (self.directory / "cluster.secret").exists():
            environment["RAFT_SECRET_FILE"] = "cluster.secret"

        command = [BUILT / "raftctl", *map(str, words)]
        try:
            return subprocess.run(
                command, cwd=self.directory, env=environment, capture_output=True, text=True, timeout=90
            )
        except subprocess.TimeoutExpired:
            raise Failure("raftctl", f"`raftctl {words[0]}` did not finish") from None

    def raftctl(self, *words: Any, servers: list[Server] | None = None) -> str:
        """Run a command that must succeed, and return its output."""
        command = " ".join(map(str, words))
        self.note(f"raftctl {command}")
        ended = self.try_raftctl(*words, servers=servers)
        if ended.returncode != 0:
            raise Failure(
                "raftctl", f"`raftctl {command}` exited with {ended.returncode}: {ended.stdout}{ended.stderr}"
            )
        return ended.stdout

    def status(self, group: int = 1) -> dict[str, Any]:
        return json.loads(self.try_raftctl("status", "--json", "--group", group).stdout)

    def ids(self) -> dict[Server, int]:
        """The ID of each server, which for a named server is known only to `raftctl`."""
        by_address = {each["address"]: each["id"] for each in self.status()["servers"] if each["server"]}
        return {server: by_address.get(server.address, server.id) for server in self.servers}

    def leader(self) -> Server:
        """The leader of group 1, or the first server if there is none."""
        leaders = [each["address"] for each in self.status()["servers"] if each["state"] == "leader"]
        return next((server for server in self.full_servers if server.address in leaders), self.servers[0])
