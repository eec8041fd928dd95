// Package script has what the programs of this folder share: they stop at the first thing that is
// wrong, and take the arguments that ../../clients.h describes.
package script

import (
	"context"
	"fmt"
	"log"
	"os"
	"reflect"
	"time"
)

// Must ends the program when err is not nil.
func Must[T any](value T, err error) T {
	if err != nil {
		log.Panic(err)
	}
	return value
}

// Expect ends the program when the two differ.
func Expect(got, want any) {
	if !reflect.DeepEqual(got, want) {
		log.Panicf("got %v, want %v", got, want)
	}
}

// Retry repeats what fails, since a node may have died, until the program's time is over.
func Retry(ctx context.Context, do func() error) {
	for err := do(); err != nil; err = do() {
		if ctx.Err() != nil {
			log.Panic(err)
		}
		time.Sleep(50 * time.Millisecond)
	}
}

func Endpoint() string    { return os.Args[1] }
func CAFile() string      { return os.Args[2] }
func FaultsEnabled() bool { return len(os.Args) > 3 }

// Rounds runs one round, or among faults as many as the test asks for.
func Rounds(round func()) {
	for round(); FaultsEnabled(); round() {
		fmt.Println("round done")
		if _, err := os.Stat(os.Args[3]); err == nil {
			return
		}
	}
}
