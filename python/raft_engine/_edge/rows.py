"""Converts between the public types and rows, the plain tuples and dicts that the native module uses."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from ..errors import ConfigError
from ..types import (
    AddMember,
    AtLeast,
    BackupSource,
    Change,
    CheckResult,
    Consistency,
    ConsistencyCheck,
    DigestAnswer,
    Event,
    EventKind,
    Freshness,
    GroupSettings,
    GroupStatus,
    Member,
    MemberChange,
    MemberHealth,
    MemberRole,
    RemoveMember,
    ReplicaDigest,
    ResetWallTime,
    Role,
    SetAddress,
    SetMetadata,
    SetPriority,
    SetRole,
    SetSettings,
)

MemberRow = tuple[int, str, bytes, str, int, bool]
"""A member: ID, address, metadata, role, priority, and whether it is a witness."""

CheckRow = tuple[int, str, list[tuple[int, str, bytes | None, int, bool]]]
"""A consistency check: index, result, and for each replica the fields of `ReplicaDigest`."""

EventRow = tuple[str, str, str | None, int, int | None, int | None, Iterable[MemberRow], CheckRow | None]
"""An event: the fields of `Event`."""


def members_of(rows: Iterable[MemberRow]) -> tuple[Member, ...]:
    """Return the members that the rows describe."""
    return tuple(
        Member(id, address, metadata, MemberRole(role), priority, is_witness)
        for id, address, metadata, role, priority, is_witness in rows
    )


def check_of(row: CheckRow) -> ConsistencyCheck:
    """Return the consistency check that the row describes."""
    index, result, replicas = row
    answers = (
        ReplicaDigest(server, DigestAnswer(answer), digest, sessions, differs)
        for server, answer, digest, sessions, differs in replicas
    )
    return ConsistencyCheck(index, CheckResult(result), tuple(answers))


def event_of(row: EventRow) -> Event:
    """Return the event that the row describes."""
    kind, message, role, term, leader, peer, members, check = row
    return Event(
        EventKind(kind),
        message,
        None if role is None else Role(role),
        term,
        leader,
        peer,
        members_of(members),
        None if check is None else check_of(check),
    )


def status_of(row: dict[str, Any]) -> GroupStatus:
    """Convert a native dict to a `GroupStatus`."""
    row["role"] = Role(row["role"])
    row["health"] = MemberHealth(row["health"])
    row["members"] = members_of(row["members"])
    row["outgoing_voters"] = tuple(row["outgoing_voters"])
    if row["settings"] is not None:
        row["settings"] = GroupSettings(*row["settings"])
    if row["change"] is not None:
        target, deadline = row["change"]
        row["change"] = Change(members_of(target), deadline, bool(row["outgoing_voters"]))
    if row["consistency_check"] is not None:
        row["consistency_check"] = check_of(row["consistency_check"])
    return GroupStatus(**row)


def consistency_row(consistency: Consistency) -> tuple[str, int]:
    """Return the name of a consistency level and its minimum revision, or 0 if it has none."""
    if isinstance(consistency, AtLeast):
        return "at-least", consistency.revision
    if isinstance(consistency, Freshness):
        return consistency.value, 0
    raise TypeError(f"expected LINEARIZABLE, LEASE, STALE or at_least(revision), got {consistency!r}")


def settings_row(settings: GroupSettings) -> tuple[float, float, int, int]:
    """Return the fields of `settings` in declaration order."""
    return settings.lease, settings.session_expiry, settings.max_sessions, settings.session_reply_bytes


def initial_member_row(member: Member) -> tuple[int, str, bytes, int]:
    """Return the ID, address, metadata and priority of an initial member."""
    if member.role is not MemberRole.VOTER:
        raise ValueError(f"member {member.id} is a learner, but the initial members of a group must be voters")
    return member.id, member.address, member.metadata, member.priority


def start_row(
    members: Iterable[Member] | None,
    settings: GroupSettings | None,
    join: Iterable[str] | None,
    adopt: bool,
    restore: BackupSource | None,
) -> tuple[Any, ...]:
    """Return a group's start options: its initial members and settings, the addresses to join, and its source."""
    if sum([join is not None, bool(adopt), restore is not None]) > 1:
        raise ConfigError("specify at most one of `join`, `adopt` and `restore`")
    if members is not None and join is not None:
        raise ConfigError("`members` bootstraps a new group and `join` joins an existing one: specify only one")
    if settings is not None and join is not None:
        raise ConfigError("`group_settings` applies only to a new group: use `SetSettings` to change an existing one")
    if members is None and (settings is not None or adopt or restore is not None):
        # A server with `initial_members` bootstraps its group without a list of members.
        members = ()
    rows = None if members is None else [initial_member_row(member) for member in members]
    backup = None if restore is None else (os.fsdecode(restore.path), restore.group)
    return rows, settings_row(settings or GroupSettings()), None if join is None else list(join), bool(adopt), backup


def change_row(change: MemberChange) -> tuple[Any, ...]:
    """Return the kind, ID, role, priority, address, metadata and settings of a change."""
    if isinstance(change, AddMember):
        return "add", change.id, change.role.value, change.priority, change.address, change.metadata, None
    if isinstance(change, RemoveMember):
        return "remove", change.id, "", 0, "", b"", None
    if isinstance(change, SetRole):
        return "role", change.id, change.role.value, 0, "", b"", None
    if isinstance(change, SetPriority):
        return "priority", change.id, "", change.priority, "", b"", None
    if isinstance(change, SetAddress):
        return "address", change.id, "", 0, change.address, b"", None
    if isinstance(change, SetMetadata):
        return "metadata", change.id, "", 0, "", change.metadata, None
    if isinstance(change, SetSettings):
        return "settings", 0, "", 0, "", b"", settings_row(change.settings)
    if isinstance(change, ResetWallTime):
        return "wall time", 0, "", 0, "", b"", None
    raise TypeError(f"expected a membership change such as AddMember, got {change!r}")
