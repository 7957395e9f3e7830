"""Values as the native part describes them: tuples and dicts of plain values, in both directions."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Optional

from .errors import ConfigError
from .types import (
    AddMember,
    AtLeast,
    Change,
    Consistency,
    DigestAnswer,
    DigestCheck,
    DigestVerdict,
    Freshness,
    GroupSettings,
    GroupStatus,
    Member,
    MemberChange,
    MemberRole,
    Notice,
    NoticeKind,
    RemoveMember,
    ResetWallTime,
    ReplicaDigest,
    Role,
    SetAddress,
    SetContext,
    SetPriority,
    SetRole,
    SetSettings,
)

MemberRow = tuple[int, str, bytes, str, int]
"""A member: id, address, context, role, priority."""

CheckRow = tuple[int, str, list[tuple[int, str, Optional[bytes], int, bool]]]
"""A comparison: index, verdict, and for each replica the fields of `ReplicaDigest`."""

NoticeRow = tuple[str, str, Optional[str], int, Optional[int], Optional[int], Iterable[MemberRow], Optional[CheckRow]]
"""A notice: the fields of `Notice`."""


def members_of(rows: Iterable[MemberRow]) -> tuple[Member, ...]:
    """Return the members that the rows describe."""
    return tuple(
        Member(id, address, context, MemberRole(role), priority) for id, address, context, role, priority in rows
    )


def check_of(row: CheckRow) -> DigestCheck:
    """Return the comparison that the row describes."""
    index, verdict, replicas = row
    answers = (
        ReplicaDigest(server, DigestAnswer(answer), digest, sessions, differs)
        for server, answer, digest, sessions, differs in replicas
    )
    return DigestCheck(index, DigestVerdict(verdict), tuple(answers))


def notice_of(row: NoticeRow) -> Notice:
    """Return the notice that the row describes."""
    kind, message, role, term, leader, peer, members, check = row
    return Notice(
        NoticeKind(kind),
        message,
        None if role is None else Role(role),
        term,
        leader,
        peer,
        members_of(members),
        None if check is None else check_of(check),
    )


def status_of(row: dict[str, Any]) -> GroupStatus:
    """Return the status of a group that the dict describes."""
    row["role"] = Role(row["role"])
    row["members"] = members_of(row["members"])
    row["outgoing_voters"] = tuple(row["outgoing_voters"])
    if row["settings"] is not None:
        row["settings"] = GroupSettings(*row["settings"])
    if row["change"] is not None:
        target, deadline = row["change"]
        row["change"] = Change(members_of(target), deadline, bool(row["outgoing_voters"]))
    if row["digest_check"] is not None:
        row["digest_check"] = check_of(row["digest_check"])
    return GroupStatus(**row)


def consistency_row(consistency: Consistency) -> tuple[str, int]:
    """Return the name of a consistency, and the revision that belongs to it."""
    if isinstance(consistency, AtLeast):
        return "at-least", consistency.revision
    if isinstance(consistency, Freshness):
        return consistency.value, 0
    raise TypeError(f"expected LINEARIZABLE, LEASE, STALE or at_least(revision), got {consistency!r}")


def settings_row(settings: GroupSettings) -> tuple[float, float, int, int]:
    """Return the fields of the settings in their order."""
    return settings.lease, settings.session_expiry, settings.max_sessions, settings.session_reply_bytes


def initial_member_row(member: Member) -> tuple[int, str, bytes, int]:
    """Return the id, address, context and priority of a member that forms a group."""
    if member.role is not MemberRole.VOTER:
        raise ValueError(f"member {member.id} is a learner, but the initial members of a group must be voters")
    return member.id, member.address, member.context, member.priority


def start_row(
    members: Optional[Iterable[Member]], settings: Optional[GroupSettings], join: Optional[Iterable[str]]
) -> tuple[Any, ...]:
    """Return how a group starts: the members that form it, its settings, and the contacts of a server that joins."""
    if members is not None and join is not None:
        raise ConfigError("`members` forms a new group and `join` joins an existing one: give only one of them")
    if settings is not None and join is not None:
        raise ConfigError("`group_settings` are for a new group: change an existing one with `SetSettings`")
    if settings is not None and members is None:
        # A server with `founders` forms its group without a list of members.
        members = ()
    rows = None if members is None else [initial_member_row(member) for member in members]
    return rows, settings_row(settings or GroupSettings()), None if join is None else list(join)


def change_row(change: MemberChange) -> tuple[Any, ...]:
    """Return the kind, id, role, priority, address, context and settings of a change."""
    if isinstance(change, AddMember):
        return "add", change.id, change.role.value, change.priority, change.address, change.context, None
    if isinstance(change, RemoveMember):
        return "remove", change.id, "", 0, "", b"", None
    if isinstance(change, SetRole):
        return "role", change.id, change.role.value, 0, "", b"", None
    if isinstance(change, SetPriority):
        return "priority", change.id, "", change.priority, "", b"", None
    if isinstance(change, SetAddress):
        return "address", change.id, "", 0, change.address, b"", None
    if isinstance(change, SetContext):
        return "context", change.id, "", 0, "", change.context, None
    if isinstance(change, SetSettings):
        return "settings", 0, "", 0, "", b"", settings_row(change.settings)
    if isinstance(change, ResetWallTime):
        return "wall time", 0, "", 0, "", b"", None
    raise TypeError(f"expected a membership change such as AddMember, got {change!r}")
