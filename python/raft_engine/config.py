"""Configuration for a server that runs a single group."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from .errors import ConfigError
from .types import BackupSource, GroupSettings, Member

__all__ = ["Config", "Settings"]

Settings = Mapping[str, str | int]
"""Engine settings by name, in which `True` and `False` stand for `on` and `off`. See `Config` for the common ones.

The error for an unknown name lists all valid names.
"""


def to_members(given: Mapping[int, str] | Iterable[Member]) -> tuple[Member, ...]:
    """Convert either form of a member list, or raise `TypeError` if it is neither."""
    if isinstance(given, Mapping):
        if wrong := next((id for id in given if type(id) is not int), None):
            raise TypeError(f"members must have ints as keys, not {wrong!r}")
        return tuple(Member(id, address) for id, address in given.items())

    rows = tuple(given)
    if other := next((row for row in rows if not isinstance(row, Member)), None):
        raise TypeError(f"members must be a dict of addresses by ID or a list of `Member`, but it contains {other!r}")
    return rows


@dataclass(frozen=True)
class Config:
    """Configuration for a server that runs a single group. Use the same configuration on every start.

        config = raft_engine.Config(
            cluster="shop",
            id=1,  # 2 and 3 on the other servers
            data_dir="shop-data",
            members={1: "10.0.0.1:7101", 2: "10.0.0.2:7101", 3: "10.0.0.3:7101"},
            settings={"secret_file": "/etc/shop.secret"},
        )

    The most common `settings` are:

    - `secret_file`: a secret shared by all servers, required when they run on different machines. See
      `generate_secret`.
    - `election_timeout_ms` (default 300): how quickly a failed leader is replaced. Must be at least three times
      `heartbeat_ms` (default 100).
    - `max_entry_bytes` (default 8 MiB): the maximum command size.
    - `snapshot_log_bytes` (default 128 MiB): how much the group's log grows between snapshots.
    - `segment_bytes` (default 64 MiB): the size to which each log file grows.
    - `client_listen`: the address on which to accept client connections. A server that has a secret also needs
      `client_secret_file` for this port.

    Attributes:
        cluster: The cluster name, shared by all servers. Must be 1 to 64 bytes without control characters.
        id: This server's ID, which must never be reused for another data directory. With 0 (`auto`), an ID is generated
            for the directory, and the `name` and `initial_members` settings are required instead of `members`. Such a
            server rejoins automatically after losing its directory.
        data_dir: The directory for the log and snapshots. It is created if necessary, but its parent must exist.
        members: The servers that bootstrap the group, either as a mapping from ID to `host:port` or as a list of
            `Member`. Must be identical on all of them.
        listen: The address for peer connections, as `host:port`. Defaults to this server's address in `members`.
        join: The addresses of one or more members of an existing group to join. Replaces `members` and requires
            `listen`. The server waits until the leader adds it with `Group.change_members`.
        settings: Engine settings by name.
        group_settings: The settings for a new group. Must be identical on all members.
        group: The group's ID within the cluster.
        adopt: Start a new group from the current state of this server's state machine. See `Server.start_group`.
        restore: Start a new group from a group in a backup file. See `Server.start_group`.
    """

    cluster: str
    id: int
    data_dir: str | os.PathLike[str]
    members: Mapping[int, str] | Iterable[Member] | None = None
    listen: str | None = None
    join: Iterable[str] | None = None
    settings: Settings = field(default_factory=dict, repr=False)  # May contain the secret.
    group_settings: GroupSettings | None = None
    group: int = 1
    adopt: bool = False
    restore: BackupSource | None = None

    def __post_init__(self) -> None:
        if type(self.id) is not int:
            raise TypeError(f"id must be an int, not {type(self.id).__qualname__}")
        if self.id < 1 and not (self.id == 0 and "name" in self.settings):
            raise ConfigError(f"id must be 1 or higher (or 0 with the `name` setting), not {self.id}")
        if isinstance(self.join, str):
            raise TypeError("join must be a list of addresses, not a str")

        if self.members is None:
            return

        rows = to_members(self.members)
        object.__setattr__(self, "members", rows)

        if self.listen is None:
            own = next((member.address for member in rows if member.id == self.id), None)
            object.__setattr__(self, "listen", own)
