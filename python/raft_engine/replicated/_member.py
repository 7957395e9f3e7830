"""The server of a replicated object, and the steps of its startup."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TYPE_CHECKING

from .._recovery import running_status, wait_until
from ..errors import SchemaError
from ..server import Node, Server
from ..types import GroupStatus
from ._catalog import CATALOG
from ._command import FIRST_VERSION
from ._keeper import Keeper, Limit
from ._machine import Machine
from ._release import Release

if TYPE_CHECKING:
    from ..config import Config
    from ..group import Group

# How long startup waits for a step that needs a working disk.
_DISK_SECONDS = 10.0


class MemberNode(Node):
    """The `Node` of a replicated object."""

    def __init__(self, machine: Machine, release: Release, config: Config) -> None:
        directory = os.fsdecode(config.data_dir)
        if os.path.isdir(os.path.join(directory, "original-1.0.0-rc.1")):
            machine.store.replace(machine.importer.initial_state(is_rc_1=True), False)

        self._machine = machine
        self._release = release
        self._limit = Limit(config.settings.get("version_limit", "off"))
        self._restores = config.restore is not None
        self._is_new = not self._restores and not os.path.exists(os.path.join(directory, "manifest"))
        machine.has_switched = lambda: self._is_new
        super().__init__(machine, config)

        machine.has_switched = lambda: (status := self.status()).evaluates or not status.members
        self.keeper = Keeper(self, machine, release, self._limit, self._restores)
        machine.record_again = self.keeper.record_again

    def _before_start(self, server: Server) -> None:
        # The keeper lifts this limit once it has seen the state. A new group would start at the limit.
        if not self._is_new and (settings := self._limit.settings_for(FIRST_VERSION)):
            server.set(settings)

    def _after_start(self, group: Group) -> None:
        """Leave the wait to `recover`, which runs once the object is connected to this node."""

    def recover(self) -> None:
        """Block until the state includes every command that this server knows to be committed, even after a repair.

        Raises `SchemaError` if the release cannot use that state, `StoppedError` if the group stops first, and
        `ClosedError` if the opening is abandoned.
        """
        at_start = self.status()
        is_alone = [member.id for member in at_start.members] == [self.server.status().id]
        self._apply_committed()
        if is_alone:  # The only member needs no help to commit the rest of its log, or to upgrade.
            self._wait(lambda status: status.commit_index >= at_start.last_index, _DISK_SECONDS)
            self._apply_committed()

        if (refusal := self._release.fit(self._machine.store.view()).refusal) is not None:
            raise SchemaError(refusal)
        self._machine.on_news = self.keeper.wake
        self.keeper.start()
        if is_alone and (at_start.evaluates or self._limit.configured > at_start.version):
            self._wait(lambda _: self._is_settled(), _DISK_SECONDS)

    def _is_settled(self) -> bool:
        view = self._machine.store.view()
        fit = self._release.fit(view)
        return bool(view.count(CATALOG)) and fit.is_recorded and not self.keeper.expects_upgrade(fit)

    def _wait(self, condition: Callable[[GroupStatus], bool], timeout: float | None = None) -> None:
        wait_until(lambda: condition(running_status(self)), timeout)

    def _apply_committed(self) -> None:
        committed = running_status(self).commit_index
        self._wait(lambda status: status.applied_index >= committed)
