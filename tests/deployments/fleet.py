"""Three `python -m raft_engine serve` processes, and the client threads that keep them under load."""

from __future__ import annotations

import contextlib
import itertools
import os
import signal
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import raft_engine
from cluster import Cluster, Process, until
from raft_engine import CheckResult, GroupStatus, RaftError, Replicated, testing
from raft_engine.operator import Operator

IDS = (1, 2, 3)
NAME = "deployments"
POLL_SECONDS = 0.1
PYTHONPATH = os.pathsep.join([str(Path(__file__).parent), str(Path(raft_engine.__file__).parents[1])])
DIVERGED_EVENT = "the replicas of group 1 differ"


class Member(Process):
    """One run of a member, which has its own log file."""

    def error(self) -> str | None:
        """Return the reason for which the member has exited, or None if it is still running."""
        if self.poll() is None:
            return None
        _, found, message = f"\n{self.log()}".rpartition("\nerror: ")
        return message.strip() if found else f"exit status {self.returncode}"


class Fleet:
    """The three members of a group, and the actions of their operator."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.peer_addresses, self.client_addresses, self.http_addresses = (cluster.addresses(3) for _ in range(3))
        self.members: dict[int, Member] = {}
        self._runs = itertools.count(1)

    # ---- Processes ----

    def start(self, id: int, release: type[Replicated], *settings: str, python: str = sys.executable) -> Member:
        """Start a member without waiting for it. Every run has a different hash seed."""
        run = next(self._runs)
        command = [python, "-m", "raft_engine", "serve", f"{release.__module__}:{release.__name__}"]
        command += ["--cluster", NAME, "--id", id, "--members", ",".join(self.peer_addresses.values())]
        command += ["--client-listen", self.client_addresses[id], "--http-listen", self.http_addresses[id]]
        command += ["--data-dir", f"{NAME}-{id}"]
        for setting in ("segment_bytes=1048576", *settings):
            command += ["--set", setting]

        environment = {**os.environ, "PYTHONPATH": PYTHONPATH, "PYTHONHASHSEED": str(run)}
        self.members[id] = Member(self.cluster, f"run-{run:04}-member-{id}", *command, env=environment)
        return self.members[id]

    def restart(self, id: int, release: type[Replicated], *settings: str) -> Member:
        """Stop a member cleanly if it is running, and start it with `release`."""
        self.members[id].end(signal.SIGTERM)
        return self.start(id, release, *settings)

    def roll_out(self, release: type[Replicated], ids: tuple[int, ...] = IDS) -> None:
        """Deploy a release to one member at a time, waiting for each to be ready."""
        for id in ids:
            self.restart(id, release)
            self.wait_until_ready(id)

    def connect(self, release: type[Replicated]) -> Any:
        return raft_engine.connect(release, self.client_addresses.values(), cluster=NAME)

    # ---- Monitoring ----

    def raftctl(self, *arguments: object) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "raft_engine", "--cluster", NAME, "--address"]
        command += [",".join(self.peer_addresses.values()), *map(str, arguments)]
        return subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def operator(self, id: int) -> Operator:
        return Operator(self.peer_addresses[id], cluster=NAME)

    def statuses(self) -> list[GroupStatus]:
        """Return the status of each member that responds."""
        statuses = []
        for id in IDS:
            with contextlib.suppress(RaftError):
                statuses.append(self.operator(id).group_status())
        return statuses

    def http_get(self, id: int, path: str) -> str:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"http://{self.http_addresses[id]}{path}", timeout=10) as response:
                return response.read().decode()
        except urllib.error.HTTPError as error:
            error.close()
            raise

    def has_logged(self, text: str) -> bool:
        """Return whether any run of any member has logged `text`."""
        return any(text in log.read_text(errors="replace") for log in self.cluster.logs)

    def assert_running(self, ids: tuple[int, ...] = IDS) -> None:
        for id in ids:
            assert self.members[id].error() is None, f"member {id} has stopped"

    def wait_until_ready(self, id: int) -> None:
        def is_ready() -> bool:
            self.assert_running((id,))
            return self.http_get(id, "/ready") == "ready\n"

        until(is_ready, f"member {id} to be ready", interval=POLL_SECONDS, despite=OSError)

    def wait_for_automatic_check(self) -> None:
        """Wait until every member has passed a check that covers the current log. Requires load."""
        last = max(status.last_index for status in self.statuses())

        def position_after_check() -> int | None:
            for status in self.statuses():
                if status.consistency_check is not None and status.consistency_check.index > last:
                    return status.last_index
            return None

        self.wait_until_applied(until(position_after_check, "an automatic check", interval=POLL_SECONDS))

    def wait_until_applied(self, index: int) -> None:
        def is_applied() -> bool:
            self.assert_running()
            return sum(status.applied_index >= index for status in self.statuses()) == len(IDS)

        until(is_applied, f"every member to apply entry {index}", interval=POLL_SECONDS)

    def wait_until_healthy(self) -> None:
        """Wait until `raftctl` reports no problem and all three members have the same digest."""

        def all_agree() -> bool:
            self.assert_running()
            check = self.operator(1).check_consistency()
            return check.result is CheckResult.AGREED and all(replica.digest for replica in check.replicas)

        for id in IDS:
            self.wait_until_ready(id)
        until(all_agree, "three equal digests", interval=POLL_SECONDS, despite=RaftError)
        until(lambda: self.raftctl("health").returncode == 0, "raftctl to report a healthy group", interval=0.5)

    def read_directory(self, id: int, release: type[Replicated]) -> Any:
        """Return the state of a member that is not running."""
        return testing.replay(self.cluster.directory / f"{NAME}-{id}", release)

    def final_state(self, release: type[Replicated]) -> Any:
        """Stop an idle group, assert that its data directories contain the same state, and return that state.

        The comparison uses the release's `contents` method, so it does not depend on the digests under test.
        """
        self.wait_until_applied(max(status.commit_index for status in self.statuses()))
        for member in self.members.values():
            assert member.end(signal.SIGTERM) == 0

        first, *others = (self.read_directory(id, release) for id in IDS)
        for other in others:
            assert other.contents() == first.contents()
        return first


class Load:
    """Client threads, each of which calls `step(client, key)` with unique keys until `stop` is called."""

    def __init__(self, fleet: Fleet, release: type[Replicated], step: Callable[[Any, str], None]) -> None:
        self._is_stopping = threading.Event()
        pool = ThreadPoolExecutor()
        self._clients = [pool.submit(self._run, fleet, release, step, name) for name in ("ann", "bob")]
        fleet.cluster.callback(pool.shutdown, wait=False)
        fleet.cluster.callback(self._is_stopping.set)

    def _run(self, fleet: Fleet, release: type[Replicated], step: Callable[[Any, str], None], name: str) -> None:
        numbers = itertools.count()
        with fleet.connect(release) as client:
            while not self._is_stopping.wait(0.05):
                step(client, f"{name}-{next(numbers)}")

    def assert_running(self) -> None:
        """Raise the exception of any client that has failed."""
        for client in self._clients:
            if client.done():
                client.result()

    def stop(self) -> None:
        self._is_stopping.set()
        for client in self._clients:
            client.result()
