"""Records what happens during a run, and what users are entitled to expect at each moment."""

from __future__ import annotations

import enum
import threading
import time
from dataclasses import dataclass

from deployment import Failure


class Condition(enum.IntEnum):
    """The state of the deployment, which determines the checks that apply. Safety is checked in every state."""

    # Nothing may fail, no server may log a warning, and timers must be punctual.
    HEALTHY = 0
    # A fault or procedure is in progress, but the group must tolerate it: remote clients must not see any error.
    TOLERABLE = 1
    # The group may be unavailable.
    DISRUPTED = 2


@dataclass
class Operation:
    client: str
    # "append", "last", "timer", "refuse", "watch", "lock" or "health".
    kind: str
    group: int
    key: str
    # The token that was written or read, a fencing token, or the reported health.
    value: str
    start: float
    end: float = 0.0
    # "ok", "not-applied" or "unknown".
    outcome: str = "ok"
    error: str = ""


class History:
    """Times are in seconds since the start of the run."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.operations: list[Operation] = []
        self.conditions = [(0.0, Condition.DISRUPTED)]
        self.notes = [(0.0, f"the servers' logs have Unix times, and the run began at {time.time():.3f}")]
        self.failures: list[Failure] = []
        self.has_failed = threading.Event()

    def now(self) -> float:
        return time.monotonic() - self.began

    def note(self, text: str) -> None:
        self.notes.append((self.now(), text))

    def enter(self, condition: Condition) -> None:
        self.conditions.append((self.now(), condition))

    def worst_condition(self, start: float, end: float) -> Condition:
        at_start = [condition for at, condition in self.conditions if at <= max(start, 0)][-1]
        return max([at_start, *(condition for at, condition in self.conditions if start < at <= end)])

    def fail(self, failure: Failure) -> None:
        """Record a failure from any thread. The run ends at its next pause."""
        self.note(f"FAILED: {failure}")
        self.failures.append(failure)
        self.has_failed.set()

    def pause(self, seconds: float) -> None:
        """Let the workload run for this long."""
        if self.has_failed.wait(seconds):
            raise self.failures[0]
