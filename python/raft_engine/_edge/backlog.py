"""Waiting for room in the engine's submission queue. A thread sleeps, and tasks line up in a `Backlog`."""

from __future__ import annotations

import asyncio
import threading
import time
from collections import deque
from collections.abc import Buffer, Callable
from typing import NamedTuple

from .._native import Reply
from ..errors import OverloadedError
from .deadline import Deadline

# Other groups share the queue, so a caller cannot rely on its own completions to announce room.
_RETRY_SECONDS = 0.005

type Submit = Callable[[float | None, list[object], list[Reply]], None]
"""Submits commands with a timeout, or raises an exception if the engine refuses them."""


def when_there_is_room[Result](attempt: Callable[[float | None], Result], timeout: float | None) -> Result:
    """Call `attempt` with what is left of the timeout, until it no longer raises `OverloadedError`."""
    deadline: Deadline | None = None
    while True:
        try:
            return attempt(timeout)
        except OverloadedError:
            if (deadline := deadline or Deadline(timeout)).is_over():
                raise
        time.sleep(deadline.at_most(_RETRY_SECONDS))
        timeout = deadline.left()


def queue_is_full() -> OverloadedError:
    """Return the exception for a command that has not got past a backlog."""
    return OverloadedError("the submission queue is full (queue_bytes), and earlier commands are waiting for room")


class _Proposal(NamedTuple):
    submit: Submit
    deadline: Deadline
    command: object
    reply: Reply
    expiry: asyncio.TimerHandle | None


class Backlog:
    """The waiting proposals of one event loop. Each is submitted by itself, so that no caller gets another's error.

    Attributes:
        thread: The thread that runs the event loop.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, on_empty: Callable[[], object]) -> None:
        self.thread = threading.current_thread()
        self._loop = loop
        self._on_empty = on_empty
        self._waiting: deque[_Proposal] = deque()
        self._retry: asyncio.TimerHandle | None = None

    def add(self, submit: Submit, timeout: float | None, commands: list[object], replies: list[Reply]) -> None:
        """Append proposals. The wait counts toward their timeout."""
        for command, reply in zip(commands, replies, strict=True):
            try:
                deadline = Deadline(timeout)
                copy = bytes(command) if isinstance(command, Buffer) else command
                expiry = None if timeout is None else self._loop.call_later(timeout, _expire, reply)
            except Exception as error:
                reply.set_exception(error)
            else:
                self._waiting.append(_Proposal(submit, deadline, copy, reply, expiry))

    def drain(self) -> bool:
        """Submit what fits, and arrange to continue later. Return whether nothing is left."""
        # The order of these steps ensures that Ctrl-C neither strands the backlog nor submits a proposal twice.
        earlier, self._retry = self._retry, self._loop.call_later(_RETRY_SECONDS, self.drain)
        if earlier is not None:
            earlier.cancel()

        while self._waiting:
            submit, deadline, command, reply, expiry = proposal = self._waiting.popleft()
            try:
                if not reply.done():
                    submit(deadline.left(), [command], [reply])
            except OverloadedError:
                self._waiting.appendleft(proposal)
                return False
            except Exception as error:
                reply.set_exception(error)
            if expiry is not None:
                expiry.cancel()

        self._retry.cancel()
        self._on_empty()
        return True


def _expire(reply: Reply) -> None:
    reply.set_exception(queue_is_full())
