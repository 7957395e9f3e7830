"""`Lock` and `Election`, which provide mutual exclusion that tolerates the failure of a holder.

A lock has a time to live (TTL), and its holder renews it. It expires under the same rule as a coordination lease: the
TTL must have elapsed both in log time, which can jump, *and* on the leader's own clock, measured from when that server
applied the last renewal.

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
from collections.abc import Callable
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from .._edge.deadline import Deadline
from .._edge.requests import running_loop
from ..errors import (
    AbortedError,
    BootstrappingError,
    LockLostError,
    LockTimeoutError,
    NotLeaderError,
    RaftError,
    Rejected,
    RequestTimeoutError,
)
from . import _agenda
from ._agenda import LOG_TIME, MAX_TIME, nanoseconds
from ._field import Field, Home
from ._keys import ONLY_KEY
from ._values import encode

if TYPE_CHECKING:
    from .._native import View
    from ._command import BoundCommand
    from ._query import BoundQuery

RENEWALS = 3
"""The number of times a holder renews its lock per TTL."""

# The timeout of a renewal, in TTLs. An overloaded group admits a command that it expects to finish within half of its
# timeout, so this covers every renewal that could arrive before the lock expires.
_RENEWAL_TTLS = 2 * (1 - 1 / RENEWALS)

TICKS = ".ticks"
"""The table of the log time at which each held lock is next checked."""

MIN_TICK_INTERVAL = 5_000_000
"""The minimum interval between a lock's ticks, in nanoseconds."""

_RETRY_SECONDS = 1.0
"""Waiters are normally woken by the expiry. As a fallback, they retry this many seconds after it was due."""


def _require_ttl(seconds: float) -> None:
    """Reject an invalid TTL, because a client can send any number."""
    if not 0 < seconds < math.inf:
        raise Rejected(f"ttl must be positive and finite, not {seconds}")


class Holding(msgspec.Struct, frozen=True, array_like=True):
    """The current holder of a lock. Times are log times, in nanoseconds.

    Attributes:
        renewed: The revision of the last renewal.
        ttl: How long the lock is held after that renewal.
        until: When the TTL elapses.
    """

    token: int
    owner: int
    name: str
    renewed: int
    ttl: int
    until: int


_decode = msgspec.msgpack.Decoder(Holding).decode


def read(view: View, name: str) -> Holding | None:
    """Return the holder of a lock."""
    return _holding(view.get(name, ONLY_KEY))


def _holding(stored: bytes | None) -> Holding | None:
    return None if stored is None else _decode(stored)


def write(view: View, name: str, holding: Holding | None, due: int | None = None) -> None:
    """Replace the holder of a lock. `due` is the time of its next tick."""
    if holding is None:
        view.remove(name, ONLY_KEY)
    else:
        view.put(name, ONLY_KEY, encode(holding))
    _schedule(view, name, due)


def tick_at(view: View, name: str) -> int | None:
    """Return the time of a lock's next tick."""
    stored = view.get(TICKS, name.encode())
    return None if stored is None else int.from_bytes(stored)


def _schedule(view: View, name: str, due: int | None) -> None:
    if (previous := tick_at(view, name)) is not None:
        _agenda.remove(view, LOG_TIME, previous, name)
    if due is None:
        view.remove(TICKS, name.encode())
    else:
        view.put(TICKS, name.encode(), due.to_bytes(8))
        _agenda.add(view, LOG_TIME, due, name)


def tick(view: View, name: str, log_time: int) -> None:
    """Expire a lock whose TTL has elapsed in log time, or check again once it has also elapsed on this server."""
    try:
        holding = read(view, name)
    except msgspec.DecodeError:
        holding = None  # A migration has replaced the lock with another field.

    if holding is None:
        _schedule(view, name, None)
    elif (left := holding.ttl - view.age(name)) > 0:
        _schedule(view, name, min(log_time + max(left, MIN_TICK_INTERVAL), MAX_TIME))
    else:
        write(view, name, None)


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

    _commands = ("take", "renew", "release")
    _queries = ("vacant",)

    def __init__(self, home: Home, name: str) -> None:
        super().__init__(home, name)
        # `Core` sets these attributes, which propose the commands below.
        self.take: BoundCommand[..., Attempt]
        self.renew: BoundCommand[..., bool]
        self.release: BoundCommand[..., bool]
        self.vacant: BoundQuery[..., None]

    def _holding(self) -> Holding | None:
        return read(self._reading().view, self.name)

    def _holder(self) -> str | None:
        current = self._holding()
        return None if current is None else current.name

    def _hold(self, token: int, owner: int, name: str, seconds: float) -> int:
        """Renew the lock under `token`, or acquire it if `token` is 0. Return the fencing token."""
        view, (revision, log_time, _), ttl = self._writing(), self._stamp(), nanoseconds(seconds)
        token, until = token or revision, log_time + ttl
        write(view, self.name, Holding(token, owner, name, revision, ttl, until), until)
        return token

    def _stamp(self) -> tuple[int, int, int]:
        scope = self._reading()
        return scope.stamp or scope.view.stamp

    def check(self, token: int) -> None:
        """Reject the running command unless `token` is the current holder's fencing token.

        Call `self.nightly.check(token)` in a command to restrict that command to the lock holder.
        """
        current = self._holding()
        if current is None or current.token != token:
            raise Rejected(f"{self.name} is no longer held with token {token}")

    # ---- Commands ----

    def apply_take(self, owner: int, seconds: float, name: str) -> Attempt:
        """Acquire the lock unless another owner holds it."""
        _require_ttl(seconds)
        current = self._holding()
        if current is not None and current.owner != owner:
            return Attempt(0, max(current.until - self._stamp()[1], 0) / 1e9)
        return Attempt(self._hold(0 if current is None else current.token, owner, name, seconds), seconds)

    def apply_renew(self, owner: int, seconds: float) -> bool:
        """Renew the lock. Return whether `owner` still holds it."""
        _require_ttl(seconds)
        current = self._holding()
        if current is None or current.owner != owner:
            return False
        self._hold(current.token, owner, current.name, seconds)
        return True

    def apply_release(self, owner: int) -> bool:
        """Release the lock. Return whether `owner` still held it."""
        current = self._holding()
        if current is None or current.owner != owner:
            return False
        write(self._writing(), self.name, None)
        return True

    def answer_vacant(self) -> None:
        """Wait until there is no holder."""
        if self._holding() is not None:
            self.wait_for_change()

    # ---- Watches ----

    def _is_change(self, old: bytes | None, new: bytes | None) -> bool:
        try:
            return _names(_holding(old)) != _names(_holding(new))
        except msgspec.DecodeError:  # Until a migration, the field was something else.
            return False

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> str | None:
        return self._local(self._holder)


def _names(holding: Holding | None) -> tuple[int, str] | None:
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
        return f"Lock(holder={self._local(self._holder)!r})"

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
        return f"Election(leader={self._local(self._holder)!r})"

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
                attempt = self._lease.take(self._owner, self._ttl, self._name, timeout=self._attempt_timeout(deadline))
                if attempt.token:
                    break

                with contextlib.suppress(AbortedError, BootstrappingError, NotLeaderError, RequestTimeoutError):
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
                attempt = await self._lease.take.aio(
                    self._owner, self._ttl, self._name, timeout=self._attempt_timeout(deadline)
                )
                if attempt.token:
                    break

                with contextlib.suppress(AbortedError, BootstrappingError, NotLeaderError, RequestTimeoutError):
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
