"""Waits for a group that has just started to recover its state from the data directory."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextvars import ContextVar

from ._edge.deadline import Deadline
from .errors import ClosedError, StoppedError
from .group import Group
from .types import GroupStatus

abandonment: ContextVar[threading.Event | None] = ContextVar("abandonment", default=None)
"""An event that is set once the task for which this thread is opening a server has been canceled."""

_FIRST_POLL_SECONDS = 0.0002
_MAX_POLL_SECONDS = 0.005


def running_status(group: Group) -> GroupStatus:
    """Return the status, or raise the error that stopped the group."""
    status = group.status()
    if status.stopped is not None:
        raise StoppedError(status.stopped) from group.failure
    if (ended := group._requester.bridge.ended()) is not None:
        raise ended from group.failure
    return status


def wait_until(condition: Callable[[], bool], timeout: float | None = None) -> None:
    """Block until the condition holds or the timeout expires. Raises `ClosedError` if the opening is abandoned."""
    deadline, is_abandoned, seconds = Deadline(timeout), abandonment.get() or threading.Event(), _FIRST_POLL_SECONDS
    while not condition() and not deadline.is_over():
        if is_abandoned.wait(seconds):
            raise ClosedError("the server was closed while it was replaying its log")
        seconds = min(2 * seconds, _MAX_POLL_SECONDS)


def wait_until_applied(group: Group, index: int) -> None:
    """Block until the state includes the entry at `index`. Raises `StoppedError` if the state machine fails first.

    This never waits for other servers, which the caller may be about to start. It therefore also returns if the data is
    damaged, or if the engine has stopped or removed the group. Requests then wait for the repair, or fail.
    """

    def is_over() -> bool:
        status = group.status()
        if status.applied_index >= index:
            return True
        if status.stopped is not None and group.failure is not None:
            raise StoppedError(status.stopped) from group.failure
        if any(reason is not None for reason in (status.stopped, status.damage, status.outdated, status.removed)):
            return True
        return group.failure is None and group._requester.bridge.ended() is not None

    wait_until(is_over)
