package raft_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"testing"

	raft "example.org/libraft/bindings/go"
)

// board is a journal that supports clients. A query waits until a command with the same data has been applied.
type board struct {
	journal
	waits chan string // receives the client name whenever a query starts waiting
}

func (b *board) Apply(command raft.Command) ([]byte, error) {
	command.Wake(string(command.Data))
	result, err := b.journal.Apply(command)
	return append(result, command.Client...), err
}

func (b *board) Validate(client string, data []byte) error {
	switch string(data) {
	case "fail":
		return raft.Reject("%s may not", client)
	case "panic":
		panic("panic on request")
	}
	return nil
}

func (b *board) Query(query raft.Query) ([]byte, error) {
	for position, data := range b.all() {
		if data == string(query.Data) && query.Revision > query.WaitedThrough {
			return []byte(strconv.Itoa(position)), nil
		}
	}
	if query.MayWait {
		b.waits <- query.Client
	}
	return nil, raft.Wait(query.Data)
}

func connected(t *testing.T, machine raft.StateMachine) (*raft.Node, *raft.Client) {
	free := addresses(t, 2)
	cfg := config(t.TempDir(), 1, map[uint64]string{1: free[1]})
	cfg.Settings["client_listen"] = free[2]
	node := must(raft.Open(cfg, machine))
	t.Cleanup(func() { node.Close() })
	client := must(raft.Connect("test", []string{free[2]}, map[string]string{"name": "shop"}))
	t.Cleanup(func() { client.Close() })
	return node, client
}

func TestClientWorksWithoutValidator(t *testing.T) {
	_, client := connected(t, &journal{})
	must(client.Propose(testContext(t), []byte("a")))
	if count := must(client.Query(testContext(t), nil, raft.Linearizable)); string(count) != "1" || client.Lineage() == 0 {
		t.Fatal(count)
	}
	if expiry := client.CredentialsExpiry(); !expiry.IsZero() {
		t.Fatalf("a client without credentials expires at %v", expiry)
	}
}

func TestValidatorKeepsCommandsOutOfLog(t *testing.T) {
	_, client := connected(t, &board{})
	results := must(client.ProposeMany(testContext(t), [][]byte{[]byte("a"), []byte("fail"), []byte("panic"), []byte("reject"), []byte("b")}))
	expect(t, results[1].Err, raft.ErrNotApplied)
	expect(t, results[2].Err, raft.ErrNotApplied, raft.ErrCallback)
	if results[1].Err.Error() != "shop may not" || errors.Is(results[3].Err, raft.ErrNotApplied) || string(results[4].Result) != "2shop" {
		t.Fatal(results)
	}
}

func TestQueryWaitsUntilWokenByCommand(t *testing.T) {
	machine := &board{waits: make(chan string, 8)}
	node, client := connected(t, machine)
	results := make(chan error)
	wait := func(ctx context.Context, data string) {
		go func() { _, err := client.Query(ctx, []byte(data), raft.Linearizable.Waiting()); results <- err }()
		if name := <-machine.waits; name != "shop" {
			t.Fatal(name)
		}
	}

	_, err := client.Query(testContext(t), []byte("a"), raft.Linearizable)
	expect(t, err, raft.ErrAborted)

	wait(testContext(t), "a")
	must(node.Propose(testContext(t), []byte("a")))
	expect(t, <-results, nil)

	abandoned, cancel := context.WithCancel(context.Background())
	wait(abandoned, "b")
	cancel()
	expect(t, <-results, context.Canceled)
	// The member has dropped the canceled query, so this command does not rerun it.
	must(client.Propose(testContext(t), []byte("b-")))
	must(client.Query(testContext(t), []byte("b-"), raft.Linearizable))
	if len(machine.waits) != 0 {
		t.Fatal("the canceled query is still waiting")
	}

	wait(testContext(t), "c")
	expect(t, client.Close(), nil)
	expect(t, <-results, raft.ErrClosed)
	if _, err := client.Propose(testContext(t), nil); !strings.Contains(err.Error(), "closed") {
		t.Fatal(err)
	}
}
