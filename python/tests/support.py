"""What the tests share: a state machine, nodes with small logs, and waits with a limit."""

from __future__ import annotations

import logging
import shutil
import socket
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any, Optional

import raft_engine

SECONDS = 60
"""The limit of every wait. Much more than a slow machine needs."""

SETTINGS: dict[str, Any] = {
    "election_timeout_ms": 300,
    "heartbeat_ms": 50,
    "segment_bytes": 1 << 20,
    "log_bytes": 16 << 20,
}


# Tests that expect a line of the log look for it.
logging.getLogger("raft_engine").addHandler(logging.NullHandler())


class Journal(raft_engine.StateMachine):
    """Keeps the data of all commands. The result of a command is the number of commands so far."""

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


def free_ports(count: int) -> list[int]:
    """Return ports that are free at the moment."""
    sockets = [socket.create_server(("127.0.0.1", 0)) for _ in range(count)]
    ports = [each.getsockname()[1] for each in sockets]
    for each in sockets:
        each.close()
    return ports


def until(condition: Callable[[], Any], what: str) -> Any:
    """Wait until a condition is true, and return its value."""
    end = time.monotonic() + SECONDS
    pause = threading.Event()
    while not (value := condition()):
        if time.monotonic() > end:
            raise AssertionError(f"waited {SECONDS} s for {what}")
        pause.wait(0.01)
    return value


def started(call: Callable[[], Any]) -> Future[Any]:
    """Call a function in a thread, and return its future. If the call never ends, the process ends nevertheless."""
    future: Future[Any] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def find_leader(nodes: dict[int, raft_engine.Node]) -> int:
    """Wait until one of the nodes leads with a majority, and return its id."""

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


class NodeTest(unittest.TestCase):
    """A test with a folder of its own. Closes the nodes that it opened."""

    def setUp(self) -> None:
        self.folder = Path(tempfile.mkdtemp(prefix="raft-engine-"))
        self.addCleanup(shutil.rmtree, self.folder)

    def node(
        self,
        machine: Optional[raft_engine.StateMachine] = None,
        id: int = 1,
        members: Optional[list[raft_engine.Member]] = None,
        restart: bool = False,
        **settings: Any,
    ) -> raft_engine.Node:
        """Open a node. Without `members` it is the only member of its group."""
        if members is None:
            listen, members = "127.0.0.1:0", [raft_engine.Member(id, "127.0.0.1:1", b"metadata")]
        else:
            listen = next(member.address for member in members if member.id == id)
        config = raft_engine.Config(
            cluster="test",
            id=id,
            data_dir=self.folder / str(id),
            members=None if restart else members,
            listen=listen,
            settings=SETTINGS | settings,
        )
        node = raft_engine.Node(Journal() if machine is None else machine, config)
        self.addCleanup(node.close)
        return node

    def leader(self, machine: Optional[raft_engine.StateMachine] = None, **arguments: Any) -> raft_engine.Node:
        """Open a node that is the only member of its group, and wait until it leads."""
        node = self.node(machine, **arguments)
        self.assertEqual(node.wait_for_leader(SECONDS), 1)
        return node
