"""`Lock` and `Election`, which provide mutual exclusion that tolerates the failure of a holder.

A lock is held under a lease (`_leases` and `_holding`). A holder can be paused right after it has checked that lease,
so each acquisition also has a *fencing token* that is higher than all earlier tokens. The protected resource must
reject any token lower than the highest it has seen, for example with `Lock.check` in a command or a conditional write
in a database.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec

from .._edge.requests import running_loop
from ..errors import LockLostError, LockTimeoutError, StaleTokenError
from . import _leases
from ._field import Field, Waiting
from ._holding import Held, Lessee
from ._keys import ONLY_KEY
from ._leases import LEASES, RECOVERY, Lease
from ._steps import Attempt, Blocking, Steps, run_blocking
from ._values import encode
from ._waiting import CannotProceedError

if TYPE_CHECKING:
    from .._native import View


class Holding(msgspec.Struct, frozen=True, array_like=True):
    """The holder of a lock."""

    token: int
    name: str


_decode = msgspec.msgpack.Decoder(Holding).decode


def _holding(stored: bytes | None) -> Holding | None:
    return None if stored is None else _decode(stored)


def read(view: View, lock: str) -> tuple[Holding, Lease] | None:
    """Return the holder of a lock, and its lease."""
    if (holding := _holding(view.get(lock, ONLY_KEY))) is None:
        return None
    lease = _leases.get(view, holding.token)
    assert lease is not None, "a lock is freed together with its lease"
    return holding, lease


class Taken(NamedTuple):
    """The result of `take`.

    Attributes:
        token: The fencing token, or 0 if another holder has the lock.
        left: Seconds until the other holder's lock expires, unless it is renewed.
    """

    token: int
    left: float


class Exclusive(Field[str | None]):
    """The state and commands shared by `Lock` and `Election`."""

    _commands = ("acquire", "release", "take", "renew")
    _waiting_commands = ("acquire",)
    _queries = ("vacant", "obstacle")
    _core: Lessee

    def _holder(self) -> str | None:
        current = _holding(self._reading().view.get(self.name, ONLY_KEY))
        return None if current is None else current.name

    def check(self, token: int) -> None:
        """Reject the running command with a `StaleTokenError` unless `token` is the current holder's fencing token.

        Call `self.nightly.check(token)` in a command to restrict that command to the lock holder.
        """
        current = _holding(self._reading().view.get(self.name, ONLY_KEY))
        if current is None or current.token != token:
            raise StaleTokenError(f"{self.name} is no longer held with token {token}")

    # ---- Commands ----

    def apply_acquire(self, owner: int, seconds: float, name: str) -> int:
        """Wait until the lock is free, acquire it and return the fencing token."""
        # Ticks do this too, but they are paused after a recovery.
        _leases.end_expired(self._writing(), self._stamp()[1], self._scopes.has_own_clock)
        if not (token := self.apply_take(owner, seconds, name).token):
            self.answer_vacant()
        return token

    def apply_release(self, owner: int) -> bool:
        """Release the lock. Return whether `owner` still held it."""
        current = read(self._reading().view, self.name)
        if current is None or current[1].owner != owner:
            return False
        _leases.end(self._writing(), current[0].token)
        return True

    def answer_obstacle(self) -> str:
        """Explain why the lock cannot be acquired."""
        if _leases.get(self._reading().view, RECOVERY) is None:
            return "it has another holder"
        return (
            "the group was recovered, and grants no locks for five minutes because their holders may still be running. "
            "If none are, recover it again with `--holders-gone`"
        )

    # The clients of 1.0.0-rc.2 call the following three themselves.

    def apply_take(self, owner: int, seconds: float, name: str) -> Taken:
        """Acquire the lock unless another owner holds it."""
        _leases.require_ttl(seconds)
        view, stamp = self._reading().view, self._stamp()
        holding, lease = read(view, self.name) or (Holding(stamp[0], name), _leases.get(view, RECOVERY))
        if lease is not None and (lease.owner != owner or lease.table != self.name):
            return Taken(0, max(lease.until - stamp[1], 0) / 1e9)

        self._writing().put(self.name, ONLY_KEY, encode(Holding(holding.token, name)))
        _leases.grant(view, stamp, holding.token, self.name, owner, seconds, self._reading().is_import)
        return Taken(holding.token, seconds)

    def apply_renew(self, owner: int, seconds: float) -> bool:
        """Renew the lock. Return whether `owner` still holds it."""
        _leases.require_ttl(seconds)
        current = read(self._reading().view, self.name)
        if current is None or current[1].owner != owner:
            return False
        is_import = self._reading().is_import
        _leases.grant(self._writing(), self._stamp(), current[0].token, self.name, owner, seconds, is_import)
        return True

    def answer_vacant(self) -> None:
        """Wait until the lock can be acquired."""
        if _leases.get(self._reading().view, RECOVERY) is not None:
            raise Waiting(LEASES, RECOVERY.to_bytes(8))
        if self._holder() is not None:
            self.wait_for_change()

    # ---- Watches ----

    def _is_change(self, old: bytes | None, new: bytes | None) -> bool:
        try:
            return _holding(old) != _holding(new)
        except msgspec.DecodeError:  # Until a migration, the field was something else.
            return False

    def _seen(self, key: bytes, old: bytes | None, new: bytes | None) -> str | None:
        return self._local(self._holder)


class Lock(Exclusive):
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

        If the lock is lost, an `async with` block is canceled. A `with` block can check for that with the methods of
        `Hold`.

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
                process could not reach the group in time or has closed the object.
        """
        return Hold(self, ttl, name, timeout)


class Election(Exclusive):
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


class Hold(Held):
    """A context manager that acquires a lock on entry, keeps renewing it, and releases it on exit.

        hold = workers.primary.lead("worker-1")
        with hold as token:
            while hold.is_held():
                work_a_little(token)

    It supports both `with` and `async with`. Entering it a second time raises `RuntimeError`, because both blocks would
    share a token.
    """

    def __init__(self, lock: Exclusive, ttl: float, name: str, timeout: float | None) -> None:
        super().__init__(lock._core, lock.name, ttl, timeout)
        self._name = name

    def __enter__(self) -> int:
        run_blocking(self._begin(Blocking(self._core), self._ttl))
        return self.token

    async def __aenter__(self) -> int:
        running_loop()
        await self._begin(Steps(self._core), self._ttl)
        self._begin_guard()
        return self.token

    async def _acquire(self, steps: Steps, attempt: Attempt) -> None:
        command = f"{self._field}.acquire"
        if pause := self._holdings.pause_before(self._field):
            await steps.sleep(pause)
        try:
            token = await steps.call(
                command, self._owner, self._seconds, self._name, timeout=self._timeout, attempt=attempt
            )
        except CannotProceedError:
            obstacle = await steps.ask(f"{self._field}.obstacle", timeout=self._ttl)
            raise LockTimeoutError(f"timed out acquiring {self._field}: {obstacle}") from None
        await self._rely_on(steps, token, attempt)

    def _abandon(self) -> None:
        self._holdings.holder.forget(self.token)
        self._end_in_background("release")

    async def _end(self, steps: Steps, error: BaseException | None) -> bool:
        # The next holder may begin before the answer arrives, so stop relying on the lease first.
        was_held = self.is_held()
        self._holdings.holder.forget(self.token)
        has_lasted = await self._end_now(steps, "release")
        self._holdings.released(self._field)
        return was_held and has_lasted is not False

    def _lost_error(self) -> LockLostError:
        return LockLostError(f"{self._field} was lost during the `with` block: another holder may have acquired it")
