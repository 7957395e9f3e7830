"""Submits the commands that end leases in the background. Dropping one would deliver a queue's item again."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from typing import Any

from .._edge.backlog import when_there_is_room
from ..errors import OverloadedError, RaftError

type Submit = Callable[[], Future[Any]]


class Endings:
    """The commands of one process that have found the submission queue full. A thread runs while there are any."""

    def __init__(self) -> None:
        self._waiting: deque[tuple[Submit, Future[None]]] = deque()
        self._lock = threading.RLock()  # The garbage collector can end a block at any point.

    def submit(self, submit: Submit) -> Future[Any]:
        """Call `submit` now or once there is room, and return a future that is done when the command is."""
        try:
            return submit()
        except OverloadedError:
            done: Future[None] = Future()

        with self._lock:
            self._waiting.append((submit, done))
            if len(self._waiting) == 1:
                threading.Thread(target=self._run, name="raft-endings", daemon=True).start()
        return done

    def _run(self) -> None:
        while True:
            _submit_when_there_is_room(*self._waiting[0])
            with self._lock:
                self._waiting.popleft()
                if not self._waiting:
                    return


def _submit_when_there_is_room(submit: Submit, done: Future[None]) -> None:
    try:
        when_there_is_room(lambda _: submit(), None).add_done_callback(lambda _: done.set_result(None))
    except RaftError as error:
        done.set_exception(error)
