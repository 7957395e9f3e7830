"""Enums and plain fields of the engine. Made by `make header`. Do not edit."""

from __future__ import annotations

import enum
from dataclasses import dataclass


class Role(enum.Enum):
    """A server's current role in a group.

    Attributes:
        BOOTSTRAPPING: The group is not bootstrapped yet, or has not added this server yet.
        FOLLOWER: The server is following a leader or waiting for one.
        PRE_CANDIDATE: The server is checking whether it could win an election (pre-vote).
        CANDIDATE: The server is requesting votes.
        LEADER: The server believes that it is the leader. Another server may already be leading in a higher term,
            for about one election timeout or for as long as this process is suspended. Do not use this role as a lock:
            an external system that takes orders from the leader must reject lower terms.
    """

    BOOTSTRAPPING = "bootstrapping"
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class MemberHealth(enum.Enum):
    """The health of one member of a group.

    Attributes:
        HEALTHY: The member serves requests at normal speed.
        SLOW_STATE_MACHINE: The member serves requests, but its state machine is much slower than a peer's, has been
            busy for seconds, or has a large backlog.
        SLOW_DISK: The member serves requests, but its log writes are much slower than a peer's.
        CATCHING_UP: The state machine has not yet applied the entries that were committed before it was started or
            restored.
        NO_LEADER: The member does not know of a leader.
        STATE_MACHINE_STALLED: The state machine has stopped making progress.
        RESTORING: The state machine is being restored from a snapshot.
        DISK_STALLED: The log has made no progress for `disk_stall_timeout_ms`.
        DISK_FULL: The log cannot grow.
        CORRUPT: The next entry to apply is corrupt, and has not been repaired yet.
        OUTDATED: The member's software does not support the group's format or version.
        DIVERGED: The state has diverged, and is waiting to be replaced by a snapshot.
        REMOVED: The server has been removed from the group.
        STARTING: The log has not been recovered yet, or the group is not bootstrapped or has not added this server
            yet.
        STOPPED: The group or the server has stopped, or the server is closed.
    """

    HEALTHY = "healthy"
    SLOW_STATE_MACHINE = "slow-state-machine"
    SLOW_DISK = "slow-disk"
    CATCHING_UP = "catching-up"
    NO_LEADER = "no-leader"
    STATE_MACHINE_STALLED = "state-machine-stalled"
    RESTORING = "restoring"
    DISK_STALLED = "disk-stalled"
    DISK_FULL = "disk-full"
    CORRUPT = "corrupt"
    OUTDATED = "outdated"
    DIVERGED = "diverged"
    REMOVED = "removed"
    STARTING = "starting"
    STOPPED = "stopped"


class MemberRole(enum.Enum):
    """Whether a member is a voter or a learner.

    Attributes:
        VOTER: The member votes and counts toward the majority needed to commit an entry.
        LEARNER: The member replicates the log but does not vote.
    """

    VOTER = "voter"
    LEARNER = "learner"


class EventKind(enum.Enum):
    """The type of an event.

    Attributes:
        BOOTSTRAPPED: This server has joined the group, either when the group was bootstrapped or because it was
            added later.
        ROLE: This server's role in the group, the term or the leader changed.
        MEMBERS: The membership, the group's settings, or a member's role, priority, address or metadata changed.
            Use `members` to get the current members. Adding a voter produces two events, because it is a learner until
            it has caught up.
        GROUP_STOPPED: The group was stopped on this server by a failure or an operator. `message` contains the
            reason. See `stop`.
        SERVER_STOPPED: The server stopped because its log failed or it is not allowed to participate. `message`
            contains the reason.
        REFUSED: This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message`
            explains the cause and how to fix it.
        WARNING: A problem needs attention but has not caused harm yet. `message` describes it.
        REMOVED: This server was removed from the group by the committed entry identified in `message`. From now on,
            its role is `FOLLOWER`. If the server only learned of its removal from other members, it periodically asks
            them to confirm it.
        DIVERGED: The replicas' states differ at entry `index`, and `message` lists the servers. If a majority
            agrees, the group then stops on the servers that differ. The event is delivered again if a restart replays
            the check's result.
        SNAPSHOT: This server took a snapshot, received one from the leader, or found one at startup. `message`
            includes its revision.
        WRITABLE: The server is accepting requests again after rejecting some with `OVERLOADED`.
        DELETED: The group has been deleted and can never be started on this server again. Remove any data that you
            store for it. The state machine is destroyed next.
    """

    BOOTSTRAPPED = "bootstrapped"
    ROLE = "role"
    MEMBERS = "members"
    GROUP_STOPPED = "group-stopped"
    SERVER_STOPPED = "server-stopped"
    REFUSED = "refused"
    WARNING = "warning"
    REMOVED = "removed"
    DIVERGED = "diverged"
    SNAPSHOT = "snapshot"
    WRITABLE = "writable"
    DELETED = "deleted"


class CheckResult(enum.Enum):
    """The result of a consistency check.

    Attributes:
        AGREED: A majority agrees, and no replica reported a different digest.
        DIVERGED: A majority agrees, but some replicas differ. The group stops on the servers that differ.
        SPLIT: The replicas differ and no majority agrees. No server stops, because the correct state is unknown.
        UNDECIDED: All reported digests match, but fewer than a majority of the voters reported one.
    """

    AGREED = "agreed"
    DIVERGED = "diverged"
    SPLIT = "split"
    UNDECIDED = "undecided"


