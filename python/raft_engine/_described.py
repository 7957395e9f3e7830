"""Enums and plain fields of the engine. Made by `make header`. Do not edit."""

from __future__ import annotations

import enum
from dataclasses import dataclass
from typing import Optional


class Role(enum.Enum):
    """What a server does in a group.

    Attributes:
        BOOTSTRAPPING: The group is not bootstrapped yet, or has not added this server yet.
        FOLLOWER: The server follows a leader, or waits for one.
        PRE_CANDIDATE: The server asks the others whether they would vote for it.
        CANDIDATE: The server asks for votes.
        LEADER: The server leads, as far as it knows. For about an election timeout, or while this process is
            suspended, another server may lead already, in a higher term. So the role is not a lock: a device that obeys
            the leader must refuse lower terms.
    """

    BOOTSTRAPPING = "bootstrapping"
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class MemberRole(enum.Enum):
    """The part that a member has in its group.

    Attributes:
        VOTER: The member votes, and counts for the majority that commits an entry.
        LEARNER: The member receives the log, and does not vote.
    """

    VOTER = "voter"
    LEARNER = "learner"


class EventKind(enum.Enum):
    """What an event is about.

    Attributes:
        BOOTSTRAPPED: The group is bootstrapped: its initial members have connected to each other.
        ROLE: This server's role in the group, the term or the leader changed.
        MEMBERS: The members or their roles, priorities, addresses or metadata changed, or the group's settings;
            `members` has them. Adding a voter gives two events: it is a learner until it has caught up.
        GROUP_STOPPED: A failure or an operator has stopped the group on this server; `message` says why. See
            `stop`.
        SERVER_STOPPED: The server stopped: its log failed, or it may not take part. `message` says why.
        REFUSED: This server refused a peer, or a peer refused this server. `server` is the peer's id, if it is
            known; `message` has the reason and the remedy.
        WARNING: Something needs attention, and does no harm yet; `message` says what.
        REMOVED: A committed entry, which `message` names, removed this server from the group. From now on its role
            is `FOLLOWER`. If the server only has the word of other members for it, it asks them now and then whether
            that is still true.
        DIVERGED: The states of the replicas differ at the entry `index`, and `message` names the servers. If a
            majority agrees, the group stops next on the servers that differ.
        SNAPSHOT: This server has a snapshot: taken here, received from the leader, or found at the start. `message`
            names its last command.
        WRITABLE: Requests were refused with `OVERLOADED`, and now the server takes requests again.
        DELETED: The group is deleted, and this server never starts it again. Remove what you keep of it. `destroy`
            follows.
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
        AGREED: A majority agrees, and no other answer differs.
        DIVERGED: A majority agrees, and other replicas differ. The group stops on the servers that differ.
        SPLIT: Replicas differ, and no majority agrees. The correct state is not known, and no server stops.
        UNDECIDED: No answer differs, but fewer than a majority gave a digest.
    """

    AGREED = "agreed"
    DIVERGED = "diverged"
    SPLIT = "split"
    UNDECIDED = "undecided"


class DigestAnswer(enum.Enum):
    """How a replica answered in a consistency check.

    Attributes:
        GIVEN: The replica gave a digest.
        UNABLE: The replica has no digest for this entry: its state machine has no `digest`, or `digest` failed, or
            the state was already past the entry.
        MISSING: The replica did not answer in time.
    """

    GIVEN = "given"
    UNABLE = "unable"
    MISSING = "missing"


@dataclass(frozen=True)
class GroupState:
    """The status of a group at this server.

    Attributes:
        role: The role of this server in the group.
        term: The current term.
        leader: The leader that this server knows of.
        commit: The commit index that this server knows of.
        delivered: The last entry that was given to the state machine.
        applied: The last entry that the state machine has applied.
        applied_revision: The last command that the state machine has applied.
        first: The first entry that the log still holds. Only snapshots cover earlier entries.
        last: The last entry of the log.
        durable: The last entry on this server's own disk.
        snapshot: The last entry that a snapshot covers; 0 if there is none.
        stopped: Why the group stopped, if it did.
        not_bootstrapped: Why the group is not bootstrapped yet at this server, if it is not, and has not stopped.
        transferring_to: The target of the leadership transfer in progress, if this server leads.
        removed: The entry that removed this server from the group, as far as it knows.
        leader_silence_ms: For how many milliseconds this server has heard from no leader; 0 at the leader. If it
            never heard from one, since the server was opened.
        damage: If the disk has damaged the snapshot or entries: the file, or the entry that this server waits for
            and what members answered.
        wall_time_fault: If the wall time of commands is far from the voters' clocks: how far, and what it does.
        outdated: If that program cannot follow the group: why, and what to do. This server then serves no requests.
    """

    role: Role
    term: int
    leader: Optional[int]
    commit: int
    delivered: int
    applied: int
    applied_revision: int
    first: int
    last: int
    durable: int
    snapshot: int
    stopped: Optional[str]
    not_bootstrapped: Optional[str]
    transferring_to: Optional[int]
    removed: Optional[int]
    leader_silence_ms: int
    damage: Optional[str]
    wall_time_fault: Optional[str]
    outdated: Optional[str]


@dataclass(frozen=True)
class EngineStatus:
    """The status of a server.

    Attributes:
        id: Its id.
        identity: The identity of its data directory.
        incarnation: The incarnation: how many times the directory was opened.
        ready: Everything that recovery kept is durable, so the server may send messages.
        stopped: Why the server stopped, if it did.
        log_writes: Log writes since the server last started.
        log_bytes: The bytes of all live log segments.
        connected_peers: Peers to which messages can go now.
    """

    id: int
    identity: str
    incarnation: int
    ready: bool
    stopped: Optional[str]
    log_writes: int
    log_bytes: int
    connected_peers: tuple[int, ...]


@dataclass(frozen=True)
class GroupSummary:
    """The status of a group in a few words: a line of a list of all groups.

    Attributes:
        id: Its id.
        role: See `GroupStatus.role`.
        term: See `GroupStatus.term`.
        leader: See `GroupStatus.leader`.
        commit: See `GroupStatus.commit`.
        applied: See `GroupStatus.applied`.
        is_stopped: Whether it stopped at this server. `GroupStatus.stopped` says why.
        unheard_voter: Only at the leader: the first voter that it has not heard for three election timeouts.
    """

    id: int
    role: Role
    term: int
    leader: Optional[int]
    commit: int
    applied: int
    is_stopped: bool
    unheard_voter: Optional[int]
