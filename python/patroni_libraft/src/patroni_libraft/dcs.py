"""Patroni's distributed configuration store (DCS), implemented with `raft_engine.coordination`.

The leader key and the member key each have a lease. Only Patroni's main loop renews the leases, so a hung Patroni loses
its keys. A lease is never revoked early, even if the process dies, because PostgreSQL keeps running after Patroni is
killed.

A call that fails, or whose outcome remains unknown, raises `DCSError` within `retry_timeout`. As Patroni expects, two
kinds of calls return False instead: reports that the next cycle writes again, and the deletes that Patroni issues while
demoting or stopping PostgreSQL, which an exception would interrupt.
"""

from __future__ import annotations

import contextlib
import json
import logging
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

from patroni.dcs import AbstractDCS, Cluster, Leader
from patroni.exceptions import DCSError, PatroniFatalException
from patroni.postgresql.mpp import AbstractMPP
from raft_engine import ClosedError, ConditionError, LeaseEndedError, RaftError, UnknownOutcomeError, printable
from raft_engine.coordination import (
    Delete,
    DeletePrefix,
    Get,
    IfExists,
    IfRevision,
    IfValue,
    Item,
    Kv,
    Lease,
    Op,
    Put,
)

from .keys import cluster_of
from .section import open_client

logger = logging.getLogger(__name__)

REPORT_SHARE = 0.25
"""The fraction of `retry_timeout` allowed for a report that the next cycle writes again, such as the status.

Patroni's rule `loop_wait + 2 * retry_timeout <= ttl` does not budget for these reports. If each could use the full
`retry_timeout`, a partitioned primary would not demote itself until after its key had expired.
"""

FOLLOWER_DELAY = 0.5
"""Seconds that a replica waits beyond `loop_wait`, so that the leader's next status update triggers its cycle."""

TimeLeft = Callable[[], float]
"""Returns the number of seconds remaining until a call's deadline."""


class LibraftError(DCSError):
    """A call failed or its outcome is unknown. Inspect `__cause__` to distinguish the two cases."""


class _RenewedLease:
    """Holds a lease, replacing it when it expires or the `ttl` changes."""

    def __init__(self, client: Kv) -> None:
        self._client = client
        self._lease: Lease | None = None

    def renewed(self, ttl: int, left: TimeLeft) -> Lease:
        """Return a lease that is valid for the full `ttl`, starting now."""
        lease = self._lease
        if lease is not None and lease.ttl == ttl:
            with contextlib.suppress(LeaseEndedError):
                lease.renew(timeout=left())
                return lease
        lease = self._lease = self._client.grant(ttl, manual=True, timeout=left())
        return lease


