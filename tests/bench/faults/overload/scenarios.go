// The scenarios and their targets.

package main

import (
	"slices"
	"time"
)

const ms = time.Millisecond

// A period is a part of a run, in fractions of the run's duration. The zero value is the whole run.
type period struct{ from, until float64 }

func (p period) bounds(run time.Duration) (from, until time.Duration) {
	if p.until == 0 {
		return scale(run, p.from), run
	}
	return scale(run, p.from), scale(run, p.until)
}

func scale(d time.Duration, factor float64) time.Duration {
	return time.Duration(float64(d) * factor)
}

type backend struct {
	slots    int
	slowdown float64 // The factor by which a call takes longer than its nominal work.
	wasteful bool    // Whether the backend also executes calls that were canceled in its queue.
	up       period
}

// A flow is a sequence of similar calls from one client.
type flow struct {
	name        string
	client      int // Flows with the same number have the same source address.
	connections int // 0 means one.

	method   string
	work     time.Duration
	variable bool          // Whether the work is exponentially distributed.
	deadline time.Duration // 0 means none.

	rate   float64 // Calls per second.
	burst  int     // If set, this many calls start together, at regular intervals.
	active period

	mustSucceed, mustNotBeRejected bool
}

type scenario struct {
	name, description string
	backends          []backend
	flows             []flow
	mustUseCapacity   bool
	fixedLimit        bool // Whether Synod's limit per backend is set to the number of slots.
	marksLongPolls    bool // Whether the proxy treats methodPoll as a long poll.
}

func (s scenario) rate() (total float64) {
	for _, f := range s.flows {
		total += f.rate
	}
	return total
}

// A service is a pool of equal backends with one method.
type service struct {
	backends, slots int
	work, deadline  time.Duration
}

var (
	standard = service{backends: 3, slots: 8, work: 200 * ms, deadline: time.Second}
	fast     = service{backends: 2, slots: 2, work: 10 * ms, deadline: 100 * ms}
	patient  = service{backends: 3, slots: 8, work: 200 * ms, deadline: 4 * time.Second}
	endless  = service{backends: 3, slots: 8, work: 200 * ms}
	wide     = service{backends: 3, slots: 100, work: 500 * ms, deadline: 2 * time.Second}
)

// loaded returns a scenario with one client, which sends the given multiple of the capacity.
func (v service) loaded(load float64) scenario {
	return scenario{
		backends: slices.Repeat([]backend{{slots: v.slots, slowdown: 1}}, v.backends),
		flows: []flow{{name: "main", method: methodWork, work: v.work, deadline: v.deadline,
			rate: load * float64(v.backends*v.slots) / v.work.Seconds()}},
	}
}

// overloaded is like loaded, and adds a light client as the second flow.
func (v service) overloaded(load float64) scenario {
	s := v.loaded(load)
	light := s.flows[0]
	light.name, light.client, light.rate = "light", 1, 10
	s.flows[0].name = "heavy"
	s.flows = append(s.flows, light)
	return s
}

// A change modifies a scenario that is being defined.
type change func(*scenario)

func mustBeProtected(s *scenario) { s.mustUseCapacity, s.flows[1].mustSucceed = true, true }

func mustKeepUp(s *scenario) {
	for i := range s.flows {
		s.flows[i].mustNotBeRejected = true
	}
}

func wasteful(s *scenario) {
	for i := range s.backends {
		s.backends[i].wasteful = true
	}
}

func variable(s *scenario) {
	for i := range s.flows {
		s.flows[i].variable = true
	}
}

func with(f flow) change { return func(s *scenario) { s.flows = append(s.flows, f) } }

func inBursts(size int) change { return func(s *scenario) { s.flows[0].burst = size } }

// endsEarly replaces the overload with 80% of the standard capacity. The proxy has a fifth of the
// run to adapt.
func endsEarly(s *scenario) {
	after := s.flows[0]
	after.rate = 86
	s.flows[0].active = period{until: 0.4}
	after.name, after.active = "just after", period{0.4, 0.6}
	s.flows = append(s.flows, after)
	after.name, after.active, after.mustNotBeRejected = "later", period{from: 0.6}, true
	s.flows = append(s.flows, after)
}

