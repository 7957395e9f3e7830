"""Makes blocking native calls interruptible with Ctrl-C."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

_Result = TypeVar("_Result")

TIMEOUT = 10.0
"""The default request timeout, in seconds.

It also limits each native call within a longer wait, so that a call abandoned after Ctrl-C returns soon.
"""


def interruptible(call: Callable[[], _Result], undo: Callable[[_Result], object] = lambda _: None) -> _Result:
    """Run a native call so that Ctrl-C can interrupt the wait.

    Python handles signals only on the main thread, and never during a native call, so the call runs on another thread.
    If it succeeds after the wait was interrupted, its result is passed to `undo`.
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
            run()  # Threads cannot start during interpreter shutdown.
        return future.result()
    except BaseException:
        future.add_done_callback(lambda ended: ended.exception() or undo(ended.result()))
        raise
