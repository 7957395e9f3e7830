"""Runs the servers of one deployment, and raftctl, with a given build."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Optional

from builds import ROOT, Build
from cluster import SECONDS, Cluster, Process, until

from .wire import Connection

WITNESS = "witness"

# A busy machine must not make a server refuse requests.
SETTINGS = {"disk_stall_timeout_ms": 60_000, "slow_threshold_ms": 60_000, "segment_bytes": 1 << 20}

# The errors of a request that can succeed if it is repeated.
TRANSIENT = {
    "AbortedError",
    "BusyError",
    "LeadershipLostError",
    "NotLeaderError",
    "UnavailableError",
    "UnreachableError",
}

# Inheriting the environment can fail with EFAULT while pytest changes it on another thread.
_ENVIRONMENT = dict(os.environ)


@dataclasses.dataclass
class Plan:
    """What a deployment consists of, and what its clients have sent. It is stored as plan.json."""

    cluster: str
    application: str
    """The module in `applications` that the full servers run."""
    ids: dict[str, int]
    """The ID of every server that the groups know, by name. A lone server has the fixed ID 1."""
    servers: list[str]
    """The servers that have a data directory, which is named after them."""
    groups: dict[str, dict[str, Any]]
    """The options of each group that the application tries to start, by ID."""
    sessions: list[dict[str, Any]] = dataclasses.field(default_factory=list)
    """Each client session in group 1, with its commands and one further command that has not been sent."""
    locks: list[str] = dataclasses.field(default_factory=list)
    rewinds: list[int] = dataclasses.field(default_factory=list)
    """Revisions of group 1 to pass to `raftctl recover --before`."""
    has_countdowns: bool = False
    """Whether timers or leases were about to end when the servers were killed."""
    vacancies: list[str] = dataclasses.field(default_factory=list)
    """The servers that can rejoin group 1 with empty directories."""

    @classmethod
    def load(cls, folder: Path) -> Plan:
        return cls(**json.loads((folder / "plan.json").read_text()))

    def save(self, folder: Path) -> None:
        (folder / "plan.json").write_text(json.dumps(dataclasses.asdict(self), indent=1))


class CallError(Exception):
    """A method of an application raised the exception that `kind` names."""

    def __init__(self, kind: str, message: str) -> None:
        super().__init__(f"{kind}: {message}")
        self.kind = kind


class TransientError(CallError):
    """The call can succeed if it is repeated."""


class Application(Process):
    """A process that runs a module in `applications`, in a working directory of its own."""

    def __init__(self, cluster: Cluster, build: Build, name: str, module: str, *arguments: object) -> None:
        paths = [build.packages, ROOT / "tests", ROOT / "tests/compatibility"]
        environment = {
            **build.environment,
            "PYTHONPATH": os.pathsep.join(map(str, paths)),
            "CPATH": str(build.source / "include"),
            "LIBRARY_PATH": str(build.programs),
        }
        command = [sys.executable, "-m", "stored.applications", module, json.dumps(arguments)]
        directory = tempfile.mkdtemp(dir=cluster.directory)
        super().__init__(cluster, name, *command, talks=True, env=environment, cwd=directory)

    def call(self, method: str, *arguments: object) -> Any:
        self.say(json.dumps([method, *arguments]))
        line = self.line(2 * SECONDS)
        assert line is not None, f"{self.name} has exited:\n{self.log()[-2000:]}"

        answer = json.loads(line)
        if "error" in answer:
            raise (TransientError if answer["error"] in TRANSIENT else CallError)(answer["error"], answer["message"])
        return answer["result"]

    def insist(self, method: str, *arguments: object) -> Any:
        """Call a method that is safe to repeat, and retry after a leader change or while a server is busy."""
        return until(lambda: [self.call(method, *arguments)], f"{method} to succeed", despite=TransientError)[0]


class Deployment:
    """The servers whose data is in `folder`. The secrets and credentials are in its parent.

    Servers listen on newly reserved ports of `host`, and `peer.ID` settings replace the addresses in their logs.
    """

    def __init__(self, cluster: Cluster, build: Build, folder: Path, plan: Plan, host: str = "127.0.0.1") -> None:
        self.cluster, self.build, self.folder, self.plan = cluster, build, folder, plan
        self.is_rc1 = build.source.name == "1.0.0-rc.1"
        self.addresses = {name: f"{host}:{cluster.port()}" for name in plan.ids}
        self.client_addresses = {name: f"{host}:{cluster.port()}" for name in plan.ids}
        self.secret = folder.parent / "cluster.secret"
        self.processes: dict[str, Process] = {}
        self.members: dict[str, Application] = {}
        """The running servers other than the witness."""
        self.administrator: Optional[Application] = None

    # ---- Servers ----

    def open(self, names: Iterable[str], **extra: object) -> None:
        """Start the processes of these servers, but not their groups."""
        is_named = len(self.plan.ids) > 1
        for name in names:
            config = {
                "cluster": self.plan.cluster,
                "id": 0 if is_named else 1,
                "data_dir": str(self.folder / name),
                "listen": self.addresses[name],
            }
            settings: dict[str, object] = {**SETTINGS, "secret_file": str(self.secret), **extra}
            settings.update({f"peer.{id}": self.addresses[peer] for peer, id in self.plan.ids.items() if id})
            if is_named:
                members = ",".join(f"{peer}={address}" for peer, address in self.addresses.items())
                settings.update(name=name, initial_members=members)
            if self.is_rc1:
                del settings["slow_threshold_ms"]

            if name == WITNESS:
                file = self.cluster.directory / "witness.conf"
                lines = {**config, **settings, "id": "auto"}
                file.write_text("".join(f"{key}={value}\n" for key, value in lines.items()))
                self.processes[name] = Process(self.cluster, name, self.build.raftctl, "witness", file)
            else:
                settings["client_listen"] = self.client_addresses[name]
                settings["client_secret_file"] = str(self.folder.parent / "clients.secret")
                arguments = self.plan.application, {**config, "settings": settings}
                self.processes[name] = self.members[name] = Application(self.cluster, self.build, name, *arguments)

    def start(self, group: int) -> None:
        for member in self.members.values():
            member.call("start", group, self.plan.groups[str(group)])

    def kill(self, *names: str) -> None:
        """Kill these servers, or all of them."""
        for name in names or list(self.processes):
            self.processes.pop(name).kill()
            self.members.pop(name, None)

    def close(self) -> None:
        """Shut the full servers down cleanly."""
        for name in list(self.members):
            del self.processes[name]
            assert self.members.pop(name).end() == 0

    # ---- Operators and clients ----

    def administer(self, name: str, method: str, group: int, *arguments: object) -> Any:
        """Call a method in applications/administrator.py for a server."""
        if self.administrator is None:
            credentials = self.plan.cluster, str(self.secret)
            self.administrator = Application(self.cluster, self.build, "operator", "administrator", *credentials)
        return self.administrator.insist(method, self.addresses[name], group, *arguments)

    def leader(self, group: int) -> str:
        leaders = until(
            lambda: [name for name in self.members if self.administer(name, "is_leader", group)], "a leader"
        )
        return str(leaders[0])

    def check_consistency(self, group: int) -> str:
        return str(until(lambda: self.administer(self.leader(group), "check_consistency", group), "a complete check"))

    def raftctl(self, *arguments: object, group: int = 1) -> list[Any]:
        """Run a command that must succeed, and return the JSON value on each line of its output."""
        options = ["--json", "--cluster", self.plan.cluster, "--secret-file", self.secret]
        options += [] if group == 1 else ["--group", group]
        command = [str(word) for word in (self.build.raftctl, *arguments, *options)]
        result = subprocess.run(command, capture_output=True, text=True, timeout=2 * SECONDS, env=_ENVIRONMENT)
        assert result.returncode == 0, f"{' '.join(command)} failed:\n{result.stdout}{result.stderr}"
        return [json.loads(line) for line in result.stdout.splitlines()]

    def ask(self, name: str, *arguments: object, group: int = 1) -> Any:
        """Run a raftctl command for a running server."""
        return self.raftctl(*arguments, "--address", self.addresses[name], "--timeout", SECONDS, group=group)[0]

    def credentials(self, client: str) -> Path:
        return self.folder.parent / f"{self.plan.cluster}-{client}.credentials"

    def connect(self, client: str, group: int = 1, name: str = "a") -> contextlib.closing[Connection]:
        arguments = self.client_addresses[name], self.plan.cluster, group, self.credentials(client)
        version = 1 if self.is_rc1 else 2
        return contextlib.closing(until(lambda: Connection(*arguments, version), "a welcome", despite=ConnectionError))
