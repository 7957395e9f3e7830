"""Timers, which run an object's commands at a later time. They are part of the replicated state."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple, NewType

import msgspec

from ..errors import SchemaError
from ..types import Deadline, GroupTime
from . import _agenda
from ._agenda import LOG_TIME, MAX_TIME, WALL_TIME
from ._command import decode_call
from ._values import encode, split

if TYPE_CHECKING:
    from .._native import View
    from ._release import Release
    from ._scope import Scope

Timer = NewType("Timer", int)
"""A timer ID for `Replicated.cancel_timer`. It is an integer, so commands can store or return it."""

DELAY = 2
"""Stands in for the clock of a timer whose `due` is a delay from the next tick. Only 1.0.0-rc.2 has set such timers."""

TIMERS = ".timers"
_RECURRING = ".recurring"
_COUNTS = ".counts"
LAST_ID, FAILURES = b"timers", b"failures"
"""The keys of the two counts."""

_FIRST_PAUSE, _MAX_PAUSE = 10**9, 60 * 10**9


class PendingTimer(NamedTuple):
    """A timer that has neither fired nor been canceled. See `Replicated.pending_timers`.

    Attributes:
        timer: The timer's ID, for `Replicated.cancel_timer`.
        command: The name of the command that it runs.
        version: The version of that command.
        arguments: The command's arguments, in the order of its parameters. If this release cannot run the timer, they
            are plain data.
        due: When it fires, in seconds. Comparable to `wall_time` if `is_wall_time` is true, and otherwise to `now`.
        is_wall_time: Whether it was set with `at` instead of `after`.
    """

    timer: Timer
    command: str
    version: int
    arguments: tuple[Any, ...]
    due: float
    is_wall_time: bool


class Scheduled(NamedTuple):
    """A stored timer. Times are in nanoseconds, and `pause` is how long it was last postponed.

    A recurring timer has a `period`, and is due at the times that leave the remainder `phase`.
    """

    clock: int
    due: int
    data: bytes
    pause: int = 0
    period: int = 0
    phase: int = 0

    @property
    def slot(self) -> tuple[int, int]:
        """The clock and the time of its tick."""
        return (LOG_TIME, 0) if self.clock == DELAY else (self.clock, self.due)


_decode = msgspec.msgpack.Decoder(Scheduled).decode


def count(view: View, key: bytes) -> int:
    """Return `LAST_ID` or `FAILURES`."""
    return int.from_bytes(view.get(_COUNTS, key) or b"")


def increase(view: View, key: bytes, amount: int = 1) -> int:
    """Add to a count, and return the result."""
    total = count(view, key) + amount
    if total:
        view.put(_COUNTS, key, total.to_bytes(8))
    return total


def get(view: View, timer: int) -> Scheduled | None:
    """Return a timer if it is pending."""
    stored = view.get(TIMERS, encode(timer))
    return None if stored is None else _decode(stored)


def put(view: View, timer: int, scheduled: Scheduled) -> None:
    """Store a timer, or move it to another time."""
    remove(view, timer)
    view.put(TIMERS, encode(timer), encode(scheduled))
    _agenda.add(view, *scheduled.slot, timer)
    if scheduled.period:
        view.put(_RECURRING, _identity(scheduled), timer.to_bytes(8))


def _identity(recurring: Scheduled) -> bytes:
    """Return what identifies a recurring timer: the command, the arguments that were passed, and the schedule."""
    call = decode_call(recurring.data)
    passed = sorted((name, bytes(value)) for name, value in zip(call.names or (), split(call.values)) if name[0] != "?")
    return encode((call.name, passed, recurring.period, recurring.phase if recurring.clock == WALL_TIME else None))


def add(scope: Scope, clock: int, due: int, data: bytes, period: int = 0) -> Timer:
    """Schedule an encoded command for when `clock` reaches `due`. It never runs during the current tick."""
    assert scope.stamp is not None, "only a command can set a timer"
    earliest = 1 if clock == DELAY else scope.stamp[1 + clock] + 1
    scheduled = Scheduled(clock, min(max(due, earliest), MAX_TIME), data)
    if period:
        scheduled = _next_after(scheduled._replace(period=period, phase=due % period), scheduled.due - 1)
        if (same := scope.view.get(_RECURRING, _identity(scheduled))) is not None:
            return Timer(int.from_bytes(same))

    timer = increase(scope.view, LAST_ID)
    put(scope.view, timer, scheduled)
    return Timer(timer)


def _next_after(recurring: Scheduled, time: int) -> Scheduled:
    due = time + recurring.period - (time - recurring.phase) % recurring.period
    return recurring._replace(due=min(due, MAX_TIME), pause=0)


def fired(view: View, timer: int, scheduled: Scheduled, times: tuple[int, int]) -> None:
    """Remove a timer that is due, or move it to its next time. A recurring timer skips the times that it has missed."""
    if scheduled.period:
        put(view, timer, _next_after(scheduled, times[scheduled.clock]))
    else:
        remove(view, timer)


def remove(view: View, timer: int) -> bool:
    """Cancel a timer and return whether it was pending."""
    scheduled = get(view, int(timer)) if isinstance(timer, int) and 0 < timer <= MAX_TIME else None
    if scheduled is not None:
        view.remove(TIMERS, encode(int(timer)))
        _agenda.remove(view, *scheduled.slot, timer)
        if scheduled.period:
            view.remove(_RECURRING, _identity(scheduled))
    return scheduled is not None


def start_delay(view: View, timer: int, scheduled: Scheduled, log_time: int) -> None:
    """Convert a `DELAY` timer to one that is due in log time."""
    put(view, timer, Scheduled(LOG_TIME, min(log_time + scheduled.due, MAX_TIME), scheduled.data))


def postpone(view: View, timer: int, scheduled: Scheduled, times: tuple[int, int]) -> None:
    """Keep a timer that cannot run yet. The pause doubles from a second to a minute."""
    pause = min(max(2 * scheduled.pause, _FIRST_PAUSE), _MAX_PAUSE)
    put(view, timer, scheduled._replace(due=times[scheduled.clock] + pause, pause=pause))


def pending(scope: Scope, release: Release) -> list[PendingTimer]:
    """Describe the pending timers, in the order in which they were set."""
    view, timers = scope.view, []
    for timer in sorted(msgspec.msgpack.decode(view.keys(TIMERS, 0, view.count(TIMERS)))):
        scheduled = get(view, timer)
        assert scheduled is not None, "the table has this key"
        call = decode_call(scheduled.data)
        values = msgspec.msgpack.decode(call.values)
        with contextlib.suppress(SchemaError):
            values = list(release.resolve(call, scope.fit)[1])

        due = scheduled.due + ((scope.stamp or view.stamp)[1] if scheduled.clock == DELAY else 0)
        timers.append(
            PendingTimer(timer, call.name, call.version, tuple(values), due / 1e9, scheduled.clock == WALL_TIME)
        )
    return timers


def refuse_stranded(view: View, release: Release) -> None:
    """Raise `SchemaError` if a pending timer does not fit the release."""
    fit = release.fit(view)
    for scheduled in msgspec.msgpack.decode(view.values(TIMERS, 0, view.count(TIMERS)), type=list[Scheduled]):
        call = decode_call(scheduled.data)
        try:
            release.resolve(call, fit)
        except SchemaError as error:
            raise SchemaError(
                f"a pending timer for {call.name} could never run after the migration, because {error.reason}. In the "
                "migration, go through `self.pending_timers()`, cancel that timer, and set a new one"
            ) from None


def time_until(deadline: Deadline, now: GroupTime) -> int:
    """Return the nanoseconds until the first of a deadline's times."""
    return min(due - time for due, time in zip(deadline, now) if due is not None)


class Ticker:
    """Generates ticks for an in-memory object, on a thread that exists only while there is a deadline."""

    def __init__(self, tick: Callable[[], None], now: Callable[[], GroupTime]) -> None:
        self._tick = tick
        self._now = now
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
            left = time_until(deadline, self._now()) / 1e9
            self._thread = threading.Timer(min(max(left, 0.001), threading.TIMEOUT_MAX), self._tick)
            self._thread.name, self._thread.daemon = "raft-tick", True
            self._thread.start()