func scenarios() (all []scenario) {
	add := func(name, description string, s scenario, changes ...change) {
		s.name, s.description = name, description
		for _, apply := range changes {
			apply(&s)
		}
		all = append(all, s)
	}

	for _, v := range []struct {
		prefix, description string
		service
	}{
		{"", "3 backends with 8 slots, 200 ms per call and a deadline of 1 s", standard},
		{"fast-", "2 backends with 2 slots, 10 ms per call and a deadline of 100 ms", fast},
		{"patient-", "a deadline of 4 s", patient},
	} {
		wastes := v.description + "; canceled calls are executed"
		add(v.prefix+"2x", v.description, v.overloaded(2), mustBeProtected)
		add(v.prefix+"10x", v.description, v.overloaded(10), mustBeProtected)
		add(v.prefix+"2x-wasteful", wastes, v.overloaded(2), mustBeProtected, wasteful)
		add(v.prefix+"10x-wasteful", wastes, v.overloaded(10), mustBeProtected, wasteful)
	}
	add("one-address", "2x; both clients have the same address", standard.overloaded(2),
		mustBeProtected, func(s *scenario) { s.flows[1].client = 0 })
	add("many-connections", "2x; the heavy client has 32 connections", standard.overloaded(2),
		mustBeProtected, func(s *scenario) { s.flows[0].connections = 32 })

	add("unequal-slots", "2x; the backends have 2, 6 and 16 slots", standard.overloaded(2),
		func(s *scenario) { s.backends[0].slots, s.backends[1].slots, s.backends[2].slots = 2, 6, 16 })
	add("unequal-speeds", "2x; the backends take 100, 200 and 400 ms", standard.overloaded(7.0/3),
		func(s *scenario) { s.backends[0].slowdown, s.backends[2].slowdown = 0.5, 2 })
	add("variable", "2x; the time per call is exponentially distributed", standard.overloaded(2),
		variable)
	add("mixed", "2x; one client calls methods that take 20, 200 and 500 ms", standard.overloaded(0.75),
		with(flow{name: "heavy, 20 ms", method: methodFast, work: 20 * ms, deadline: 200 * ms, rate: 300}),
		with(flow{name: "heavy, 500 ms", method: methodSlow, work: 500 * ms, deadline: 2000 * ms, rate: 48}))

	polls := with(flow{
		name: "polls", client: 2, method: methodPoll, work: 3000 * ms, deadline: 10_000 * ms, rate: 20})
	add("polls-marked", "2x, beside 60 open long polls whose route is marked", standard.overloaded(2),
		polls, func(s *scenario) { s.marksLongPolls = true })
	add("polls-unmarked", "2x, beside 60 open long polls", standard.overloaded(2), polls)
	add("no-deadline", "2x; the calls have no deadline", endless.overloaded(2))
	add("no-deadline-limit", "2x; no deadline, and --max-calls-per-backend=8", endless.overloaded(2),
		func(s *scenario) { s.fixedLimit = true })

	hasty := with(flow{
		name: "hasty", client: 2, method: methodWork, work: 200 * ms, deadline: 20 * ms, rate: 30})
	add("hasty", "50% load, beside a client with a deadline of 20 ms", standard.loaded(0.5),
		mustKeepUp, hasty)
	add("hasty-2x", "2x, beside a client with a deadline of 20 ms", standard.overloaded(2), hasty)

	add("overload-ends", "4x, and then 80% load", standard.overloaded(4), endsEarly)
	add("backend-added", "3x; a fourth backend starts during the run", standard.overloaded(3),
		func(s *scenario) {
			s.backends = append(s.backends, backend{slots: 8, slowdown: 1, up: period{from: 0.4}})
		})
	add("backend-lost", "2x; a backend stops during the run", standard.overloaded(2),
		func(s *scenario) { s.backends[0].up.until = 0.4 })

	add("keep-up-80", "80% load", standard.loaded(0.8), mustKeepUp)
	add("keep-up-95", "95% load", standard.loaded(0.95), mustKeepUp)
	add("keep-up-fast", "70% load with 10 ms per call", fast.loaded(0.7), mustKeepUp)
	add("keep-up-wide", "80% load on 300 slots", wide.loaded(0.8), mustKeepUp)
	add("keep-up-variable", "60% load; a few calls take longer than the deadline",
		standard.loaded(0.6), variable, mustKeepUp)
	add("keep-up-bursts", "72 calls at once, every second", standard.loaded(0.6), inBursts(72),
		mustKeepUp)
	add("keep-up-large-bursts", "288 calls at once, every 4 s, with a deadline of 4 s",
		patient.loaded(0.6), inBursts(288), mustKeepUp)
	add("keep-up-expiring", "80% load, beside a method whose calls always outlive their deadline",
		standard.loaded(0.8),
		with(flow{name: "expiring", method: methodPoll, work: time.Hour, deadline: 500 * ms, rate: 40}),
		mustKeepUp)
	return all
}
