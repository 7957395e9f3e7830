package raft

/*
#include <stdlib.h>
#include <raft/raft.h>
*/
import "C"

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"time"
	"unsafe"
)

// LeaseOptions say how long a lease lasts.
type LeaseOptions struct {
	// TTL is for how long the lease lasts after a renewal: from 100 ms to the group's "max_ttl_ms", by default five minutes.
	TTL time.Duration
	// IsManual says that only [ClientLease.Renew] renews the lease. So it also ends if your program hangs.
	IsManual bool
	// MayEndEarly lets the lease of a member end as soon as the group notices that its process has died. Allow it only if
	// everything that the lease protects refuses older fencing tokens.
	MayEndEarly bool
}

func (o LeaseOptions) flags() (flags C.uint32_t) {
	if o.IsManual {
		flags |= C.RAFT_LEASE_MANUAL
	}
	if o.MayEndEarly {
		flags |= C.RAFT_LEASE_MAY_END_EARLY
	}
	return flags
}

// ClientLease is a lease, from [Client.Grant]; or a lock, from [Client.Acquire]. Any goroutine may use it.
//
// The library renews it until Release, unless it is manual. The holder counts nine tenths of the TTL from before the last
// renewal, and the group counts all of it. So the holder knows of the end before the group gives the lock away.
type ClientLease struct {
	client  *Client
	id      C.uint64_t
	watched sync.Once
	lost    chan struct{}
}

// Grant returns a new lease. The keys that belong to it vanish when it ends: see [PutWithLease].
func (c *Client) Grant(ctx context.Context, options LeaseOptions) (*ClientLease, error) {
	return await(ctx, giveBack, func() (*ClientLease, error) {
		var id C.uint64_t
		var failure *C.raft_error
		if C.raft_lease_grant(c.handle, C.int64_t(options.TTL.Milliseconds()), options.flags(), limit(ctx), &id, &failure) != C.RAFT_OK {
			return nil, takeOfClient(failure)
		}
		return &ClientLease{client: c, id: id}, nil
	})
}

// Acquire waits until a lock is free, and takes it. A lock also serves as an election.
// Others see the value, such as the holder's address, under the key with the lock's name. The context bounds only the
// wait.
func (c *Client) Acquire(ctx context.Context, name string, value []byte, options LeaseOptions) (*ClientLease, error) {
	var unknown error // Such an attempt may still take the lock, whatever a later one says.
	for {
		lock, err := c.acquire(ctx, name, value, options, 0, slice(ctx))
		mayPass := errors.Is(err, ErrHeld) || errors.Is(err, ErrUnavailable) || errors.Is(err, ErrUnknown)
		if errors.Is(err, ErrUnknown) {
			unknown = err
		}
		if !mayPass || ended(ctx) != nil {
			if mayPass && unknown != nil {
				return nil, unknown
			}
			return lock, err
		}
	}
}

// TryAcquire is as [Client.Acquire], but fails with [ErrHeld] at once if the lock has a holder.
func (c *Client) TryAcquire(ctx context.Context, name string, value []byte, options LeaseOptions) (*ClientLease, error) {
	return c.acquire(ctx, name, value, options, C.RAFT_LEASE_NO_WAIT, limit(ctx))
}

func (c *Client) acquire(ctx context.Context, name string, value []byte, options LeaseOptions, flags C.uint32_t, timeout C.int64_t) (*ClientLease, error) {
	if err := checkKey(name); err != nil {
		return nil, err
	}
	value = bytes.Clone(value) // The call can outlast its context.
	return await(ctx, giveBack, func() (*ClientLease, error) {
		given := C.CString(name)
		defer C.free(unsafe.Pointer(given))
		var id C.uint64_t
		var failure *C.raft_error
		if C.raft_lock_acquire(c.handle, given, pointer(value), C.size_t(len(value)), C.int64_t(options.TTL.Milliseconds()),
			options.flags()|flags, timeout, &id, &failure) != C.RAFT_OK {
			return nil, takeOfClient(failure)
		}
		return &ClientLease{client: c, id: id}, nil
	})
}

// giveBack releases a lease whose caller has stopped waiting. If that fails, it ends with its TTL.
func giveBack(lease *ClientLease) {
	C.raft_lease_release(lease.client.handle, lease.id, slice(context.Background()), nil)
}

// Token returns the id of the lease, which is also its fencing token: higher than that of every earlier holder of the
// lock. A program can be paused between IsHeld and its write. So let what you protect refuse a lower token than it has
// seen.
func (l *ClientLease) Token() uint64 { return uint64(l.id) }

// Remaining returns for how long the lease is certainly held; 0 once it is lost. It needs no round trip.
func (l *ClientLease) Remaining() time.Duration {
	return time.Duration(C.raft_lease_remaining_ms(l.client.handle, l.id)) * time.Millisecond
}

// IsHeld reports whether the lease is held. It needs no round trip.
func (l *ClientLease) IsHeld() bool { return l.Remaining() > 0 }

// Lost returns a channel that is closed when the lease is lost or released, or its client is closed.
func (l *ClientLease) Lost() <-chan struct{} {
	l.watched.Do(func() {
		l.lost = make(chan struct{})
		go func() {
			C.raft_lease_wait_lost(l.client.handle, l.id, -1)
			close(l.lost)
		}()
	})
	return l.lost
}

// Renew holds a manual lease for another TTL. It fails with [ErrLeaseEnded] if the lease is lost.
func (l *ClientLease) Renew(ctx context.Context) error {
	return ask(ctx, func(failure **C.raft_error) C.int32_t {
		return C.raft_lease_renew(l.client.handle, l.id, limit(ctx), failure)
	})
}

// Release ends the lease now: its keys are deleted, and its lock is free. After an error, it ends with its TTL. With a
// context that has ended, it still begins the release.
func (l *ClientLease) Release(ctx context.Context) error {
	if ctx.Err() != nil {
		go giveBack(l)
	}
	return ask(ctx, func(failure **C.raft_error) C.int32_t {
		return C.raft_lease_release(l.client.handle, l.id, limit(ctx), failure)
	})
}

// ask is as await, for a call without a result.
func ask(ctx context.Context, call func(**C.raft_error) C.int32_t) error {
	_, err := await(ctx, nil, func() (struct{}, error) {
		var failure *C.raft_error
		if call(&failure) != C.RAFT_OK {
			return struct{}{}, takeOfClient(failure)
		}
		return struct{}{}, nil
	})
	return err
}
