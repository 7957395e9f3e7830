"""Submits a group's requests on behalf of blocking calls, futures and coroutines.

The engine retries a request that is rejected for a transient reason, and fails it when its deadline passes.
"""

from __future__ import annotations

import asyncio
import contextlib
import threading
from concurrent.futures import Future, wait
from typing import Any, Protocol, TypeVar

from .. import errors
from ..types import Applied, Completion, ServerStatus
from .backlog import when_there_is_room
from .bridge import Bridge, refuse_in_callback
from .calls import Call
from .deadline import Deadline
from .requests import AsyncBatch, AsyncRequest, BlockingBatch, Futures, Waiter

_Result = TypeVar("_Result")


class OpenServer(Protocol):
    """The part of `Server` that groups use."""

    def status(self) -> ServerStatus: ...


class Requester:
    """Submits requests for one group.

    Attributes:
        bridge: Receives the completions.
        server: The group's server, or None for a client. This reference keeps garbage collection from closing it.
    """

    def __init__(self, bridge: Bridge, server: OpenServer | None) -> None:
        self.bridge = bridge
        self.server = server

    def _send(self, waiter: Waiter, call: Call[Any], timeout: float | None) -> int:
        """Submit a request without waiting for room in the queue, and return its first tag."""
        if call.is_proposal:
            self.bridge.requests.keep_order()
        return self.bridge.requests.submit(waiter, lambda tag: call.send(tag, timeout))

    def wait(self, call: Call[_Result], timeout: float | None) -> _Result:
        """Submit a request and block until it completes."""
        [completion] = self.wait_all(call, timeout)
        return call.convert(self.applied(completion))

    async def wait_async(self, call: Call[_Result], timeout: float | None) -> _Result:
        """Submit a request and await its completion."""
        request = AsyncRequest(_total_timeout(call, timeout), self.bridge.grace)
        try:
            tag = self._send(request, call, timeout)
            try:
                completion = await request.future
            except BaseException:
                _cancel(call, tag)
                raise
        finally:
            request.future.cancel()  # Stops the timeout timer if the future is still pending.
        return call.convert(self.applied(completion))

    def wait_all(self, call: Call[Any], timeout: float | None) -> list[Completion]:
        """Submit a batch and block until it completes. Raises if the engine rejects the whole batch."""
        refuse_in_callback(call.name)
        if not call.count:
            return []
        batch = BlockingBatch(call.count)
        tag, timeout = when_there_is_room(lambda left: (self._send(batch, call, left), left), timeout)
        try:
            return batch.wait(_total_timeout(call, timeout), self.bridge.grace)
        except BaseException:
            _cancel(call, tag)
            raise

    async def wait_all_async(self, call: Call[Any], timeout: float | None) -> list[Completion]:
        """Async version of `wait_all`."""
        if not call.count:
            return []
        batch = AsyncBatch(call.count, timeout, self.bridge.grace)
        try:
            self._send(batch, call, timeout)
            return await batch.future
        finally:
            batch.future.cancel()  # Stops the timeout timer if the future is still pending.

    def submit(self, call: Call[_Result], timeout: float | None) -> Future[_Result]:
        """Submit a request and return its future."""
        return self.submit_all(call, timeout)[0]

    def submit_all(self, call: Call[_Result], timeout: float | None) -> list[Future[_Result]]:
        """Submit a batch and return a future for each request."""
        if not call.count:
            return []
        batch = Futures(call.count, call.convert)
        self._send(batch, call, timeout)
        return batch.futures

    def wait_for_leader(self, timeout: float | None) -> int:
        """Block until a leader is known, and return its ID."""
        refuse_in_callback("wait_for_leader")
        self.status()  # Raises `ForkedError` in a child.
        batch = BlockingBatch(1)
        with self.bridge.leader_wait(batch):
            [completion] = batch.wait(timeout)
        return self.applied(completion).revision

    async def wait_for_leader_async(self, timeout: float | None) -> int:
        """Async version of `wait_for_leader`."""
        self.status()  # Raises `ForkedError` in a child.
        request = AsyncRequest(timeout)
        with self.bridge.leader_wait(request):
            completion = await request.future
        return self.applied(completion).revision

    def end_group(self, call: Call[None], done: tuple[type[Exception], ...], timeout: float | None) -> bool:
        """Stop or delete the group, and return whether the engine released it before the timeout.

        The errors in `done` are ignored because they mean that the group is already stopped or deleted.
        """
        deadline = Deadline(timeout)
        with contextlib.suppress(*done):
            self.wait(call, timeout)
        return bool(wait([self.bridge.released], deadline.at_most(threading.TIMEOUT_MAX)).done)

    async def end_group_async(self, call: Call[None], done: tuple[type[Exception], ...], timeout: float | None) -> bool:
        """Async version of `end_group`."""
        deadline = Deadline(timeout)
        with contextlib.suppress(*done):
            await self.wait_async(call, timeout)
        await asyncio.wait([asyncio.wrap_future(self.bridge.released)], timeout=deadline.left())
        return self.bridge.released.done()

    def status(self) -> ServerStatus:
        """Return the status of the server."""
        assert self.server is not None, "clients never request the server status"
        return self.server.status()

    def explained(self, error: errors.RequestError) -> errors.RequestError:
        """Return `error`, with the likely cause appended to its message if the server knows of one."""
        kinds = (errors.BootstrappingError, errors.NotLeaderError, errors.RequestTimeoutError)
        if self.server is not None and isinstance(error, kinds):
            server = self.server.status()
            obstacle = self.bridge.obstacle(server.id, server.connected_peers)
            if obstacle:
                error.args = (f"{error}: {obstacle}",)
        return error

    def applied(self, completion: Completion) -> Applied:
        """Return a completion, or raise it if it is an exception."""
        if isinstance(completion, BaseException):
            raise self.explained(completion)
        return completion


def _total_timeout(call: Call[Any], timeout: float | None) -> float | None:
    """Return how many seconds the caller should wait in total."""
    return None if timeout is None else timeout + call.extra_wait


def _cancel(call: Call[Any], tag: int) -> None:
    if call.cancel is not None:
        call.cancel(tag)
