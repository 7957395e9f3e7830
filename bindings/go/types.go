// Made by `make header`. Do not edit.

package raft

/*
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"time"
	"unsafe"
)

// The reason a request or call failed.
type Status int32

const (
	// An argument is invalid, such as a missing required value, an empty or overlong name, or a number out of range.
	ErrArgument Status = C.RAFT_ERR_ARGUMENT
	// The handle is NULL, has been released, or has the wrong type.
	ErrHandle Status = C.RAFT_ERR_HANDLE
	// A struct's `size` does not match any version of the header, or the struct sets fields that this version of the
	// library does not support.
	ErrStructSize Status = C.RAFT_ERR_STRUCT_SIZE
	// A setting is unknown, has an invalid value, conflicts with another setting, or cannot be changed while the server
	// is running.
	ErrSetting Status = C.RAFT_ERR_SETTING
	// A buffer could not be allocated.
	ErrMemory Status = C.RAFT_ERR_MEMORY
	// This process was forked while a server was open. Only the parent can use the server.
	ErrForked Status = C.RAFT_ERR_FORKED
	// A blocking function was called from a callback, where it would deadlock.
	ErrInCallback Status = C.RAFT_ERR_IN_CALLBACK
	// The call is not supported with this `dispatch` setting or this state machine.
	ErrMode Status = C.RAFT_ERR_MODE
	// The server or the client is closed.
	ErrClosed Status = C.RAFT_ERR_CLOSED
	// The operating system reported an error for a file, directory or thread.
	ErrIO Status = C.RAFT_ERR_IO
	// Another server has the data directory open.
	ErrDirectoryLocked Status = C.RAFT_ERR_DIRECTORY_LOCKED
	// The data directory is corrupt, belongs to another server, or uses an unsupported format. The message includes the
	// file, the offset and how to fix the problem. The directory was not modified.
	ErrStorage Status = C.RAFT_ERR_STORAGE
	// The server cannot listen on this address.
	ErrAddress Status = C.RAFT_ERR_ADDRESS
	// The group is already started on this server.
	ErrGroupExists Status = C.RAFT_ERR_GROUP_EXISTS
	// The group cannot be started in this mode: there is nothing to restart, or the directory contains a group that was
	// bootstrapped with different arguments.
	ErrGroupStart Status = C.RAFT_ERR_GROUP_START
	// This server is not the leader and could not forward the request, because no leader is known or reachable,
	// `forwarding` is off, or the request must be made on the leader. The error or completion identifies the leader, if
	// known.
	ErrNotLeader Status = C.RAFT_ERR_NOT_LEADER
	// The server is applying backpressure: the backlog is too long for the command to finish within its timeout, a
	// limit such as `queue_bytes` or `uncommitted_bytes` has been reached, or more than 131,072 completions are waiting
	// for the application. Retry after some requests have completed.
	ErrOverloaded Status = C.RAFT_ERR_OVERLOADED
	// A proposal exceeds `max_entry_bytes` on this server or on the leader, or a batch exceeds `queue_bytes`.
	ErrTooLarge Status = C.RAFT_ERR_TOO_LARGE
	// The log cannot grow on the leader or on this server. The disk is full, unless that server has reported a
	// different cause in a warning. Proposals are accepted again as soon as the log can grow. For Recover, this means
	// that the directory's disk is full.
	ErrDiskFull Status = C.RAFT_ERR_DISK_FULL
	// Another request of this kind is in progress, or there is currently nothing to do. You can retry later.
	ErrBusy Status = C.RAFT_ERR_BUSY
	// The initial members have not all connected to each other yet, or the group has not added this server yet.
	ErrBootstrapping Status = C.RAFT_ERR_BOOTSTRAPPING
	// The group or server has stopped, because of a failure or on request, and its status reports the reason. A
	// request's outcome can be either not applied or unknown.
	ErrStopped Status = C.RAFT_ERR_STOPPED
	// A state machine callback reported a failure, or a snapshot could not be written. See the message for details.
	ErrCallback Status = C.RAFT_ERR_CALLBACK
	// While the request was pending, the server lost leadership, lost its connection to the leader, or had a disk
	// stall. The request may or may not be applied. Other errors can also have an unknown outcome, so always check the
	// outcome.
	ErrContactLost Status = C.RAFT_ERR_CONTACT_LOST
	// The request timed out. It is no longer being retried, but it may still take effect.
	ErrTimeout Status = C.RAFT_ERR_TIMEOUT
	// The server or client is closed, and all remaining work has been delivered.
	ErrEnd Status = C.RAFT_ERR_END
	// The library detected an internal bug. The message includes its location. Please report it.
	ErrInternal Status = C.RAFT_ERR_INTERNAL
	// A leadership transfer is in progress. The new leader will accept proposals shortly.
	ErrTransferring Status = C.RAFT_ERR_TRANSFERRING
	// The request is not valid in the current state. The message explains why and what to do instead.
	ErrInvalidState Status = C.RAFT_ERR_INVALID_STATE
	// The request was aborted, usually at its deadline, and was not applied. The message explains what it was waiting
	// for. An aborted membership change keeps any addresses, priorities, metadata and settings that it had already
	// committed.
	ErrAborted Status = C.RAFT_ERR_ABORTED
	// The request was canceled.
	ErrCancelled Status = C.RAFT_ERR_CANCELLED
	// The session has expired. This attempt was not applied, but an earlier attempt may have been.
	ErrSessionExpired Status = C.RAFT_ERR_SESSION_EXPIRED
	// A retry found that the command had been applied, but its result was discarded because the session's results
	// exceeded their size limit.
	ErrReplyForgotten Status = C.RAFT_ERR_REPLY_FORGOTTEN
	// The state machine rejected the command, and the message contains its reason. The command counts as applied if
	// `apply` rejected it, and as not applied if `validate` did.
	ErrRejected Status = C.RAFT_ERR_REJECTED
	// This server has been removed from the group and cannot serve the request. Use another server.
	ErrRemoved Status = C.RAFT_ERR_REMOVED
	// The command was applied, but its result exceeds this server's limit, which is the larger of `max_entry_bytes` and
	// 1 MiB. Do not propose the command again to get the result.
	ErrResultTooLarge Status = C.RAFT_ERR_RESULT_TOO_LARGE
	// This server's disk has made no progress for `disk_stall_timeout_ms`, so the server rejects requests until the
	// disk responds. Use another server or retry later.
	ErrDiskStalled Status = C.RAFT_ERR_DISK_STALLED
	// A transaction's condition failed, and nothing was changed. The rejection code is the position of that operation.
	ErrCondition Status = C.RAFT_ERR_CONDITION
	// The lock is held by another lease, and its key cannot change until that lease ends. Also returned after a
	// recovery, when the group does not grant leases until `max_ttl_ms` has passed.
	ErrLockHeld Status = C.RAFT_ERR_LOCK_HELD
	// The lease has ended or was never granted to this client. Request a new lease.
	ErrLeaseEnded Status = C.RAFT_ERR_LEASE_ENDED
	// The revision is too old: the changes after it have been compacted, or the group has since been recovered or
	// bootstrapped again. For a watch, list the keys and watch from that response's revision. For a read, use a
	// linearizable read instead.
	ErrCompacted Status = C.RAFT_ERR_COMPACTED
	// Keys and leases have reached the `state_bytes` quota. Delete keys or raise the quota.
	ErrQuota Status = C.RAFT_ERR_QUOTA
	// No member could serve the client's request in time, and it was not applied. The message includes the last error.
	ErrUnavailable Status = C.RAFT_ERR_UNAVAILABLE
	// Authentication failed because the client's credentials, cluster name or member addresses are wrong. This error is
	// also returned when a client with read-only credentials tries to write.
	ErrAuth Status = C.RAFT_ERR_AUTH
	// The group has been deleted, and its ID cannot be reused.
	ErrDeleted Status = C.RAFT_ERR_DELETED
	// The group's version is lower than the proposal's `min_version`. The proposal may succeed after an upgrade.
	ErrVersionTooLow Status = C.RAFT_ERR_VERSION_TOO_LOW
)

// Error returns the name.
func (v Status) Error() string {
	return "raft: " + C.GoString(C.raft_enum_name(C.RAFT_ENUM_STATUS, C.int64_t(v)))
}

// Whether a request was applied.
type Outcome uint32

const (
	// The error is not associated with a request.
	ErrNone Outcome = C.RAFT_OUTCOME_NONE
	// The request was applied. This includes commands that `apply` rejected, so check the status code as well.
	ErrApplied Outcome = C.RAFT_OUTCOME_APPLIED
	// The request was not applied and never will be. It is safe to retry.
	ErrNotApplied Outcome = C.RAFT_OUTCOME_NOT_APPLIED
	// The request may have been applied, may be applied later, or may never be applied. If you retry it, it may be
	// applied twice. Only the automatic retries of a session are deduplicated.
	ErrOutcomeUnknown Outcome = C.RAFT_OUTCOME_UNKNOWN
)

// Error returns the name.
func (v Outcome) Error() string {
	return "raft: " + C.GoString(C.raft_enum_name(C.RAFT_ENUM_OUTCOME, C.int64_t(v)))
}

// A server's current role in a group.
type Role uint32

const (
	// The group is not bootstrapped yet, or has not added this server yet.
	Bootstrapping Role = C.RAFT_ROLE_BOOTSTRAPPING
	// The server is following a leader or waiting for one.
	Follower Role = C.RAFT_ROLE_FOLLOWER
	// The server is checking whether it could win an election (pre-vote).
	PreCandidate Role = C.RAFT_ROLE_PRE_CANDIDATE
	// The server is requesting votes.
	Candidate Role = C.RAFT_ROLE_CANDIDATE
	// The server believes that it is the leader. Another server may already be leading in a higher term, for about one
	// election timeout or for as long as this process is suspended. Do not use this role as a lock: an external system
	// that takes orders from the leader must reject lower terms.
	Leader Role = C.RAFT_ROLE_LEADER
)

func (v Role) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_ROLE, C.int64_t(v)))
}

// The health of one member of a group.
type MemberHealth uint32

const (
	// The member serves requests at normal speed.
	HealthHealthy MemberHealth = C.RAFT_HEALTH_HEALTHY
	// The member serves requests, but its state machine is much slower than a peer's, has been busy for seconds, or has
	// a large backlog.
	HealthSlowStateMachine MemberHealth = C.RAFT_HEALTH_SLOW_STATE_MACHINE
	// The member serves requests, but its log writes are much slower than a peer's.
	HealthSlowDisk MemberHealth = C.RAFT_HEALTH_SLOW_DISK
	// The state machine has not yet applied the entries that were committed before it was started or restored.
	HealthCatchingUp MemberHealth = C.RAFT_HEALTH_CATCHING_UP
	// The member does not know of a leader.
	HealthNoLeader MemberHealth = C.RAFT_HEALTH_NO_LEADER
	// The state machine has stopped making progress.
	HealthStateMachineStalled MemberHealth = C.RAFT_HEALTH_STATE_MACHINE_STALLED
	// The state machine is being restored from a snapshot.
	HealthRestoring MemberHealth = C.RAFT_HEALTH_RESTORING
	// The log has made no progress for `disk_stall_timeout_ms`.
	HealthDiskStalled MemberHealth = C.RAFT_HEALTH_DISK_STALLED
	// The log cannot grow.
	HealthDiskFull MemberHealth = C.RAFT_HEALTH_DISK_FULL
	// The next entry to apply is corrupt, and has not been repaired yet.
	HealthCorrupt MemberHealth = C.RAFT_HEALTH_CORRUPT
	// The member's software does not support the group's format or version.
	HealthOutdated MemberHealth = C.RAFT_HEALTH_OUTDATED
	// The state has diverged, and is waiting to be replaced by a snapshot.
	HealthDiverged MemberHealth = C.RAFT_HEALTH_DIVERGED
	// The server has been removed from the group.
	HealthRemoved MemberHealth = C.RAFT_HEALTH_REMOVED
	// The log has not been recovered yet, or the group is not bootstrapped or has not added this server yet.
	HealthStarting MemberHealth = C.RAFT_HEALTH_STARTING
	// The group or the server has stopped, or the server is closed.
	HealthStopped MemberHealth = C.RAFT_HEALTH_STOPPED
)

func (v MemberHealth) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_HEALTH, C.int64_t(v)))
}

// Whether a member is a voter or a learner.
type MemberRole uint32

const (
	// The member votes and counts toward the majority needed to commit an entry.
	Voter MemberRole = C.RAFT_MEMBER_VOTER
	// The member replicates the log but does not vote.
	Learner MemberRole = C.RAFT_MEMBER_LEARNER
)

func (v MemberRole) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_MEMBER, C.int64_t(v)))
}

// The phase of a membership change.
type Phase uint32

const (
	// There is no membership change in progress.
	PhaseNone Phase = C.RAFT_PHASE_NONE
	// New voters are catching up. The change can still be canceled, and is aborted if it reaches its deadline.
	PhaseLearning Phase = C.RAFT_PHASE_LEARNING
	// Joint consensus: every decision requires a majority of both the old and the new voters. From this phase on, the
	// change always completes.
	PhaseJoint Phase = C.RAFT_PHASE_JOINT
)

func (v Phase) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_PHASE, C.int64_t(v)))
}

// The type of an event.
type EventKind uint32

const (
	// This server has joined the group, either when the group was bootstrapped or because it was added later.
	EventBootstrapped EventKind = C.RAFT_EVENT_BOOTSTRAPPED
	// This server's role in the group, the term or the leader changed.
	EventRole EventKind = C.RAFT_EVENT_ROLE
	// The membership, the group's settings, or a member's role, priority, address or metadata changed. Use Members to
	// get the current members. Adding a voter produces two events, because it is a learner until it has caught up.
	EventMembers EventKind = C.RAFT_EVENT_MEMBERS
	// The group was stopped on this server by a failure or an operator. `message` contains the reason. See Stop.
	EventGroupStopped EventKind = C.RAFT_EVENT_GROUP_STOPPED
	// The server stopped because its log failed or it is not allowed to participate. `message` contains the reason.
	EventServerStopped EventKind = C.RAFT_EVENT_SERVER_STOPPED
	// This server rejected a peer or was rejected by one. `server` is the peer's ID, if known. `message` explains the
	// cause and how to fix it.
	EventRefused EventKind = C.RAFT_EVENT_REFUSED
	// A problem needs attention but has not caused harm yet. `message` describes it.
	EventWarning EventKind = C.RAFT_EVENT_WARNING
	// This server was removed from the group by the committed entry identified in `message`. From now on, its role is
	// [Follower]. If the server only learned of its removal from other members, it periodically asks them to confirm
	// it.
	EventRemoved EventKind = C.RAFT_EVENT_REMOVED
	// The replicas' states differ at entry `index`, and `message` lists the servers. If a majority agrees, the group
	// then stops on the servers that differ. The event is delivered again if a restart replays the check's result.
	EventDiverged EventKind = C.RAFT_EVENT_DIVERGED
	// This server took a snapshot, received one from the leader, or found one at startup. `message` includes its
	// revision.
	EventSnapshot EventKind = C.RAFT_EVENT_SNAPSHOT
	// The server is accepting requests again after rejecting some with [ErrOverloaded].
	EventWritable EventKind = C.RAFT_EVENT_WRITABLE
	// The group has been deleted and can never be started on this server again. Remove any data that you store for it.
	// The state machine is destroyed next.
	EventDeleted EventKind = C.RAFT_EVENT_DELETED
)

func (v EventKind) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_EVENT, C.int64_t(v)))
}

// The result of a consistency check.
type CheckResult uint32

const (
	// A majority agrees, and no replica reported a different digest.
	Agreed CheckResult = C.RAFT_CHECK_AGREED
	// A majority agrees, but some replicas differ. The group stops on the servers that differ.
	Diverged CheckResult = C.RAFT_CHECK_DIVERGED
	// The replicas differ and no majority agrees. No server stops, because the correct state is unknown.
	Split CheckResult = C.RAFT_CHECK_SPLIT
	// All reported digests match, but fewer than a majority of the voters reported one.
	Undecided CheckResult = C.RAFT_CHECK_UNDECIDED
)

func (v CheckResult) String() string {
	return C.GoString(C.raft_enum_name(C.RAFT_ENUM_CHECK, C.int64_t(v)))
}

// One member of a group.
type Member struct {
	// The server's ID; must not be 0.
	ID uint64
	// The address that the other members connect to: "host:port".
	Address string
	// Opaque application data that every member can read, such as an address for clients.
	Metadata []byte
	// The member's role.
	Role MemberRole
	// Leadership priority from 1 to 255, where higher values are preferred. Use -1 for a last resort, or 0 for the
	// default of 1.
	Priority int
	// Set by Members: the role after the pending membership change; 0 if the member is being removed. Equal to `role`
	// when no change is in progress.
	TargetRole MemberRole
	// Set by Members: whether the member's vote currently counts. During the joint phase of a change, this includes the
	// outgoing voters.
	IsVoting bool
	// Set by Members on the leader: the index of the last entry known to be on this follower's disk; otherwise 0.
	DurableIndex uint64
	// Set by Members on the leader: the age of the oldest entry that the member is missing, in milliseconds, or 0 if it
	// is up to date. The resolution is 100 ms, and the value is capped at one minute.
	Lag time.Duration
	// Set only by a coordination client: whether the leader is in contact with the member.
	IsAlive bool
	// Set by Members: whether the member is a witness, which has no state machine and does not serve requests.
	IsWitness bool
}

func newMember(from *C.raft_member) (to Member) {
	to.ID = uint64(from.id)
	to.Address = C.GoString(from.address)
	to.Metadata = C.GoBytes(unsafe.Pointer(from.metadata), C.int(from.metadata_length))
	to.Role = MemberRole(from.role)
	to.Priority = int(from.priority)
	to.TargetRole = MemberRole(from.target_role)
	to.IsVoting = from.is_voting != 0
	to.DurableIndex = uint64(from.durable_index)
	to.Lag = time.Duration(from.lag_ms) * time.Millisecond
	to.IsAlive = from.is_alive != 0
	to.IsWitness = from.is_witness != 0
	return to
}

// A notification from the library. Server-wide events are reported to every group on the server.
type Event struct {
	// The type of the event.
	Kind EventKind
	// If `kind` is [EventRole], the server's role; otherwise 0.
	Role Role
	// If `kind` is [EventRole], the term; otherwise 0.
	Term uint64
	// If `kind` is [EventRole], the leader's ID, if known; otherwise 0.
	Leader uint64
	// If `kind` is [EventRefused], the peer's ID, if known; otherwise 0.
	Server uint64
	// A human-readable UTF-8 description.
	Message string
	// If `kind` is [EventDiverged], the log index at which the replicas were compared; otherwise 0.
	Index uint64
}

func newEvent(from *C.raft_event) (to Event) {
	to.Kind = EventKind(from.kind)
	to.Role = Role(from.role)
	to.Term = uint64(from.term)
	to.Leader = uint64(from.leader)
	to.Server = uint64(from.server)
	to.Message = C.GoString(from.message)
	to.Index = uint64(from.index)
	return to
}

// The status of a group on a server.
type GroupStatus struct {
	// The group's ID.
	Group uint64
	// This server's role in the group.
	Role Role
	// Whether the group has stopped on this server or has been deleted.
	Stopped bool
	// The current term.
	Term uint64
	// The ID of the leader as known to this server, or 0 if unknown.
	Leader uint64
	// The index of the last log entry.
	LastIndex uint64
	// The index of the last entry on this server's disk.
	DurableIndex uint64
	// The index of the last entry that this server knows to be committed.
	CommitIndex uint64
	// The index of the last entry that the state machine has applied.
	AppliedIndex uint64
	// The index of the last entry covered by the latest snapshot, or 0 if there is no snapshot.
	SnapshotIndex uint64
	// The reason the group stopped, or empty if it has not stopped.
	StoppedReason string
	// The index of the entry that removed this server from the group, or 0 if it is not known to be removed.
	RemovedIndex uint64
	// The server to which this leader is transferring leadership, or 0 if no transfer is in progress.
	TransferringTo uint64
	// The highest ID of any current or former member, or 0 before the group is bootstrapped. Any higher ID is available
	// for a new server.
	HighestID uint64
	// The phase of the current membership change; Members reports each member's target role.
	ChangePhase Phase
	// The health of this member.
	Health MemberHealth
	// The LogTime at which the membership change is aborted if it is still in [PhaseLearning]; 0 if no change is in
	// progress.
	ChangeDeadline uint64
	// If this server's state has diverged, the log index at which the states were compared; otherwise 0. The group has
	// then stopped, unless it is resynchronizing.
	DivergedIndex uint64
	// The log index at which the replicas were last compared; 0 before the first consistency check.
	DigestIndex uint64
	// The result of the last consistency check; 0 before the first.
	CheckResult CheckResult
	// Whether this member can serve requests, even if it is slow. Use this for readiness probes.
	Ready bool
	// The index of the first entry still in the log. Earlier entries are covered only by the snapshot.
	FirstIndex uint64
	// The group's revision as applied on this server. It can be higher than the revision of the last command passed to
	// the state machine, because session entries also consume revisions.
	AppliedRevision uint64
	// For [Bootstrapping], the reason the group is not yet bootstrapped on this server; otherwise empty.
	NotBootstrappedReason string
	// Milliseconds since this server last heard from a leader, or since it was opened if it never has. Always 0 on the
	// leader.
	LeaderSilence time.Duration
	// Describes any corruption in the snapshot or log: the affected file, or the entry that this server is waiting for
	// and the other members' responses. Empty if there is none.
	Damage string
	// The latest state machine version known to be committed. It never decreases, so any command that you propose after
	// reading it is applied at this version or a later one.
	Version uint32
	// The version of the library's disk and wire format that the group uses.
	Format uint32
	// If this server's software is too old or too new to follow the group, the reason; otherwise empty.
	OutdatedReason string
}

func newGroupStatus(from *C.raft_group_info) (to GroupStatus) {
	to.Group = uint64(from.group)
	to.Role = Role(from.role)
	to.Stopped = from.stopped != 0
	to.Term = uint64(from.term)
	to.Leader = uint64(from.leader)
	to.LastIndex = uint64(from.last_index)
	to.DurableIndex = uint64(from.durable_index)
	to.CommitIndex = uint64(from.commit_index)
	to.AppliedIndex = uint64(from.applied_index)
	to.SnapshotIndex = uint64(from.snapshot_index)
	to.StoppedReason = C.GoString(&from.stopped_reason[0])
	to.RemovedIndex = uint64(from.removed_index)
	to.TransferringTo = uint64(from.transferring_to)
	to.HighestID = uint64(from.highest_id)
	to.ChangePhase = Phase(from.change_phase)
	to.Health = MemberHealth(from.health)
	to.ChangeDeadline = uint64(from.change_deadline)
	to.DivergedIndex = uint64(from.diverged_index)
	to.DigestIndex = uint64(from.digest_index)
	to.CheckResult = CheckResult(from.check_result)
	to.Ready = from.ready != 0
	to.FirstIndex = uint64(from.first_index)
	to.AppliedRevision = uint64(from.applied_revision)
	to.NotBootstrappedReason = C.GoString(&from.not_bootstrapped_reason[0])
	to.LeaderSilence = time.Duration(from.leader_silence_ms) * time.Millisecond
	to.Damage = C.GoString(&from.damage[0])
	to.Version = uint32(from.version)
	to.Format = uint32(from.format)
	to.OutdatedReason = C.GoString(&from.outdated_reason[0])
	return to
}

// A key-value pair, or a change to a key.
type Item struct {
	// The key.
	Key string
	// The value; empty if the key was deleted.
	Value []byte
	// The revision at which the key was last modified.
	Revision uint64
	// The revision at which the key was created.
	Created uint64
	// The lease that the key is attached to, or 0. For a lock, this is the fencing token.
	Lease uint64
	// Whether the key represents a lock.
	IsLock bool
	// Whether this change deleted the key.
	IsDeleted bool
}

func newItem(from *C.raft_item) (to Item) {
	to.Key = C.GoString(from.key)
	to.Value = C.GoBytes(unsafe.Pointer(from.value), C.int(from.value_length))
	to.Revision = uint64(from.revision)
	to.Created = uint64(from.created)
	to.Lease = uint64(from.lease)
	to.IsLock = from.is_lock != 0
	to.IsDeleted = from.is_deleted != 0
	return to
}
