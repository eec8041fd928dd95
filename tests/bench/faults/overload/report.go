// The figures of a run, the targets and the tables.

package main

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"faults/measure"
)

const (
	minGoodput     = 0.90
	minSuccessRate = 0.90
	// A call whose work leaves less than this much of its deadline may fail on a busy machine.
	deadlineMargin = 200 * ms
)

type result struct {
	scenario
	subject   string
	duration  time.Duration
	err       error    // Set if the proxy did not start.
	calls     [][]call // By flow.
	ejections int
}

// goodput returns the work of the calls that succeeded in an interval, as a share of the work that
// the running backends could have done.
func (r *result) goodput(from, until time.Duration) float64 {
	var work, capacity time.Duration
	for i, f := range r.flows {
		for _, c := range r.calls[i] {
			if f.method != methodPoll && c.outcome == succeeded && from <= c.end && c.end < until {
				work += c.work
			}
		}
	}
	for _, b := range r.backends {
		up, down := b.up.bounds(r.duration)
		capacity += scale(max(0, min(down, until)-max(up, from)), float64(b.slots)/b.slowdown)
	}
	return work.Seconds() / capacity.Seconds()
}

// successRate counts the calls that were due after settleTime. It is NaN if there are none.
func (r *result) successRate(calls []call) float64 {
	var successes, total float64
	for _, c := range calls {
		if c.due >= r.settleTime() {
			total++
			if c.outcome == succeeded {
				successes++
			}
		}
	}
	return successes / total
}

// latencies returns the milliseconds of all calls by outcome.
func latencies(calls []call) (millis [outcomeCount][]float64) {
	for _, c := range calls {
		millis[c.outcome] = append(millis[c.outcome], 1000*(c.end-c.start).Seconds())
	}
	return millis
}

func (f flow) countAvoidableFailures(calls []call) (count int) {
	for _, c := range calls {
		if c.outcome != succeeded && c.work+deadlineMargin < f.deadline {
			count++
		}
	}
	return count
}

// missedTargets describes each target that the run missed.
func (r *result) missedTargets() (misses []string) {
	if goodput := r.goodput(r.settleTime(), r.duration); r.mustUseCapacity && goodput < minGoodput {
		misses = append(misses,
			fmt.Sprintf("the goodput is %s, below %s", percent(goodput), percent(minGoodput)))
	}
	for i, f := range r.flows {
		if rate := r.successRate(r.calls[i]); f.mustSucceed && !(rate >= minSuccessRate) {
			misses = append(misses, fmt.Sprintf("the success rate of %q is %s, below %s",
				f.name, percent(rate), percent(minSuccessRate)))
		}
		if count := len(latencies(r.calls[i])[rejected]); f.mustNotBeRejected && count > 0 {
			misses = append(misses, fmt.Sprintf("%d calls of %q were rejected", count, f.name))
		}
		if count := f.countAvoidableFailures(r.calls[i]); f.mustNotFail && count > 0 {
			misses = append(misses, fmt.Sprintf("%d calls of %q failed", count, f.name))
		}
	}
	return misses
}

// lag returns the p99 of the milliseconds by which calls started late. It is high if the machine
// was too busy for the load.
func (r *result) lag() float64 {
	var millis []float64
	for _, calls := range r.calls {
		for _, c := range calls {
			millis = append(millis, 1000*(c.start-c.due).Seconds())
		}
	}
	return measure.Quantile(millis, 0.99)
}

func percent(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

func quantiles(millis []float64) string {
	if len(millis) == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f / %.0f", measure.Quantile(millis, 0.5), measure.Quantile(millis, 0.99))
}

func printTable(results []*result) {
	fmt.Println("| Scenario | Subject | Goodput | Ejections | Lag (ms) | Client | Success rate | " +
		"Succeeded | Rejected | Timed out | Failed | Success p50 / p99 (ms) | Rejection p50 / p99 (ms) |")
	fmt.Println("|---|---|--:|--:|--:|---|" + strings.Repeat("--:|", 7))
	for _, r := range results {
		run := fmt.Sprintf("| %s | %s | %s | %d | %.0f |", r.name, r.subject,
			percent(r.goodput(r.settleTime(), r.duration)), r.ejections, r.lag())
		for i, f := range r.flows {
			millis := latencies(r.calls[i])
			fmt.Printf("%s %s | %s | %d | %d | %d | %d | %s | %s |\n", run, f.name,
				percent(r.successRate(r.calls[i])), len(millis[succeeded]), len(millis[rejected]),
				len(millis[timedOut]), len(millis[failed]), quantiles(millis[succeeded]),
				quantiles(millis[rejected]))
			run = "| | | | | |"
		}
	}
}

// printSummary prints the scenarios that have a light client.
func printSummary(results []*result) {
	fmt.Println("\n| Scenario | Goodput, Synod | HAProxy | Light client, Synod | HAProxy |")
	fmt.Println("|---|--:|--:|--:|--:|")
	for _, s := range scenarios() {
		light := slices.IndexFunc(s.flows, func(f flow) bool { return f.name == "light" })
		goodput, success := map[string]string{}, map[string]string{}
		for _, r := range results {
			if r.name == s.name && light >= 0 {
				goodput[r.subject] = percent(r.goodput(r.settleTime(), r.duration))
				success[r.subject] = percent(r.successRate(r.calls[light]))
			}
		}
		if len(goodput) > 0 {
			fmt.Printf("| `%s` | %s | %s | %s | %s |\n", s.name, goodput[synod], goodput[haproxy],
				success[synod], success[haproxy])
		}
	}
}

func printTimeline(results []*result) {
	fmt.Println("\n| Scenario | Subject | Goodput of each second (%) |\n|---|---|---|")
	for _, r := range results {
		fmt.Printf("| %s | %s |", r.name, r.subject)
		for from := time.Duration(0); from < r.duration; from += time.Second {
			fmt.Printf(" %.0f", 100*r.goodput(from, from+time.Second))
		}
		fmt.Println(" |")
	}
}
