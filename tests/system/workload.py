"""The clients of the system test. Each runs on its own thread and records its operations in the history.

A run is divided into *epochs*, each with its own keys. An epoch ends before a procedure that may discard data, so that
the checks for an epoch never have to allow for a loss. The clients stay connected from one epoch to the next.
"""

from __future__ import annotations

import contextlib
import itertools
import json
import random
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from typing import Any

import raft_engine
from deployment import Deployment, Failure
from history import Condition, History, Operation

# The last token of a log that is being watched.
END = "end"
# `rare` gets a token every few seconds, so its watch is mostly idle.
WATCHED = ("a", "rare", "timers")
LOCK_TTL = 3.0
# How late a timer may be. The second limit allows for detecting a stalled leader.
MAX_LATENESS = {Condition.HEALTHY: 2.0, Condition.TOLERABLE: 9.0}


class Epoch:
    """The threads of all clients during one epoch."""

    def __init__(self, workload: Workload, number: int) -> None:
        self.workload, self.number = workload, number
        self.history, self.deployment = workload.history, workload.deployment
        self.is_ending = threading.Event()
        self.watched: dict[str, list[str]] = {self.key(name): [] for name in WATCHED}
        # When the watcher saw each token.
        self.seen_at: dict[str, float] = {}

        service, groups = self.deployment.topology.service, self.deployment.groups
        steps = {
            "first": self.use_group(1),
            "second": self.use_group(1),
            "other-group": self.use_group(groups[len(groups) // 2]),
        }
        steps |= {"short-lived": self.connect_briefly, "member": self.use_a_member, "rare": self.write_rarely}
        if service == "coordination":
            steps |= {"locker-1": self.take_lock, "locker-2": self.take_lock}
        else:
            steps["timers"] = self.set_timer

        self.writers = [self.start(self.repeat, name, step) for name, step in steps.items()]
        self.watchers = [self.start(self.watch, f"watcher-{name}", self.key(name)) for name in WATCHED]

    def key(self, name: str) -> str:
        return f"{self.number}-{name}"

    def start(self, target: Callable[..., None], *arguments: Any) -> threading.Thread:
        def run() -> None:
            try:
                target(*arguments)
            except Exception:
                if not self.workload.is_closed:
                    self.history.fail(Failure("client", traceback.format_exc()))

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def repeat(self, name: str, step: Callable[[str], float]) -> None:
        """Run `step` until the epoch ends. It returns the longest pause before its next call."""
        pause = 0.0
        while not self.is_ending.wait(random.uniform(0, pause)):
            pause = 0.1 if self.workload.is_idle else step(name)

    # ---- Steps

    def read_or_write(self, name: str, logs: Any, group: int) -> None:
        key, choice = self.key(random.choice("ab")), random.random()
        if choice < 0.5:
            self.workload.append(name, logs, group, key)
        elif choice < 0.95:
            with self.workload.record(name, "last", group, key) as operation:
                operation.value = logs.last(key)
        else:
            with self.workload.record(name, "refuse", group, key):
                logs.send_refused_command()

    def use_group(self, group: int) -> Callable[[str], float]:
        def step(name: str) -> float:
            self.read_or_write(name, self.workload.client(name, group), group)
            return 0.1

        return step

    def connect_briefly(self, name: str) -> float:
        logs = self.deployment.connect()
        self.read_or_write(name, logs, 1)
        logs.handle.close()
        return 1.0

    def use_a_member(self, name: str) -> float:
        server, key = random.choice(self.deployment.full_servers), self.key(random.choice("ab"))
        kind, token = random.choice([("append", self.workload.new_token()), ("last", "")])
        with self.workload.record(name, kind, 1, key, token) as operation:
            operation.outcome, result = server.request(f"{kind} {key} {token}".strip())
            if operation.outcome != "ok":
                operation.error = f"{server.name}: {result}"
            elif kind == "last":
                operation.value = result
        return 0.2

    def write_rarely(self, name: str) -> float:
        self.workload.append(name, self.workload.client(name), 1, self.key("rare"))
        return 10.0

    def set_timer(self, name: str, seconds: float | None = None) -> float:
        seconds = random.uniform(0, 2) if seconds is None else seconds
        with self.workload.record(name, "timer", 1, self.key("timers"), self.workload.new_token()) as operation:
            self.workload.delays[operation.value] = seconds
            self.workload.client(name).append_later(operation.key, operation.value, seconds)
        return 1.5

    def take_lock(self, name: str) -> float:
        """Record the time during which this client believes that it holds the lock."""
        with self.workload.record(name, "acquire", 1, "lock"):
            kv = self.workload.client(name).handle
            lease = kv.acquire("lock", name, ttl=LOCK_TTL, timeout=40)
            held = Operation(name, "lock", 1, "lock", str(lease.token), self.history.now())

            release_at = held.start + random.choice([0, 0, 0.1, 0.5, 1.5 * LOCK_TTL])
            while (now := self.history.now()) and lease.is_held():
                held.end = now
                if now >= release_at:
                    break
                time.sleep(0.05)
            else:
                if self.history.worst_condition(held.start - LOCK_TTL, now) == Condition.HEALTHY:
                    self.history.fail(Failure("lost lock", f"{name} lost its lock at {now:.1f} s"))

            if held.end:
                self.history.operations.append(held)
            lease.release(timeout=20)
        return 0.5

    def watch(self, name: str, key: str) -> None:
        logs, seen = self.workload.client(name), self.watched[key]
        while END not in seen and not self.workload.is_closed:
            with self.workload.record(name, "watch", 1, key) as operation:
                for token in logs.follow(key, seen):
                    seen.append(token)
                    operation.start = self.seen_at[token] = self.history.now()
                    if token == END:
                        return
            time.sleep(0.1)

    # ---- The end of the epoch

    def finish(self) -> dict[tuple[int, str], list[str]]:
        """Stop the clients, and return the final contents of each log by group and key. The group must be healthy."""
        self.is_ending.set()
        self.join(self.writers)

        timers = [each for each in self.history.operations if each.kind == "timer" and each.key == self.key("timers")]
        due = [each.end + self.workload.delays[each.value] + 1 for each in timers if each.value not in self.seen_at]
        self.history.pause(max([0, *(at - self.history.now() for at in due)]))

        # Every group gets a command, so that each has something to lose.
        for group in self.deployment.groups:
            self.workload.append("closer", self.workload.client("closer", group), group, self.key("b"))
        for key in self.watched:
            self.workload.append("closer", self.workload.client("closer"), 1, key, END)
        self.join(self.watchers)

        written = {(each.group, each.key) for each in self.history.operations if each.key.startswith(self.key(""))}
        return self.workload.read_logs(written)

    def join(self, threads: list[threading.Thread]) -> None:
        deadline = self.history.now() + 45
        while any(thread.is_alive() for thread in threads):
            if self.history.now() > deadline:
                raise Failure("stuck client", "a call or a watch did not finish although the group is healthy")
            self.history.pause(0.05)


class Workload:
    def __init__(self, deployment: Deployment, history: History) -> None:
        self.deployment, self.history = deployment, history
        self.clients: dict[tuple[str, int], Any] = {}
        self.tokens = itertools.count()
        # The delay of each timer, by its token.
        self.delays: dict[str, float] = {}
        self.is_idle = self.is_closed = False
        self.epochs: list[Epoch] = []
        threading.Thread(target=self.monitor, daemon=True).start()

    def begin_epoch(self) -> None:
        self.epochs.append(Epoch(self, len(self.epochs)))

    def close(self) -> None:
        self.is_closed = True
        for epoch in self.epochs:
            epoch.is_ending.set()
        for logs in list(self.clients.values()):
            logs.handle.close()

    def new_token(self) -> str:
        return f"t{next(self.tokens)}"

    def client(self, name: str, group: int = 1) -> Any:
        """A client that stays connected for the whole run."""
        if (name, group) not in self.clients:
            self.clients[name, group] = self.deployment.connect(group)
        return self.clients[name, group]

    @contextlib.contextmanager
    def record(self, client: str, kind: str, group: int, key: str, value: str = "") -> Iterator[Operation]:
        """Record the operation in the `with` block, and check whether it was entitled to fail."""
        operation = Operation(client, kind, group, key, value, self.history.now())
        try:
            yield operation
        except (raft_engine.RequestError, raft_engine.LockTimeoutError) as error:
            operation.outcome = "not-applied" if isinstance(error, raft_engine.NotAppliedError) else "unknown"
            operation.error = repr(error)
        operation.end = self.history.now()
        if self.is_closed:
            return
        self.history.operations.append(operation)

        # A member's own calls cannot move to another member.
        may_fail_from = Condition.TOLERABLE if client == "member" else Condition.DISRUPTED
        condition = self.history.worst_condition(operation.start, operation.end)
        if operation.outcome != "ok" and condition < may_fail_from:
            self.history.fail(Failure("unexpected error", f"{operation} while the group was {condition.name.lower()}"))

    def append(self, name: str, logs: Any, group: int, key: str, token: str = "") -> None:
        with self.record(name, "append", group, key, token or self.new_token()) as operation:
            logs.append(key, operation.value)

    def read_logs(self, places: Any) -> dict[tuple[int, str], list[str]]:
        existing = [(group, key) for group, key in places if group in self.deployment.groups]
        return {(group, key): self.client("closer", group).read(key) for group, key in existing}

    def monitor(self) -> None:
        """Record what `raftctl health` reports, like a monitoring system."""
        while not self.is_closed:
            try:
                start = self.history.now()
                report = json.loads(self.deployment.try_raftctl("health", "--json").stdout)
                causes = "; ".join(problem["cause"] for problem in report["problems"])
                health = Operation(
                    "monitor", "health", 1, "", report["health"], start, self.history.now(), error=causes
                )
                self.history.operations.append(health)

                for server in list(self.deployment.servers):
                    server.check_process()
            except Exception as error:
                if not self.is_closed:
                    self.history.fail(error if isinstance(error, Failure) else Failure("monitor", repr(error)))
            time.sleep(1)
