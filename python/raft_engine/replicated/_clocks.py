"""Converts the arguments of `after`, `at` and `every`, and refuses a number that belongs to the other clock.

The commands in a log of 1.0.0-rc.2 must have their original outcome, so they get neither the checks nor `timedelta`.
"""

from __future__ import annotations

import datetime
from typing import cast

from ..errors import Rejected
from ._agenda import nanoseconds
from ._scope import Scope

_YEAR = 365 * 86400 * 10**9


def seconds_of(scope: Scope, delay: float | datetime.timedelta) -> float:
    """Return a delay or a period in seconds."""
    assert scope.stamp is not None, "only a command can set a timer"
    if scope.is_import:
        return cast(float, delay)
    if isinstance(delay, datetime.timedelta):
        return delay.total_seconds()

    wall_time = scope.stamp[2]
    if wall_time > 10 * _YEAR and abs(nanoseconds(delay) - wall_time) < _YEAR:
        raise ValueError(f"the delay {delay} looks like a Unix timestamp: pass it to `at`, or use a timedelta")
    return delay


def wall_time_of(scope: Scope, time: float | datetime.datetime, period: int = 0) -> int:
    """Return a wall time in nanoseconds. A number below `period` is an offset into each period, such as into a day."""
    assert scope.stamp is not None, "only a command can set a timer"
    if isinstance(time, datetime.datetime):
        if time.utcoffset() is None:
            raise Rejected("a timer requires a timezone-aware datetime, because server time zones may differ")
        return nanoseconds(time.timestamp())

    # Such a time is decades ago as a Unix timestamp, but still to come in log time.
    due, (_, log_time, wall_time) = nanoseconds(time), scope.stamp
    if max(log_time, period) < due < min(log_time + 10 * _YEAR, wall_time // 2) and not scope.is_import:
        raise ValueError(
            f"the time {time} looks like a log time or a delay, but must be a Unix timestamp: "
            "add the delay to `self.wall_time` instead of `self.now`, or use `after`"
        )
    return due
