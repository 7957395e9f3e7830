"""Asks running servers, and changes their groups, over the network. For tools, monitoring and scripts.

    operator = Operator("10.0.0.1:7101", cluster="shop", settings={"secret_file": "cluster.secret"})
    for group in operator.server_status().groups:
        print(group.id, group.role, group.leader)

A program that has a server of its own uses `Group` instead.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Optional

from . import _native
from ._described import EngineStatus, GroupSummary
from ._edge.bridge import refuse_in_callback
from ._edge.rows import change_row, check_of, status_of
from .config import Settings
from .types import ConsistencyCheck, GroupStatus, MemberChange, Role

__all__ = ["GroupSummary", "Operator", "ServerReport"]


@dataclass(frozen=True)
class ServerReport(EngineStatus):
    """What a server tells an operator. `EngineStatus` explains the other fields.

    Attributes:
        groups: The groups of the server, in order of their ids.
    """

    groups: tuple[GroupSummary, ...]


class Operator:
    """A connection to one running server of a cluster.

    A request that only the leader can serve may be sent to any server of the group: the operator then connects to the
    leader, and asks again. If the server has closed the connection, the next request opens another. All threads may use
    it, one at a time. The exceptions are those of `Group`, and `UnreachableError` and `ConnectionLostError`.
    """

    def __init__(
        self, address: str, *, cluster: str, settings: Optional[Settings] = None, timeout: Optional[float] = 10.0
    ) -> None:
        """Connect to a server.

        Args:
            address: Where the server listens, as `host:port`.
            cluster: The name of the cluster.
            settings: What proves that you are an operator, as servers have it: `secret` or `secret_file`; or `tls_ca`,
                `tls_certificate` and `tls_key`.
            timeout: For how many seconds a method waits for its answer, unless it has a timeout of its own.
        """
        refuse_in_callback("Operator")
        words = [(key, str(value)) for key, value in (settings or {}).items()]
        self._native = _native.Operator.connect(address, cluster, words, timeout)
        self._address = address
        self._timeout = timeout

    def __repr__(self) -> str:
        return f"<Operator of {self._address}>"

    def server_status(self) -> ServerReport:
        """Return the state of the server, with a summary of its groups."""
        fields = self._native.server_status(self._timeout)
        groups = [GroupSummary(**{**group, "role": Role(group["role"])}) for group in fields.pop("groups")]
        return ServerReport(groups=tuple(groups), **fields)

    def group_status(self, group: int = 1) -> GroupStatus:
        """Return the state of a group, as the server sees it."""
        return status_of(self._native.group_status(group, self._timeout))

    def change_members(self, changes: Iterable[MemberChange], group: int = 1, timeout: Optional[float] = 60.0) -> int:
        """As `Group.change_members`."""
        return self._native.change_members(group, [change_row(change) for change in changes], timeout)

    def cancel_change(self, group: int = 1) -> int:
        """As `Group.cancel_change`."""
        return self._native.cancel_change(group, self._timeout)

    def transfer_leadership(self, to: Optional[int] = None, group: int = 1, timeout: Optional[float] = 10.0) -> int:
        """As `Group.transfer_leadership`. Return the id of the new leader."""
        return self._native.transfer_leadership(group, to, timeout)

    def cancel_transfer(self, group: int = 1) -> None:
        """As `Group.cancel_transfer`."""
        self._native.cancel_transfer(group, self._timeout)

    def check_consistency(self, group: int = 1, timeout: Optional[float] = 10.0) -> ConsistencyCheck:
        """As `Group.check_consistency`."""
        return check_of(self._native.check_consistency(group, timeout))

    def snapshot(self, group: int = 1) -> int:
        """As `Group.snapshot`, on the server of this operator."""
        return self._native.snapshot(group, self._timeout)

    def stop_group(self, group: int) -> None:
        """As `Group.stop`, on the server of this operator. Only its program can start the group again."""
        self._native.stop_group(group, self._timeout)

    def delete_group(self, group: int) -> None:
        """As `Group.delete`."""
        self._native.delete_group(group, self._timeout)

    def set(self, settings: Settings) -> None:
        """As `Server.set`, on the server of this operator. Raises `InvalidRequestError` if a setting is refused."""
        self._native.set([(key, str(value)) for key, value in settings.items()], self._timeout)
