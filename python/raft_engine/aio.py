"""The asyncio interface to a group."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Iterable

from . import _native, errors
from ._edge.calls import Bytes, Calls
from ._edge.requester import Requester
from ._edge.requests import timeout_error
from ._process import ProcessLocal
from .types import (
    LINEARIZABLE,
    Applied,
    Completion,
    Consistency,
    ConsistencyCheck,
    MemberChange,
)

__all__ = ["AsyncGroup"]


class AsyncGroup(ProcessLocal):
    """The asyncio interface to a group, available as `Group.aio`.

    A coroutine submits its request when it first runs, that is, when you await it or its task starts. Tasks submit
    their requests in the order in which they were created.

    Canceling a task only stops the wait: the request continues and may still be applied. The same is true of
    `asyncio.wait_for`, which cancels the task. The `timeout` argument raises `RequestTimeoutError` instead.

    While other requests are pending or have just completed, proposals are batched and submitted by the end of the
    current event loop iteration. A blocked or stopped loop therefore delays them, and a request from another thread can
    overtake them. The event loop is woken only once for requests that complete together.
    """

    def __init__(self, native: _native.Group, requester: Requester) -> None:
        self._requester = requester
        self._calls = Calls(native)
        self._propose = functools.partial(requester.bridge.requests.propose, native)

    async def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Async version of `Group.propose`."""
        if min_version:
            return await self._requester.wait_async(self._calls.propose("propose", [data], min_version), timeout)
        completion = await self._propose(data, timeout)
        return completion if type(completion) is Applied else self._requester.applied(completion)

    async def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Async version of `Group.propose_many`."""
        return await self._requester.wait_all_async(
            self._calls.propose("propose_many", proposals, min_version), timeout
        )

    async def query(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> bytes:
        """Async version of `Group.query`."""
        return await self._requester.wait_async(self._calls.query(request, consistency), timeout)

    async def wait(
        self, request: Bytes, consistency: Consistency = LINEARIZABLE, timeout: float | None = None
    ) -> bytes:
        """Async version of `Group.wait`."""
        return await self._requester.wait_async(self._calls.query(request, consistency, waits=True), timeout)

    async def read_barrier(self, consistency: Consistency = LINEARIZABLE, timeout: float | None = None) -> int:
        """Async version of `Group.read_barrier`."""
        if (revision := self._calls.try_read_barrier(consistency, timeout)) is not None:
            await asyncio.sleep(0)  # A task that polls must not starve the others.
            return revision
        return await self._requester.wait_async(self._calls.read_barrier(consistency), timeout)

    async def snapshot(self, timeout: float | None = None) -> int:
        """Async version of `Group.snapshot`."""
        return await self._requester.wait_async(self._calls.snapshot(), timeout)

    async def change_members(self, changes: Iterable[MemberChange], timeout: float | None = 60.0) -> int:
        """Async version of `Group.change_members`."""
        return await self._requester.wait_async(self._calls.change_members(changes), timeout)

    async def cancel_change(self, timeout: float | None = None) -> int:
        """Async version of `Group.cancel_change`."""
        return await self._requester.wait_async(self._calls.cancel_change(), timeout)

    async def transfer_leadership(self, to: int | None = None, timeout: float | None = 10.0) -> None:
        """Async version of `Group.transfer_leadership`."""
        await self._requester.wait_async(self._calls.transfer_leadership(to), timeout)

    async def cancel_transfer(self, timeout: float | None = None) -> None:
        """Async version of `Group.cancel_transfer`."""
        await self._requester.wait_async(self._calls.cancel_transfer(), timeout)

    async def check_consistency(self, timeout: float | None = 10.0) -> ConsistencyCheck:
        """Async version of `Group.check_consistency`."""
        return await self._requester.wait_async(self._calls.check_consistency(), timeout)

    async def stop(self, timeout: float | None = 10.0) -> None:
        """Async version of `Group.stop`."""
        if not await self._requester.end_group_async(
            self._calls.stop(), (errors.StoppedError, errors.DeletedError), timeout
        ):
            raise timeout_error()

    async def delete(self, timeout: float | None = 10.0) -> None:
        """Async version of `Group.delete`."""
        await self._requester.end_group_async(self._calls.delete(), (errors.DeletedError,), timeout)

    async def wait_for_leader(self, timeout: float | None = None) -> int:
        """Async version of `Group.wait_for_leader`."""
        return await self._requester.wait_for_leader_async(timeout)
