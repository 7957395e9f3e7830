"""Timers, which run an object's commands at a later time.

Timers are part of the replicated state. The object reports the earliest timer as its deadline. On each tick, it runs
every due timer as a separate command. Times are in nanoseconds.
"""

from __future__ import annotations

import heapq
import itertools
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Any, NamedTuple, NewType

from ..errors import Rejected
from ..types import Deadline, GroupTime
from ._command import Version, decode_envelope
from ._field import Field, Transactions

Timer = NewType("Timer", int)
"""A timer ID for `Replicated.cancel_timer`. It is an integer, so commands can store or return it."""

LOG_TIME, WALL_TIME = range(2)
"""The index of each clock in `GroupTime` and `Deadline`."""

DELAY = 2
"""Stands in for the clock of a timer whose `due` is a delay from the next tick. Migrations set such timers, because
they do not know the current time."""

_CLOCKS = (LOG_TIME, WALL_TIME, DELAY)
_MAX_TIME = (1 << 63) - 1


class PendingTimer(NamedTuple):
    """A timer that has neither fired nor been canceled. See `Replicated.pending_timers`.

    Attributes:
        timer: The timer's ID, for `Replicated.cancel_timer`.
        command: The name of the command that it runs.
        version: The version of that command.
        arguments: The command's arguments, in the order of its parameters.
        due: When it fires, in seconds. Comparable to `wall_time` if `is_wall_time` is true, and otherwise to `now`.
        is_wall_time: Whether it was set with `at` instead of `after`.
    """

    timer: Timer
    command: str
    version: int
    arguments: tuple[Any, ...]
    due: float
    is_wall_time: bool


class _Call(NamedTuple):
    clock: int
    due: int
    data: bytes


def nanoseconds(seconds: float) -> int:
    """Convert seconds to integer nanoseconds, clamping the value because a client can send any number."""
    if seconds != seconds:
        raise Rejected("the time of a timer must be a number, not NaN")
    return round(min(max(seconds, 0), _MAX_TIME / 1e9) * 1e9)


