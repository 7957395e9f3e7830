// A benchmark server on Dragonboat, with one group or with --groups N. See bench/README.md.
package main

import (
	"encoding/binary"
	"flag"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/logger"
	"github.com/lni/dragonboat/v4/plugin/tan"
	"github.com/lni/dragonboat/v4/statemachine"

	"peers/node"
)

const timeout = time.Minute

// counter is a state machine that counts its commands and their bytes.
type counter struct{ commands, bytes atomic.Uint64 }

func (c *counter) Update(entry statemachine.Entry) (statemachine.Result, error) {
	c.bytes.Add(uint64(len(entry.Cmd)))
	return statemachine.Result{Value: c.commands.Add(1)}, nil
}

func (c *counter) SaveSnapshot(out io.Writer, _ statemachine.ISnapshotFileCollection, _ <-chan struct{}) error {
	return binary.Write(out, binary.LittleEndian, [2]uint64{c.commands.Load(), c.bytes.Load()})
}

func (c *counter) RecoverFromSnapshot(in io.Reader, _ []statemachine.SnapshotFile, _ <-chan struct{}) error {
	var saved [2]uint64
	err := binary.Read(in, binary.LittleEndian, &saved)
	c.commands.Store(saved[0])
	c.bytes.Store(saved[1])
	return err
}

func (c *counter) Lookup(any) (any, error) { return nil, nil }

func (c *counter) Close() error { return nil }

type server struct {
	host     *dragonboat.NodeHost
	id       uint64
	counters []counter // The group with ID n is at index n-1.
}

func (s *server) leaderOf(index int) (leader, term uint64) {
	leader, term, _, err := s.host.GetLeaderID(uint64(index) + 1)
	node.Check(err)
	return leader, term
}

// status describes the first group like bench-node, and all groups like bench-scale.
func (s *server) status() {
	var led, leads, terms uint64
	for index := range s.counters {
		leader, term := s.leaderOf(index)
		led, terms = led+min(leader, 1), terms+term
		if leader == s.id {
			leads++
		}
	}

	// Dragonboat does not report indexes, so the commands stand in for them.
	leader, term := s.leaderOf(0)
	commands := s.counters[0].commands.Load()
	fields := node.StatusFields(s.id, leader, term, commands+1, commands+1, commands, s.counters[0].bytes.Load())
	fields["led"], fields["leads"], fields["terms"] = led, leads, terms
	node.Answer(fields)
}

// propose proposes one command after another until the load ends, and returns the latencies.
func (s *server) propose(group uint64, load *node.Load) (latencies []time.Duration) {
	session, command := s.host.GetNoOPSession(group), make([]byte, load.Bytes)
	for since := time.Now(); since.Before(load.End); {
		request, err := s.host.Propose(session, command, timeout)
		if dragonboat.IsTempError(err) {
			time.Sleep(time.Millisecond)
			continue
		}
		node.Check(err)
		result := <-request.ResultC()
		request.Release()

		now := time.Now()
		if result.Completed() && load.Counts(now) {
			latencies = append(latencies, now.Sub(since))
		}
		since = now
	}
	return latencies
}

// run divides the outstanding commands evenly among the groups, and proposes in those that this server leads.
func (s *server) run(load *node.Load) {
	var callers sync.WaitGroup
	latencies := make([][]time.Duration, load.Outstanding)
	for caller := range latencies {
		index := caller % len(s.counters)
		if leader, _ := s.leaderOf(index); leader == s.id {
			callers.Go(func() { latencies[caller] = s.propose(uint64(index)+1, load) })
		}
	}
	callers.Wait()

	var all []time.Duration
	for _, ofCaller := range latencies {
		all = append(all, ofCaller...)
	}
	load.Report(all)
}

func main() {
	groups := flag.Int("groups", 1, "")
	id, data, members := node.Arguments()
	for _, name := range []string{"config", "dragonboat", "logdb", "raft", "rsm", "tan", "transport"} {
		logger.GetLogger(name).SetLevel(logger.ERROR)
	}

	settings := config.NodeHostConfig{NodeHostDir: data, RaftAddress: members[id], RTTMillisecond: 100}
	// Tan has a preallocated file for each group, so many groups use the default storage, which they share.
	if *groups == 1 {
		settings.Expert.LogDBFactory = tan.Factory
	}
	s := server{host: node.Must(dragonboat.NewNodeHost(settings)), id: id, counters: make([]counter, *groups)}
	for index := range s.counters {
		create := func(uint64, uint64) statemachine.IStateMachine { return &s.counters[index] }
		replica := config.Config{ShardID: uint64(index) + 1, ReplicaID: id, ElectionRTT: 20, HeartbeatRTT: 2}
		node.Check(s.host.StartReplica(members, false, create, replica))
	}

	for load := range node.Requests() {
		if load == nil {
			s.status()
		} else {
			s.run(load)
		}
	}
}
