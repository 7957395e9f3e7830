package raft

/*
#include <stdlib.h>
#include <string.h>
#include <raft/raft.h>

// The members and contacts of a start, in memory of C.
static raft_member *raft_go_members(size_t count) { return calloc(count ? count : 1, sizeof(raft_member)); }
*/
import "C"

import (
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"unsafe"
)

// Config says how to open a server with one group. Use the same at every start.
type Config struct {
	// Cluster is the name that all servers share.
	Cluster string
	// ID is this server's id, never used again for another directory. 0 is "auto": the directory draws one, and the
	// server needs the Settings "name" and "founders" instead of Members.
	ID uint64
	// Dir is the directory for the log and the snapshots. It is made if it does not exist; its parent must.
	Dir string
	// Members are the servers that form the group: addresses as host:port, by id. They are the same on each of them.
	Members map[uint64]string
	// Listen is the address for the other servers; by default the one in Members.
	Listen string
	// Join has addresses of members of a group that runs, to join it instead of forming one. The server waits until the
	// leader adds it, by [Group.ChangeMembers].
	Join []string
	// Settings by name, such as "election_timeout_ms" or "secret_file", whose path begins at the working directory. The page
	// docs/operations.md of the library lists all. "lease_ms", "session_expiry_ms", "max_sessions" and
	// "session_reply_bytes" are those of the group: they count when it is formed, and must be the same on all its members.
	Settings map[string]string
	// Group is the group's id; by default 1.
	Group uint64
	// Logger gets events of the server; by default [slog.Default] gets warnings and errors.
	Logger *slog.Logger
}

// String leaves out the settings, which may hold the secret.
func (c Config) String() string {
	return fmt.Sprintf("server %d of the cluster %s in %s", c.ID, c.Cluster, c.Dir)
}

// text returns a string in memory of C, and notes to free it.
func text(frees *[]unsafe.Pointer, value string) *C.char {
	made := C.CString(value)
	*frees = append(*frees, unsafe.Pointer(made))
	return made
}

func free(frees []unsafe.Pointer) {
	for _, one := range frees {
		C.free(one)
	}
}

// texts returns an array of strings in memory of C, and notes to free it.
func texts(frees *[]unsafe.Pointer, values []string) **C.char {
	array := (**C.char)(C.calloc(C.size_t(len(values)+1), C.size_t(unsafe.Sizeof(uintptr(0)))))
	*frees = append(*frees, unsafe.Pointer(array))
	for i, value := range values {
		unsafe.Slice(array, len(values))[i] = text(frees, value)
	}
	return array
}

// open opens the server.
func (c *Config) open() (*C.raft_server, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()
	if c.ID == 0 && c.Settings["name"] == "" {
		return nil, &Error{Status: ErrSetting, Message: "give ID: the number of this server, from 1 on"}
	}
	listen := c.Listen
	if listen == "" {
		listen = c.Members[c.ID]
	}
	if listen == "" {
		return nil, &Error{Status: ErrSetting, Message: "give Listen, or an address for this server in Members"}
	}
	var config *C.raft_config
	var failure *C.raft_error
	if C.raft_config_new(text(&frees, c.Cluster), C.uint64_t(c.ID), text(&frees, c.Dir), text(&frees, listen),
		&config, &failure) != C.RAFT_OK {
		return nil, take(failure)
	}
	defer C.raft_config_free(config)
	for key, value := range c.Settings {
		if isOfGroup(key) {
			continue
		}
		if C.raft_config_set(config, text(&frees, key), text(&frees, value), &failure) != C.RAFT_OK {
			return nil, take(failure)
		}
	}
	var server *C.raft_server
	if C.raft_server_open(config, &server, &failure) != C.RAFT_OK {
		return nil, take(failure)
	}
	return server, nil
}

// isOfGroup tells whether a setting belongs to the group, whose members agree on it when they form it.
func isOfGroup(key string) bool {
	return key == "lease_ms" || key == "session_expiry_ms" || key == "max_sessions" || key == "session_reply_bytes"
}

// number returns a setting of the group; 0, its default, if it is not given.
func (c *Config) number(key string, bits int) (uint64, error) {
	value, ok := c.Settings[key]
	if !ok {
		return 0, nil
	}
	number, err := strconv.ParseUint(value, 10, bits)
	if err != nil {
		return 0, &Error{Status: ErrSetting, Message: fmt.Sprintf("the setting %s must be a whole number", key)}
	}
	return number, nil
}

// groupSettings returns the settings of the group.
func (c *Config) groupSettings() (*C.raft_group_settings, error) {
	settings := (*C.raft_group_settings)(C.calloc(1, C.sizeof_raft_group_settings))
	lease, err1 := c.number("lease_ms", 64)
	expiry, err2 := c.number("session_expiry_ms", 64)
	sessions, err3 := c.number("max_sessions", 32)
	replies, err4 := c.number("session_reply_bytes", 32)
	settings.size = C.sizeof_raft_group_settings
	settings.lease_ms, settings.session_expiry_ms = C.uint64_t(lease), C.uint64_t(expiry)
	settings.max_sessions, settings.session_reply_bytes = C.uint32_t(sessions), C.uint32_t(replies)
	return settings, errors.Join(err1, err2, err3, err4)
}

// start returns how the group starts, and notes what to free.
func (c *Config) start(frees *[]unsafe.Pointer) (*C.raft_start, error) {
	start := &C.raft_start{size: C.sizeof_raft_start, group: C.uint64_t(max(c.Group, 1)), how: C.RAFT_START_RESTART}
	switch {
	case len(c.Join) > 0:
		start.how, start.contacts, start.contact_count = C.RAFT_START_JOIN, texts(frees, c.Join), C.size_t(len(c.Join))
	case len(c.Members) > 0 || c.Settings["founders"] != "":
		members := C.raft_go_members(C.size_t(len(c.Members)))
		*frees = append(*frees, unsafe.Pointer(members))
		i := 0
		for id, address := range c.Members {
			member := &unsafe.Slice(members, len(c.Members))[i]
			member.id, member.address, member.priority = C.uint64_t(id), text(frees, address), C.RAFT_PRIORITY_DEFAULT
			i++
		}
		settings, err := c.groupSettings()
		*frees = append(*frees, unsafe.Pointer(settings))
		if err != nil {
			return nil, err
		}
		start.how, start.members, start.member_count = C.RAFT_START_BOOTSTRAP, members, C.size_t(len(c.Members))
		start.settings = settings
	}
	return start, nil
}

// startGroup starts the group, with a state machine in Go.
func (c *Config) startGroup(server *C.raft_server) (*C.raft_group, error) {
	var frees []unsafe.Pointer
	defer func() { free(frees) }()
	start, err := c.start(&frees)
	if err != nil {
		return nil, err
	}
	var group *C.raft_group
	var failure *C.raft_error
	if C.raft_server_start_pulled_group(server, start, &group, &failure) != C.RAFT_OK {
		return nil, take(failure)
	}
	return group, nil
}
