"""`Lock` and `Election`, which provide mutual exclusion that tolerates the failure of a holder.

A lock has a time to live (TTL), and its holder renews it. It expires under the same rule as a coordination lease: the
TTL must have elapsed both in log time *and* on a server's local clock, measured from when that server applied the last
renewal. Because log time can jump, a tick alone never expires a lock. It only prompts the servers to check their
clocks, after which one of them proposes the expiry.

A holder that is paused for longer than the TTL does not immediately know that it has lost the lock. Each acquisition
therefore has a *fencing token* that is higher than all earlier tokens. The protected resource must reject any token
lower than the highest it has seen, for example with `Lock.check` in a command or a conditional write in a database.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import queue
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from .._edge.deadline import Deadline
from .._edge.requests import running_loop
from ..errors import AbortedError, LockLostError, LockTimeoutError, RaftError, Rejected
from ._field import Alarm, Field, Transactions
from ._timers import nanoseconds

if TYPE_CHECKING:
    from ._command import BoundCommand
    from ._query import BoundQuery

RENEWALS = 3
"""The number of times a holder renews its lock per TTL."""

# The timeout of a renewal, in TTLs. An overloaded group admits a command that it expects to finish within half of its
# timeout, so this covers every renewal that could arrive before the lock expires.
_RENEWAL_TTLS = 2 * (1 - 1 / RENEWALS)

_MIN_TICK_INTERVAL = 5_000_000
"""The minimum interval between a lock's ticks, in nanoseconds."""

_RETRY_SECONDS = 1.0
"""Waiters are normally woken by the expiry. As a fallback, they retry this many seconds after it was due."""


def _require_ttl(seconds: float) -> None:
    """Reject an invalid TTL, because a client can send any number."""
    if not 0 < seconds < math.inf:
        raise Rejected(f"ttl must be positive and finite, not {seconds}")


class _Holding(msgspec.Struct, frozen=True, array_like=True):
    """The current holder of a lock. Times are log times, in nanoseconds.

    Attributes:
        renewed: The revision of the last renewal.
        ttl: How long the lock is held after that renewal.
        until: When the TTL elapses.
        tick_at: When the servers next check their clocks.
    """

    token: int
    owner: int
    name: str
    renewed: int
    ttl: int
    until: int
    tick_at: int


class Attempt(NamedTuple):
    """The result of an attempt to acquire a lock.

    Attributes:
        token: The fencing token, or 0 if another holder has the lock.
        left: Seconds until the other holder's lock expires, unless it is renewed.
    """

    token: int
    left: float


