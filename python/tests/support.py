"""Shared test helpers: a simple state machine and nodes configured with small logs."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import threading
import traceback
import warnings
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any, Optional

import raft_engine
from cluster import SECONDS, Cluster, until

SETTINGS: dict[str, Any] = {
    "election_timeout_ms": 300,
    "heartbeat_ms": 50,
    "segment_bytes": 1 << 20,
    "log_target_bytes": 16 << 20,
}


class Journal(raft_engine.StateMachine):
    """Records the data of every command. Each command returns the number of commands applied so far."""

    def __init__(self) -> None:
        self.applied: list[bytes] = []
        self.events: list[raft_engine.Event] = []
        self.batches: list[int] = []
        self.restored: list[int] = []

    def apply(self, commands):
        self.batches.append(len(commands))
        for command in commands:
            if command.data == b"fail":
                raise ValueError("failure on request")
            self.applied.append(command.data)
            yield b"%d" % len(self.applied)

    def query(self, request: bytes) -> bytes:
        if request == b"fail":
            raise KeyError("failure on request")
        return b"%d" % self.applied.count(request)

    def snapshot(self):
        copy = list(self.applied)
        for data in copy:
            yield len(data).to_bytes(4, "big") + data

    def restore(self, reader: raft_engine.SnapshotReader) -> None:
        applied = []
        while head := reader.read(4):
            applied.append(reader.read(int.from_bytes(head, "big")))
        self.applied = applied
        self.restored.append(reader.revision)

    def event(self, event: raft_engine.Event) -> None:
        self.events.append(event)


class Gated(Journal):
    """Blocks in `apply` until the test sets `gate`."""

    def __init__(self) -> None:
        super().__init__()
        self.gate = threading.Event()

    def apply(self, commands):
        self.gate.wait(SECONDS)
        return super().apply(commands)


def started(call: Callable[[], Any]) -> Future[Any]:
    """Call a function in a daemon thread and return its future. A call that hangs does not block process exit."""
    future: Future[Any] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def in_child(call: Callable[[], object]) -> None:
    """Call a function in a forked child, and fail the test if it raises an exception."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)  # Python 3.12+ warns when a threaded process forks.
        child = os.fork()

    if child == 0:
        try:
            signal.alarm(SECONDS)
            call()
            os._exit(0)
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0


def find_leader(nodes: dict[int, raft_engine.Node]) -> int:
    """Wait until a node is the leader and can reach a majority, then return its ID."""

    def find() -> Optional[int]:
        for id, node in nodes.items():
            try:
                if node.status().role is raft_engine.Role.LEADER:
                    node.read_barrier(timeout=1)
                    return id
            except raft_engine.RaftError:
                pass
        return None

    return until(find, "a leader")


def members_of(cluster: Cluster, count: int) -> list[raft_engine.Member]:
    """Return members with IDs 1 to `count`, each with its ID as metadata."""
    return [raft_engine.Member(id, address, b"%d" % id) for id, address in cluster.addresses(count).items()]


def open_node(
    cluster: Cluster,
    machine: Optional[raft_engine.StateMachine] = None,
    id: int = 1,
    members: Optional[list[raft_engine.Member]] = None,
    restart: bool = False,
    **settings: Any,
) -> raft_engine.Node:
    """Open a node, which the cluster closes. Without `members` it is the only member of its group."""
    if members is None:
        listen, members = "127.0.0.1:0", [raft_engine.Member(id, "127.0.0.1:1", b"metadata")]
    else:
        listen = next(member.address for member in members if member.id == id)

    config = raft_engine.Config(
        cluster="test",
        id=id,
        data_dir=cluster.directory / str(id),
        members=None if restart else members,
        listen=listen,
        settings=SETTINGS | settings,
    )
    return cluster.enter_context(raft_engine.Node(Journal() if machine is None else machine, config))


def open_leader(
    cluster: Cluster, machine: Optional[raft_engine.StateMachine] = None, **arguments: Any
) -> raft_engine.Node:
    """Open a single-member group and wait until its node becomes the leader."""
    node = open_node(cluster, machine, **arguments)
    assert node.wait_for_leader(SECONDS) == 1
    return node


class Replicas:
    """A three-node group. The nodes and their state machines are indexed by ID."""

    def __init__(self, cluster: Cluster, create: Callable[[], Journal] = Journal, **settings: Any) -> None:
        self.cluster, self.create, self.settings = cluster, create, settings
        self.members = members_of(cluster, 3)
        self.machines: dict[int, Journal] = {}
        self.nodes: dict[int, raft_engine.Node] = {}
        for member in self.members:
            self.start(member.id)

    def start(self, id: int, **settings: Any) -> raft_engine.Node:
        """Open a node with a new state machine."""
        self.machines[id] = self.create()
        self.nodes[id] = open_node(self.cluster, self.machines[id], id, self.members, **self.settings, **settings)
        return self.nodes[id]

    def leader(self) -> raft_engine.Node:
        return self.nodes[find_leader(self.nodes)]


def undo(directory, is_mistake) -> str:
    """Recover a stopped server to just before the first matching record of its log, and return what raftctl printed."""
    raftctl = [sys.executable, "-m", "raft_engine"]
    log = subprocess.check_output([*raftctl, "log", directory, "--json", "--decode", "python"], text=True)
    revision = next(record["revision"] for record in map(json.loads, log.splitlines()) if is_mistake(record))
    words = ["recover", directory, "--before", str(revision), "--i-accept-that-data-may-be-lost"]
    return subprocess.check_output([*raftctl, *words], text=True)
