"""The two sorted tables that say when timers and locks are due. The store derives its deadline from them.

A key is a big-endian time in nanoseconds, followed by what is due then.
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

Subject = int | str
"""The ID of a timer, or the name of a lock."""

_TABLES = (".due.log", ".due.wall")
_TIMER, _LOCK = b"t", b"l"


def nanoseconds(seconds: float) -> int:
    """Convert seconds to integer nanoseconds, clamping the value because a client can send any number."""
    if seconds != seconds:
        raise Rejected("the time of a timer must be a number, not NaN")
    return round(min(max(seconds, 0), MAX_TIME / 1e9) * 1e9)


def local_time() -> GroupTime:
    """Return the local time, which in-memory objects use as their group time."""
    return GroupTime(time.monotonic_ns(), time.time_ns())


def _key(due: int, subject: Subject) -> bytes:
    encoded = _LOCK + subject.encode() if isinstance(subject, str) else _TIMER + subject.to_bytes(8)
    return min(due, MAX_TIME).to_bytes(8) + encoded


def add(view: View, clock: int, due: int, subject: Subject) -> None:
    """Schedule a tick for when `clock` reaches `due`."""
    view.put_sorted(_TABLES[clock], _key(due, subject), b"")


def remove(view: View, clock: int, due: int, subject: Subject) -> None:
    """Undo `add`."""
    view.remove(_TABLES[clock], _key(due, subject))


def overdue(view: View, clock: int, now: int) -> Iterator[tuple[int, Subject]]:
    """Yield what is due on one clock, most overdue first, with the nanoseconds by which it is."""
    for index in range(view.count(_TABLES[clock])):
        entry = view.at(_TABLES[clock], index)
        assert entry is not None, "the caller does not change the agenda while it iterates"
        due, kind, subject = int.from_bytes(entry[0][:8]), entry[0][8:9], entry[0][9:]
        if due > now:
            return
        yield now - due, subject.decode() if kind == _LOCK else int.from_bytes(subject)


def next_due(view: View, log_time: int, wall_time: int) -> Subject | None:
    """Return what is most overdue. A tie goes to the earlier timer."""
    heads = (next(overdue(view, clock, now), None) for clock, now in enumerate((log_time, wall_time)))
    ranked = [(-late, subject if isinstance(subject, int) else 0, subject) for late, subject in filter(None, heads)]
    return min(ranked)[2] if ranked else None
