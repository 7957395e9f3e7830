"""The value types exchanged with the engine: members, results, statuses and events."""

from __future__ import annotations

import enum
import os
from dataclasses import dataclass
from typing import NamedTuple

from ._described import (
    CheckResult,
    DigestAnswer,
    EngineStatus,
    EventKind,
    GroupState,
    MemberHealth,
    MemberRole,
    Placement,
    Role,
)
from .errors import RequestError

__all__ = [
    "EXISTING_DATA",
    "LEASE",
    "LINEARIZABLE",
    "STALE",
    "AddMember",
    "Applied",
    "AtLeast",
    "BackupSource",
    "Change",
    "CheckResult",
    "Completion",
    "Consistency",
    "ConsistencyCheck",
    "Deadline",
    "DigestAnswer",
    "EngineStatus",
    "Event",
    "EventKind",
    "Freshness",
    "GroupSettings",
    "GroupState",
    "GroupStatus",
    "GroupTime",
    "Member",
    "MemberChange",
    "MemberHealth",
    "MemberRole",
    "PastEvent",
    "Placement",
    "RemoveMember",
    "ReplicaDigest",
    "ResetWallTime",
    "Role",
    "ServerStatus",
    "SetAddress",
    "SetMetadata",
    "SetPriority",
    "SetRole",
    "SetSettings",
    "at_least",
]


@dataclass(frozen=True)
class Member:
    """A server that belongs to a group.

    Attributes:
        id: The server's ID within the cluster. It is never 0, and must never be reused for another data directory.
        address: The address that the other members connect to, as `host:port`.
        metadata: Up to 1,024 bytes of application data visible to all members, such as an address for clients.
        role: Whether the member is a voter or a learner. Initial members must be voters.
        priority: The leadership priority, from 1 to 255, where 0 is treated as 1. A voter with priority -1 leads only
            while no other voter can. Leadership moves back to a voter with a higher priority.
        is_witness: Whether the member is a witness, which has no state machine and does not serve requests. The server
            itself reports this to the group.
    """

    id: int
    address: str
    metadata: bytes = b""
    role: MemberRole = MemberRole.VOTER
    priority: int = 1
    is_witness: bool = False


EXISTING_DATA = 1
"""The `StateMachine.applied_revision` of a state that is not empty but predates the group, so it has no revision."""


class BackupSource(NamedTuple):
    """A group in a backup file, from which a new group starts. See `Server.start_group`.

    Attributes:
        path: The backup file.
        group: The ID that the group has in the backup.
    """

    path: str | os.PathLike[str]
    group: int


@dataclass(frozen=True)
class GroupSettings:
    """Settings that are stored in the replicated log and are therefore identical on every replica.

    Attributes:
        lease: The leader lease, in seconds, during which a follower promises not to help elect another leader. `LEASE`
            reads rely on it. It must not exceed the leader's election timeout, and 0 disables leases.
        session_expiry: How long a session can be idle before it expires, in seconds of log time. The minimum is 0.1.
        max_sessions: The maximum number of sessions, at least 1. At the limit, opening a session evicts the least
            recently used session of the client name that has the most sessions.
        session_reply_bytes: How many bytes of results each session retains for retries.
    """

    lease: float = 0.0
    session_expiry: float = 3600.0
    max_sessions: int = 4096
    session_reply_bytes: int = 65536


@dataclass(frozen=True)
class AddMember:
    """Adds a server to the group. The server must already be running, started with `join`.

    Attributes:
        id: The server's ID, which the group must never have used. Any ID above `GroupStatus.highest_id` is unused.
        address: The address that the other members connect to, as `host:port`.
        metadata: See `Member`.
        role: The member's role once it has caught up.
        priority: See `Member`.
    """

    id: int
    address: str
    metadata: bytes = b""
    role: MemberRole = MemberRole.VOTER
    priority: int = 1


@dataclass(frozen=True)
class RemoveMember:
    """Removes a member from the group. It can be added again as long as it keeps its data directory."""

    id: int


@dataclass(frozen=True)
class SetRole:
    """Promotes a learner to a voter, or demotes a voter to a learner."""

    id: int
    role: MemberRole


