// Package script provides helpers for the Go test clients. The clients stop at the first failure
// and take the arguments described in ../../support/clients.h.
package script

import (
	"context"
	"fmt"
	"log"
	"os"
	"reflect"
	"time"
)

// Must returns value, or panics if err is not nil.
func Must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// Expect panics unless got and want are deeply equal.
func Expect(got, want any) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %v, want %v", got, want)
	}
}

// Retry calls attempt until it succeeds, so that the client tolerates node failures. It panics once
// ctx is done.
func Retry(ctx context.Context, attempt func() error) {
	for err := attempt(); err != nil; err = attempt() {
		if ctx.Err() != nil {
			log.Panic(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func Endpoint() string    { return os.Args[1] }
func CAFile() string      { return os.Args[2] }
func FaultsEnabled() bool { return len(os.Args) > 3 }

// Rounds calls round once. If faults are enabled, Rounds keeps calling it until the test creates
// the stop file (the STOP_FILE argument).
func Rounds(round func()) {
	for round(); FaultsEnabled(); round() {
		fmt.Println("round done")
		if _, err := os.Stat(os.Args[3]); err == nil {
			return
		}
	}
}
