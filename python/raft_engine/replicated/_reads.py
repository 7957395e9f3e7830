"""Reads outside commands and queries. Each gets a copy of the state, by default after a read barrier."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from .._edge.deadline import Deadline
from ..errors import SchemaError
from ..types import LINEARIZABLE, STALE, Freshness
from ._exceptions import MISFIT, PENDING
from ._machine import NOT_RECORDED, Machine
from ._scope import Scope

if TYPE_CHECKING:
    from ._member import MemberNode
    from ._release import Release

_READ_SECONDS = 5.0
# A failover takes up to two election timeouts, and a split vote as long again.
_READ_ELECTION_TIMEOUTS = 5
_POLL_SECONDS = 0.005


class Reads:
    """Creates the scopes of one object's reads.

    Attributes:
        node: The server, or None for an in-memory object, whose state is always up to date.
        consistency: The default level.
    """

    def __init__(self, machine: Machine, release: Release) -> None:
        self.node: MemberNode | None = None
        self.consistency = LINEARIZABLE
        self._machine = machine
        self._release = release
        self._timeout = _READ_SECONDS

    def attach(self, node: MemberNode, consistency: Freshness, election_timeout_ms: float) -> None:
        """Read through this server from now on."""
        self.node, self.consistency = node, consistency
        self._timeout = max(_READ_SECONDS, _READ_ELECTION_TIMEOUTS * election_timeout_ms / 1000)

    def unchecked(self) -> Scope:
        """Return this server's state, even if the release cannot read its fields."""
        view = self._machine.store.view()
        return Scope(view, self._release.fit(view))

    def local(self) -> Scope:
        """Return this server's state."""
        scope = self.unchecked()
        if scope.fit.refusal is not None:
            raise SchemaError(scope.fit.refusal, MISFIT)
        return scope

    def scope(self, consistency: Freshness | None = None, timeout: float | None = None) -> Scope:
        """Block until the state has the given consistency, and return it."""
        level = consistency or self.consistency
        if self.node is None or level is STALE:
            return self.local()

        deadline = Deadline(self._timeout if timeout is None else timeout)
        self.node.read_barrier(level, deadline.left())
        while (scope := self._once_recorded(self.node, deadline)) is None:
            time.sleep(_POLL_SECONDS)
        return scope

    async def scope_async(self, consistency: Freshness | None, timeout: float | None) -> Scope:
        """Async version of `scope`."""
        level = consistency or self.consistency
        if self.node is None or level is STALE:
            return self.local()

        deadline = Deadline(self._timeout if timeout is None else timeout)
        await self.node.aio.read_barrier(level, deadline.left())
        while (scope := self._once_recorded(self.node, deadline)) is None:
            await asyncio.sleep(_POLL_SECONDS)
        return scope

    def _once_recorded(self, node: MemberNode, deadline: Deadline) -> Scope | None:
        """Return the state, or None if the group is about to record this release or to run its migration."""
        scope = self.local()
        if not self._machine.awaits_values(scope.fit):
            return None if node.keeper.expects_upgrade(scope.fit) and not deadline.is_over() else scope
        if deadline.is_over():
            raise SchemaError(NOT_RECORDED, PENDING)
        return None
