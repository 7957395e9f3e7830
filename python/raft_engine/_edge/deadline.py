"""The timeout of a call that takes several steps."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Callable, Iterator
from typing import Optional


class Deadline:
    """The end of a wait of `timeout` seconds from now. None: it has no end."""

    def __init__(self, timeout: Optional[float]) -> None:
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"timeout must be None, 0 or more seconds, not {timeout}")
        self._end = math.inf if timeout is None else time.monotonic() + timeout

    def left(self) -> Optional[float]:
        """Return the timeout for the next step."""
        return None if self._end == math.inf else self.at_most(math.inf)

    def at_most(self, seconds: float) -> float:
        """Return these seconds, or fewer if the wait ends before."""
        return min(max(self._end - time.monotonic(), 0.0), seconds)

    def is_over(self) -> bool:
        """Return whether the wait has ended."""
        return time.monotonic() >= self._end

    @contextlib.contextmanager
    def ends_awaits(self, error: Callable[[], BaseException]) -> Iterator[None]:
        """Raise this exception if the block still awaits something then. Unlike `wait_for`, it keeps the order of tasks."""
        task, has_cancelled = asyncio.current_task(), False

        def cancel() -> None:
            nonlocal has_cancelled
            has_cancelled = task is not None and task.cancel()

        timer = asyncio.get_running_loop().call_later(self.at_most(math.inf), cancel)
        try:
            yield
        except asyncio.CancelledError:
            # From Python 3.11, a task counts who has cancelled it.
            if not has_cancelled or getattr(task, "uncancel", int)() > 0:
                raise
            raise error() from None
        finally:
            timer.cancel()
