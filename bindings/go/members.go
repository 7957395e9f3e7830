package raft

/*
#include <stdlib.h>
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"context"
	"time"
	"unsafe"
)

// Change is one part of a membership change: [AddVoter], [AddLearner], [Remove], [SetAddress], [SetMetadata],
// [Promote], [Demote] or [SetPriority].
type Change struct {
	kind     C.uint32_t
	id       uint64
	address  string
	metadata []byte
	role     C.uint32_t
	priority int
}

// AddVoter adds a server that becomes a voter once it has caught up. The server must already be running with
// [Config.Join], and its ID must never have been used in the group.
func AddVoter(id uint64, address string) Change {
	return Change{C.RAFT_CHANGE_ADD, id, address, nil, C.RAFT_MEMBER_VOTER, C.RAFT_PRIORITY_DEFAULT}
}

// AddLearner adds a server that replicates the log but does not vote.
func AddLearner(id uint64, address string) Change {
	return Change{C.RAFT_CHANGE_ADD, id, address, nil, C.RAFT_MEMBER_LEARNER, C.RAFT_PRIORITY_DEFAULT}
}

// Remove removes a member. It can be added again as long as it keeps its data directory.
func Remove(id uint64) Change { return Change{kind: C.RAFT_CHANGE_REMOVE, id: id} }

// Promote makes a learner a voter.
func Promote(id uint64) Change {
	return Change{kind: C.RAFT_CHANGE_SET_ROLE, id: id, role: C.RAFT_MEMBER_VOTER}
}

// Demote makes a voter a learner.
func Demote(id uint64) Change {
	return Change{kind: C.RAFT_CHANGE_SET_ROLE, id: id, role: C.RAFT_MEMBER_LEARNER}
}

// SetAddress changes the address of a member.
func SetAddress(id uint64, address string) Change {
	return Change{kind: C.RAFT_CHANGE_SET_ADDRESS, id: id, address: address}
}

// SetMetadata sets a member's application-defined metadata.
func SetMetadata(id uint64, metadata []byte) Change {
	return Change{kind: C.RAFT_CHANGE_SET_METADATA, id: id, metadata: metadata}
}

// SetPriority sets a member's leadership priority. The default is 1, and -1 makes the member the last choice.
func SetPriority(id uint64, priority int) Change {
	return Change{kind: C.RAFT_CHANGE_SET_PRIORITY, id: id, priority: priority}
}

// timeoutMillisOr is like timeoutMillis but returns fallback if the context has no deadline.
func timeoutMillisOr(ctx context.Context, fallback time.Duration) C.int64_t {
	if left := timeoutMillis(ctx); left >= 0 {
		return left
	}
	return C.int64_t(fallback.Milliseconds())
}

// ChangeMembers changes the membership, blocks until the change takes effect, and returns the index of the entry that
// completed it. It must be called on the leader. The leader aborts an unfinished change shortly before the context's
// deadline, or within a minute if there is no deadline.
func (g *Group) ChangeMembers(ctx context.Context, changes ...Change) (uint64, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()

	cChanges := cArray[C.raft_member_change](&frees, len(changes))
	for i, change := range changes {
		dst := &cChanges[i]
		dst.kind, dst.id, dst.role, dst.priority = change.kind, C.uint64_t(change.id), change.role, C.int32_t(change.priority)
		if change.address != "" {
			dst.address = cString(&frees, change.address)
		}
		if len(change.metadata) > 0 {
			copied := C.CBytes(change.metadata)
			frees = append(frees, copied)
			dst.metadata, dst.metadata_length = (*C.uint8_t)(copied), C.size_t(len(change.metadata))
		}
	}

	response, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_change_members_submit(g.handle, tag, unsafe.SliceData(cChanges), C.size_t(len(cChanges)), C.sizeof_raft_member_change, timeoutMillisOr(ctx, time.Minute), failure)
	}))
	return response.Revision, err
}

// CancelChange cancels the membership change in progress. It must be called on the leader.
func (g *Group) CancelChange(ctx context.Context) error {
	_, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_cancel_change_submit(g.handle, tag, timeoutMillis(ctx), failure)
	}))
	return err
}

// TransferLeadership transfers leadership to another voter and blocks until that voter is the leader. Pass 0 to select
// the best candidate. It must be called on the leader.
func (g *Group) TransferLeadership(ctx context.Context, to uint64) error {
	_, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_transfer_leadership_submit(g.handle, tag, C.uint64_t(to), timeoutMillisOr(ctx, time.Minute), failure)
	}))
	return err
}

// CancelTransfer cancels the leadership transfer in progress. It must be called on the leader.
func (g *Group) CancelTransfer(ctx context.Context) error {
	_, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_cancel_transfer_submit(g.handle, tag, timeoutMillis(ctx), failure)
	}))
	return err
}

// CheckConsistency compares the states of all replicas. It must be called on the leader.
func (g *Group) CheckConsistency(ctx context.Context) (CheckResult, error) {
	_, err := singleResult(g.try(ctx, func(tag C.uint64_t, failure **C.raft_error) C.int32_t {
		return C.raft_group_check_consistency_submit(g.handle, tag, timeoutMillisOr(ctx, 10*time.Second), failure)
	}))
	if err != nil {
		return 0, err
	}
	status, err := g.Status()
	return status.CheckResult, err
}

// Members returns the current members. It fails with [ErrBootstrapping] until the group is bootstrapped.
func (g *Group) Members() ([]Member, error) {
	var members *C.raft_members
	err := g.withHandle(func(failure **C.raft_error) C.int32_t { return C.raft_group_members(g.handle, &members, failure) })
	if err != nil {
		return nil, err
	}
	return takeMembers(members), nil
}

// takeMembers copies a C member list to Go memory and frees the original.
func takeMembers(members *C.raft_members) (all []Member) {
	defer C.raft_members_free(members)
	for i := C.size_t(0); i < C.raft_members_count(members); i++ {
		all = append(all, newMember(C.raft_members_at(members, i)))
	}
	return all
}
