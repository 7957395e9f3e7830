"""What a program tells a server with one group: who it is, where its data is, and who the other members are."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, Optional, Union

from .errors import ConfigError
from .types import GroupSettings, Member

__all__ = ["Config", "Settings"]

Settings = Mapping[str, Union[str, int]]
"""Settings of the engine by name. `Config` lists the usual ones. An unknown name raises an error that lists all."""


@dataclass(frozen=True)
class Config:
    """How to open a server with one group. Use the same configuration at every start.

    Attributes:
        cluster: The name that all servers of the cluster share. 1 to 64 bytes without control characters.
        id: This server's id, never used again for another data directory. 0 is `auto`: the directory draws one, and
            the server needs the settings `name` and `initial_members` instead of `members`. Then it comes back by itself
            when it has lost its directory.
        data_dir: The directory for the log and the snapshots. It is created if it does not exist, but its parent is
            not.
        members: The servers that bootstrap the group, the same on each of them: addresses as `host:port` by id, such as
            `{1: "10.0.0.1:7101", 2: "10.0.0.2:7101"}`, or a list of `Member`.
        listen: The address for the other servers, as `host:port`. By default the one in `members`.
        join: Joins an existing group, instead of `members`: the addresses of one or more of its members. The server
            then waits until the leader adds it (`Group.change_members`). Needs `listen`.
        settings: Settings of the engine by name. Servers on several machines need a secret that all of them share:
            `{"secret_file": "/etc/shop.secret"}`, see `generate_secret`. Others, with their defaults:
            `election_timeout_ms` (300): how soon a lost leader is replaced, at least three times `heartbeat_ms` (100).
            `max_entry_bytes` (8 MiB): the longest command. `snapshot_log_bytes` (128 MiB): how long the log of the
            group grows before the next snapshot. `segment_bytes` (64 MiB): the length to which the files of
            the log grow. `client_listen`: an address for programs that are no members.
        group_settings: The settings of a new group, the same on all members.
        group: The group's id in the cluster.
    """

    cluster: str
    id: int
    data_dir: Union[str, os.PathLike[str]]
    members: Optional[Union[Mapping[int, str], Iterable[Member]]] = None
    listen: Optional[str] = None
    join: Optional[Iterable[str]] = None
    settings: Settings = field(default_factory=dict, repr=False)  # It may hold the secret.
    group_settings: Optional[GroupSettings] = None
    group: int = 1

    def __post_init__(self) -> None:
        if type(self.id) is not int:
            raise TypeError(f"id must be an int, not {type(self.id).__qualname__}")
        if self.id < 1 and not (self.id == 0 and "name" in self.settings):
            raise ConfigError(f"id must be 1 or higher, not {self.id}; or 0 with the setting `name`")
        if isinstance(self.join, str):
            raise TypeError("join must be a list of addresses, not a str")
        if self.members is None:
            return
        given: Any = self.members
        rows: tuple[Member, ...]
        if isinstance(given, Mapping):
            if wrong := next((id for id in given if type(id) is not int), None):
                raise TypeError(f"members must have ints as keys, not {wrong!r}")
            rows = tuple(Member(id, address) for id, address in given.items())
        else:
            rows = tuple(given)
            if wrong := next((row for row in rows if not isinstance(row, Member)), None):
                raise TypeError(f"members must be a dict of addresses by id, or a list of `Member`, not of {wrong!r}")
        object.__setattr__(self, "members", rows)
        if self.listen is None:
            own = next((member.address for member in rows if member.id == self.id), None)
            object.__setattr__(self, "listen", own)
