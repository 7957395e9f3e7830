"""`Keeper`, the thread that brings the group's catalog and version in line with this member's release."""

from __future__ import annotations

import math
import threading
import time

from .._log import logger
from .._native import View
from ..errors import ClosedError, Rejected, RemovedError, RequestError
from ..server import Node
from ..types import GroupStatus, MemberRole, Role
from ._catalog import CATALOG
from ._command import FIRST_VERSION, encode_call
from ._exceptions import PENDING
from ._fit import Fit
from ._leases import LEASES
from ._machine import NOTE_FAILURE, RECORD, UPGRADE, Machine
from ._release import Release
from ._values import encode

_STEP_SECONDS = 10.0
_POLL_SECONDS = 0.2
_HANDOVER_SECONDS = 1.0
# Members that were restarted together record their release within this time of each other.
_TOGETHER_SECONDS = 2.0


class Limit:
    """This server's `version_limit`. Holding it down keeps the way back to the previous release open.

    Attributes:
        configured: The application's own limit.
    """

    def __init__(self, setting: object) -> None:
        self.configured = self._current = int(str(setting)) if str(setting).strip().isdecimal() else math.inf

    def settings_for(self, version: float) -> dict[str, str | int]:
        """Return the settings that hold the group at `version`, which are empty if they are in effect."""
        limit, previous = min(version, self.configured), self._current
        self._current = limit
        return {} if limit == previous else {"version_limit": "off" if limit == math.inf else int(limit)}


