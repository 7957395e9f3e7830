"""The holder's side of leases. `Held` is what the context managers of locks and claims have in common.

The native `Holder` is shared with coordination. It renews the leases on its own thread, and relies on each for only 90%
of its TTL, so a holder learns that it has lost its lease before the group gives the lock or the item to another.
"""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import functools
import math
import os
import threading
import time
import weakref
from collections.abc import Callable
from typing import Any, Protocol

from .._edge.deadline import Deadline
from .._edge.requests import running_loop
from .._native import Holder
from .._process import ProcessLocal
from ..errors import LockLostError, RaftError
from ._endings import Endings
from ._scope import Scopes
from ._steps import Attempt, Blocking, Caller, Steps, run_blocking

# Waits are cut into steps of this length, so that they notice Ctrl-C, `close` and a suspended machine.
_STEP_SECONDS = 0.25
# How long `close` waits for the commands that end leases.
_CLOSING_SECONDS = 2.0
# A process that takes a lock again and again would always beat those that wait for it, so it pauses regularly.
_RUN_SECONDS, _PAUSE_SECONDS = 1.0, 0.1

type _Future = concurrent.futures.Future[Any]


class _MemoryHolder:
    """Stands in for `Holder` in an in-memory object, whose leases cannot be lost."""

    def __init__(self) -> None:
        self._held: dict[int, tuple[float, threading.Event]] = {}

    def granted(self, token: int, ttl: float, asked_at: float) -> None:
        self._held[token] = ttl, threading.Event()

    def renew(self, token: int, timeout: float) -> bool:
        return True

    def remaining(self, token: int) -> float:
        return self._held.get(token, (0.0,))[0]

    def wait_lost(self, token: int, timeout: float) -> bool:
        held = self._held.get(token)
        return held is None or held[1].wait(timeout)

    def forget(self, token: int) -> None:
        if (held := self._held.pop(token, None)) is not None:
            held[1].set()

    def close(self) -> None:
        for token in list(self._held):
            self.forget(token)


class Holdings:
    """The leases that one process holds through one object.

    Attributes:
        claims: What to call when a command has finished a claim, by token.
        retry_at: When to claim from each queue again, after a block has failed.
        unsubmitted: The commands that end leases and are waiting for room in the submission queue.
    """

    def __init__(self, connection: object) -> None:
        """`connection` is a native group or client, or None for an in-memory object."""
        self.holder = _MemoryHolder() if connection is None else Holder(connection)
        self.claims: dict[int, Callable[[], None]] = {}
        self.retry_at: dict[str, float] = {}
        self.unsubmitted = Endings()
        self._endings: set[_Future] = set()
        self._runs: dict[str, tuple[float, float]] = {}  # When each lock was first acquired, and last released.
        self.close = weakref.finalize(self, _close, self.holder, self._endings, os.getpid())
        if connection is not None:
            atexit.register(self.close)  # A child of `multiprocessing` does not run finalizers.

    def pause_before(self, lock: str) -> float:
        """Return how long to leave a lock to other processes before acquiring it."""
        now = time.monotonic()
        began, released = self._runs.get(lock, (now, -math.inf))
        pause = max(released + _PAUSE_SECONDS - now, 0.0)
        if pause and now - began < _RUN_SECONDS:
            return 0.0
        self._runs[lock] = now + pause, released
        return pause

    def released(self, lock: str) -> None:
        """Note that a block has ended."""
        self._runs[lock] = self._runs[lock][0], time.monotonic()

    def finished(self, tokens: list[int]) -> None:
        """Note that a command has finished these claims."""
        for token in tokens:
            if (finish := self.claims.get(token)) is not None:
                finish()

    def end_in_background(self, ending: _Future, token: int) -> None:
        """Keep a lease until the group has answered the command that ends it."""
        holder, endings = self.holder, self._endings
        endings.add(ending)
        ending.add_done_callback(lambda _: holder.forget(token))
        ending.add_done_callback(endings.discard)


def _close(holder: Holder | _MemoryHolder, endings: set[_Future], process: int) -> None:
    if process == os.getpid():
        concurrent.futures.wait(endings.copy(), _CLOSING_SECONDS)
        holder.close()


class Lessee(Caller, Protocol):
    """What an object offers for holding leases. `Core` implements and describes these methods."""

    scopes: Scopes

    def holdings(self) -> Holdings: ...
    def new_lease(self, ttl: float) -> tuple[int, float]: ...
    def submit(self, name: str, *args: Any) -> _Future: ...


