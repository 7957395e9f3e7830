"""The two sorted tables that say when timers are due. The store derives its deadline from them.

A key is a big-endian time in nanoseconds, followed by the ID of the timer.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import TYPE_CHECKING

from ..errors import Rejected
from ..types import GroupTime

if TYPE_CHECKING:
    from .._native import View

LOG_TIME, WALL_TIME = range(2)
"""The index of each clock in `GroupTime` and `Deadline`."""

MAX_TIME = (1 << 63) - 1

_TABLES = (".due.log", ".due.wall")


def nanoseconds(seconds: float) -> int:
    """Convert seconds to integer nanoseconds, clamping the value because a client can send any number."""
    if seconds != seconds:
        raise Rejected("the time of a timer must be a number, not NaN")
    return round(min(max(seconds, 0), MAX_TIME / 1e9) * 1e9)


def local_time() -> GroupTime:
    """Return the local time, which in-memory objects use as their group time."""
    return GroupTime(time.monotonic_ns(), time.time_ns())


def _key(due: int, timer: int) -> bytes:
    return min(due, MAX_TIME).to_bytes(8) + b"t" + timer.to_bytes(8)


def add(view: View, clock: int, due: int, timer: int) -> None:
    """Schedule a tick for when `clock` reaches `due`."""
    view.put_sorted(_TABLES[clock], _key(due, timer), b"")


def remove(view: View, clock: int, due: int, timer: int) -> None:
    """Undo `add`."""
    view.remove(_TABLES[clock], _key(due, timer))


def overdue(view: View, clock: int, now: int) -> Iterator[tuple[int, int]]:
    """Yield the timers that are due on one clock, most overdue first, each after the nanoseconds by which it is."""
    for index in range(view.count(_TABLES[clock])):
        entry = view.at(_TABLES[clock], index)
        assert entry is not None, "the caller does not change the agenda while it iterates"
        if (due := int.from_bytes(entry[0][:8])) > now:
            return
        yield now - due, int.from_bytes(entry[0][9:])


def next_due(view: View, log_time: int, wall_time: int) -> int | None:
    """Return the timer that is most overdue. A tie goes to the earlier one."""
    heads = (next(overdue(view, clock, now), None) for clock, now in enumerate((log_time, wall_time)))
    ranked = [(-late, timer) for late, timer in filter(None, heads)]
    return min(ranked)[1] if ranked else None
