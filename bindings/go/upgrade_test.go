package raft_test

import (
	"errors"
	"fmt"
	"io"
	"testing"

	raft "example.org/libraft/bindings/go"
)

// versioned records the version passed to each callback, and returns that trace from Apply.
type versioned struct {
	oldest, version uint32
	trace           string
	groupVersion    uint32
}

func (v *versioned) Versions() (uint32, uint32) { return v.oldest, v.version }

func (v *versioned) SetGroupVersion(version uint32) { v.groupVersion = version }

func (v *versioned) Apply(command raft.Command) ([]byte, error) {
	if v.groupVersion != command.Version {
		return nil, fmt.Errorf("SetGroupVersion reported version %d", v.groupVersion)
	}
	v.trace += fmt.Sprint("apply ", command.Version, ";")
	return []byte(v.trace), nil
}

func (v *versioned) Upgrade(to uint32, _ uint64) error {
	v.trace += fmt.Sprint("upgrade ", to, ";")
	return nil
}

func (v *versioned) RestoreVersion(_ io.Reader, version uint32) error {
	v.trace = fmt.Sprint("restore ", version, ";")
	return nil
}

func (v *versioned) Restore(io.Reader) error { panic("expected a call to RestoreVersion") }

func (v *versioned) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func TestUpgradesOneVersionAtATime(t *testing.T) {
	ctx, settings := testContext(t), config(t.TempDir(), 1, addresses(t, 1))
	node := open(t, settings, &versioned{version: 1})
	must(node.Propose(ctx, nil))
	if _, err := node.Propose(ctx, nil, raft.MinVersion(2)); !errors.Is(err, raft.ErrVersionTooLow) {
		t.Fatal(err)
	}

	backup := t.TempDir() + "/backup"
	if first, second := node.Backup(ctx, backup), node.Backup(ctx, backup); first != nil || !errors.Is(second, raft.ErrIO) {
		t.Fatal(first, second)
	}

	node.Close()
	if _, err := raft.Open(settings, &versioned{oldest: 2, version: 3}); err == nil {
		t.Fatal("Open must fail because the state machine cannot restore version 1")
	}

	node = open(t, settings, &versioned{oldest: 1, version: 3})
	waitUntil(t, "version 3", func() bool { return must(node.Status()).Version == 3 })
	if trace := string(must(node.Propose(ctx, nil, raft.MinVersion(3))).Result); trace != "restore 1;upgrade 2;upgrade 3;apply 3;" {
		t.Fatal(trace)
	}
}

type persistent struct {
	versioned
	applied uint64
}

func (p *persistent) AppliedRevision() uint64 { return p.applied }

func TestPersistentStateReceivesOnlyLaterCommands(t *testing.T) {
	ctx, settings := testContext(t), config(t.TempDir(), 1, addresses(t, 1))
	node := open(t, settings, &versioned{version: 1})
	first := must(node.Propose(ctx, nil)).Revision
	must(node.Propose(ctx, nil))
	node.Close()

	node = open(t, settings, &persistent{versioned{version: 1}, first})
	if trace := string(must(node.Propose(ctx, nil)).Result); trace != "apply 1;apply 1;" {
		t.Fatal(trace)
	}
}

func TestStartsFromExistingDataOrFromABackup(t *testing.T) {
	ctx, settings := testContext(t), config(t.TempDir(), 1, addresses(t, 1))
	existing := &persistent{versioned{version: 1, trace: "old;"}, raft.ExistingData}
	if _, err := raft.Open(settings, existing); err == nil {
		t.Fatal("Open must fail because the existing data is not adopted")
	}

	settings.Adopt = true
	node, backup := open(t, settings, existing), t.TempDir()+"/backup"
	if trace := string(must(node.Propose(ctx, nil)).Result); trace != "old;apply 1;" {
		t.Fatal(trace)
	}
	if err := node.Backup(ctx, backup); err != nil {
		t.Fatal(err)
	}

	settings = config(t.TempDir(), 1, addresses(t, 1))
	settings.Restore = &raft.BackupSource{Path: backup, Group: 1}
	node = open(t, settings, &versioned{version: 1})
	if trace := string(must(node.Propose(ctx, nil)).Result); trace != "restore 1;apply 1;" {
		t.Fatal(trace)
	}
}
