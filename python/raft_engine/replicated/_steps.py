"""Lets one coroutine function serve both threads and tasks.

The function awaits only the methods of a `Steps`. Those of `Blocking` never suspend, so `run_blocking` can run it to
its end without an event loop.
"""

from __future__ import annotations

import asyncio
import dataclasses
import time
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, Protocol

from ..types import LINEARIZABLE, Freshness


@dataclasses.dataclass
class Attempt:
    """One call of a waiting command.

    Attributes:
        patience: The minimum timeout of a request, so that one near the deadline rarely has an unknown outcome.
        proposed_at: When it was proposed, on the clock of `Holder`, or None if it has certainly not taken effect.
    """

    patience: float = 1.0
    proposed_at: float | None = None


class Caller(Protocol):
    """What an object offers for calling its group. `Core` implements and describes these methods."""

    def call(self, name: str, args: Any, kwargs: Any, timeout: float | None, attempt: Attempt | None) -> Any: ...
    def ask(self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None) -> Any: ...
    def rank(self) -> int: ...
    def withdraw(self, ticket: int) -> None: ...
    def _propose(self, data: bytes, timeout: float | None) -> bytes: ...
    def _query(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes: ...

    async def call_async(
        self, name: str, args: Any, kwargs: Any, timeout: float | None, attempt: Attempt | None
    ) -> Any: ...
    async def ask_async(self, name: str, args: Any, kwargs: Any, waits: bool, timeout: float | None) -> Any: ...
    def _propose_async(self, data: bytes, timeout: float | None) -> Awaitable[Any]: ...
    async def _query_async(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes: ...


class Steps:
    """The ways in which a task waits for an object's group."""

    def __init__(self, core: Caller) -> None:
        self.core = core

    async def propose(self, data: bytes, timeout: float | None) -> bytes:
        """Propose an encoded call, and return its encoded result."""
        result: bytes = (await self.core._propose_async(data, timeout)).result
        return result

    async def call(self, name: str, *args: Any, timeout: float | None, attempt: Attempt | None = None) -> Any:
        """Run a command."""
        return await self.core.call_async(name, args, {}, timeout, attempt)

    async def ask(self, name: str, *args: Any, timeout: float | None) -> Any:
        """Run a query."""
        return await self.core.ask_async(name, args, {}, False, timeout)

    async def query(self, data: bytes, waits: bool, timeout: float | None) -> bytes:
        """Send an encoded query."""
        return await self.core._query_async(data, waits, LINEARIZABLE, timeout)

    async def sleep(self, seconds: float) -> None:
        """Pause."""
        await asyncio.sleep(seconds)

    async def block[Result](self, function: Callable[..., Result], *args: Any) -> Result:
        """Call a function that blocks."""
        return await asyncio.to_thread(function, *args)


class Blocking(Steps):
    """The same for a thread."""

    async def propose(self, data: bytes, timeout: float | None) -> bytes:
        return self.core._propose(data, timeout)

    async def call(self, name: str, *args: Any, timeout: float | None, attempt: Attempt | None = None) -> Any:
        return self.core.call(name, args, {}, timeout, attempt)

    async def ask(self, name: str, *args: Any, timeout: float | None) -> Any:
        return self.core.ask(name, args, {}, False, timeout)

    async def query(self, data: bytes, waits: bool, timeout: float | None) -> bytes:
        return self.core._query(data, waits, LINEARIZABLE, timeout)

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def block[Result](self, function: Callable[..., Result], *args: Any) -> Result:
        return function(*args)


def run_blocking[Result](coroutine: Coroutine[Any, Any, Result]) -> Result:
    """Run a coroutine whose steps are `Blocking`."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        result: Result = stop.value
        return result
    raise AssertionError("a blocking step never suspends")
