"""The application that the system test runs, written with each of the three public APIs.

The state is a set of *logs*: lists of unique tokens, identified by keys. Appending is not idempotent, so a log shows
whether each command was applied exactly once, and its last token behaves like a register. Each `...Logs` class offers
the same operations, on top of either a member's own handle or a remote client. member.cpp is the same state machine in
C++.
"""

from __future__ import annotations

import contextlib
import ctypes
import mmap
import os
import random
import time
import zlib
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import raft_engine
from raft_engine import Dict, Replicated, command, query
from raft_engine.coordination import IfExists, Kv, Put

CLUSTER = "system"
TIMEOUT = 20.0
LEASE_SECONDS = 0.2
FEW_SESSIONS = 16


class Controls(ctypes.Structure):
    """The faults of one server, in a file that it shares with the test. Matches controls.h."""

    NAMES = ("disk_delay_ms", "unreachable", "apply_delay_ms", "restore_delay_ms", "is_hung", "is_failing")
    _fields_ = [(name, ctypes.c_int32) for name in NAMES]

    @classmethod
    def open(cls, path: Path) -> Controls:
        with path.open("a+b") as file:
            file.truncate(ctypes.sizeof(cls))
            return cls.from_buffer(mmap.mmap(file.fileno(), 0))

    def clear(self) -> None:
        for name in self.NAMES:
            setattr(self, name, 0)

    def delay_apply(self) -> None:
        time.sleep(self.apply_delay_ms / 1000)
        while self.is_hung:
            time.sleep(0.01)


controls = Controls.open(Path(os.environ["CONTROLS"])) if "CONTROLS" in os.environ else Controls()


# ---- The low-level API


class Machine(raft_engine.StateMachine):
    def __init__(self, version: int, has_faults: bool) -> None:
        self.newest_version = version
        self.controls = controls if has_faults else Controls()
        self.logs: dict[bytes, list[bytes]] = {}
        # Sorted (log time, key, token).
        self.timers: list[tuple[int, bytes, bytes]] = []

    def version(self) -> int:
        return self.newest_version

    def apply(self, commands):
        self.controls.delay_apply()
        if self.controls.is_failing:
            raise RuntimeError("the test made this state machine fail")
        return super().apply(commands)

    def apply_command(self, command):
        while self.timers and self.timers[0][0] <= command.log_time:
            self.append(*self.timers.pop(0)[1:])

        verb, *words = command.data.split(b" ")
        if verb == b"append":
            self.append(*words)
        elif verb == b"later":
            key, token, milliseconds = words
            self.timers = sorted([*self.timers, (command.log_time + int(milliseconds) * 1_000_000, key, token)])
        elif verb == b"refuse":
            raise raft_engine.Rejected("refused", 1)

    def append(self, key: bytes, token: bytes) -> None:
        self.logs.setdefault(key, []).append(token)
        self.wake(key)

    def deadline(self):
        return raft_engine.Deadline(self.timers[0][0]) if self.timers else None

    def query(self, request):
        verb, key, number = request.split(b" ")
        log = self.logs.get(key, [])
        if verb == b"last":
            return b"".join(log[-1:])
        if verb == b"blob":
            return bytes(int(number))
        if request.may_wait and len(log) <= int(number):
            return raft_engine.Wait(key)
        return b" ".join(log[int(number) :])

    def snapshot(self):
        logs = [b"log %s %s\n" % (key, b" ".join(log)) for key, log in sorted(self.logs.items())]
        return b"".join(logs + [b"timer %d %s %s\n" % timer for timer in self.timers])

    def restore(self, reader):
        time.sleep(self.controls.restore_delay_ms / 1000)
        lines = [line.split() for line in reader]
        self.logs = {key: log for kind, key, *log in lines if kind == b"log"}
        self.timers = [(int(line[1]), line[2], line[3]) for line in lines if line[0] == b"timer"]

    def digest(self):
        return zlib.adler32(self.snapshot()).to_bytes(4, "little")


class EvaluatingMachine(Machine, raft_engine.EvaluatingStateMachine):
    """Runs commands on the leader. An effect is one of the following:

    append KEY TOKEN POSITION    POSITION is the length of the log that the leader saw, which `apply` checks
    later KEY TOKEN LOG_TIME     sets a timer, which the leader delays by a random time
    fire                         fires the first timer
    """

    def evaluate(self, commands):
        if commands[0].is_tick:
            yield from [raft_engine.Evaluated(b"fire") for at, *_ in self.timers if at <= commands[0].log_time]
            return

        added = Counter()
        for each in commands:
            verb, *words = each.data.split(b" ")
            if verb == b"append":
                yield raft_engine.Evaluated(b"%s %d" % (each.data, len(self.logs.get(words[0], [])) + added[words[0]]))
                added[words[0]] += 1
            elif verb == b"later":
                at = each.log_time + int(words[2]) * 1_000_000 + random.randrange(1_000_000)
                yield raft_engine.Evaluated(b"later %s %s %d" % (words[0], words[1], at))
            else:
                yield raft_engine.Rejected("refused", 1) if verb == b"refuse" else raft_engine.Evaluated()

    def apply_command(self, command):
        assert command.is_effect
        verb, *words = command.data.split(b" ")
        if verb == b"append":
            assert int(words[2]) == len(self.logs.get(words[0], [])), "the effect was made for another state"
            self.append(*words[:2])
        elif verb == b"later":
            self.timers = sorted([*self.timers, (int(words[2]), words[0], words[1])])
        else:
            self.append(*self.timers.pop(0)[1:])


