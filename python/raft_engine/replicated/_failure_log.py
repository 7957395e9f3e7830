"""Logs the exceptions of commands, queries and timers, at a rate that a client cannot turn into a flood."""

from __future__ import annotations

import logging
import time
from collections import Counter, deque

from .._log import logger, report_unraisable

_INTERVAL_SECONDS = 60.0


class FailureLog:
    """Logs one traceback per minute for each combination of method and exception type, and counts the others.

    Attributes:
        is_enabled: Whether to log anything.
    """

    def __init__(self) -> None:
        self.is_enabled = True
        self._quiet_until: dict[tuple[str, str], float] = {}
        self._omitted: Counter[tuple[str, str]] = Counter()
        self._pending: deque[tuple[int, str, BaseException]] = deque()

    def add(self, what: str, revision: int, error: BaseException, level: int = logging.WARNING) -> None:
        """Record a failure for the next `flush`. `what` identifies the method, as in "command reserve"."""
        if not self.is_enabled:
            return

        key, now = (what, type(error).__name__), time.monotonic()
        if now < self._quiet_until.get(key, now):
            self._omitted[key] += 1
            return

        message = f"{what} failed at revision {revision}"
        if omitted := self._omitted.pop(key, 0):
            message += f" ({omitted} similar failures were not logged)"
        self._quiet_until[key] = now + _INTERVAL_SECONDS
        self._pending.append((level, message, error))

    def flush(self) -> None:
        """Write the recorded failures. Call this outside any scope, because a log handler may use the object."""
        while self._pending:
            level, message, error = self._pending.popleft()
            try:
                logger.log(level, "%s", message, exc_info=error)
            except Exception as problem:
                report_unraisable(problem, logger)
