// The record of a call, which the callers in all three languages write as one line of JSON.

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// The kinds of calls.
const (
	get            = "get"
	put            = "put"
	compareAndSwap = "cas"
)

var languages = []string{"Go", "Java", "Python"}

// The state of a key. The zero value stands for a key that does not exist.
type state struct {
	Version int64
	Value   string
}

type call struct {
	language string
	Kind     string
	Key      string
	Value    string        // The value to write. No two calls have the same value.
	Expected int64         // The version that a compare-and-swap requires.
	Start    time.Duration // On the monotonic clock.
	End      time.Duration
	Error    string // If set, the outcome is unknown and the following fields are not set.
	Seen     state  // The state of the key just before the call took effect.
	Wrote    bool
}

// now reads CLOCK_MONOTONIC, which all processes on the machine share.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &t); err != nil {
		panic(err)
	}
	return time.Duration(t.Nano())
}

func historyPath(dir, language string) string { return filepath.Join(dir, language+".jsonl") }

func readHistories(dir string) (calls []call, err error) {
	for _, language := range languages {
		file, err := os.Open(historyPath(dir, language))
		if err != nil {
			return nil, err
		}
		defer file.Close()
		for decoder := json.NewDecoder(file); decoder.More(); {
			c := call{language: language}
			if err := decoder.Decode(&c); err != nil {
				return nil, fmt.Errorf("%s: %w", file.Name(), err)
			}
			calls = append(calls, c)
		}
	}
	return calls, nil
}
