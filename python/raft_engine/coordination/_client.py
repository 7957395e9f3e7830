"""The interface to a coordination group, used by both members and remote clients."""

from __future__ import annotations

import contextlib
import functools
import os
import threading
import weakref
from collections.abc import Iterable, Iterator
from typing import Any

from .. import _native
from .._edge.deadline import Deadline
from .._edge.rows import start_row
from .._edge.settings import to_pairs
from .._log import write_log
from .._process import ProcessLocal, refuse_greenlets
from ..config import Config, Settings
from ..errors import ConfigError, LockHeldError, RequestError, UnavailableError, UnknownOutcomeError
from ._lease import Lease
from ._ops import Delete, Get, IfRevision, List, Op, Put, Value, bytes_of, op_row
from ._values import Item, KvResponse, MemberState
from ._waits import TIMEOUT, interruptible


class Kv(ProcessLocal):
    """A replicated key-value store with watches, leases and locks.

        with Kv.open(config) as kv:
            revision = kv.put("config/shards", "16")
            kv.put("config/shards", "32", if_revision=revision)  # compare-and-swap
            print(kv.get("config/shards").value)                 # b'32'

    Create an instance with `open` (as a member) or `connect` (as a remote client). Use it in a `with` statement, or
    call `close`.

    The class is thread-safe. Every method blocks the calling thread, so use `asyncio.to_thread` in asyncio code. Reads
    and writes are linearizable. Timeouts are in seconds, and None waits forever.

    Any request can raise `UnavailableError`, which means that no majority was reachable in time and nothing was
    applied. A write can also raise `UnknownOutcomeError`, which means that it may have been applied or may be applied
    later. Add a condition to make a write safe to retry.
    """

    def __init__(self, native: _native.Kv, member: _Member | None = None) -> None:
        self._native = native
        self._member = member
        self._close = weakref.finalize(self, _close, os.getpid(), native, member)

    @classmethod
    def open(cls, config: Config) -> Kv:
        """Open a server that is a member of the group.

        On the first start, requests wait until all initial members are running.

        In addition to the engine settings, `config.settings` accepts `state_bytes` and `max_ttl_ms`. Set
        `client_listen` to accept remote clients. The engine logs to the `raft_engine` logger.

        Raises `ConfigError`, `OpenError` or `StartError`.
        """
        refuse_greenlets()
        if config.listen is None:
            raise ConfigError(f"no listen address: set `listen`, or add server {config.id} to `members`")

        members: Any = config.members  # `Config` has converted this to a tuple of `Member`.
        start = start_row(members, config.group_settings, config.join, config.adopt, config.restore)
        pairs = to_pairs(config.settings)
        own = [pair for pair in pairs if pair[0] in ("state_bytes", "max_ttl_ms")]
        engine = [pair for pair in pairs if pair not in own]

        directory = os.fsdecode(config.data_dir)
        server = _native.Server.open(config.cluster, config.id, directory, config.listen, engine, is_threaded=True)
        member = _Member(server, server.status()["id"])
        try:
            return cls(server.start_coordination(config.group, start, own), member)
        except BaseException:
            member.close()
            raise

    @classmethod
    def connect(cls, cluster: str, addresses: Iterable[str], settings: Settings | None = None) -> Kv:
        """Create a remote client, which is not a member of the group.

        Arguments and member discovery are the same as for `raft_engine.Client`. After a fork, the child reconnects and
        does not inherit any leases.

        Raises `ConfigError` for invalid arguments. If the members reject the credentials, requests raise `AuthError`.
        """
        if isinstance(addresses, str):
            raise TypeError("addresses must be a list, not a str")
        return cls(_native.Kv.connect(cluster, list(addresses), to_pairs(settings or {})))

    # ---- Keys ----

    def txn(self, *ops: Op, timeout: float | None = TIMEOUT) -> KvResponse:
        """Execute up to 128 operations atomically.

            kv.txn(IfRevision("shards/7", seen.revision), Put("shards/7", "b"), Delete("moving/7"))

        Raises:
            ConditionError: A condition does not hold.
            LeaseEndedError: A `Put` refers to a lease that has expired or was released.
        """
        return _answer(interruptible(lambda: self._native.txn([op_row(op) for op in ops], timeout)))

    def get(self, key: str, *, timeout: float | None = TIMEOUT) -> Item | None:
        """Return the item for `key`, or None if it does not exist. For a lock, the item describes the holder."""
        return next(iter(self.txn(Get(key), timeout=timeout).items), None)

    def list(
        self, prefix: str = "", *, start_after: str = "", limit: int = 0, timeout: float | None = TIMEOUT
    ) -> KvResponse:
        """Return the keys that start with `prefix`, and the revision to watch from. See `List` for pagination."""
        return self.txn(List(prefix, start_after, limit), timeout=timeout)

    def put(
        self,
        key: str,
        value: Value,
        *,
        lease: Lease | int = 0,
        if_revision: int | None = None,
        timeout: float | None = TIMEOUT,
    ) -> int:
        """Set a key and return its new revision.

        Args:
            lease: A lease or lease ID. The key is deleted when that lease ends.
            if_revision: Raise `ConditionError` unless the key has this revision. 0 requires that the key not exist.
        """
        return self.txn(*_condition(key, if_revision), Put(key, value, lease), timeout=timeout).revision

    def delete(self, key: str, *, if_revision: int | None = None, timeout: float | None = TIMEOUT) -> int:
        """Delete a key if it exists, and return the revision of this request. See `put` for `if_revision`."""
        return self.txn(*_condition(key, if_revision), Delete(key), timeout=timeout).revision

    def watch(
        self, prefix: str, after: int | None = None, *, require_leader: bool = False, timeout: float | None = None
    ) -> Iterator[Item]:
        """Iterate over changes to keys that start with `prefix`, in order and without gaps or duplicates.

            current = kv.list("workers/")
            for change in kv.watch("workers/", current.revision):
                ...

        The watch survives leader changes and lost connections. It raises `CompactedError` if the group no longer
        retains the next change, in which case you must list the keys again.

        All changes from one transaction share a revision. If you stop partway through them, resume with `after` set to
        that revision minus 1.

        Args:
            after: Report changes after this revision. Defaults to the group's revision at the time of the call.
            require_leader: Raise `UnavailableError` within three seconds if no reachable member has a leader.
            timeout: Stop iterating after this many seconds without a change. If no member is up to date at that point,
                the watch raises `UnavailableError`, which can take one second longer.
        """
        if after is None:
            after = self.txn(timeout=min(Deadline(timeout).at_most(TIMEOUT) + 1, TIMEOUT)).revision
        return self._changes(prefix, after, require_leader, timeout)

    def _changes(self, prefix: str, after: int, require_leader: bool, timeout: float | None) -> Iterator[Item]:
        deadline = Deadline(timeout)
        while True:
            changes: tuple[Item, ...] = ()
            try:
                step = functools.partial(
                    self._native.watch_once, prefix, after, require_leader, deadline.at_most(TIMEOUT)
                )
                after, changes = _answer(interruptible(step))
            except UnavailableError:
                if require_leader or deadline.is_over():
                    raise
                continue

            if changes:
                yield from changes
                deadline = Deadline(timeout)
            elif deadline.is_over():
                return

    # ---- Leases and locks ----

    def grant(
        self, ttl: float, *, manual: bool = False, may_end_early: bool = False, timeout: float | None = TIMEOUT
    ) -> Lease:
        """Create a lease. Keys attached to it are deleted if it is not renewed for `ttl` seconds.

        Args:
            ttl: The time to live, from 0.1 seconds up to the group's `max_ttl_ms` (five minutes by default).
            manual: Disable automatic renewal. You must call `Lease.renew`, so the lease also expires if your
                application hangs.
            may_end_early: Allow a member's lease to end as soon as the member's process appears to have died. Enable
                this only if every resource that the lease protects rejects stale fencing tokens.
        """
        options = (ttl, manual, may_end_early)
        return interruptible(
            lambda: Lease(self._native, self, self._native.grant(options, timeout), ttl), _release_quietly
        )

    def acquire(
        self,
        name: str,
        value: Value = b"",
        *,
        ttl: float = 10.0,
        manual: bool = False,
        may_end_early: bool = False,
        timeout: float | None = None,
    ) -> Lease:
        """Acquire a lock, blocking until it is free.

        Callers acquire the lock in the order in which they requested it. A lock can also be used for leader election.

        Args:
            name: The lock's key. Others can observe the holder with `get` and `watch`.
            value: The value that observers see, such as the holder's address.
            ttl, manual, may_end_early: See `grant`.
            timeout: How many seconds to wait for the lock before raising `LockHeldError`. With 0, the call makes a
                single attempt and waits up to 10 seconds for the group's response.
        """
        data, options, deadline = bytes_of(value), (ttl, manual, may_end_early), Deadline(timeout)

        # The waiter preserves the queue position across attempts. After Ctrl-C, the abandoned attempt gives up the
        # position when it drops the waiter.
        waiter = None if timeout == 0 else self._native.waiter()

        def attempt() -> Lease:
            seconds = TIMEOUT if timeout == 0 else deadline.at_most(TIMEOUT)
            return Lease(self._native, self, self._native.acquire(name, data, options, waiter, seconds), ttl)

        unknown: UnknownOutcomeError | None = None
        try:
            while True:
                try:
                    return interruptible(attempt, undo=_release_quietly)
                except (LockHeldError, UnavailableError, UnknownOutcomeError) as error:
                    # An attempt with an unknown outcome may still acquire the lock, whatever later attempts report.
                    unknown = error if isinstance(error, UnknownOutcomeError) else unknown
                    if deadline.is_over():
                        raise (unknown or error) from None
        finally:
            if waiter is not None:
                waiter.withdraw()
            waiter = None

    # ---- The group ----

    def members(self, *, timeout: float | None = TIMEOUT) -> tuple[MemberState, ...]:
        """Return the members, including whether the group considers each one alive."""
        return tuple(map(MemberState._make, interruptible(lambda: self._native.members(timeout))))

    def metrics(self, *, timeout: float | None = TIMEOUT) -> str:
        """Return key, lease and waiter metrics in the Prometheus text format."""
        return interruptible(lambda: self._native.metrics(timeout))

    @property
    def listen_address(self) -> str | None:
        """The address on which this member accepts clients, or None if `client_listen` is not set."""
        return None if self._member is None else self._member.listen_address

    def close(self) -> None:
        """Close the client and, for a member, its server.

        Blocked calls raise `ClosedError`, except that a pending write may raise `UnknownOutcomeError`. Leases are not
        released, so each one expires after its `ttl`. Calling `close` again has no effect.
        """
        self._close()

    def __enter__(self) -> Kv:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


class _Member:
    """A member's server, and the thread that forwards its log messages to `logging`."""

    def __init__(self, server: _native.Server, id: int) -> None:
        self._server = server
        self.listen_address: str | None = server.status()["client_listen"]
        self._log = threading.Thread(target=write_log, args=(server, id, {}), name="raft-log", daemon=True)
        self._log.start()

    def close(self) -> None:
        self._server.close()
        # The wait is bounded because the garbage collector may call this on a thread that holds a log handler's lock.
        if threading.current_thread() is not self._log:
            self._log.join(1.0)


def _close(process: int, native: _native.Kv, member: _Member | None) -> None:
    """Close the client. This also runs on garbage collection and at interpreter exit."""
    native.close()
    if member is not None and os.getpid() == process:
        member.close()


def _release_quietly(lock: Lease) -> None:
    with contextlib.suppress(RequestError):
        lock.release()


def _condition(key: str, revision: int | None) -> tuple[Op, ...]:
    return () if revision is None else (IfRevision(key, revision),)


def _answer(row: tuple[int, Iterable[Any]]) -> KvResponse:
    return KvResponse(row[0], tuple(map(Item._make, row[1])))