class Keeper:
    """Records the release, starts migrations, and gives up the leadership if another member can make more use of it."""

    def __init__(self, node: Node, machine: Machine, release: Release, limit: Limit, restores: bool) -> None:
        """`restores` is whether this server may start the group from a backup."""
        self._node = node
        self._machine = machine
        self._release = release
        self._limit = limit
        self._restores = restores
        self._session = node.session()
        self.id = node.server.status().id
        self._allowed = int(min(release.version, limit.configured))
        self._has_recorded = False
        self._others_due = math.inf
        self._reported: str | None = None
        self._news = threading.Event()
        self.wake = self._news.set

    def start(self) -> None:
        """Start the thread. It ends with the group, provided that `wake` is called then."""
        threading.Thread(target=self._run, name="raft-release", daemon=True).start()

    def _run(self) -> None:
        while self._node._requester.bridge.ended() is None:
            self._news.clear()
            try:
                pause = self._step(self._node.status())
            except ClosedError, RemovedError:
                return
            except RequestError:
                pause = _POLL_SECONDS
            if self._node._requester.bridge.ended() is None:
                self._news.wait(pause)

    def _step(self, status: GroupStatus) -> float | None:
        """Do what is needed next, and return the time until the next step, unless there is news."""
        if status.role is Role.BOOTSTRAPPING or not status.members:
            if not self._restores:
                self._hold_at(math.inf)  # A new group starts at the version of its class.
            return _POLL_SECONDS
        if not status.evaluates:
            # The switch rules out a return to 1.0.0-rc.2, so first verify that this code reproduces the log.
            self._node.read_barrier(timeout=_STEP_SECONDS)
            self._hold_at(math.inf)
            return _POLL_SECONDS

        view = self._machine.store.view()
        fit, is_leader = self._release.fit(view), status.role is Role.LEADER
        self._report(fit)
        if fit.refusal is not None:
            return self._hand_over(status, fit, math.inf) if is_leader else _HANDOVER_SECONDS

        if fit.catalog.version:
            self._hold_at(fit.catalog.version if fit.catalog.version < self._release.version else math.inf)
        if not view.count(CATALOG) or self._must_record(fit) or self._may_have_old_leases(view):
            self._propose(RECORD, self._release.declared, self.id, self._allowed)
            self._has_recorded = True
            self._others_due = min(self._others_due, time.monotonic() + _TOGETHER_SECONDS)
            return 0
        if self._machine.importer.has_data:
            self._snapshot_import(status)

        if is_leader and (to := self.next_version(fit, status)) is not None:
            return self._upgrade(to)
        if is_leader and fit.pending:
            return self._hand_over(status, fit, fit.pending[0].version)
        return _POLL_SECONDS if fit.catalog.version < self._allowed and not fit.catalog.failure else None

    def _hold_at(self, version: float) -> None:
        if settings := self._limit.settings_for(version):
            self._node.server.set(settings)

    def _report(self, fit: Fit) -> None:
        if fit.problem != self._reported:
            self._reported = fit.problem
            self._node._native.report_problem(fit.problem)
            if fit.problem is not None:
                logger.error("%s", fit.problem)

    def _propose(self, name: str, *values: object, timeout: float | None = _STEP_SECONDS) -> None:
        self._session.propose(encode_call(name, FIRST_VERSION, encode(values), []), timeout)

    # ---- The catalog ----

    def _must_record(self, fit: Fit) -> bool:
        catalog = fit.catalog
        if catalog.members.get(self.id, catalog.version) != max(self._allowed, catalog.version):
            return True
        # Two releases can replace each other's declaration of an empty field, so each does that only once. A member
        # with a pending migration records itself on every start, which clears an earlier failure.
        return not self._has_recorded and (not fit.is_recorded or bool(fit.pending))

    def _may_have_old_leases(self, view: View) -> bool:
        """After a recovery, it takes a command to end the old leases, and to start the wait for their holders."""
        if self._has_recorded:
            return False
        return bool(view.count(LEASES)) or self._node._native.may_have_old_holders()

    def record_again(self) -> None:
        """Record the release even if it has been before, because a read is waiting for that."""
        self._has_recorded = False
        self.wake()

    def _snapshot_import(self, status: GroupStatus) -> None:
        """Make sure that no later release has to run the commands of 1.0.0-rc.2."""
        if status.snapshot_index < status.applied_index:
            self._node.snapshot(_STEP_SECONDS)
        self._machine.importer.has_data = False

    # ---- Migrations ----

    def next_version(self, fit: Fit, status: GroupStatus) -> int | None:
        """Return the version that all members allow, if the state should now move to it."""
        catalog = fit.catalog
        members = [member.id for member in status.members if not member.is_witness]
        allowed = min((catalog.members.get(member, catalog.version) for member in members), default=0)
        to = min(max(allowed, status.version), self._release.version)
        return to if to > catalog.version and not catalog.failure else None

    def expects_upgrade(self, fit: Fit) -> bool:
        """Return whether the state is about to move to a higher version, or a member may be about to ask for that."""
        if not 0 < fit.catalog.version < self._release.version:
            return False
        status = self._node.status()
        if not status.evaluates:
            return False
        if fit.unavailable and not fit.catalog.failure and time.monotonic() < self._others_due:
            return True
        return self._must_record(fit) or self.next_version(fit, status) is not None

    def _upgrade(self, to: int) -> float:
        try:
            self._propose(UPGRADE, to, timeout=None)
        except Rejected as rejected:
            if rejected.rejection_code == PENDING:
                return _POLL_SECONDS
            self._propose(NOTE_FAILURE, rejected.reason[:2000])
        return 0

    def _hand_over(self, status: GroupStatus, fit: Fit, below_version: float) -> float:
        """Transfer the leadership to a voter that allows only a lower version."""
        catalog, connected = fit.catalog, self._node.server.status().connected_peers
        voters = [
            member.id
            for member in status.members
            if member.role is MemberRole.VOTER and not member.is_witness and member.id in connected
            if catalog.members.get(member.id, catalog.version) < below_version
        ]
        if voters:
            # Start after this server, so that members with the same problem do not just swap.
            voters.sort(key=lambda voter: (voter < self.id, voter))
            self._node.transfer_leadership(voters[0], _STEP_SECONDS)
        return _HANDOVER_SECONDS
