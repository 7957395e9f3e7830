package raft

/*
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"context"
	"errors"
	"runtime"
	"time"
	"unsafe"
)

// Group is a Raft group on an open server. It is safe for concurrent use.
type Group struct {
	requests
	handle *C.raft_group
}

func newGroup() *Group {
	g := &Group{}
	g.calls = map[uint64]*call{}
	g.packed = func(session *C.raft_session, tag C.uint64_t, b *batch, failure **C.raft_error) C.int32_t {
		return C.raft_group_propose_packed(g.handle, session, tag, pointer(b.data), &b.ends[0], C.size_t(len(b.ends)),
			C.uint32_t(b.owners[0].minVersion), b.owners[0].limit, failure)
	}
	return g
}

// Applied describes a successfully applied command.
type Applied struct {
	// Result is what [StateMachine.Apply] returned.
	Result []byte
	// Revision is the command's revision. See [Command.Revision].
	Revision uint64
	// Term is the term of the leader that appended the command.
	Term uint64
}

// Propose proposes a command and blocks until this server has applied it. A follower forwards the command to the
// leader. If there is currently no leader, Propose waits for one until the context's deadline.
//
// [ErrOverloaded] means that too much work is in progress; retry after other requests have completed.
func (g *Group) Propose(ctx context.Context, data []byte, options ...ProposeOption) (Applied, error) {
	return singleResult(g.proposeMany(ctx, nil, [][]byte{data}, options...))
}

// Result is the result of one command passed to [Group.ProposeMany].
type Result struct {
	Applied
	// Err is what [Group.Propose] would have returned, or nil.
	Err error
}

// ProposeMany proposes several commands in order and blocks until all have completed. A non-nil error means either that
// none of them was applied or that the context is done. A command is never applied after one that was proposed later,
// even by another call.
func (g *Group) ProposeMany(ctx context.Context, commands [][]byte, options ...ProposeOption) ([]Result, error) {
	return g.proposeMany(ctx, nil, commands, options...)
}

// Session applies each command exactly once, even if the leader fails or this server is temporarily disconnected. Reuse
// one session for many commands. It is safe for concurrent use and is closed when it is garbage collected.
type Session struct {
	group  *Group
	handle *C.raft_session
}

// Session returns a new session.
func (g *Group) Session() (*Session, error) {
	session := &Session{group: g}
	err := g.withHandle(func(failure **C.raft_error) C.int32_t { return C.raft_session_new(g.handle, &session.handle, failure) })
	if err != nil {
		return nil, err
	}
	runtime.SetFinalizer(session, func(s *Session) { C.raft_session_free(s.handle) })
	return session, nil
}

// Propose proposes a command and retries until it is applied. If the context is canceled, the session keeps retrying
// until the context's deadline.
func (s *Session) Propose(ctx context.Context, data []byte, options ...ProposeOption) (Applied, error) {
	defer runtime.KeepAlive(s)
	return singleResult(s.group.proposeMany(ctx, s.handle, [][]byte{data}, options...))
}

// ProposeMany is like [Group.ProposeMany] but uses the session. Commands in the same session are applied in order.
func (s *Session) ProposeMany(ctx context.Context, commands [][]byte, options ...ProposeOption) ([]Result, error) {
	defer runtime.KeepAlive(s)
	return s.group.proposeMany(ctx, s.handle, commands, options...)
}

// Consistency specifies how up to date a read must be.
type Consistency struct {
	kind     C.uint32_t
	revision uint64
}

var (
	// Linearizable reads see every write that any server acknowledged before the read began.
	Linearizable = Consistency{kind: C.RAFT_READ_LINEARIZABLE}
	// LeaseRead reads are also linearizable, and avoid a round trip while the leader holds a lease. They rely on
	// clocks; see raft.h.
	LeaseRead = Consistency{kind: C.RAFT_READ_LEASE}
	// Stale reads see what this server has applied so far.
	Stale = Consistency{kind: C.RAFT_READ_STALE}
)

// AtLeast returns a consistency level at which a read sees every command up to the given revision. To read your own
// writes, pass the revision of your last write.
func AtLeast(revision uint64) Consistency { return Consistency{C.RAFT_READ_AT_LEAST, revision} }

// Waiting returns a copy of c that allows the state machine to keep a query pending until it can respond. See [Wait].
func (c Consistency) Waiting() Consistency { return Consistency{c.kind | C.RAFT_READ_WAIT, c.revision} }

// Query passes a request to this server's [Querier] and returns the response.
func (g *Group) Query(ctx context.Context, request []byte, consistency Consistency) ([]byte, error) {
	response, err := g.read(ctx, consistency, request, func(read *C.raft_read, failure **C.raft_error) C.int32_t {
		return C.raft_group_query_submit(g.handle, read, 1, C.sizeof_raft_read, timeoutMillis(ctx), failure)
	})
	return response.Result, err
}

// ReadBarrier blocks until the local state satisfies the consistency level, and returns the group's revision. You can
// then read your state machine directly, using your own lock to synchronize with Apply.
func (g *Group) ReadBarrier(ctx context.Context, consistency Consistency) (uint64, error) {
	response, err := g.read(ctx, consistency, nil, func(read *C.raft_read, failure **C.raft_error) C.int32_t {
		return C.raft_group_read_barrier_submit(g.handle, read, 1, C.sizeof_raft_read, timeoutMillis(ctx), failure)
	})
	return response.Revision, err
}

// Snapshot takes a snapshot on this server immediately and returns the group's revision at that snapshot.
func (g *Group) Snapshot(ctx context.Context) (uint64, error) {
	response, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_snapshot_submit(g.handle, tag, timeoutMillis(ctx), failure)
	}))
	return response.Revision, err
}

// Backup writes a backup of the group to a new file, like `raftctl backup`. The backup includes every command
// acknowledged before the call. The time until the context's deadline limits catching up with the leader, and how long
// the snapshot may go without progress; writing the file has no time limit and cannot be canceled.
func (g *Group) Backup(ctx context.Context, path string) error {
	if err := checkContext(ctx); err != nil {
		return err
	}
	var frees []unsafe.Pointer
	defer func() { free(frees) }()
	return g.withHandle(func(failure **C.raft_error) C.int32_t {
		return C.raft_group_backup(g.handle, cString(&frees, path), timeoutMillis(ctx), failure)
	})
}

// Delete permanently deletes the group on all members and blocks until the deletion is committed. It requires a quorum,
// returns the same errors as [Group.Propose], and is always safe to retry. Each member frees its log and snapshots and
// receives [EventDeleted].
func (g *Group) Delete(ctx context.Context) error {
	_, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_delete_submit(g.handle, tag, timeoutMillis(ctx), failure)
	}))
	if errors.Is(err, ErrDeleted) {
		return nil
	}
	return err
}

// WaitForLeader blocks until this server knows the leader, and returns the leader's ID.
func (g *Group) WaitForLeader(ctx context.Context) (uint64, error) {
	for {
		status, err := g.Status()
		switch {
		case err != nil:
			return 0, err
		case status.Stopped:
			return 0, &Error{Status: ErrStopped, Outcome: ErrNotApplied, Message: "the group stopped: " + status.StoppedReason}
		case status.RemovedIndex != 0:
			return 0, &Error{Status: ErrRemoved, Outcome: ErrNotApplied, Message: "this server was removed from the group"}
		case status.Leader != 0:
			return status.Leader, nil
		}

		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			message := "no leader is known to this server: " + ctx.Err().Error()
			return 0, &Error{Status: ErrNotLeader, Outcome: ErrNotApplied, Message: message, cause: ctx.Err()}
		}
	}
}
