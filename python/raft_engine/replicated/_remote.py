"""What stands behind an object of `connect`: it has no state, and sends its commands and queries to the members."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterable, Mapping
from typing import Any, Optional

from .._edge.deadline import Deadline
from ..client import Client
from ..errors import DeadlineExceededError, InvalidRequestError, RaftError, Rejected, RequestError, RequestTimeoutError
from ._command import Version
from ._machine import OTHER_VERSION, Core

# A client that knows a newer version of a command asks after so many seconds whether the group uses it now.
_ASK_AGAIN = 10.0


class _NoState:
    """Takes the place of the lock of the state."""

    def __enter__(self) -> None:
        raise RaftError("a client has no copy of the state: read it in a method with @query")

    def __exit__(self, *error: object) -> None: ...


class RemoteCore(Core):
    """The member checks and tries each command. So this only chooses its version."""

    def attach(self, client: Client) -> None:
        """Use this client from now on."""
        self.client = client
        self._usable: Mapping[str, Iterable[int]] = {}
        self._asked_at = 0.0
        self.refuse_state(_NoState())

    def submit(self, name: str, *args: Any) -> None:
        assert self.client is not None, "it is attached"
        self.client.propose_submit(self.commands[name, 1].encode(args, {}))

    def _best(self, name: str, args: Any, kwargs: Any, is_fresh: bool) -> Optional[tuple[Version, bytes]]:
        """Return the highest version that the group takes and that fits the arguments. None: ask the group again."""
        latest = self.commands[name, max(self.known[name])]
        is_fresh = is_fresh or time.monotonic() < self._asked_at + _ASK_AGAIN
        usable = sorted(set(self.known[name]).intersection(self._usable.get(name, ())), reverse=True)
        if latest.number in usable:
            return latest, latest.encode(args, kwargs)
        for number in usable if is_fresh else ():
            try:
                return self.commands[name, number], self.commands[name, number].encode(args, kwargs)
            except TypeError:
                continue
        latest.encode(args, kwargs)  # If they fit none, the caller gets this error.
        return None

    def _learn(self, usable: Mapping[str, Iterable[int]], name: str, args: Any, kwargs: Any) -> tuple[Version, bytes]:
        self._usable, self._asked_at = usable, time.monotonic()
        if (chosen := self._best(name, args, kwargs, is_fresh=True)) is None:
            raise InvalidRequestError(
                f"this program has version {max(self.known[name])} of the command {name}, and the members take "
                f"{sorted(usable.get(name, ())) or 'none'}: upgrade the older side"
            )
        return chosen

    def _ask_usable(self, deadline: Deadline) -> Any:
        """Only a group that has just begun needs a wait. Without a member, that would end a second after the deadline."""
        with contextlib.suppress(DeadlineExceededError):
            return self.ask(".usable", (), {}, False, deadline.left())
        return self.ask(".usable", (), {}, not deadline.is_over(), deadline.left())

    async def _ask_usable_async(self, deadline: Deadline) -> Any:
        with contextlib.suppress(DeadlineExceededError):
            return await self.ask_async(".usable", (), {}, False, deadline.left())
        return await self.ask_async(".usable", (), {}, not deadline.is_over(), deadline.left())

    def _is_outdated(self, rejected: Rejected, deadline: Deadline) -> bool:
        """Return whether the check has refused the version. The command is not in the log then."""
        if rejected.rejection_code != OTHER_VERSION or rejected.is_applied or deadline.is_over():
            return False
        self._usable = {}
        return True

    def call(self, name: str, args: Any, kwargs: Any, timeout: Optional[float]) -> Any:
        assert self.client is not None, "it is attached"
        deadline = Deadline(timeout)
        while True:
            if (chosen := self._best(name, args, kwargs, is_fresh=False)) is None:
                try:
                    chosen = self._learn(self._ask_usable(deadline), name, args, kwargs)
                except RequestTimeoutError:
                    raise _not_proposed(name) from None
            try:
                return chosen[0].result(self.client.propose(chosen[1], deadline.left()).result)
            except Rejected as rejected:
                if not self._is_outdated(rejected, deadline):
                    raise

    async def call_async(self, name: str, args: Any, kwargs: Any, timeout: Optional[float]) -> Any:
        assert self.client is not None, "it is attached"
        deadline = Deadline(timeout)
        while True:
            chosen = None if self._turns else self._best(name, args, kwargs, is_fresh=False)
            if chosen is None:
                chosen = await self._best_in_turn(name, args, kwargs, deadline)
            try:
                return chosen[0].result((await self.client.aio.propose(chosen[1], deadline.left())).result)
            except Rejected as rejected:
                if not self._is_outdated(rejected, deadline):
                    raise

    async def _best_in_turn(self, name: str, args: Any, kwargs: Any, deadline: Deadline) -> tuple[Version, bytes]:
        """Later tasks of the event loop wait behind this one, to keep their order."""
        turn = self._turns.setdefault(asyncio.get_running_loop(), asyncio.Lock())
        with deadline.ends_awaits(lambda: _not_proposed(name)):
            await turn.acquire()
        try:
            if (chosen := self._best(name, args, kwargs, is_fresh=False)) is not None:
                return chosen
            return self._learn(await self._ask_usable_async(deadline), name, args, kwargs)
        except RequestTimeoutError:
            raise _not_proposed(name) from None
        finally:
            turn.release()

    def read_barrier(self, timeout: Optional[float]) -> None:
        """Each query is as new as any state."""

    async def read_barrier_async(self, timeout: Optional[float]) -> None:
        """As `read_barrier`."""


def _not_proposed(name: str) -> RequestError:
    return DeadlineExceededError(f"{name} was not proposed in time: no member has answered")