class Libraft(AbstractDCS):
    """The libraft configuration store. See `AbstractDCS` for the documentation of its methods."""

    def __init__(self, config: dict[str, Any], mpp: AbstractMPP) -> None:
        super().__init__(config, mpp)
        self._ttl = int(config.get("ttl") or 30)
        self._retry_timeout = float(config.get("retry_timeout") or 10)
        try:
            self._client = open_client(config)
        except RaftError as error:
            raise PatroniFatalException(printable(f"libraft: {error}")) from None

        self._leader_lease = _RenewedLease(self._client)
        self._member_lease = _RenewedLease(self._client)
        self._is_follower = False
        if not self._ctl:
            threading.Thread(target=self._wake_on_changes, name="libraft-watch", daemon=True).start()

    def close(self) -> None:
        """Close the member or the client connection.

        The keys remain until their `ttl` expires. Patroni itself relies on process exit instead of calling this method.
        """
        self._client.close()

    @property
    def ttl(self) -> int:
        return self._ttl

    def set_ttl(self, ttl: int) -> None:
        if int(ttl) != self._ttl:
            self._ttl = int(ttl)
            self.event.set()  # The next cycle moves the keys to new leases.

    def set_retry_timeout(self, retry_timeout: int) -> None:
        self._retry_timeout = retry_timeout

    # ---- Calls ----

    @contextlib.contextmanager
    def _call(self, what: str, share: float = 1.0) -> Iterator[TimeLeft]:
        """Apply one deadline to all requests in a `with` block, and convert their errors to `DCSError`."""
        end = time.monotonic() + 0.95 * share * self._retry_timeout  # Leave time for the error to arrive.
        try:
            yield lambda: max(end - time.monotonic(), 0.0)
        except RaftError as error:
            message = printable(f"could not {what}: {error}")  # Patroni may log the exception too.
            logger.error("libraft %s", message)
            raise LibraftError(message) from error

    def _txn(self, left: TimeLeft, *ops: Op) -> int | None:
        """Run conditions followed by one write. Return the revision, or None if a condition does not hold.

        A Raft leader change leaves the outcome of a write unknown. Because that must not demote a healthy primary, the
        write is retried until the deadline.
        """
        unknown = None
        while True:
            try:
                return self._client.txn(*ops, timeout=left()).revision
            except UnknownOutcomeError as error:
                if not left():
                    raise
                unknown = error
            except ConditionError:
                return None if unknown is None else self._revision_if_applied(left, ops[-1], unknown)

    def _revision_if_applied(self, left: TimeLeft, write: Any, unknown: UnknownOutcomeError) -> int | None:
        """Return a revision if the key already reflects `write`, or None otherwise.

        A retry can fail its condition because the first attempt was applied.
        """
        if write == Put(self.initialize_path, ""):
            raise unknown  # Every instance writes the same value, but only one may conclude that it won.

        revision, items = self._client.txn(Get(write.key), timeout=left())
        if isinstance(write, Delete):
            return None if items else revision

        lease = write.lease.id if write.lease else 0
        return next(
            (item.revision for item in items if (item.value, item.lease) == (write.value.encode(), lease)), None
        )

    def _write(self, key: str, *ops: Op, version: int | None = None, share: float = 1.0) -> int | None:
        condition = () if version is None else (IfRevision(key, version),)
        with self._call(f"write {key}", share) as left:
            return self._txn(left, *condition, *ops)

    def _report(self, key: str, value: str) -> bool:
        with contextlib.suppress(LibraftError):
            return bool(self._write(key, Put(key, value), share=REPORT_SHARE))
        return False

    # ---- Reading ----

    def _load_cluster(self, path: str, loader: Callable[[str], Any]) -> Cluster | dict[int, Cluster]:
        return loader(path)

    def _list(self, path: str) -> tuple[Item, ...]:
        with self._call(f"read {path}") as left:
            return self._client.list(path, timeout=left()).items

    def _postgresql_cluster_loader(self, path: str) -> Cluster:
        return cluster_of(self._list(path), path)

    def _mpp_cluster_loader(self, path: str) -> dict[int, Cluster]:
        items = self._list(path)
        directories = {item.key[len(path) :].partition("/")[0] for item in items}
        return {
            int(group): cluster_of(items, f"{path}{group}/") for group in directories if self._mpp.group_re.match(group)
        }

    # ---- The leader key ----

    def _put_leader(self, left: TimeLeft, lease: Lease, *conditions: Op) -> bool:
        return bool(self._txn(left, *conditions, Put(self.leader_path, self._name, lease)))

    def attempt_to_acquire_leader(self) -> bool:
        with self._call("acquire the leader key") as left:
            return self._put_leader(left, self._leader_lease.renewed(self._ttl, left), IfRevision(self.leader_path, 0))

    def take_leader(self) -> bool:
        with self._call("acquire the leader key") as left:
            return self._put_leader(left, self._leader_lease.renewed(self._ttl, left))

    def _update_leader(self, leader: Leader) -> bool:
        with self._call("renew the leader key") as left:
            lease = self._leader_lease.renewed(self._ttl, left)
            key = self._client.get(self.leader_path, timeout=left())
            if key is None:
                return self._put_leader(left, lease, IfRevision(self.leader_path, 0))
            if key.value != self._name.encode():
                return False
            # The key is attached to a different lease after Patroni restarts or the `ttl` changes.
            return key.lease == lease.id or self._put_leader(left, lease, IfRevision(key.key, key.revision))

    def _delete_leader(self, leader: Leader) -> bool:
        with contextlib.suppress(LibraftError):
            return bool(self._write(self.leader_path, IfValue(self.leader_path, self._name), Delete(self.leader_path)))
        return False

    # ---- Reports ----

    def touch_member(self, data: dict[str, Any]) -> bool:
        with contextlib.suppress(LibraftError), self._call(f"write {self.member_path}", REPORT_SHARE) as left:
            lease = self._member_lease.renewed(self._ttl, left)
            return bool(self._txn(left, Put(self.member_path, json.dumps(data, separators=(",", ":")), lease)))
        return False

    def _write_status(self, value: str) -> bool:
        return self._report(self.status_path, value)

    def _write_leader_optime(self, last_lsn: str) -> bool:
        return self._report(self.leader_optime_path, last_lsn)

    def _write_failsafe(self, value: str) -> bool:
        return self._report(self.failsafe_path, value)

    def set_history_value(self, value: str) -> bool:
        return self._report(self.history_path, value)

    # ---- Other keys ----

    def initialize(self, create_new: bool = True, sysid: str = "") -> bool:
        key = self.initialize_path
        return bool(self._write(key, IfRevision(key, 0) if create_new else IfExists(key), Put(key, sysid)))

    def cancel_initialization(self) -> bool:
        with contextlib.suppress(LibraftError):
            return bool(self._write(self.initialize_path, Delete(self.initialize_path)))
        return False

    def set_config_value(self, value: str, version: int | None = None) -> bool:
        return bool(self._write(self.config_path, Put(self.config_path, value), version=version))

    def set_failover_value(self, value: str, version: int | None = None) -> bool:
        return bool(self._write(self.failover_path, Put(self.failover_path, value), version=version))

    def set_sync_state_value(self, value: str, version: int | None = None) -> int | bool:
        return self._write(self.sync_path, Put(self.sync_path, value), version=version) or False

    def delete_sync_state(self, version: int | None = None) -> bool:
        return bool(self._write(self.sync_path, Delete(self.sync_path), version=version))

    def delete_cluster(self) -> bool:
        return bool(self._write(self.client_path(""), DeletePrefix(self.client_path(""))))

    # ---- Waiting for the next cycle ----

    def watch(self, leader_version: int | None, timeout: float) -> bool:
        self._is_follower = leader_version is not None
        try:
            return self.event.wait(timeout + (FOLLOWER_DELAY if self._is_follower else 0))
        finally:
            self.event.clear()

    def _is_urgent(self, change: Item) -> bool:
        """Return whether a change should trigger the next cycle immediately."""
        if change.key == self.leader_path:
            return change.is_deleted or change.value != self._name.encode()
        return change.key == self.config_path or (change.key == self.status_path and self._is_follower)

    def _wake_on_changes(self) -> None:
        while True:
            try:
                changes = self._client.watch(self.client_path(""))
                self.event.set()  # Anything may have changed before the watch began.
                for change in changes:
                    if self._is_urgent(change):
                        self.event.set()
            except ClosedError:
                return
            except RaftError as error:
                logger.debug("libraft is restarting its watch: %s", printable(str(error)))
                time.sleep(1)
