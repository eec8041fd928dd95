// The results of the runs and their presentation in Markdown.

package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxErrorTexts  = 3 // Per system and source.
	maxErrorLength = 160
)

var titles = map[string]string{
	synod:       "Synod behind two balancers",
	etcdDirect:  "etcd directly",
	etcdHAProxy: "etcd behind two HAProxy instances",
}

type result struct {
	system   string
	duration time.Duration
	faults   map[string]int // The number of injected faults by name.
	kills    []kill
	calls    []call
	streams  streamsResult
	keys     keysResult

	tokensExpired bool // Whether the run outlasted the callers' tokens.
}

// clean reports whether the clients noticed nothing but delays and every check passed.
// A write whose token expires between two attempts fails with an unknown outcome, so failed calls
// are allowed if tokens expired. A write that is applied twice is never linearizable.
func (r *result) clean() bool {
	allSucceeded := r.keys.mismatched == 0 &&
		!slices.ContainsFunc(r.calls, func(c call) bool { return c.Error != "" })
	return (allSucceeded || r.tokensExpired) && r.keys.notLinearizable+r.keys.unknown == 0 &&
		len(r.streams.watchErrors)+len(r.streams.keepAliveErrors)+r.streams.lostLeases == 0
}

func (r *result) callsIn(language string) (count int, errors []string) {
	for _, c := range r.calls {
		if c.language == language {
			count++
			if c.Error != "" {
				errors = append(errors, c.Error)
			}
		}
	}
	return count, errors
}

func (r *result) linearizable() string {
	switch {
	case r.keys.notLinearizable > 0:
		return fmt.Sprintf("no (%d keys)", r.keys.notLinearizable)
	case r.keys.unknown > 0:
		return fmt.Sprintf("unknown (%d keys timed out)", r.keys.unknown)
	}
	return "yes"
}

func medianAndMax(durations []time.Duration) string {
	slices.Sort(durations)
	n := len(durations)
	median := (durations[(n-1)/2] + durations[n/2]) / 2
	return fmt.Sprintf("%d / %d ms", median.Milliseconds(), durations[n-1].Milliseconds())
}

func printReport(results []*result) {
	row := func(name string, cell func(r *result) any) {
		fmt.Printf("| %s |", name)
		for _, r := range results {
			fmt.Printf(" %v |", cell(r))
		}
		fmt.Println()
	}
	outOf := func(part, total int) string { return fmt.Sprintf("%d of %d", part, total) }
	row("", func(r *result) any { return titles[r.system] })
	fmt.Println("|---|" + strings.Repeat("---:|", len(results)))
	row("Duration", func(r *result) any { return fmt.Sprintf("%.0f s", r.duration.Seconds()) })
	faults := map[string]int{}
	for _, r := range results {
		maps.Copy(faults, r.faults)
	}
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		row("Injected "+name, func(r *result) any { return r.faults[name] })
	}
	for _, language := range languages {
		row("Failed calls, "+language, func(r *result) any {
			count, errors := r.callsIn(language)
			return outOf(len(errors), count)
		})
	}
	row("Broken Watch streams",
		func(r *result) any { return outOf(len(r.streams.watchErrors), streamCount) })
	row("Broken keep-alive streams",
		func(r *result) any { return outOf(len(r.streams.keepAliveErrors), streamCount) })
	row("Lost leases", func(r *result) any { return outOf(r.streams.lostLeases, streamCount) })
	row("Keys whose version differs from their acknowledged writes",
		func(r *result) any { return outOf(r.keys.mismatched, keyCount) })
	row("Linearizable", func(r *result) any { return r.linearizable() })
	row("Write pause after a leader kill, median / maximum",
		func(r *result) any { return medianAndMax(writePauses(r.calls, r.kills)) })
	row("Time until a new leader is known, median / maximum", func(r *result) any {
		var elections []time.Duration
		for _, k := range r.kills {
			elections = append(elections, k.elected-k.killed)
		}
		return medianAndMax(elections)
	})
	printErrors(results)
}

// printErrors prints the most frequent error texts, if there were any errors.
func printErrors(results []*result) {
	var rows []string
	for _, r := range results {
		add := func(source string, errors []string) {
			counts := map[string]int{}
			for _, text := range errors {
				text = strings.Join(strings.Fields(text), " ")
				counts[text[:min(len(text), maxErrorLength)]]++
			}
			texts := slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
				return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b))
			})
			for _, text := range texts[:min(len(texts), maxErrorTexts)] {
				rows = append(rows,
					fmt.Sprintf("| %s | %s | %d | `%s` |", r.system, source, counts[text], text))
			}
		}
		for _, language := range languages {
			_, errors := r.callsIn(language)
			add(language, errors)
		}
		add("Watch", r.streams.watchErrors)
		add("Keep-alive", r.streams.keepAliveErrors)
	}
	if len(rows) > 0 {
		fmt.Println("\n| System | Source | Count | Error |\n|---|---|---:|---|")
		fmt.Println(strings.Join(rows, "\n"))
	}
}