@dataclass(frozen=True)
class SetPriority:
    """Changes a member's leadership priority."""

    id: int
    priority: int


@dataclass(frozen=True)
class SetAddress:
    """Changes the address at which the other members connect to a member."""

    id: int
    address: str


@dataclass(frozen=True)
class SetMetadata:
    """Changes a member's application metadata."""

    id: int
    metadata: bytes


@dataclass(frozen=True)
class SetSettings:
    """Replaces the settings of the group."""

    settings: GroupSettings


@dataclass(frozen=True)
class ResetWallTime:
    """Resets the group's wall time to match the voters' clocks. This is the only way for wall time to decrease."""


MemberChange = AddMember | RemoveMember | SetRole | SetPriority | SetAddress | SetMetadata | SetSettings | ResetWallTime
"""One part of a membership change, for `Group.change_members`."""


@dataclass(frozen=True)
class Change:
    """A membership change in progress.

    Attributes:
        target: The members after the change.
        deadline: The log time (see `Command.log_time`) at which the change is aborted if the new voters have not
            caught up.
        is_joint: Whether the group is in joint consensus, where every decision requires majorities of both the old and
            the new voters. At that point, the change can no longer be aborted or canceled.
    """

    target: tuple[Member, ...]
    deadline: int
    is_joint: bool


class GroupTime(NamedTuple):
    """A reading of both of the group's clocks, in nanoseconds. See `Command.log_time` and `Command.wall_time`."""

    log_time: int
    wall_time: int


class Deadline(NamedTuple):
    """The time at which a state machine next needs a tick. If both fields are set, the first to be reached applies.

    Attributes:
        log_time: A `Command.log_time` value, in nanoseconds. Use it for durations, such as timeouts.
        wall_time: A `Command.wall_time` value, in nanoseconds. Use it for calendar times, such as appointments.
    """

    log_time: int | None = None
    wall_time: int | None = None


class Applied(NamedTuple):
    """The result of a proposal that has been committed and applied on this server.

    Attributes:
        result: The bytes that the state machine returned for the command, or empty bytes if it returned None.
        revision: The command's revision, which is unique and increasing within the group and identical on all replicas.
        term: The term of the leader that appended the command.
    """

    result: bytes
    revision: int
    term: int


Completion = Applied | RequestError
"""The outcome of one proposal in a batch, either an `Applied` or the exception that `Group.propose` would raise."""


class Freshness(enum.Enum):
    """The consistency level of a read. The values are also exported as `LINEARIZABLE`, `LEASE` and `STALE`.

    Attributes:
        LINEARIZABLE: The read sees every write that any server acknowledged before the read began. This costs the
            leader one round of messages, which all pending reads share.
        LEASE: Like `LINEARIZABLE`, but skips the round of messages while the leader holds a lease. It falls back to
            `LINEARIZABLE` unless `GroupSettings.lease` is set. Correctness depends on clocks: the rates of all members'
            monotonic clocks must differ by less than 10%, and no machine may be suspended or live-migrated.
        STALE: The read sees whatever this server has applied so far.
    """

    LINEARIZABLE = "linearizable"
    LEASE = "lease"
    STALE = "stale"


LINEARIZABLE = Freshness.LINEARIZABLE
LEASE = Freshness.LEASE
STALE = Freshness.STALE


@dataclass(frozen=True)
class AtLeast:
    """A consistency level at which a read waits until this server has reached `revision`. See `at_least`."""

    revision: int


def at_least(revision: int) -> AtLeast:
    """Return a consistency level at which a read sees every command up to `revision`.

    Pass the revision of your last write to get read-your-writes consistency on any server.
    """
    return AtLeast(revision)


Consistency = Freshness | AtLeast
"""The consistency level of a read, which is `LINEARIZABLE`, `LEASE`, `STALE` or `at_least(revision)`."""


