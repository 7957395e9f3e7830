package raft

/*
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"context"
	"strings"
	"sync"
	"time"
	"unsafe"
)

// Client accesses a group's state machine from an application that is not a member. It is safe for concurrent use, and
// a blocked call does not occupy an OS thread.
//
// The client finds the leader and fails over automatically. Calls are retried until their context's deadline, and then
// fail with [ErrUnavailable], or with an error that matches [ErrOutcomeUnknown] if a command was already sent. Each
// command is applied at most once, and never after a command that the client proposed later. If the members reject the
// credentials, calls fail with [ErrAuth].
type Client struct {
	requests
	handle *C.raft_client
	ended  chan struct{} // closed once all completions have been delivered
	close  sync.Once
}

// Connect returns a client that connects in the background. Pass the "client_listen" address of at least one member;
// the client discovers the others. For the available settings, such as "credentials_file", see raft_client_connect in
// client.h.
func Connect(cluster string, addresses []string, settings map[string]string) (*Client, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()

	var handle *C.raft_client
	var failure *C.raft_error
	list, count := cSettings(&frees, settings, func(string) bool { return true })
	if C.raft_client_connect(cString(&frees, cluster), cString(&frees, strings.Join(addresses, ",")), list, count,
		&handle, &failure) != C.RAFT_OK {
		return nil, takeError(failure)
	}

	c := &Client{handle: handle, ended: make(chan struct{})}
	c.calls = map[uint64]*call{}
	c.cancel = func(tag C.uint64_t) { C.raft_client_cancel(handle, tag) }
	c.packed = func(_ *C.raft_session, tag C.uint64_t, b *batch, failure **C.raft_error) C.int32_t {
		return C.raft_client_propose_packed(handle, tag, pointer(b.data), &b.ends[0], C.size_t(len(b.ends)),
			C.uint32_t(b.owners[0].minVersion), b.owners[0].limit, failure)
	}

	go c.poll()
	return c, nil
}

func (c *Client) poll() {
	defer close(c.ended)
	var work *C.raft_work
	for C.raft_client_poll(c.handle, C.sizeof_raft_work_item, -1, &work, nil) == C.RAFT_OK {
		if work != nil {
			c.takeCompletions(work)
		}
	}
}

// Propose proposes a command and retries until it is applied. If the context is canceled, the client keeps retrying
// until the context's deadline. [ErrOverloaded] means that the command was not accepted because pending commands have
// reached the queue_bytes limit.
func (c *Client) Propose(ctx context.Context, data []byte, options ...ProposeOption) (Applied, error) {
	return singleResult(c.proposeMany(ctx, nil, [][]byte{data}, options...))
}

// ProposeMany proposes several commands in order. See [Group.ProposeMany].
func (c *Client) ProposeMany(ctx context.Context, commands [][]byte, options ...ProposeOption) ([]Result, error) {
	return c.proposeMany(ctx, nil, commands, options...)
}

// Query sends a request to a member's [Querier] and returns the response. With [Consistency.Waiting], the query can
// stay pending until the context is done. If the member fails in the meantime, the query moves to another member.
func (c *Client) Query(ctx context.Context, request []byte, consistency Consistency) ([]byte, error) {
	response, err := c.read(ctx, consistency, request, func(read *C.raft_read, failure **C.raft_error) C.int32_t {
		return C.raft_client_query_submit(c.handle, read, 1, C.sizeof_raft_read, timeoutMillis(ctx), failure)
	})
	return response.Result, err
}

// Lineage returns a number that changes when the group is recovered or bootstrapped again, or 0 if no member has
// responded yet. After a change, revisions and other data obtained earlier are no longer valid.
func (c *Client) Lineage() uint64 { return uint64(C.raft_client_lineage(c.handle)) }

// CredentialsExpiry returns when the client's credentials expire, or the zero time if they never do. It reads the
// credential files, so the result reflects a renewal.
func (c *Client) CredentialsExpiry() time.Time {
	seconds := C.raft_client_credentials_expiry(c.handle)
	if seconds == 0 {
		return time.Time{}
	}
	return time.Unix(int64(seconds), 0)
}

// Close closes the client. Pending calls fail with [ErrClosed]; for commands that were already sent, the error matches
// [ErrOutcomeUnknown]. Close always returns nil.
func (c *Client) Close() error {
	c.close.Do(func() {
		C.raft_client_close(c.handle)
		<-c.ended
		c.free(func() { C.raft_client_free(c.handle) })
	})
	return nil
}
