// Reads a history of operations on keys from standard input (see ../clients/history.ts), and has Porcupine check that it is
// linearizable. Prints each key for which that is not proved, and then exits with 1.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// A key's value and the session that holds its lock. No value is written twice, and "" is none.
type state struct{ Value, Session string }

type call struct{ Kind, Value, Expected, Session string }

type result struct {
	state
	Applied bool
}

type operation struct {
	Key                    string
	Call                   call
	Result                 *result // nil if no answer came: the call may take effect at any later time, or never.
	InvokedAt, CompletedAt int64
}

// write returns whether a write succeeds in a state, and the state after it if it does.
func write(s state, c call) (bool, state) {
	switch c.Kind {
	case "put":
		return true, state{c.Value, s.Session}
	case "delete":
		return true, state{}
	case "cas":
		return s.Value == c.Expected, state{c.Value, s.Session}
	case "acquire":
		return s.Session == "" || s.Session == c.Session, state{c.Value, c.Session}
	case "release":
		return s.Session == c.Session, state{c.Value, ""}
	}
	panic("unknown kind of call: " + c.Kind)
}

var model = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(before, input, output any) (bool, any) {
		s, c, r := before.(state), input.(call), output.(*result)
		if c.Kind == "read" {
			return r.state == s, s
		}
		applied, after := write(s, c)
		if !applied {
			after = s
		}
		return r == nil || r.Applied == applied, after
	},
}

func main() {
	var history []operation
	if err := json.NewDecoder(os.Stdin).Decode(&history); err != nil {
		log.Fatal(err)
	}
	byKey := map[string][]porcupine.Operation{}
	for _, o := range history {
		if o.Result == nil {
			o.CompletedAt = math.MaxInt64
		}
		byKey[o.Key] = append(byKey[o.Key],
			porcupine.Operation{Input: o.Call, Output: o.Result, Call: o.InvokedAt, Return: o.CompletedAt})
	}
	code := 0
	for key, operations := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(model, operations, time.Minute); verdict != porcupine.Ok {
			fmt.Printf("%s: %s\n", key, verdict)
			code = 1
		}
	}
	os.Exit(code)
}