class Held(ProcessLocal):
    """A lease for the duration of one `with` or `async with` block.

    A child that is forked inside the block does not hold the lease, and does not end it on exit.

    Attributes:
        token: The fencing token, or 0 until the block has begun.
    """

    def __init__(self, core: Lessee, field: str, ttl: float, timeout: float | None) -> None:
        if not 0 < ttl <= threading.TIMEOUT_MAX:
            raise ValueError(f"ttl must be positive and at most {threading.TIMEOUT_MAX:.0f} seconds, not {ttl}")

        self.token = 0
        self._core = core
        self._field = field
        self._ttl = ttl
        self._timeout = timeout
        self._owner, self._seconds = 0, ttl
        self._process = 0  # The ID of the process that entered the block.
        self._used = threading.Lock()  # Acquired on first use and never released.
        self._guard: _Guard | None = None
        self._holdings: Holdings

    def remaining(self) -> float:
        """Return for how many more seconds this process is certain to be the holder. The check is local."""
        return self._holdings.holder.remaining(self.token) if self.token else 0.0

    def is_held(self) -> bool:
        """Return whether this process is the holder. Once that has ended, it never is again."""
        return self.remaining() > 0

    def wait_lost(self, timeout: float | None = None) -> bool:
        """Block until this process is not the holder. Return False on timeout."""
        deadline = Deadline(timeout)
        while self.token and not self._holdings.holder.wait_lost(self.token, deadline.at_most(_STEP_SECONDS)):
            if deadline.is_over():
                return False
        return True

    async def wait_lost_async(self, timeout: float | None = None) -> bool:
        """Async version of `wait_lost`."""
        deadline = Deadline(timeout)
        while (remaining := self.remaining()) and not deadline.is_over():
            await asyncio.sleep(deadline.at_most(min(remaining, _STEP_SECONDS)))
        return not remaining

    # ---- Implemented by subclasses ----

    async def _acquire(self, steps: Steps, attempt: Attempt) -> None:
        """Run the command that grants the lease, and call `_rely_on`."""
        raise NotImplementedError

    def _abandon(self) -> None:
        """End any lease of this owner without waiting, although the application has not used it."""
        raise NotImplementedError

    async def _end(self, steps: Steps, error: BaseException | None) -> bool:
        """End the lease after the block, and return whether it has lasted."""
        raise NotImplementedError

    def _is_lost(self) -> bool:
        return not self.is_held()

    def _lost_error(self) -> LockLostError:
        raise NotImplementedError

    # ---- The block ----

    async def _begin(self, steps: Steps, patience: float) -> None:
        if not self._used.acquire(blocking=False):
            raise RuntimeError(f"cannot reuse this context manager for {self._field}: create one for each block")
        self._core.scopes.refuse_wait(self._field)
        self._process, self._holdings, attempt = os.getpid(), self._core.holdings(), Attempt(patience)
        self._owner, self._seconds = self._core.new_lease(self._ttl)  # Forked children must not share an owner.

        try:
            await self._acquire(steps, attempt)
        except BaseException:
            if attempt.proposed_at is not None:
                self._abandon()
            raise

    async def _rely_on(self, steps: Steps, token: int, attempt: Attempt) -> None:
        holder, asked_at = self._holdings.holder, attempt.proposed_at
        assert asked_at is not None, "the command has taken effect"
        if (now := Holder.now()) - asked_at > min(self._ttl, Holder.MAX_RELIED_SECONDS) / 3:
            # The command was held up by a backlog, which a renewal overtakes.
            if not await steps.block(holder.renew, token, max(self._ttl, attempt.patience)):
                raise LockLostError(
                    f"the lease for {self._field} could not be renewed after a slow grant: choose a longer ttl"
                )
            asked_at = now
        holder.granted(token, self._ttl, asked_at)
        self.token = token

    def _end_in_background(self, verb: str, *args: Any) -> None:
        try:
            submit = functools.partial(self._core.submit, f"{self._field}.{verb}", self._owner, *args)
            ending = self._holdings.unsubmitted.submit(submit)
        except RaftError:  # The lease expires instead.
            return self._holdings.holder.forget(self.token)
        self._holdings.end_in_background(ending, self.token)

    async def _end_now(self, steps: Steps, verb: str, *args: Any) -> bool | None:
        """Run the command that ends the lease, and return whether it has lasted, or None if that is unknown."""
        has_lasted: bool | None = None
        try:
            with contextlib.suppress(RaftError):
                has_lasted = await steps.call(f"{self._field}.{verb}", self._owner, *args, timeout=self._ttl)
                self._holdings.holder.forget(self.token)
        finally:
            if has_lasted is None:
                self._end_in_background(verb, *args)
        return has_lasted

    def _begin_guard(self) -> None:
        self._guard = _Guard(self)

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._process == os.getpid() and not run_blocking(self._end(Blocking(self._core), error)) and error is None:
            raise self._lost_error()

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._process != os.getpid():
            return
        was_interrupted = self._guard is not None and self._guard.end(error)
        has_lasted = await self._end(Steps(self._core), error)
        if was_interrupted or (not has_lasted and error is None):
            raise self._lost_error() from error


class _Guard:
    """Cancels the current task when a lease is lost."""

    def __init__(self, held: Held) -> None:
        self._held = held
        self._loop, self._task = running_loop(), asyncio.current_task()
        self._cancelling = self._task.cancelling() if self._task else 0
        self._has_canceled = False
        self._timer = self._check_later()

    def _check_later(self) -> asyncio.TimerHandle:
        return self._loop.call_later(min(self._held.remaining(), _STEP_SECONDS), self._check)

    def _check(self) -> None:
        if self._held.is_held():
            self._timer = self._check_later()
        elif self._held._is_lost() and self._task is not None:
            self._has_canceled = self._task.cancel()

    def end(self, error: BaseException | None) -> bool:
        """Stop watching. Return whether `error` is only this guard's cancellation."""
        self._timer.cancel()
        if self._task is None or not self._has_canceled:
            return False
        return self._task.uncancel() <= self._cancelling and isinstance(error, asyncio.CancelledError)
