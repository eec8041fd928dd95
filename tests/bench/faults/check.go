// Checks of the recorded history: key versions, linearizability and write pauses.

package main

import (
	"errors"
	"log"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

const checkTimeoutPerKey = 10 * time.Second

// A store provides the states of the keys after the run.
type store interface {
	finalState(key string) (state, error)
	valueAt(key string, version int64) (string, error)
}

func (c *cluster) finalState(key string) (state, error) {
	response, err := read(c.leader.conn, key, 0)
	return stateOf(response.GetKvs()...), err
}

// valueAt finds a version of a key with a binary search over the revisions.
func (c *cluster) valueAt(key string, version int64) (value string, err error) {
	current, err := read(c.leader.conn, key, 0)
	sort.Search(int(current.GetHeader().GetRevision()), func(i int) bool {
		response, readErr := read(c.leader.conn, key, int64(i+1))
		err = errors.Join(err, readErr)
		found := stateOf(response.GetKvs()...)
		if found.Version == version {
			value = found.Value
		}
		return found.Version >= version
	})
	return value, err
}

// keysResult counts the keys that failed each check.
type keysResult struct {
	mismatched      int // The final version differs from the number of acknowledged writes.
	notLinearizable int
	unknown         int // The linearizability check timed out.
}

// The model of a single key. An operation's input is its call, which includes the response.
var keyModel = porcupine.Model{
	Init: func() any { return state{} },
	Step: func(current, input, _ any) (bool, any) {
		s, c := current.(state), input.(call)
		writes := c.Kind == put || (c.Kind == compareAndSwap && c.Expected == s.Version)
		if c.Seen != s || c.Wrote != writes {
			return false, s
		}
		if writes {
			return true, state{s.Version + 1, c.Value}
		}
		return true, s
	},
}

func checkKeys(calls []call, s store) (r keysResult, err error) {
	byKey := map[string][]call{}
	acknowledged := map[string]int64{}
	for _, c := range calls {
		byKey[c.Key] = append(byKey[c.Key], c)
		if c.Wrote {
			acknowledged[c.Key]++
		}
	}
	for key, calls := range byKey {
		final := call{Kind: get, Key: key, Start: now()}
		if final.Seen, err = s.finalState(key); err != nil {
			return r, err
		}
		final.End = now()
		if final.Seen.Version != acknowledged[key] {
			r.mismatched++
		}
		values, err := valuesByVersion(calls, final, s)
		if err != nil {
			return r, err
		}
		history := operations(append(calls, final), values)
		switch porcupine.CheckOperationsTimeout(keyModel, history, checkTimeoutPerKey) {
		case porcupine.Illegal:
			log.Printf("the history of %s is not linearizable", key)
			r.notLinearizable++
		case porcupine.Unknown:
			r.unknown++
		}
	}
	return r, nil
}

// valuesByVersion returns the value of each version of a key up to the final read. It queries the
// store only for the versions that no response has revealed.
func valuesByVersion(calls []call, final call, s store) (values map[int64]string, err error) {
	values = map[int64]string{final.Seen.Version: final.Seen.Value}
	for _, c := range calls {
		values[c.Seen.Version] = c.Seen.Value
		if c.Wrote {
			values[c.Seen.Version+1] = c.Value
		}
	}
	for version := int64(1); version < final.Seen.Version; version++ {
		if _, known := values[version]; !known {
			if values[version], err = s.valueAt(final.Key, version); err != nil {
				return nil, err
			}
		}
	}
	return values, nil
}

// operations converts the calls of one key for the checker. A failed write may take effect at any
// time after its start, or never, and searching these possibilities takes exponential time. Values
// are unique, so the version that holds the write's value settles the question. A wrong entry in
// values can make the check fail, but it cannot make an incorrect history pass.
func operations(calls []call, values map[int64]string) (history []porcupine.Operation) {
	versions := map[string]int64{}
	for version, value := range values {
		versions[value] = version
	}
	for _, c := range calls {
		if c.Error != "" {
			version, applied := versions[c.Value]
			if c.Kind == get || !applied {
				continue
			}
			c.Seen, c.Wrote, c.End = state{version - 1, values[version-1]}, true, math.MaxInt64
		}
		history = append(history,
			porcupine.Operation{Input: c, Call: int64(c.Start), Return: int64(c.End)})
	}
	return history
}

// writePauses returns, for each kill, the longest interval without an acknowledged write that
// overlaps the time during which the killed member was down.
func writePauses(calls []call, kills []kill) (pauses []time.Duration) {
	var acknowledged []time.Duration
	for _, c := range calls {
		if c.Wrote {
			acknowledged = append(acknowledged, c.End)
		}
	}
	slices.Sort(acknowledged)
	for _, k := range kills {
		var longest time.Duration
		first, _ := slices.BinarySearch(acknowledged, k.killed)
		for i := max(first, 1); i < len(acknowledged) && acknowledged[i-1] < k.restarted; i++ {
			longest = max(longest, acknowledged[i]-acknowledged[i-1])
		}
		pauses = append(pauses, longest)
	}
	return pauses
}