class DigestAnswer(enum.Enum):
    """A replica's response to a consistency check.

    Attributes:
        GIVEN: The replica reported a digest.
        UNABLE: The replica could not compute a digest for this entry, because `digest` is not implemented, `digest`
            failed, or the state had already advanced past the entry.
        MISSING: The replica did not respond in time.
    """

    GIVEN = "given"
    UNABLE = "unable"
    MISSING = "missing"


class Placement(enum.Enum):
    """The state of a group on one server.

    Attributes:
        STORED: The group is in the data directory, and is waiting for you to start it.
        INVITED: The group is adding this server, which has none of its data. Start it with an empty state machine.
        RUNNING: The group is started.
        STOPPED: The group has been stopped on this server, has failed, or cannot start in this data directory.
        REMOVED: The group has removed this server, which can now discard its copy.
        SUPERSEDED: The group has been recovered or restored without this server. An operator can discard its copy.
        DISCARDED: This server has discarded its copy. Remove any data that you store for the group.
        DELETED: The group has been deleted on all servers. Remove any data that you store for it.
    """

    STORED = "stored"
    INVITED = "invited"
    RUNNING = "running"
    STOPPED = "stopped"
    REMOVED = "removed"
    SUPERSEDED = "superseded"
    DISCARDED = "discarded"
    DELETED = "deleted"


@dataclass(frozen=True)
class GroupState:
    """The status of a group on this server.

    Attributes:
        role: The role of this server in the group. A group that has stopped is never the leader.
        health: The health of this member, which also says whether it is ready to serve requests.
        term: The current term.
        leader: The current leader, if this server knows it.
        commit_index: The highest index that this server knows to be committed.
        delivered_index: The index of the last entry delivered to the state machine.
        applied_index: The index of the last entry that the state machine has applied.
        applied_revision: The group's revision at the last applied entry. It also counts session entries.
        first_index: The index of the first entry still in the log. Earlier entries are covered only by snapshots.
        last_index: The index of the last entry in the log.
        durable_index: The index of the last entry that is durable on this server's disk.
        snapshot_index: The index of the last entry covered by a snapshot, or 0 if there is no snapshot.
        stopped: The reason the group stopped, or `None` if it has not stopped.
        not_bootstrapped: The reason the group is not yet bootstrapped on this server. `None` if it is bootstrapped
            or has stopped.
        transferring_to: On the leader, the target of the leadership transfer in progress, if any.
        removed: The index of the entry that removed this server from the group, if the server knows of one.
        leader_silence_ms: Milliseconds since this server last heard from a leader, or since it was opened if it has
            never heard from one. Always 0 on the leader.
        damage: Set if the snapshot or log entries are corrupt or missing. Describes either the affected file, or
            the entry that this server is waiting for and the other members' responses.
        wall_time_fault: Set if the wall time of commands is far from the voters' clocks. Describes the offset and
            how the wall time is adjusting.
        outdated: Set if this server does not support the group's format or version, in which case it does not serve
            requests. Describes the problem and how to fix it.
        awaits_init: Whether this server is waiting for an operator to create the cluster.
        application_problem: Why the application cannot use the group's state although the group runs, such as a
            failed migration.
    """

    role: Role
    health: MemberHealth
    term: int
    leader: int | None
    commit_index: int
    delivered_index: int
    applied_index: int
    applied_revision: int
    first_index: int
    last_index: int
    durable_index: int
    snapshot_index: int
    stopped: str | None
    not_bootstrapped: str | None
    transferring_to: int | None
    removed: int | None
    leader_silence_ms: int
    damage: str | None
    wall_time_fault: str | None
    outdated: str | None
    awaits_init: bool
    application_problem: str | None


@dataclass(frozen=True)
class EngineStatus:
    """The status of a server.

    Attributes:
        id: The server's ID.
        identity: The identity of its data directory.
        incarnation: The current incarnation, which counts how many times the directory has been opened.
        log_recovered: Whether all data retained during recovery is durable, which allows the server to send
            messages.
        stopped: The reason the server stopped, or `None` if it has not stopped.
        log_writes: Log writes since the server last started.
        log_bytes: The total size of all live log segments, in bytes.
        connected_peers: The peers to which the server can currently send messages.
    """

    id: int
    identity: str
    incarnation: int
    log_recovered: bool
    stopped: str | None
    log_writes: int
    log_bytes: int
    connected_peers: tuple[int, ...]


@dataclass(frozen=True)
class GroupSummary:
    """A condensed group status, used when listing all groups.

    Attributes:
        id: The group's ID.
        role: See `GroupStatus.role`.
        term: See `GroupStatus.term`.
        leader: See `GroupStatus.leader`.
        commit_index: See `GroupStatus.commit_index`.
        applied_index: See `GroupStatus.applied_index`.
        health: See `GroupStatus.health`.
        unheard_voter: The first voter that the leader has not heard from for three election timeouts. Set only on
            the leader.
        has_vacancies: Whether the group is still missing voters after a restore or a recovery.
    """

    id: int
    role: Role
    term: int
    leader: int | None
    commit_index: int
    applied_index: int
    health: MemberHealth
    unheard_voter: int | None
    has_vacancies: bool
