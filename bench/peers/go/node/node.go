// Package node lets the Go servers handle `status` and `run` requests like bench-node. See bench/README.md.
package node

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Check panics if err is not nil.
func Check(err error) {
	if err != nil {
		panic(err)
	}
}

// Must returns value, or panics if err is not nil.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}

// Arguments returns the server ID, the data directory, and the addresses of all members.
func Arguments() (id uint64, data string, members map[uint64]string) {
	members = map[uint64]string{}
	flag.String("cluster", "", "")
	flag.Uint64Var(&id, "id", 0, "")
	flag.StringVar(&data, "data", "", "")
	flag.Func("member", "ID=HOST:PORT", func(text string) error {
		number, address, _ := strings.Cut(text, "=")
		members[Must(strconv.ParseUint(number, 10, 64))] = address
		return nil
	})
	flag.Parse()
	return
}

// Load describes a `run` request.
type Load struct {
	Outstanding, Bytes int
	Begin, End         time.Time // The measurement window.
}

// Requests delivers a Load for each `run` request and nil for each `status` request. The process exits at end of input.
func Requests() <-chan *Load {
	requests := make(chan *Load)
	go func() {
		for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
			load, ms := &Load{Begin: time.Now().Add(200 * time.Millisecond)}, time.Duration(0)
			if _, err := fmt.Sscanf(lines.Text(), "run %d %d %d", &load.Outstanding, &load.Bytes, &ms); err != nil {
				requests <- nil
				continue
			}
			load.End = load.Begin.Add(ms * time.Millisecond)
			requests <- load
		}
		os.Exit(0)
	}()
	return requests
}

// Counts reports whether a command that completes at this time falls within the measurement window.
func (load *Load) Counts(now time.Time) bool { return now.After(load.Begin) && now.Before(load.End) }

// Report responds to a `run` request.
func (load *Load) Report(latencies []time.Duration) {
	slices.Sort(latencies)
	rate := float64(len(latencies)) / load.End.Sub(load.Begin).Seconds()
	fields := map[string]any{"reply": "run", "commands_per_s": rate, "failures": 0}
	if len(latencies) > 0 {
		fields["p50_us"] = latencies[len(latencies)/2].Microseconds()
	}
	Answer(fields)
}

// Fail responds to a `run` request with an error.
func Fail(reason string) { Answer(map[string]any{"reply": "run", "error": reason}) }

// Status responds to a `status` request.
func Status(id, leader, term, commit, applied, commands, checksum uint64) {
	Answer(StatusFields(id, leader, term, commit, applied, commands, checksum))
}

// StatusFields returns the response to a `status` request.
func StatusFields(id, leader, term, commit, applied, commands, checksum uint64) map[string]any {
	role := map[bool]string{true: "leader", false: "other"}[id == leader]
	return map[string]any{"reply": "status", "role": role, "leader": leader, "term": term, "commit": commit, "applied": applied,
		"commands": commands, "checksum": checksum}
}

// Answer writes a response.
func Answer(fields map[string]any) { Check(json.NewEncoder(os.Stdout).Encode(fields)) }
