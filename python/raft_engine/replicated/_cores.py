"""The three kinds of replicated objects: members, clients and in-memory objects."""

from __future__ import annotations

import asyncio
import contextlib
import contextvars
import threading
from collections.abc import Awaitable
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any

from ..errors import AbortedError, ClosedError, RaftError, Rejected
from ..evaluation import Evaluated
from ..machine import Command, Request, Wait
from ..types import STALE, Applied, Freshness, GroupTime
from ._agenda import MAX_TIME, local_time, nanoseconds
from ._core import Core
from ._exceptions import keeps_its_class, plain_rejection
from ._member import MemberNode
from ._timers import Ticker, time_until
from ._turns import ROUND_SECONDS, withdrawal
from ._watch import Watch, any_write

if TYPE_CHECKING:
    from ..client import Client
    from ..config import Config

_MIN_STEP_NANOSECONDS = 1_000_000


class MemberCore(Core):
    """An object with a server of its own."""

    node: MemberNode

    def connect(self, config: Config, consistency: Freshness) -> None:
        """Open the server, and wait for it to recover the state."""
        self.node = node = MemberNode(self.machine, self.release, config)
        try:
            self._of_members.add(self)
            self._session = node.session()
            self._propose_async = self._session.aio.propose  # type: ignore[method-assign]
            self.reads.attach(node, consistency, float(str(config.settings.get("election_timeout_ms", 0))))
            self.machine.time, self.machine.submit = self._time, self._session.propose_submit
            node._requester.bridge.at_end = self._end
            node.recover()
        except BaseException:
            node.close()
            raise

    def _end(self) -> None:
        self.watches.end()
        self.node.keeper.wake()

    def _time(self) -> GroupTime | None:
        now = self.node._native.time()
        return None if now is None else GroupTime(*now)

    def _connection(self) -> object:
        return self.node._native

    def rank(self) -> int:
        bridge, own = self.node._requester.bridge, self.node.keeper.id
        return 0 if bridge.leader == own else 1 + sum(bridge.leader != member.id < own for member in bridge.members)

    def close(self) -> None:
        self.close_holdings()
        self.node.close()

    async def close_async(self) -> None:
        try:
            if self._holdings:
                await asyncio.to_thread(self.close_holdings)
        finally:
            await self.node.aio.close()

    def _propose(self, data: bytes, timeout: float | None) -> bytes:
        return self._session.propose(data, timeout).result

    def _submit(self, data: bytes) -> Future[Any]:
        return self._session.propose_submit(data)

    def read_barrier(self, timeout: float | None) -> None:
        self.node.read_barrier(timeout=timeout)

    async def read_barrier_async(self, timeout: float | None) -> None:
        await self.node.aio.read_barrier(timeout=timeout)


class ClientCore(Core):
    """An object without a copy of the state, which sends every call to the members."""

    client: Client

    def attach(self, client: Client) -> None:
        """Use this client from now on."""
        self.client = client
        self.refuse_state(lambda: RaftError("a client has no copy of the state: read it through a @query method"))

    def _connection(self) -> object:
        return self.client._connection.native

    def withdraw(self, ticket: int) -> None:
        with contextlib.suppress(RaftError):
            self.client.query_submit(withdrawal(ticket, 0), STALE, ROUND_SECONDS)

    def close(self) -> None:
        self.close_holdings()
        self.client.close()

    def _propose(self, data: bytes, timeout: float | None) -> bytes:
        return self.client.propose(data, timeout).result

    def _propose_async(self, data: bytes, timeout: float | None) -> Awaitable[Applied]:
        return self.client.aio.propose(data, timeout)

    def _submit(self, data: bytes) -> Future[Any]:
        return self.client.propose_submit(data)


