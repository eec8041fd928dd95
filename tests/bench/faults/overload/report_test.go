package main

import (
	"slices"
	"testing"
	"time"
)

// perfectRun returns a run of 12 s in which one slot completes a call every 100 ms. Every other
// call belongs to the second flow.
func perfectRun() *result {
	one := service{backends: 1, slots: 1, work: 100 * ms, deadline: 200 * ms}
	r := &result{scenario: one.overloaded(2), duration: 12 * time.Second, calls: make([][]call, 2)}
	for i := range 120 {
		due := time.Duration(i) * one.work
		r.calls[i%2] = append(r.calls[i%2], call{work: one.work, due: due, end: due + 99*ms})
	}
	return r
}

func TestMissedTargets(t *testing.T) {
	for _, test := range []struct {
		name               string
		target             change
		flow, first, count int // The calls that get the outcome.
		outcome            outcome
		want               []string
	}{
		{"first ten deadlines", mustBeProtected, 1, 0, 10, timedOut, nil},
		{"goodput at the target", mustBeProtected, 0, 10, 10, rejected, nil},
		{"goodput below the target", mustBeProtected, 0, 10, 11, rejected,
			[]string{"the goodput is 89.0%, below 90.0%"}},
		{"light client", mustBeProtected, 1, 10, 6, failed,
			[]string{`the success rate of "light" is 88.0%, below 90.0%`}},
		{"avoidable failure", func(s *scenario) { s.flows[1].deadline, s.flows[1].mustNotFail = time.Second, true },
			1, 0, 1, timedOut, []string{`1 calls of "light" failed`}},
		{"early rejection", mustKeepUp, 0, 0, 2, rejected, []string{`2 calls of "heavy" were rejected`}},
		{"timeouts", mustKeepUp, 0, 0, 60, timedOut, nil},
	} {
		r := perfectRun()
		test.target(&r.scenario)
		for i := range test.count {
			r.calls[test.flow][test.first+i].outcome = test.outcome
		}
		if got := r.missedTargets(); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %q, want %q", test.name, got, test.want)
		}
	}
}

func TestGoodputCountsRunningBackendsAndNoLongPolls(t *testing.T) {
	r := perfectRun()
	r.flows[1].method = methodPoll
	r.backends = append(r.backends, backend{slots: 4, slowdown: 2, up: period{from: 0.5}})
	if got := r.goodput(0, r.duration); got != 0.25 {
		t.Errorf("got %v, want 0.25", got)
	}
}
