"""Runs a group whose servers, clients and raftctl each come from either the previous or the current build."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from builds import PREVIOUS, Build, current, released
from cluster import SECONDS, Cluster, Process, until

PROGRAMS = Path(__file__).with_name("programs")
OLD, NEW = released(PREVIOUS), current()

PAIRINGS = {
    "previous-with-current-servers": (OLD, [NEW, NEW, NEW]),
    "current-with-previous-servers": (NEW, [OLD, OLD, OLD]),
    "previous-with-mixed-servers": (OLD, [OLD, NEW, NEW]),
    "current-with-mixed-servers": (NEW, [OLD, NEW, OLD]),
}
"""The build of a client or of raftctl, and the builds of the servers that it uses."""


@dataclass(frozen=True)
class Layout:
    kind: str
    """The state machine: "machine", "coordination" or "object"."""
    is_c: bool = False
    """Whether the servers run server.c, which supports only named servers and the kind "machine"."""
    is_named: bool = False
    has_witness: bool = False
    """Whether server 3 is a witness."""
    has_secrets: bool = False


class MixedGroup:
    """Three servers, numbered from 1. A number is also the server's ID, unless the servers are named.

    Attributes:
        operator: The build whose raftctl is used.
        variables: Additional environment variables for the servers.
    """

    def __init__(self, cluster: Cluster, layout: Layout, operator: Build) -> None:
        self.cluster, self.layout, self.operator = cluster, layout, operator
        self.peers, self.client_addresses = cluster.addresses(3), cluster.addresses(3)
        self.initial_members = dict(self.peers)
        self.full_servers = [1, 2] if layout.has_witness else [1, 2, 3]
        self.servers: dict[int, Process] = {}
        self.variables: dict[str, str] = {}

        if layout.has_secrets:
            self.raftctl("secret", "secret")
            self.raftctl("secret", "client-secret")
            for name in ("old", "new", "operator"):
                self.raftctl("credentials", "--client-secret-file=client-secret", name, f"{name}.credentials")

    # ---- Servers ----

    def start_all(self, builds: Sequence[Build], **settings: object) -> None:
        for number, build in enumerate(builds, 1):
            self.start(number, build, **settings)
        self.wait_until_healthy()

    def start(self, number: int, build: Build, **settings: object) -> None:
        pairs = [f"{key}={value}" for key, value in {**self._settings(number), **settings}.items()]
        if self._is_witness(number):
            (self.cluster.directory / "witness.conf").write_text("\n".join(pairs))
            command: list[object] = [build.raftctl, "witness", "witness.conf"]
        elif self.layout.is_c:
            command = [self.compile("server.c", build), *pairs]
        else:
            command = [sys.executable, PROGRAMS / "server.py", self.layout.kind, *pairs]
        self.servers[number] = Process(
            self.cluster, f"server-{number}", *command, env=build.environment | self.variables
        )

    def restore(self, backup: str, build: Build) -> None:
        """Destroy all named servers, and create the directory of server 1 from a backup with a build's raftctl."""
        for number, server in self.servers.items():
            server.kill()
            shutil.rmtree(self.cluster.directory / f"data-{number}")
        self.raftctl("restore", backup, "data-1", "--name", "s1", build=build)

    def _is_witness(self, number: int) -> bool:
        return self.layout.has_witness and number == 3

    def _settings(self, number: int) -> dict[str, object]:
        # The long timeouts keep a busy machine from causing elections, or from making a server count as slow.
        settings: dict[str, object] = {
            "cluster": "test",
            "data_dir": f"data-{number}",
            "listen": self.peers[number],
            "id": "auto" if self.layout.is_named else number,
            "election_timeout_ms": 1500,
            "disk_stall_timeout_ms": SECONDS * 1000,
            "slow_threshold_ms": SECONDS * 1000,
        }
        if self.layout.is_named:
            settings["name"] = f"s{number}"
            settings["initial_members"] = ",".join(f"s{other}={peer}" for other, peer in self.initial_members.items())
        if self.layout.has_secrets:
            settings["secret_file"] = "secret"
        if self._is_witness(number):
            return settings

        if not self.layout.is_named:
            settings["members" if number in self.initial_members else "join"] = ",".join(self.initial_members.values())
        if number in self.client_addresses:
            settings["client_listen"] = self.client_addresses[number]
            if self.layout.has_secrets:
                settings["client_secret_file"] = "client-secret"
        return settings

    def compile(self, source: str, build: Build) -> Path:
        """Build a C program with a build's headers and shared library. Run it in that build's environment."""
        program = self.cluster.directory / f"{Path(source).stem}-{client_name(build)}"
        if not program.exists():
            options = ["-std=gnu11", "-Wall", "-Werror", f"-I{build.source}/include", f"-L{build.programs}"]
            subprocess.run(["cc", *options, PROGRAMS / source, "-lraft", "-o", program], check=True)
        return program

    # ---- Clients ----

    def client_arguments(self, build: Build) -> list[str]:
        """Return the arguments of client.c, client.py and writer.py."""
        name = client_name(build)
        addresses = ",".join(self.client_addresses[number] for number in self.full_servers)
        setting = ["credentials_file", f"{name}.credentials"] if self.layout.has_secrets else ["name", name]
        return [self.layout.kind, name, addresses, *setting]

    # ---- raftctl ----

    def raftctl_environment(self) -> dict[str, str]:
        environment = {
            "RAFT_CLUSTER": "test",
            "RAFT_ADDRESS": ",".join(self.initial_members.values()),
            "RAFT_CLIENT_ADDRESS": ",".join(self.client_addresses[number] for number in self.full_servers),
        }
        if (self.cluster.directory / "operator.credentials").exists():
            environment.update(RAFT_SECRET_FILE="secret", RAFT_CLIENT_CREDENTIALS_FILE="operator.credentials")
        return environment

    def raftctl(self, *words: object, status: int | None = 0, build: Build | None = None) -> Any:
        """Run a command, check its exit status unless that is None, and return its JSON output."""
        done = subprocess.run(
            [str(word) for word in ((build or self.operator).raftctl, "--json", *words)],
            cwd=self.cluster.directory,
            env=self.raftctl_environment(),
            capture_output=True,
            text=True,
            timeout=2 * SECONDS,
        )
        assert status in (None, done.returncode), f"raftctl {words}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def wait_until_healthy(self) -> Any:
        """Return the first status in which the group is healthy."""
        status = None

        def is_healthy() -> bool:
            nonlocal status
            for server in self.servers.values():
                assert server.poll() is None, f"{server.name} has exited"
            status = self.raftctl("status", status=None)
            return bool(status.get("health") == "healthy")

        until(is_healthy, "a healthy group", interval=0.05)
        return status

    def status_of(self, number: int) -> Any:
        """Return a server's entry in the status of the healthy group."""
        (server,) = [entry for entry in self.wait_until_healthy()["servers"] if entry["address"] == self.peers[number]]
        return server

    def make_leader(self, number: int) -> None:
        def leads() -> bool:
            server = self.status_of(number)
            if server["state"] != "leader":
                self.raftctl("transfer", server["id"], status=None)  # It fails if the server falls behind meanwhile.
            return bool(server["state"] == "leader")

        until(leads, f"server {number} to lead")

    def check_consistency(self) -> None:
        check = self.raftctl("check-consistency", "--timeout", SECONDS)
        digests = [replica["digest"] for replica in check["replicas"]]
        assert check["result"] == "agreed"
        assert digests[0] and digests == [digests[0]] * len(self.full_servers)


def client_name(build: Build) -> str:
    return "old" if build is OLD else "new"