class MemoryCore(Core):
    """An object without a group. The calling thread runs each command, and applies its effect."""

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.known_version = self.release.version
        self._lock = threading.RLock()
        self._advanced = 0  # How far this object's clock is ahead, in nanoseconds.
        self._ticker = Ticker(self._tick, self._now)
        self.machine.time, self.scopes.has_own_clock = self._now, False

    def _now(self) -> GroupTime:
        return GroupTime(*(time + self._advanced for time in local_time()))

    def new_lease(self, ttl: float) -> tuple[int, float]:
        """Ask for a lease that never expires, because its holder cannot die without the object."""
        return super().new_lease(MAX_TIME / 1e9)

    def advance(self, seconds: float) -> None:
        """Move the clock forward, and stop at each deadline on the way."""
        with self._lock:
            end = self._advanced + nanoseconds(seconds)
            while (deadline := self.machine.deadline()) is not None:
                # Each step takes some time, so that a timer that sets itself again cannot stop the clock.
                step = max(time_until(deadline, self._now()), _MIN_STEP_NANOSECONDS)
                if self._advanced >= end or self._advanced + step > end + _MIN_STEP_NANOSECONDS:
                    break
                self._advanced = min(self._advanced + step, end)
                self._apply(tick := self._next(b"", is_tick=True), self.machine.tick(tick))

            self._advanced = end
            self._ticker.set(None)
            self._set_ticker()
        self.machine.failures.flush()

    def close(self) -> None:
        self.close_holdings()
        with self._lock:
            self.watches.end()
            self._ticker.set(None)

    def _next(self, data: bytes, is_tick: bool = False) -> Command:
        revision, (log_time, wall_time) = self.machine.store.view().stamp[0] + 1, self._now()
        return Command(revision, 0, log_time, data, wall_time, is_tick=is_tick, version=self.release.version)

    def _apply(self, command: Command, effects: list[bytes]) -> None:
        for revision, effect in enumerate(effects, command.revision):
            self.machine.changed(
                self.machine.store.apply(effect, (revision, command.log_time, command.wall_time), False)
            )

    def _set_ticker(self) -> None:
        self._ticker.set(None if self.watches.has_ended else self.machine.deadline())

    def _tick(self) -> None:
        with self._lock:
            if not self.watches.has_ended:
                self._apply(tick := self._next(b"", is_tick=True), self.machine.tick(tick))
                self._set_ticker()
        self.machine.failures.flush()

    def _propose(self, data: bytes, timeout: float | None) -> bytes:
        with self._lock:
            command = self._next(data)
            # In a context of its own, the command's scope ends even if Ctrl-C interrupts the cleanup.
            [outcome] = contextvars.copy_context().run(self.machine.run, [command], lambda _, error: error)
            if isinstance(outcome, Evaluated):
                self._apply(command, [outcome.effect])
                self._set_ticker()
                return outcome.result

        # Raise the same exceptions as a server would.
        if isinstance(outcome, Rejected) and not keeps_its_class(outcome):
            raise plain_rejection(outcome)
        raise self.machine.exceptions.decode(self.machine.exceptions.encode(outcome)) from outcome

    async def _propose_async(self, data: bytes, timeout: float | None) -> Evaluated:
        return Evaluated(result=self._propose(data, timeout))

    def _submit(self, data: bytes) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_result(self._propose(data, None))
        return future

    def _query(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes:
        answer = self._answer_or_watch(data, waits)
        if isinstance(answer, bytes):
            return answer
        answer.wait(timeout if waits else 0)
        raise self._no_answer()

    async def _query_async(self, data: bytes, waits: bool, level: Freshness, timeout: float | None) -> bytes:
        answer = self._answer_or_watch(data, waits)
        if isinstance(answer, bytes):
            return answer
        await answer._wait_async(timeout if waits else 0)
        raise self._no_answer()

    def _answer_or_watch(self, data: bytes, waits: bool) -> bytes | Watch[None]:
        """Run a query. If it has to wait, return a watch of the field that it is waiting for."""
        with self._lock:
            request = Request(data)
            request.may_wait, request.revision = waits, self.machine.store.view().stamp[0]
            answer = contextvars.copy_context().run(self.machine.query, request)
            return (
                any_write(self.watches, answer.prefix.partition(b"\0")[0].decode())
                if isinstance(answer, Wait)
                else answer
            )

    def _no_answer(self) -> Exception:
        return (
            ClosedError("the server is closed")
            if self.watches.has_ended
            else AbortedError("the query has no answer yet")
        )
