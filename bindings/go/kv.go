package raft

/*
#include <stdlib.h>
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"context"
	"errors"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"
)

// KV provides keys, watches, leases and locks through the built-in coordination state machine. It is intended for
// applications that replicate their own data. Reads and writes are linearizable, and KV is safe for concurrent use.
//
// Any request can fail with [ErrUnavailable], which means that a majority was not reached in time and nothing was
// applied. A write can also fail with [ErrOutcomeUnknown], which means that it may have been applied or may still be
// applied. Add a condition to make a write safe to retry.
type KV struct {
	handle *C.raft_kv
	server *C.raft_server // nil if the client is not a member
	close  sync.Once
}

// OpenKV opens a server that is a member of a coordination group. On the first start, requests wait until all members
// are running.
//
// In addition to the engine's settings, it accepts "state_bytes" and "max_ttl_ms". Set "client_listen" to serve clients
// that are not members. [Config.Logger] is ignored; use `raftctl status` to diagnose problems.
func OpenKV(config Config) (*KV, error) {
	allSettings := config.Settings
	config.Settings = maps.Clone(config.Settings)
	maps.DeleteFunc(config.Settings, func(key, _ string) bool { return isKVSetting(key) })
	server, err := config.open()
	if err != nil {
		return nil, err
	}

	var frees []unsafe.Pointer
	defer func() { free(frees) }()
	var handle *C.raft_kv
	var failure *C.raft_error
	settings, count := cSettings(&frees, allSettings, isKVSetting)
	if C.raft_server_start_coordination(server, config.start(&frees), settings, count, &handle, &failure) == C.RAFT_OK {
		return &KV{handle: handle, server: server}, nil
	}

	C.raft_server_free(server, nil)
	return nil, takeError(failure)
}

// ConnectKV returns a coordination client that is not a member. The arguments and member discovery are the same as for
// [Connect]. If the members reject the credentials, requests fail with [ErrAuth].
func ConnectKV(cluster string, addresses []string, settings map[string]string) (*KV, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()
	var handle *C.raft_kv
	var failure *C.raft_error
	list, count := cSettings(&frees, settings, func(string) bool { return true })
	if C.raft_kv_connect(cString(&frees, cluster), cString(&frees, strings.Join(addresses, ",")), list, count,
		&handle, &failure) != C.RAFT_OK {
		return nil, takeError(failure)
	}
	return &KV{handle: handle}, nil
}

func isKVSetting(key string) bool { return key == "state_bytes" || key == "max_ttl_ms" }

// Close closes the client and, for a member, its server. Blocked calls fail with [ErrClosed], except that a pending
// write may have an unknown outcome. Leases are not released; they expire after their TTL.
func (c *KV) Close() (err error) {
	c.close.Do(func() {
		C.raft_kv_free(c.handle)
		var failure *C.raft_error
		if C.raft_server_free(c.server, &failure) != C.RAFT_OK {
			err = takeError(failure)
		}
	})
	return err
}

// Members returns the group's members. Only ID, Address, Role and IsAlive are set.
func (c *KV) Members(ctx context.Context) ([]Member, error) {
	return await(ctx, nil, func() ([]Member, error) {
		var members *C.raft_members
		var failure *C.raft_error
		if C.raft_kv_members(c.handle, timeoutMillis(ctx), &members, &failure) != C.RAFT_OK {
			return nil, takeKVError(failure)
		}
		return takeMembers(members), nil
	})
}

// Metrics returns key, lease and waiter metrics in the Prometheus text format.
func (c *KV) Metrics(ctx context.Context) (string, error) {
	return await(ctx, nil, func() (string, error) {
		var response *C.raft_kv_response
		var failure *C.raft_error
		if C.raft_kv_metrics(c.handle, timeoutMillis(ctx), &response, &failure) != C.RAFT_OK {
			return "", takeKVError(failure)
		}
		return string(takeResponse(response).Items[0].Value), nil
	})
}

// takeKVError is like takeError but maps ErrHandle to ErrClosed, because only Close invalidates a client's handle.
func takeKVError(failure *C.raft_error) error {
	err := takeError(failure)
	if errors.Is(err, ErrHandle) {
		return &Error{Status: ErrClosed, Outcome: ErrNotApplied, Message: "the client is closed"}
	}
	return err
}

// await runs a blocking call on a new goroutine. If the context is done first, the call keeps running, and undo
// receives its result if it eventually succeeds.
func await[T any](ctx context.Context, undo func(T), call func() (T, error)) (T, error) {
	var zero, result T
	if ctx.Err() != nil {
		return zero, &Error{Status: ErrTimeout, Outcome: ErrNotApplied, Message: ctx.Err().Error(), cause: ctx.Err()}
	}

	req := newRequest(1)
	go func() {
		result, req.results[0].Err = call()
		close(req.done)
	}()

	results, err := req.wait(ctx, new(atomic.Bool))
	if err == nil {
		return result, results[0].Err
	}

	if undo != nil {
		go func() {
			if <-req.done; req.results[0].Err == nil {
				undo(result)
			}
		}()
	}
	return zero, err
}

// maxWaitSlice limits each blocking call in a long wait, so that a canceled wait eventually releases its thread.
const maxWaitSlice = 10 * time.Second

// sliceTimeout returns the timeout in milliseconds for the next blocking call in a long wait.
func sliceTimeout(ctx context.Context) C.int64_t {
	sliced, cancel := context.WithTimeout(ctx, maxWaitSlice)
	defer cancel()
	return timeoutMillis(sliced)
}
