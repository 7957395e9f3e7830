// Package node has what both servers need to answer `status` and `run` as bench-node does (bench/README.md).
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

// Check ends the program after an error.
func Check(err error) {
	if err != nil {
		panic(err)
	}
}

// Must returns the value, or ends the program.
func Must[T any](value T, err error) T {
	Check(err)
	return value
}

// Arguments returns the server's id, its directory, and the addresses of all members.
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

// Load is a request `run`.
type Load struct {
	Outstanding, Bytes int
	Begin, End         time.Time // What is measured.
}

// Requests gives a Load for each `run`, and nil for each `status`. The end of the input ends the program.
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

// Counts says whether a command that completes at this time is measured.
func (load *Load) Counts(now time.Time) bool { return now.After(load.Begin) && now.Before(load.End) }

// Report answers `run`.
func (load *Load) Report(latencies []time.Duration) {
	slices.Sort(latencies)
	rate := float64(len(latencies)) / load.End.Sub(load.Begin).Seconds()
	answer(map[string]any{"reply": "run", "commands_per_s": rate, "p50_us": latencies[len(latencies)/2].Microseconds()})
}

// Fail answers `run` with an error.
func Fail(reason string) { answer(map[string]any{"reply": "run", "error": reason}) }

// Status answers `status`.
func Status(id, leader, term, commit, applied, commands, checksum uint64) {
	role := map[bool]string{true: "leader", false: "other"}[id == leader]
	answer(map[string]any{"reply": "status", "role": role, "leader": leader, "term": term, "commit": commit, "applied": applied,
		"commands": commands, "checksum": checksum})
}

func answer(fields map[string]any) { Check(json.NewEncoder(os.Stdout).Encode(fields)) }
