"""Inspect and administer running servers over the network, from tools, monitoring systems and scripts.

    operator = Operator("10.0.0.1:7101", cluster="shop", settings={"secret_file": "cluster.secret"})
    for group in operator.server_status().groups:
        print(group.id, group.role, group.leader)

An application that embeds a server should use `Group` instead.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from . import _native
from ._described import EngineStatus, GroupSummary
from ._edge.bridge import refuse_in_callback
from ._edge.rows import change_row, check_of, status_of
from ._edge.settings import to_pairs
from .config import Settings
from .types import ConsistencyCheck, GroupStatus, MemberChange, MemberHealth, Role

__all__ = ["GroupSummary", "Operator", "ServerReport"]


@dataclass(frozen=True)
class ServerReport(EngineStatus):
    """A server's status as reported to an operator. See `EngineStatus` for the inherited fields.

    Attributes:
        groups: The server's groups, ordered by ID.
    """

    groups: tuple[GroupSummary, ...]


class Operator:
    """An administrative connection to a running server.

    Leader-only requests can be sent to any server in the group, because the operator connects to the leader and
    retries. If the server closes the connection, the next request reconnects.

    The class is thread-safe, but runs one request at a time. Methods block, and raise the same exceptions as `Group`,
    plus `UnreachableError` and `ConnectionLostError`.
    """

    def __init__(
        self, address: str, *, cluster: str, settings: Settings | None = None, timeout: float | None = 10.0
    ) -> None:
        """Connect to a server.

        Args:
            address: The server's listen address, as `host:port`.
            cluster: The cluster name.
            settings: Credentials in the same form that servers use: either `secret` or `secret_file`, or else `tls_ca`,
                `tls_certificate` and `tls_key`.
            timeout: The timeout, in seconds, for methods that do not have a `timeout` argument.
        """
        refuse_in_callback("Operator")
        pairs = to_pairs(settings)
        self._native = _native.Operator.connect(address, cluster, pairs, timeout)
        self._address = address
        self._timeout = timeout

    def __repr__(self) -> str:
        return f"<Operator of {self._address}>"

    def server_status(self) -> ServerReport:
        """Return the server's status, with a summary of each group."""
        fields = self._native.server_status(self._timeout)
        groups = [
            GroupSummary(**{**group, "role": Role(group["role"]), "health": MemberHealth(group["health"])})
            for group in fields.pop("groups")
        ]
        return ServerReport(groups=tuple(groups), **fields)

    def group_status(self, group: int = 1) -> GroupStatus:
        """Return the server's view of a group's status."""
        return status_of(self._native.group_status(group, self._timeout))

    def init_cluster(self, timeout: float | None = 60.0) -> bool:
        """Create the cluster, as `raftctl init` does, and wait until it exists. Return False if it already existed.

        Call this once, from an installer. An application that called it at every start would replace lost data with an
        empty cluster.
        """
        return self._native.init_cluster(timeout)

    def change_members(self, changes: Iterable[MemberChange], group: int = 1, timeout: float | None = 60.0) -> int:
        """Change a group's members or settings. See `Group.change_members`."""
        return self._native.change_members(group, [change_row(change) for change in changes], timeout)

    def cancel_change(self, group: int = 1) -> int:
        """Cancel the membership change in progress. See `Group.cancel_change`."""
        return self._native.cancel_change(group, self._timeout)

    def transfer_leadership(self, to: int | None = None, group: int = 1, timeout: float | None = 10.0) -> int:
        """Transfer leadership and return the new leader's ID. See `Group.transfer_leadership`."""
        return self._native.transfer_leadership(group, to, timeout)

    def cancel_transfer(self, group: int = 1) -> None:
        """Cancel the leadership transfer in progress. See `Group.cancel_transfer`."""
        self._native.cancel_transfer(group, self._timeout)

    def check_consistency(self, group: int = 1, timeout: float | None = 10.0) -> ConsistencyCheck:
        """Compare the state of all replicas. See `Group.check_consistency`."""
        return check_of(self._native.check_consistency(group, timeout))

    def snapshot(self, group: int = 1) -> int:
        """Take a snapshot on the connected server. See `Group.snapshot`."""
        return self._native.snapshot(group, self._timeout)

    def stop_group(self, group: int) -> None:
        """Stop a group on the connected server. Only that server's application can restart it. See `Group.stop`."""
        self._native.stop_group(group, self._timeout)

    def discard_group(self, group: int, *, accept_data_loss: bool = False) -> None:
        """Discard the connected server's copy of a group. See `Server.discard_group`.

        With `accept_data_loss`, the copy is discarded even if it may be the last one, or has been superseded.
        """
        self._native.discard_group(group, accept_data_loss, self._timeout)

    def delete_group(self, group: int) -> None:
        """Delete a group on all members. See `Group.delete`."""
        self._native.delete_group(group, self._timeout)

    def set(self, settings: Settings) -> None:
        """Change settings on the connected server. See `Server.set`.

        Raises `InvalidRequestError` if the server rejects a setting.
        """
        self._native.set(to_pairs(settings), self._timeout)
