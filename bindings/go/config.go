package raft

/*
#include <stdlib.h>
#include <raft/unstable/bindings.h>
*/
import "C"

import (
	"fmt"
	"log/slog"
	"unsafe"
)

// Config configures a server with one group. Use the same configuration on every start.
type Config struct {
	// Cluster is the name that all servers share.
	Cluster string
	// ID identifies this server and must never be reused for another data directory. If ID is 0, an ID is generated for
	// the directory, and the settings "name" and "initial_members" are required instead of Members.
	ID uint64
	// DataDir is the directory for the log and snapshots. It is created if necessary, but its parent must exist.
	DataDir string
	// Members maps the ID of each initial member to its host:port address. It must be the same on all initial members.
	Members map[uint64]string
	// Listen is the address on which to accept peer connections. It defaults to this server's address in Members.
	Listen string
	// Join lists member addresses of a running group to join instead of bootstrapping a new group. The server waits
	// until it is added with [Group.ChangeMembers] on the leader.
	Join []string
	// Adopt makes the current state of this server's state machine the first snapshot of a new group. The state machine
	// must be [Persistent] and report [ExistingData]. Exactly one initial member adopts, and the others must be empty.
	Adopt bool
	// Restore makes a group in a backup file the first snapshot of a new group. Exactly one initial member restores,
	// and all of them must be empty.
	Restore *BackupSource
	// Settings holds named settings, such as "election_timeout_ms" or "secret_file" (a path relative to the working
	// directory). See docs/reference/settings.md for the full list.
	//
	// "lease_ms", "session_expiry_ms", "max_sessions" and "session_reply_bytes" are group settings. They take effect at
	// bootstrap and must be the same on all members.
	Settings map[string]string
	// Group is the group ID. It defaults to 1.
	Group uint64
	// Logger receives the server's events. If it is nil, warnings and errors go to [slog.Default].
	Logger *slog.Logger
}

// BackupSource identifies a group in a backup file.
type BackupSource struct {
	// Path is the backup file.
	Path string
	// Group is the ID that the group has in the backup.
	Group uint64
}

// String describes the server. It omits the settings because they may contain the cluster secret.
func (c Config) String() string {
	return fmt.Sprintf("server %d of the cluster %s in %s", c.ID, c.Cluster, c.DataDir)
}

// cString copies a string to C memory and records the allocation in frees.
func cString(frees *[]unsafe.Pointer, value string) *C.char {
	memory := C.CString(value)
	*frees = append(*frees, unsafe.Pointer(memory))
	return memory
}

func free(frees []unsafe.Pointer) {
	for _, allocation := range frees {
		C.free(allocation)
	}
}

// cArray allocates count zeroed elements in C memory and records the allocation in frees.
func cArray[T any](frees *[]unsafe.Pointer, count int) []T {
	var element T
	memory := C.calloc(C.size_t(count+1), C.size_t(unsafe.Sizeof(element)))
	*frees = append(*frees, memory)
	return unsafe.Slice((*T)(memory), count+1)[:count]
}

// open opens the server.
func (c *Config) open() (*C.raft_server, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()

	if c.ID == 0 && c.Settings["name"] == "" {
		return nil, &Error{Status: ErrSetting, Message: "missing server ID: set Config.ID to 1 or higher"}
	}
	listen := c.Listen
	if listen == "" {
		listen = c.Members[c.ID]
	}
	if listen == "" {
		return nil, &Error{Status: ErrSetting, Message: "missing listen address: set Config.Listen, or add this server's address to Config.Members"}
	}

	var config *C.raft_config
	var failure *C.raft_error
	if C.raft_config_new(cString(&frees, c.Cluster), C.uint64_t(c.ID), cString(&frees, c.DataDir), cString(&frees, listen),
		&config, &failure) != C.RAFT_OK {
		return nil, takeError(failure)
	}
	defer C.raft_config_free(config)

	for key, value := range c.Settings {
		if isGroupSetting(key) {
			continue
		}
		if C.raft_config_set(config, cString(&frees, key), cString(&frees, value), &failure) != C.RAFT_OK {
			return nil, takeError(failure)
		}
	}

	var server *C.raft_server
	if C.raft_server_open(config, &server, &failure) != C.RAFT_OK {
		return nil, takeError(failure)
	}
	return server, nil
}

// isGroupSetting reports whether key is a group setting, which the members agree on at bootstrap.
func isGroupSetting(key string) bool {
	return key == "lease_ms" || key == "session_expiry_ms" || key == "max_sessions" || key == "session_reply_bytes"
}

// cSettings copies the settings selected by include to C memory and records the allocations in frees.
func cSettings(frees *[]unsafe.Pointer, settings map[string]string, include func(string) bool) (*C.raft_setting, C.size_t) {
	all := cArray[C.raft_setting](frees, len(settings))[:0]
	for key, value := range settings {
		if include(key) {
			all = append(all, C.raft_setting{key: cString(frees, key), value: cString(frees, value)})
		}
	}
	return unsafe.SliceData(all), C.size_t(len(all))
}

// start builds the group's start options and records the allocations in frees.
func (c *Config) start(frees *[]unsafe.Pointer) *C.raft_group_options {
	start := &C.raft_group_options{size: C.sizeof_raft_group_options, group: C.uint64_t(max(c.Group, 1)), mode: C.RAFT_START_RESTART}
	switch {
	case len(c.Join) > 0:
		contacts := cArray[*C.char](frees, len(c.Join))
		for i, address := range c.Join {
			contacts[i] = cString(frees, address)
		}
		start.mode, start.contacts, start.contact_count = C.RAFT_START_JOIN, unsafe.SliceData(contacts), C.size_t(len(contacts))
	case len(c.Members) > 0 || c.Settings["initial_members"] != "":
		members := cArray[C.raft_member](frees, len(c.Members))[:0]
		for id, address := range c.Members {
			members = append(members, C.raft_member{id: C.uint64_t(id), address: cString(frees, address), priority: C.RAFT_PRIORITY_DEFAULT})
		}
		start.mode, start.members, start.member_count = C.RAFT_START_BOOTSTRAP, unsafe.SliceData(members), C.size_t(len(members))
		start.member_stride = C.sizeof_raft_member
		start.settings, start.setting_count = cSettings(frees, c.Settings, isGroupSetting)
	}

	// The library rejects these options if they are combined with each other or with Join.
	if c.Restore != nil {
		start.mode = C.RAFT_START_RESTORE
		start.backup_path, start.backup_group = cString(frees, c.Restore.Path), C.uint64_t(c.Restore.Group)
	}
	if c.Adopt {
		start.mode = C.RAFT_START_ADOPT
	}
	return start
}

// startGroup starts the group in poll mode, for a state machine implemented in Go.
func (c *Config) startGroup(server *C.raft_server, deadline C.raft_time, applied uint64, oldest, version uint32) (*C.raft_group, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()

	var group *C.raft_group
	var failure *C.raft_error
	start := c.start(&frees)
	start.applied_revision = C.uint64_t(applied)
	if C.raft_server_start_polled_group(server, start, &deadline, C.uint32_t(oldest), C.uint32_t(version), &group, &failure) != C.RAFT_OK {
		return nil, takeError(failure)
	}
	return group, nil
}
