"""Long waits: for a lock, for a change, for the end of a lease."""

from __future__ import annotations

import math
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from typing import Optional, TypeVar

_Result = TypeVar("_Result")

TIMEOUT = 10.0
"""For how many seconds a request waits for the group by default."""


class Deadline:
    """The end of a wait of `timeout` seconds from now. None: it has no end."""

    def __init__(self, timeout: Optional[float]) -> None:
        if timeout is not None and not timeout >= 0:
            raise ValueError(f"timeout must be None, 0 or more seconds, not {timeout}")
        self._end = math.inf if timeout is None else time.monotonic() + timeout

    def slice(self) -> float:
        """Return for how many seconds the next call may wait. So a wait that Ctrl-C has abandoned ends soon."""
        return min(max(self._end - time.monotonic(), 0.0), TIMEOUT)

    def is_over(self) -> bool:
        """Return whether the wait has ended."""
        return time.monotonic() >= self._end


def interruptible(call: Callable[[], _Result], undo: Callable[[_Result], object] = lambda _: None) -> _Result:
    """Make a call of the native part so that Ctrl-C ends the wait. If it succeeds after that, `undo` gets its result.

    Python handles signals on the main thread only, and not during a native call. So another thread makes the call.
    """
    if threading.current_thread() is not threading.main_thread():
        return call()
    future: Future[_Result] = Future()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    try:
        threading.Thread(target=run, name="raft-wait", daemon=True).start()
        return future.result()
    except BaseException:
        future.add_done_callback(lambda ended: ended.exception() or undo(ended.result()))
        raise
