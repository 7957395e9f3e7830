"""Sessions, which apply each command exactly once. Create one with `Group.session`."""

from __future__ import annotations

import functools
from collections.abc import Iterable
from concurrent.futures import Future

from . import _native
from ._edge.calls import Bytes, Call, propose_call
from ._edge.requester import Requester
from ._process import ProcessLocal
from .types import Applied, Completion

__all__ = ["AsyncSession", "Session"]


class _Proposer(ProcessLocal):
    """A native session, and the requester that delivers its completions."""

    def __init__(self, native: _native.Session, requester: Requester) -> None:
        self._native = native
        self._requester = requester

    def _call(self, name: str, proposals: Iterable[Bytes], min_version: int) -> Call[Applied]:
        return propose_call(self._native, name, proposals, min_version)


class Session(_Proposer):
    """Applies each command exactly once, even if the leader fails or this server is temporarily disconnected.

        session = node.session()
        print(session.propose(b"5", timeout=10).result)

    The session numbers its commands and retries each one until its outcome is known. Commands within a session are
    applied in order. A session is thread-safe, and is closed when it is garbage collected.

    A command's outcome is unknown only in these cases:

    - The timeout expires.
    - The server is closed, or the group stops on this server (on request or after a failure) or is deleted.
    - The group expires the session. This happens if this server cannot reach the group for
      `GroupSettings.session_expiry` seconds, if `max_sessions` newer sessions evict it, or if the group is recovered.
    - An attempt has an unknown outcome and its retry is rejected: this server has been removed from the group, the
      command exceeds the new leader's `max_entry_bytes`, or `forwarding` is off and this server is no longer the
      leader. Only a `Client` can retry commands on another server.
    """

    @functools.cached_property
    def aio(self) -> AsyncSession:
        """The asyncio interface to this session."""
        return AsyncSession(self._native, self._requester)

    def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Propose a command and block until it is applied. The session stops retrying when the timeout expires."""
        return self._requester.wait(self._call("propose", [data], min_version), timeout)

    def propose_submit(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Future[Applied]:
        """Like `propose`, but return a future immediately."""
        return self._requester.submit(self._call("propose", [data], min_version), timeout)

    def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Propose a batch of commands and block until all have completed. See `Group.propose_many`."""
        return self._requester.wait_all(self._call("propose_many", proposals, min_version), timeout)

    def propose_many_submit(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Future[Applied]]:
        """Like `propose_many`, but immediately return a future for each command."""
        return self._requester.submit_all(self._call("propose_many", proposals, min_version), timeout)


class AsyncSession(_Proposer):
    """The asyncio interface to a `Session`, available as `Session.aio`.

    Canceling a task only stops the wait. The session continues to retry the command, unless that was still waiting for
    room in the submission queue.
    """

    async def propose(self, data: Bytes, timeout: float | None = None, *, min_version: int = 0) -> Applied:
        """Async version of `Session.propose`."""
        requester = self._requester
        if min_version:
            return await requester.wait_async(self._call("propose", [data], min_version), timeout)
        completion = await requester.bridge.requests.propose(self._native, data, timeout)
        return completion if type(completion) is Applied else requester.applied(completion)

    async def propose_many(
        self, proposals: Iterable[Bytes], timeout: float | None = None, *, min_version: int = 0
    ) -> list[Completion]:
        """Async version of `Session.propose_many`."""
        return await self._requester.wait_all_async(self._call("propose_many", proposals, min_version), timeout)
