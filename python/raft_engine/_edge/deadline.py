"""Tracks a single timeout across the steps of a call."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Iterator


class Deadline:
    """A deadline `timeout` seconds from now. With a timeout of None, it never expires."""

    def __init__(self, timeout: float | None) -> None:
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"timeout must be None or at least 0 seconds, not {timeout}")
        self._end = math.inf if timeout is None else time.monotonic() + timeout

    def left(self) -> float | None:
        """Return the remaining time in seconds, or None if there is no limit."""
        return None if self._end == math.inf else self.at_most(math.inf)

    def at_most(self, seconds: float) -> float:
        """Return the remaining time, capped at `seconds`."""
        return min(max(self._end - time.monotonic(), 0.0), seconds)

    def is_over(self) -> bool:
        """Return whether the deadline has passed."""
        return time.monotonic() >= self._end

    @contextlib.contextmanager
    def cancel_at_expiry(self, error: Callable[[], BaseException]) -> Iterator[None]:
        """Raise `error()` if the block is still awaiting at the deadline.

        Unlike `asyncio.wait_for`, this preserves the order in which tasks run.
        """
        task, has_cancelled = asyncio.current_task(), False

        def cancel() -> None:
            nonlocal has_cancelled
            has_cancelled = task is not None and task.cancel()

        timer = asyncio.get_running_loop().call_later(self.at_most(math.inf), cancel)
        try:
            yield
        except asyncio.CancelledError:
            # Tasks count cancellation requests, which reveals whether someone else canceled too.
            if task is None or not has_cancelled or task.uncancel() > 0:
                raise
            raise error() from None
        finally:
            timer.cancel()