class Timers(Field[None]):
    """An object's pending timers."""

    def __init__(self, transactions: Transactions) -> None:
        super().__init__(transactions, "timers", tuple[int, _Call | None])
        self._calls: dict[int, _Call] = {}
        self._last = 0
        # One heap of (due time, timer) per clock. Fired and canceled timers are removed lazily when they reach the top.
        self._heaps: tuple[list[tuple[int, int]], ...] = tuple([] for _ in _CLOCKS)
        self._before: dict[int, _Call | None] = {}
        self._last_before = 0

    def add(self, clock: int, due: int, data: bytes) -> Timer:
        """Schedule an encoded command for when `clock` reaches `due`. It never runs during the current tick."""
        with self._lock:
            running = self._change()
            timer = self._last + 1
            self._before[timer] = None
            earliest = 1 if clock == DELAY else running.time[clock] + 1
            self._last, self._calls[timer] = timer, _Call(clock, min(max(due, earliest), _MAX_TIME), data)
            return Timer(timer)

    def remove(self, timer: int) -> bool:
        """Cancel a timer and return whether it was pending."""
        with self._lock:
            self._change()
            if not isinstance(timer, int) or timer not in self._calls:
                return False
            self._before.setdefault(int(timer), self._calls[timer])
            del self._calls[timer]
            return True

    def start_delays(self, now: GroupTime) -> None:
        """Convert each `DELAY` timer to one that is due in log time. Requires a running transaction."""
        for _, timer in self._heaps[DELAY]:
            if (call := self._calls.get(timer)) is not None and call.clock == DELAY:
                self._change()
                self._before[timer] = call
                self._calls[timer] = _Call(LOG_TIME, min(now.log_time + call.due, _MAX_TIME), call.data)

    def deadline(self) -> Deadline:
        """Return the earliest due time for each clock. Requires the lock."""
        log_time, wall_time, delay = (None if head is None else head[0] for head in map(self._head, _CLOCKS))
        return Deadline(log_time if delay is None else self._transactions.time.log_time + 1, wall_time)

    def take_due(self, now: GroupTime) -> Iterator[tuple[int, bytes]]:
        """Remove and yield the due timers, most overdue first. Requires the lock, and no command may be running."""
        while True:
            heads = ((clock, self._head(clock)) for clock in (LOG_TIME, WALL_TIME))
            left, timer = min(((head[0] - now[clock], head[1]) for clock, head in heads if head), default=(1, 0))
            if left > 0:
                return
            yield timer, self._calls.pop(timer).data

    def _head(self, clock: int) -> tuple[int, int] | None:
        """Return the due time and ID of a clock's earliest timer."""
        heap = self._heaps[clock]
        while heap:
            call = self._calls.get(heap[0][1])
            if call is not None and call.clock == clock:
                return heap[0]
            heapq.heappop(heap)
        return None

    def pending(self, commands: Mapping[tuple[str, int], Version]) -> list[PendingTimer]:
        """Describe the pending timers, in the order in which they were set."""
        with self._lock:
            calls, now = sorted(self._calls.items()), self._transactions.now()

        timers = []
        for timer, call in calls:
            name, version, arguments = decode_envelope(call.data)
            due = call.due + (now.log_time if call.clock == DELAY else 0)
            values = tuple(commands[name, version].decode(arguments))
            timers.append(PendingTimer(Timer(timer), name, version, values, due / 1e9, call.clock == WALL_TIME))
        return timers

    def check(self, commands: Mapping[tuple[str, int], Version]) -> None:
        """Raise an exception unless `commands` can run every pending timer. Requires the lock."""
        for timer, call in self._calls.items():
            name, version, arguments = decode_envelope(call.data)
            if (name, version) not in commands:
                raise LookupError(
                    f"timer {timer} runs version {version} of command {name}, which this application does not define. "
                    "Go back to the previous release, and keep the command until `pending_timers` no longer lists it"
                )
            try:
                commands[name, version].decode(arguments)
            except TypeError as error:
                raise TypeError(f"this application cannot run timer {timer}: {error}") from None

    def _writes(self) -> Iterable[tuple[Any, ...]]:
        return [(".timers", "set", timer, *self._calls.get(timer, ())) for timer in sorted(self._before)]

    def _commit(self) -> None:
        for timer in self._before:
            if (call := self._calls.get(timer)) is not None:
                heapq.heappush(self._heaps[call.clock], (call.due, timer))
        self._before, self._last_before = {}, self._last
        if sum(map(len, self._heaps)) > 2 * len(self._calls) + 100:
            self._sort()

    def _undo(self) -> None:
        for timer, call in self._before.items():
            if call is None:
                self._calls.pop(timer, None)
            else:
                self._calls[timer] = call
        self._before, self._last = {}, self._last_before

    def _sort(self) -> None:
        calls = self._calls.items()
        self._heaps = tuple(
            sorted((call.due, timer) for timer, call in calls if call.clock == clock) for clock in _CLOCKS
        )

    def _capture(self) -> Iterable[bytes]:
        calls = self._calls.copy()
        rows = ((timer, calls[timer]) for timer in sorted(calls))
        return self._encode_parts(itertools.chain([(self._last, None)], rows) if self._last else ())

    def _restore(self, parts: Iterable[bytes]) -> None:
        rows = list(self._decode_parts(parts))
        self._last = self._last_before = rows[0][0] if rows else 0
        self._calls = {timer: call for timer, call in rows if call is not None}
        self._sort()


def local_time() -> GroupTime:
    """Return the local time, which in-memory objects use as their group time."""
    return GroupTime(time.monotonic_ns(), time.time_ns())


class Ticker:
    """Generates ticks for an in-memory object, on a thread that exists only while there is a deadline."""

    def __init__(self, tick: Callable[[], None]) -> None:
        self._tick = tick
        self._deadline: Deadline | None = None
        self._thread: threading.Timer | None = None

    def set(self, deadline: Deadline | None) -> None:
        """Schedule a tick at `deadline`, replacing any previous one. Requires the object's lock."""
        if deadline == self._deadline and self._thread is not threading.current_thread():
            return
        if self._thread is not None:
            self._thread.cancel()
        self._deadline, self._thread = deadline, None
        if deadline is not None:
            left = min(due - now for due, now in zip(deadline, local_time()) if due is not None) / 1e9
            self._thread = threading.Timer(min(max(left, 0.001), threading.TIMEOUT_MAX), self._tick)
            self._thread.name, self._thread.daemon = "raft-tick", True
            self._thread.start()