class MachineLogs:
    def __init__(self, reader: Any, writer: Any) -> None:
        self.handle, self.writer = reader, writer

    def append(self, key: str, token: str) -> None:
        self.writer.propose(f"append {key} {token}".encode(), TIMEOUT)

    def append_later(self, key: str, token: str, seconds: float) -> None:
        self.writer.propose(f"later {key} {token} {int(seconds * 1000)}".encode(), TIMEOUT)

    def send_refused_command(self) -> None:
        with contextlib.suppress(raft_engine.Rejected):
            self.writer.propose(b"refuse", TIMEOUT)
            raise AssertionError("a command was not rejected")

    def last(self, key: str) -> str:
        consistency = raft_engine.LEASE if time.monotonic_ns() & 1024 else raft_engine.LINEARIZABLE
        return self.handle.query(f"last {key} 0".encode(), consistency, TIMEOUT).decode()

    def read(self, key: str) -> list[str]:
        return self.handle.query(f"after {key} 0".encode(), timeout=TIMEOUT).decode().split()

    def follow(self, key: str, seen: list[str]) -> Iterator[str]:
        """Yield the tokens after those in `seen`, as they are appended. The caller adds them to `seen`."""
        while True:
            yield from self.handle.wait(f"after {key} {len(seen)}".encode()).decode().split()


# ---- Replicated objects


class Logs(Replicated):
    lengths: Dict[str, int]
    tokens: Dict[tuple[str, int], str]

    @command
    def append(self, key: str, token: str) -> None:
        controls.delay_apply()
        length = self.lengths.get(key, 0)
        self.tokens[key, length] = token
        self.lengths[key] = length + 1

    @command
    def append_later(self, key: str, token: str, seconds: float) -> None:
        self.after(seconds, self.append, key, token)

    @command
    def refuse(self) -> None:
        self.lengths["this write is undone"] = 1
        raise ValueError("refused")

    @query
    def last(self, key: str) -> str:
        return self.tokens.get((key, self.lengths.get(key, 0) - 1), "")

    @query
    def tokens_from(self, key: str, start: int) -> list[str]:
        return [self.tokens[key, index] for index in range(start, self.lengths.get(key, 0))]

    @query(waits=True)
    def wait_for_tokens(self, key: str, start: int) -> list[str]:
        if self.lengths.get(key, 0) <= start:
            self.lengths.wait_for_change(key)
        return self.tokens_from(key, start)


class ObjectLogs:
    def __init__(self, logs: Logs) -> None:
        self.handle = logs

    def append(self, key: str, token: str) -> None:
        self.handle.append(key, token, timeout=TIMEOUT)

    def append_later(self, key: str, token: str, seconds: float) -> None:
        self.handle.append_later(key, token, seconds, timeout=TIMEOUT)

    def send_refused_command(self) -> None:
        with contextlib.suppress(ValueError):
            self.handle.refuse(timeout=TIMEOUT)
            raise AssertionError("a command did not raise its exception")

    def last(self, key: str) -> str:
        return self.handle.last(key, timeout=TIMEOUT)

    def read(self, key: str) -> list[str]:
        return self.handle.tokens_from(key, 0, timeout=TIMEOUT)

    def follow(self, key: str, seen: list[str]) -> Iterator[str]:
        while True:
            yield from self.handle.wait_for_tokens(key, len(seen))


# ---- Coordination


class KvLogs:
    """A log is the set of keys under a prefix, in the order of their revisions. Another key holds the last token."""

    def __init__(self, kv: Kv) -> None:
        self.handle = kv
        # For each log that is being followed, the revision to resume from.
        self.revisions: dict[str, int] = {}

    def append(self, key: str, token: str) -> None:
        self.handle.txn(Put(f"last/{key}", token), Put(f"log/{key}/{token}", token), timeout=TIMEOUT)

    def send_refused_command(self) -> None:
        with contextlib.suppress(raft_engine.ConditionError):
            self.handle.txn(IfExists("nothing"), Put("nothing", ""), timeout=TIMEOUT)
            raise AssertionError("a condition was ignored")

    def last(self, key: str) -> str:
        item = self.handle.get(f"last/{key}", timeout=TIMEOUT)
        return item.value.decode() if item else ""

    def read(self, key: str) -> list[str]:
        items = sorted(self.handle.list(f"log/{key}/", timeout=TIMEOUT).items, key=lambda item: item.revision)
        assert all(item.created == item.revision for item in items), "a transaction was applied twice"
        return [item.value.decode() for item in items]

    def follow(self, key: str, seen: list[str]) -> Iterator[str]:
        if key not in self.revisions:
            listing = self.handle.list(f"log/{key}/", timeout=TIMEOUT)
            self.revisions[key] = listing.revision
            yield from (item.value.decode() for item in sorted(listing.items, key=lambda item: item.revision))
        for change in self.handle.watch(f"log/{key}/", self.revisions[key]):
            self.revisions[key] = change.revision
            yield change.value.decode()


def connect(service: str, addresses: list[str], settings: dict[str, Any]) -> Any:
    """Create a remote client. Close its `handle` when you are done."""
    if service == "machine":
        client = raft_engine.Client(CLUSTER, addresses, settings)
        return MachineLogs(client, client)
    if service == "object":
        return ObjectLogs(raft_engine.connect(Logs, addresses, cluster=CLUSTER, settings=settings))
    return KvLogs(Kv.connect(CLUSTER, addresses, settings))