class _Lease(Field[str | None]):
    """The state and commands shared by `Lock` and `Election`."""

    _commands = ("take", "renew", "release", "expire")
    _queries = ("vacant",)

    def __init__(self, transactions: Transactions, name: str) -> None:
        super().__init__(transactions, name, _Holding)
        self._holding: _Holding | None = None
        self._before: _Holding | None = None
        self._is_changed = False
        self._counted_from = 0  # The `time.monotonic_ns` at which this server applied the last renewal.
        # `Core` sets these attributes, which propose the commands below.
        self.take: BoundCommand[..., Attempt]
        self.renew: BoundCommand[..., bool]
        self.release: BoundCommand[..., bool]
        self.expire: BoundCommand[..., None]
        self.vacant: BoundQuery[..., None] | None = None  # Set only for clients, which cannot watch the field.

    def _current(self) -> _Holding | None:
        with self._lock:
            return self._holding

    def _holder(self) -> str | None:
        current = self._current()
        return None if current is None else current.name

    def _hold(self, token: int, owner: int, name: str, seconds: float) -> int:
        """Renew the lock under `token`, or acquire it if `token` is 0. Return the fencing token."""
        running, ttl = self._change(), nanoseconds(seconds)
        token, until = token or running.revision, running.time.log_time + ttl
        self._write(_Holding(token, owner, name, running.revision, ttl, until, until))
        return token

    def _write(self, holding: _Holding | None) -> None:
        with self._lock:
            self._change()
            if not self._is_changed:
                self._before, self._is_changed = self._holding, True
            self._holding = holding

    def check(self, token: int) -> None:
        """Reject the running command unless `token` is the current holder's fencing token.

        Call `self.nightly.check(token)` in a command to restrict that command to the lock holder.
        """
        current = self._current()
        if current is None or current.token != token:
            raise Rejected(f"{self.name} is no longer held with token {token}")

    # ---- Commands ----

    def apply_take(self, owner: int, seconds: float, name: str) -> Attempt:
        """Acquire the lock unless another owner holds it."""
        _require_ttl(seconds)
        current = self._current()
        if current is not None and current.owner != owner:
            return Attempt(0, max(current.until - self._transactions.now().log_time, 0) / 1e9)
        return Attempt(self._hold(0 if current is None else current.token, owner, name, seconds), seconds)

    def apply_renew(self, owner: int, seconds: float) -> bool:
        """Renew the lock. Return whether `owner` still holds it."""
        _require_ttl(seconds)
        current = self._current()
        if current is None or current.owner != owner:
            return False
        self._hold(current.token, owner, current.name, seconds)
        return True

    def apply_release(self, owner: int) -> bool:
        """Release the lock. Return whether `owner` still held it."""
        current = self._current()
        if current is None or current.owner != owner:
            return False
        self._write(None)
        return True

    def apply_expire(self, renewed: int) -> None:
        """Expire the lock after a member has measured a full TTL since revision `renewed`, unless renewed again."""
        if self._transactions.client is not None:
            raise Rejected("only a member can expire a lock")
        current = self._current()
        if current is not None and current.renewed == renewed and current.until <= self._transactions.now().log_time:
            self._write(None)

    def answer_vacant(self) -> None:
        """Wait until there is no holder."""
        if self._current() is not None:
            self.wait_for_change()

    # ---- Time ----

    def _deadline(self) -> int | None:
        return None if self._holding is None else self._holding.tick_at

    def _tick(self) -> None:
        """Schedule another tick while the lock is overdue. The interval doubles, up to a tenth of the TTL."""
        current, now = self._holding, self._transactions.now().log_time
        if current is not None and current.tick_at <= now:
            pause = max(min(now - current.until, current.ttl // 10), _MIN_TICK_INTERVAL)
            self._write(msgspec.structs.replace(current, tick_at=now + pause))

    def _propose_expiry(self) -> None:
        current = self._current()
        if (
            current is not None
            and current.until < current.tick_at
            and self._counted_from + current.ttl <= time.monotonic_ns()
        ):
            self.expire._submit(current.renewed)

    # ---- The state ----

    def _writes(self) -> Iterable[tuple[Any, ...]]:
        return [(self.name, "hold", self._holding and msgspec.structs.astuple(self._holding))]

    def _commit(self) -> None:
        self._is_changed = False
        if self._holding is not None and self._holding.tick_at == self._holding.until:
            self._counted_from = time.monotonic_ns()
        if _names(self._holding) != _names(self._before):
            super()._commit()

    def _undo(self) -> None:
        if self._is_changed:
            self._holding = self._before
            self._is_changed = False

    def _watch_values(self, before: Mapping[Any, Any]) -> Iterable[str | None]:
        return (self._holder(),)

    def _capture(self) -> Iterable[bytes]:
        return self._encode_parts([] if self._holding is None else [self._holding])

    def _restore(self, parts: Iterable[bytes]) -> None:
        self._holding, self._counted_from = next(self._decode_parts(parts), None), time.monotonic_ns()
        self._notify({None: None})


def _names(holding: _Holding | None) -> tuple[int, str] | None:
    return None if holding is None else (holding.token, holding.name)


class Lock(_Lease):
    """A replicated lock that expires if its holder fails.

        class Shop(Replicated):
            nightly: Lock
            billing_runs: Counter

            @command
            def bill(self, token: int) -> None:
                self.nightly.check(token)  # rejects a caller that has lost the lock
                self.billing_runs.add()

        with shop.nightly.hold(ttl=10) as token:
            shop.bill(token)

    `watch` yields the name of each new holder, and None when the lock is released or expires.
    """

    def __repr__(self) -> str:
        return f"Lock(holder={self.holder!r})"

    @property
    def holder(self) -> str | None:
        """The name of the current holder, or None if the lock is free."""
        return self._holder()

    def hold(self, ttl: float = 10.0, *, name: str = "", timeout: float | None = None) -> Hold:
        """Hold the lock for the duration of a `with` or `async with` block, which receives the fencing token.

            async with shop.nightly.hold(ttl=10) as token:
                await shop.bill.aio(token)

        Args:
            ttl: How many seconds the lock stays held if this process dies. The block can run for longer, because the
                lock is renewed in the background.
            name: The name that others see in `holder`.
            timeout: How many seconds to wait for another holder to release the lock. Pass 0 to try only once.

        Raises:
            LockTimeoutError: Another holder still had the lock when the timeout expired.
            RequestError: `timeout` is set, and the group has no majority or has not reached the lock's version. This is
                raised after `ttl` seconds at the earliest.
            LockLostError: Raised at the end of the block if the lock was lost, or may have been lost because this
                process could not reach the group for `ttl` seconds.
        """
        return Hold(self, ttl, name, timeout)


class Election(_Lease):
    """Elects a leader among named processes.

        class Workers(Replicated):
            primary: Election

        with workers.primary.lead("worker-1") as token:
            run_as_primary(token)

    `watch` yields the name of each new leader, and None when there is no leader.
    """

    def __repr__(self) -> str:
        return f"Election(leader={self.leader!r})"

    @property
    def leader(self) -> str | None:
        """The name of the current leader, or None if there is no leader."""
        return self._holder()

    def lead(self, name: str, ttl: float = 10.0, *, timeout: float | None = None) -> Hold:
        """Wait to be elected, then lead for the duration of a `with` or `async with` block. See `Lock.hold`."""
        return Hold(self, ttl, name, timeout)


class Hold:
    """A context manager that acquires a lock on entry, keeps renewing it, and releases it on exit.

    It supports both `with` and `async with`. Entering it a second time raises `RuntimeError`, because both blocks would
    share a token. A child forked inside the block does not hold the lock, and does not release it on exit.
    """

    def __init__(self, lease: _Lease, ttl: float, name: str, timeout: float | None) -> None:
        if not 0 < ttl <= threading.TIMEOUT_MAX:
            raise ValueError(f"ttl must be positive and at most {threading.TIMEOUT_MAX:.0f} seconds, not {ttl}")

        self._lease = lease
        self._ttl = ttl
        self._name = name
        self._timeout = timeout
        self._owner = secrets.randbits(63)
        self._process = 0  # The ID of the process that entered the block.
        self._used = threading.Lock()  # Acquired on first use and never released.
        self._held_until = 0.0  # A `time.monotonic` value, measured from before the last successful request.
        # Unlike an `Event`, a `SimpleQueue` cannot be interrupted in the middle of an operation.
        self._ended: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._stop: Callable[[], object] = lambda: None

    def _begin(self) -> Deadline:
        if not self._used.acquire(blocking=False):
            raise RuntimeError(
                f"cannot reuse this context manager for {self._lease.name}: call `hold` or `lead` for each block"
            )
        self._process = os.getpid()
        return Deadline(self._timeout)

    def _left(self, deadline: Deadline, attempt: Attempt) -> float:
        """Return how long to wait for the other holder, or raise `LockTimeoutError` if the deadline has passed."""
        if deadline.is_over():
            raise LockTimeoutError(
                f"timed out acquiring {self._lease.name}: its current holder has {attempt.left:.1f} s left"
            )
        return deadline.at_most(attempt.left + _RETRY_SECONDS)

    def _attempt_timeout(self, deadline: Deadline) -> float | None:
        """Start an acquisition attempt and return its timeout, which bounds the wait if there is no majority."""
        left, self._held_until = deadline.left(), time.monotonic() + self._ttl
        return None if left is None else max(left, self._ttl)

    def _abandon(self, error: BaseException) -> None:
        """Clean up after an error or a Ctrl-C at any point, which could otherwise leave the lock held."""
        self._ended.put(None)
        if not isinstance(error, LockTimeoutError):
            with contextlib.suppress(RaftError):
                self._lease.release._submit(self._owner)

    def _check(self, was_held: bool, error: BaseException | None) -> None:
        if not was_held and error is None:
            raise LockLostError(
                f"{self._lease.name} was lost during the `with` block: another holder may have acquired it"
            )

    def __enter__(self) -> int:
        deadline = self._begin()
        try:
            while True:
                alarm = Alarm(self._lease)
                attempt = self._lease.take(self._owner, self._ttl, self._name, timeout=self._attempt_timeout(deadline))
                if attempt.token:
                    break

                if self._lease.vacant is None:
                    alarm.wait(self._left(deadline, attempt))
                    continue
                with contextlib.suppress(AbortedError):
                    self._lease.vacant(timeout=self._left(deadline, attempt))

            renewals = threading.Thread(target=self._renew, name="raft-lock", daemon=True)
            renewals.start()
            self._stop = renewals.join
            return attempt.token
        except BaseException as error:
            self._abandon(error)
            raise

    def _renew(self) -> None:
        while True:
            with contextlib.suppress(queue.Empty):
                return self._ended.get(timeout=self._ttl / RENEWALS)
            until = time.monotonic() + self._ttl
            with contextlib.suppress(RaftError):
                if not self._lease.renew(self._owner, self._ttl, timeout=_RENEWAL_TTLS * self._ttl):
                    return
                self._held_until = until

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._process != os.getpid():
            return
        try:
            self._ended.put(None)
            was_held = time.monotonic() < self._held_until
            self._stop()
            with contextlib.suppress(RaftError):  # If the release fails, the lock expires automatically.
                was_held = self._lease.release(self._owner, timeout=self._ttl)
        except BaseException as interruption:
            self._abandon(interruption)
            raise
        self._check(was_held, error)

    async def __aenter__(self) -> int:
        running_loop()
        deadline = self._begin()

        try:
            while True:
                alarm = Alarm(self._lease)
                attempt = await self._lease.take.aio(
                    self._owner, self._ttl, self._name, timeout=self._attempt_timeout(deadline)
                )
                if attempt.token:
                    break

                if self._lease.vacant is None:
                    await alarm.wait_async(self._left(deadline, attempt))
                    continue
                with contextlib.suppress(AbortedError):
                    await self._lease.vacant.aio(timeout=self._left(deadline, attempt))
        except BaseException as error:
            self._abandon(error)
            raise

        self._stop = asyncio.create_task(self._renew_async()).cancel
        return attempt.token

    async def _renew_async(self) -> None:
        while True:
            await asyncio.sleep(self._ttl / RENEWALS)
            until = time.monotonic() + self._ttl
            with contextlib.suppress(RaftError):
                if not await self._lease.renew.aio(self._owner, self._ttl, timeout=_RENEWAL_TTLS * self._ttl):
                    return
                self._held_until = until

    async def __aexit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if self._process != os.getpid():
            return
        was_held = time.monotonic() < self._held_until
        try:
            self._stop()
            with contextlib.suppress(RaftError):  # If the release fails, the lock expires automatically.
                was_held = await self._lease.release.aio(self._owner, timeout=self._ttl)
        except BaseException as interruption:
            self._abandon(interruption)
            raise
        self._check(was_held, error)
