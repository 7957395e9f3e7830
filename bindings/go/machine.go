//go:build cgo

package raft

import "io"

// StateMachine is the replicated state. Every server applies the same commands in the same order and must reach the
// same state, so Apply must be deterministic. It may depend only on the state and the command, and not on clocks (use
// [Command.LogTime]), random numbers, files or map iteration order.
//
// Methods are called one at a time from a single goroutine. A method must not block on a request to its own group.
type StateMachine interface {
	// Apply applies a committed command and returns the result for the proposer. A proposer that uses a [Session]
	// receives [ErrResultTooLarge] if the result exceeds both max_entry_bytes and 1 MiB.
	//
	// If the command is not valid in the current state, leave the state unchanged and return a [*Rejected], for example
	// from [Reject]. The proposer receives that error. Any other error, or a panic, stops the group on this server. The
	// command is not skipped: it is applied again the next time the server is opened.
	Apply(command Command) ([]byte, error)

	// Snapshot returns a function that writes the current state. That function runs on another goroutine while further
	// commands are applied, so Snapshot must copy any data they could modify. Keep the copy as cheap as possible.
	Snapshot() (func(w io.Writer) error, error)

	// Restore replaces the entire state with the contents of a snapshot.
	Restore(r io.Reader) error
}

// Querier is a [StateMachine] that serves read-only queries from [Group.Query] and [Client.Query].
type Querier interface {
	// Query returns the response to a query. An error reaches the caller as an [Error] with status [ErrCallback], so
	// encode expected conditions, such as a missing key, in the response instead.
	Query(query Query) ([]byte, error)
}

// Query is a read-only request to the state machine.
type Query struct {
	// Data is the request payload. It is safe to retain.
	Data []byte
	// Client is the name of the client that sent the query, or empty if the query came from this member.
	Client string
	// MayWait reports whether [Wait] can keep the query pending. When a waiting query times out, it runs one last time
	// with MayWait set to false.
	MayWait bool
	// WaitedThrough is 0 or, if the query has waited on this server, the revision of a command that this state machine
	// applied. No command up to and including that revision has woken the query since it last ran.
	WaitedThrough uint64
	// Revision is the group's revision at the time of the query. It can be higher than that of the last command,
	// because session entries also consume revisions. Validate a revision from a client against this value.
	Revision uint64
}

// Wait is an error that [Querier.Query] returns to keep a query pending:
//
//	return nil, raft.Wait("jobs/")
//
// The query runs again after a command calls [Command.Wake] with a key that has this prefix. If [Query.MayWait] is
// false, the query fails with [ErrAborted].
type Wait string

func (w Wait) Error() string { return "the query is waiting on the key prefix " + string(w) }

// Validator is a [StateMachine] that validates client commands before they are appended to the log.
type Validator interface {
	// Validate returns a [*Rejected] to keep a command out of the log, for example because Apply would fail on it or
	// the client is not authorized. Any other error reaches the client with status [ErrCallback].
	//
	// Validate runs on one member, possibly more than once, and must not modify the state. The state it sees may be
	// older than the state to which the command is applied.
	Validate(client string, data []byte) error
}

// Digester is a [StateMachine] whose replicas can be compared with [Group.CheckConsistency].
type Digester interface {
	// Digest returns a hash of the state, at most 32 bytes. Equal states must have equal digests.
	// Digests are recorded in the log, so change how they are computed only together with the version.
	Digest() ([]byte, error)
}

// Upgrader is a [StateMachine] with a version above 0. The group upgrades once all members support the new version.
// Until then, the state machine must behave like the version in [Command.Version].
type Upgrader interface {
	// Versions returns the oldest version whose commands and snapshots the state machine still supports, and its
	// current version. It is called once, at startup.
	Versions() (oldest, version uint32)

	// Upgrade migrates the state when the group's version increases by one. Every server calls it between the same two
	// commands. It must follow the same rules as Apply, and has its own revision. A new group starts at its members'
	// version without calling Upgrade.
	Upgrade(to uint32, revision uint64) error

	// RestoreVersion is called instead of Restore, with the group's version at the time of the snapshot.
	RestoreVersion(r io.Reader, version uint32) error
}

// GroupVersionSetter is an [Upgrader] whose snapshots, queries, validation or digests depend on the group's version.
type GroupVersionSetter interface {
	// SetGroupVersion receives the group's version, which applies to all following calls. It is called before the first
	// call that reads or changes the state, and again whenever the version changes. It must not modify the replicated
	// state.
	SetGroupVersion(version uint32)
}

// Observer is a [StateMachine] that receives events about elections, membership changes, snapshots and problems.
type Observer interface {
	Event(event Event)
}

// Command is a committed command.
type Command struct {
	// Revision is unique and increasing within the group, and the same on every server. It can be used as a fencing
	// token.
	Revision uint64
	// Term is the term of the leader that appended the command.
	Term uint64
	// LogTime is the group's clock, in nanoseconds since bootstrap. It is the same on every server.
	LogTime uint64
	// WallTime is the wall-clock time in nanoseconds since the Unix epoch, as in time.Time.UnixNano. It is the same on
	// every server, follows the median of the voters' clocks, and never decreases unless an operator resets it.
	WallTime int64
	// Data is the proposed payload. It is safe to retain.
	Data []byte
	// Client is the name of the client that proposed the command, or empty if a member proposed it.
	Client string
	// IsTick reports whether the leader generated the command because a [Scheduler] deadline was reached. A tick
	// carries no data, and its result is discarded.
	IsTick bool
	// Version is the group's version at this command. An [Upgrader] must apply the command as that version did.
	Version uint32

	woken *[]string // nil if no query is waiting
}

// Wake signals that the command changed a key, so that queries that [Wait] on a prefix of the key run again. Call it
// only from Apply.
func (c Command) Wake(key string) {
	if c.woken != nil {
		*c.woken = append(*c.woken, key)
	}
}

// ExistingData is the applied revision of a [Persistent] state that is not empty but has no revision, because it
// predates the group. Adopting the state requires it. Every other way of entering a group then fails instead of
// overwriting the data.
const ExistingData uint64 = 1

// Persistent is a [StateMachine] that stores its own state on disk, for example in a database. It must store each
// command's revision in the same transaction as the command's effects. Snapshots are still required so that lagging
// servers can catch up.
type Persistent interface {
	// AppliedRevision returns the revision of the last command in the stored state, or 0 if there is none. Open calls
	// it once. Only later commands are applied, and an older snapshot is not restored.
	AppliedRevision() uint64
}
