"""Waits that Ctrl-C can end."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

_Result = TypeVar("_Result")

TIMEOUT = 10.0
"""For how many seconds a request waits for the group by default.

It also bounds one call of a long wait, so that a wait that Ctrl-C has abandoned ends soon.
"""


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
        try:
            threading.Thread(target=run, name="raft-wait", daemon=True).start()
        except RuntimeError:
            run()  # From Python 3.12, no thread can start when the interpreter exits.
        return future.result()
    except BaseException:
        future.add_done_callback(lambda ended: ended.exception() or undo(ended.result()))
        raise
