// Checks with Porcupine that a history of register operations is linearizable.
//
//	porcupine HISTORY.json OUTPUT.html
//
// If the history is not linearizable, the program writes Porcupine's visualization and exits with 1.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An operation writes Value to Key, or has read it. Times are in nanoseconds.
type operation struct {
	Client     int
	Key, Value string
	IsWrite    bool
	Start, End int64
}

var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, _ any) (bool, any) {
		step := input.(operation)
		return step.IsWrite || state == step.Value, step.Value
	},
	DescribeOperation: func(input, _ any) string {
		if step := input.(operation); step.IsWrite {
			return "append " + step.Value
		}
		return "read " + input.(operation).Value
	},
}

func main() {
	var history []operation
	text, err := os.ReadFile(os.Args[1])
	if err == nil {
		err = json.Unmarshal(text, &history)
	}
	if err != nil {
		log.Fatal(err)
	}

	byKey := map[string][]porcupine.Operation{}
	for _, step := range history {
		converted := porcupine.Operation{ClientId: step.Client, Input: step, Call: step.Start, Return: step.End}
		byKey[step.Key] = append(byKey[step.Key], converted)
	}

	for key, operations := range byKey {
		result, details := porcupine.CheckOperationsVerbose(register, operations, time.Minute)
		if result != porcupine.Ok {
			fmt.Printf("Porcupine's result for %s is %s\n", key, result)
			if err := porcupine.VisualizePath(register, details, os.Args[2]); err != nil {
				log.Print(err)
			}
			os.Exit(1)
		}
	}
}
