"""The server of a replicated object: its default settings, and the steps of its startup and shutdown."""

from __future__ import annotations

import dataclasses
import functools
import threading
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._edge.deadline import Deadline
from .._log import logger
from .._recovery import running_status, wait_until
from ..errors import BusyError, ClosedError, RemovedError, RequestError
from ..server import Node, Server
from ..types import GroupStatus, Role
from ._command import FIRST_VERSION
from ._field import Transactions

if TYPE_CHECKING:
    from ..config import Config
    from ..group import Group
    from ..machine import StateMachine

DEFAULT_SETTINGS = {"consistency_check_interval_ms": 1_000, "snapshot_interval_ms": 600_000}

# How long startup and shutdown wait for a step that needs a working disk.
_DISK_SECONDS = 10.0
# The history is still limited to a share of the free disk space.
_NO_HISTORY_LIMIT = 1 << 50

# How long shutdown waits for a command or a `frozen` block to end before it skips the snapshot.
_STATE_LOCK_SECONDS = 2.0
_POLL_SECONDS = 0.005
_RETRY_SECONDS = 0.1


class MemberNode(Node):
    """The `Node` of a replicated object.

    An upgrade cannot be rolled back, so a restarted server must not allow one until it has shown that its code can run
    the group's snapshot and log. It therefore starts with the lowest `version_limit`, and restores the configured limit
    once it has caught up with the leader.
    """

    def __init__(self, machine: StateMachine, transactions: Transactions, config: Config) -> None:
        self._version = machine.version()
        self._transactions = transactions
        self._version_limit = config.settings.get("version_limit", "off")
        self._is_holding_version = False
        super().__init__(machine, dataclasses.replace(config, settings={**DEFAULT_SETTINGS, **config.settings}))

    def _before_start(self, server: Server) -> None:
        # An empty directory is exempt, because a new group would start at the limit instead of the class's version.
        if self._version > FIRST_VERSION and server.status().incarnation > 1:
            server.set({"version_limit": FIRST_VERSION})
            self._is_holding_version = True

    def _after_start(self, group: Group) -> None:
        """Leave the wait to `recover`, which runs once the object is connected to this node."""

    # ---- Startup ----

    def recover(self) -> None:
        """Block until the state includes every command that this server knows to be committed, even after a repair.

        Raises `StoppedError` if the group stops first, and `ClosedError` if the opening is abandoned.
        """

        def wait(condition: Callable[[GroupStatus], bool], timeout: float | None = None) -> None:
            wait_until(lambda: condition(running_status(self)), timeout)

        def apply_committed() -> None:
            committed = running_status(self).commit_index
            wait(lambda status: status.applied_index >= committed)

        at_start = self.status()
        if at_start.role is Role.BOOTSTRAPPING:
            self._allow_upgrade()
        apply_committed()

        if [member.id for member in at_start.members] == [self.server.status().id]:
            # The only member needs no help to commit the rest of its log, or to upgrade.
            wait(lambda status: status.commit_index >= at_start.last_index, _DISK_SECONDS)
            apply_committed()
            self._allow_upgrade()
            wait(lambda status: status.version >= self._version or self._version_limit != "off", _DISK_SECONDS)
            apply_committed()
        elif self._is_holding_version:
            threading.Thread(target=self._allow_upgrade_once_caught_up, name="raft-upgrade", daemon=True).start()

        self.server._running.before_close = functools.partial(self._take_final_snapshot, at_start.last_index)

    def _allow_upgrade(self) -> None:
        if self._is_holding_version:
            self._is_holding_version = False
            self.server.set({"version_limit": self._version_limit})

    def _allow_upgrade_once_caught_up(self) -> None:
        while self._is_holding_version:
            try:
                if self.status().version < self._version:
                    self.read_barrier()
                self._allow_upgrade()
            except ClosedError, RemovedError:
                return
            except RequestError:
                time.sleep(_RETRY_SECONDS)

    # ---- Shutdown ----

    def _take_final_snapshot(self, last_index_at_start: int) -> None:
        """Take a snapshot, so that the next release does not have to replay the commands of this one."""
        lock = self._transactions.lock
        if not lock.acquire(timeout=_STATE_LOCK_SECONDS):
            return  # The thread that is waiting for the close may be the one that holds the lock.
        lock.release()

        deadline = Deadline(_DISK_SECONDS)
        try:
            # The operator may be stopping the server to undo a command, so this snapshot must not push the one before
            # it out of the history. The usual limit applies again at the next start.
            self.server.set({"max_history_bytes": _NO_HISTORY_LIMIT})
            applied = running_status(self).applied_index
            while running_status(self).snapshot_index < applied:
                try:
                    self.snapshot(deadline.left())
                    return
                except BusyError:
                    # Wait for a snapshot in progress, but not for other members to commit the rest of the log.
                    if applied < last_index_at_start or deadline.is_over():
                        return
                    time.sleep(_POLL_SECONDS)
        except ClosedError:
            pass  # The state of a stopped group may be wrong, so it must not replace the log.
        except RequestError as error:
            logger.warning("closing without a snapshot, so the next start will replay the log: %s", error)
