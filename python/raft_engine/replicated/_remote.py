"""Implements the objects returned by `connect`, which have no local state and send every call to the members."""

from __future__ import annotations

import functools
from typing import Any

from .._edge.deadline import Deadline
from ..client import Client
from ..errors import RaftError, VersionTooLowError
from ._core import Core


class _NoState:
    """Replaces the state lock so that direct access to the state raises an exception."""

    def __enter__(self) -> None:
        raise RaftError("a client has no copy of the state: read it through a @query method")

    def __exit__(self, *error: object) -> None: ...


class RemoteCore(Core):
    """The `Core` of a client. It selects each command's version, and a member validates the call."""

    def attach(self, client: Client) -> None:
        """Use this client from now on."""
        self.client = client
        self.forget_version()
        self.refuse_state(_NoState())

    def submit(self, name: str, *args: Any) -> None:
        assert self.client is not None, "`attach` must be called first"
        self.client.propose_submit(self.latest[name].encode(args, {}), min_version=self.latest[name].number)

    def call(self, name: str, args: Any, kwargs: Any, timeout: float | None) -> Any:
        assert self.client is not None, "`attach` must be called first"
        deadline = Deadline(timeout)
        while True:
            version, data = self._ask_and_choose(name, args, kwargs, deadline)
            try:
                applied = self.client.propose(data, deadline.left(), min_version=version.number)
                return self.result(version, applied.result)
            except VersionTooLowError:
                self.forget_version()  # The group was restored from an earlier backup, or this member is behind.

    async def call_async(self, name: str, args: Any, kwargs: Any, timeout: float | None) -> Any:
        assert self.client is not None, "`attach` must be called first"
        deadline = Deadline(timeout)
        while True:
            chosen = None if self._turns else self._choose(name, args, kwargs)
            if chosen is None:
                with deadline.cancel_at_expiry(functools.partial(self._proposal_timeout_error, name)):
                    chosen = await self._choose_in_turn(name, args, kwargs)
            version, data = chosen
            try:
                applied = await self.client.aio.propose(data, deadline.left(), min_version=version.number)
                return self.result(version, applied.result)
            except VersionTooLowError:
                self.forget_version()

    def read_barrier(self, timeout: float | None) -> None:
        """Do nothing, because a client reads only through queries, which are already linearizable."""

    async def read_barrier_async(self, timeout: float | None) -> None:
        """Async version of `read_barrier`."""