@dataclass(frozen=True)
class ReplicaDigest:
    """One replica's response in a consistency check.

    Attributes:
        server: The server's ID.
        answer: Whether the replica provided a digest.
        digest: The result of `StateMachine.digest`, zero-padded to 32 bytes, or None if there is no digest.
        sessions: A checksum of the engine's session table, which is also compared, or 0 if there is no digest.
        differs: Whether the replica's state differs from the majority's, in which case the group stops on that server.
    """

    server: int
    answer: DigestAnswer
    digest: bytes | None
    sessions: int
    differs: bool


@dataclass(frozen=True)
class ConsistencyCheck:
    """The result of comparing a group's replicas.

    Attributes:
        index: The log index that was compared. Each digest covers the state immediately after this entry.
        result: Whether the replicas agree.
        replicas: The members' responses, ordered by ID.
    """

    index: int
    result: CheckResult
    replicas: tuple[ReplicaDigest, ...]


@dataclass(frozen=True)
class GroupStatus(GroupState):
    """This server's view of a group's status. See `GroupState` for the inherited fields.

    Attributes:
        members: The current members. Empty until the group is bootstrapped.
        outgoing_voters: During joint consensus, the IDs of the voters in the old configuration.
        highest_id: The highest ID of any current or removed member. Any higher ID is available for a new server.
        settings: The settings shared by all replicas, or None until the group is bootstrapped.
        change: The membership change in progress, or None.
        followers: On the leader, maps each other member's ID to the index of the last entry on that member's disk.
        consistency_check: The latest consistency check known to this server. An unresolved split takes precedence over
            later checks.
        diverged: The index at which this server's state was found to have diverged, or None. The group has then stopped
            on this server, unless it is resynchronizing.
        version: The group's state machine version, as far as it is known to be committed. Commands proposed from now on
            are applied at this version or a later one.
        format: The version of the library's disk and wire format that the group uses.
        evaluates: Whether the group runs its commands on the leader (see `EvaluatingStateMachine`).
    """

    version: int
    format: int
    evaluates: bool
    members: tuple[Member, ...]
    outgoing_voters: tuple[int, ...]
    highest_id: int
    settings: GroupSettings | None
    change: Change | None
    followers: dict[int, int]
    consistency_check: ConsistencyCheck | None
    diverged: int | None

    @property
    def ready(self) -> bool:
        """Whether this member can serve requests, even if it is slow. Use this for readiness probes."""
        return self.health in (MemberHealth.HEALTHY, MemberHealth.SLOW_STATE_MACHINE, MemberHealth.SLOW_DISK)


@dataclass(frozen=True)
class ServerStatus(EngineStatus):
    """A server's status. See `EngineStatus` for the inherited fields.

    Attributes:
        listen: The address for peer connections. If the server was opened with port 0, this contains the actual port.
        client_listen: The actual address for client connections, or None if `client_listen` is not set.
        closed: Whether the server is closed.
        log_mode: How the log is written: `direct`, or `buffered` if the file system does not support direct I/O.
        accept_error: Why the server currently cannot accept connections, or None. The server keeps retrying.
        queued_bytes: The total size of the requests that the engine has not yet processed, in bytes.
    """

    listen: str
    client_listen: str | None
    closed: bool
    log_mode: str
    accept_error: str | None
    queued_bytes: int


@dataclass(frozen=True)
class Event:
    """An event that the engine reports to `StateMachine.event`.

    Attributes:
        kind: The type of event.
        message: A human-readable description.
        role: For `ROLE` events, this server's role.
        term: For `ROLE` events, the current term.
        leader: For `ROLE` events, the leader's ID, or None if no leader is known.
        peer: For `REFUSED` events, the peer's ID, or None if it is unknown.
        members: For `MEMBERS` events, the current members.
        check: For `DIVERGED` events, the consistency check that found the divergence.
    """

    kind: EventKind
    message: str
    role: Role | None = None
    term: int = 0
    leader: int | None = None
    peer: int | None = None
    members: tuple[Member, ...] = ()
    check: ConsistencyCheck | None = None


class PastEvent(NamedTuple):
    """An entry in a group's event history, returned by `Group.events`.

    Attributes:
        time: When the event occurred, in seconds since the Unix epoch according to the local clock.
        event: The event itself.
    """

    time: float
    event: Event
