// The scenarios and their targets.

package main

import (
	"cmp"
	"slices"
	"time"
)

const (
	ms              = time.Millisecond
	settleDeadlines = 10
)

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
	methods  int // If set, the calls rotate over this many variants of methodWork.
	work     time.Duration
	workAt   func(due time.Duration) time.Duration // If set, replaces the work of each call.
	variable bool                                  // Whether the work is exponentially distributed.
	deadline time.Duration                         // 0 means none.

	rate   float64 // Calls per second.
	burst  int     // If set, this many calls start together, at regular intervals.
	active period

	mustSucceed, mustNotBeRejected bool
	mustNotFail                    bool // Whether every call must succeed, unless its work alone nears its deadline.
}

type scenario struct {
	name, description string
	backends          []backend
	flows             []flow
	balancers         int           // The number of proxies, over which each client spreads its calls. 0 means one.
	length            time.Duration // If set, the duration of the run, all of which counts.
	mustUseCapacity   bool
	isUntuned         bool // Whether HAProxy has no limit per backend.
	fixedLimit        bool // Whether Synod's limit per backend is set to the number of slots.
	marksLongPolls    bool // Whether the proxy treats methodPoll as a long poll.
}

func (s scenario) rate() (total float64) {
	for _, f := range s.flows {
		total += f.rate
	}
	return total
}

// settleTime returns the time from which goodput and success rates count.
func (s scenario) settleTime() time.Duration {
	if s.length > 0 {
		return 0
	}
	return settleDeadlines * cmp.Or(s.flows[0].deadline, time.Second)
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
	small    = service{backends: 3, slots: 2, work: 200 * ms, deadline: time.Second}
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
	light.name, light.client, light.rate = "light", 1, min(10, light.rate/load/12)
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

func behind(balancers int) change { return func(s *scenario) { s.balancers = balancers } }

// endsEarly replaces the overload with 80% of the standard capacity. The proxy has a fifth of the
// run to adapt.
func endsEarly(s *scenario) {
	after := s.flows[0]
	after.rate = 86
	s.flows[0].active = period{until: 0.5}
	after.name, after.active = "just after", period{0.5, 0.7}
	s.flows = append(s.flows, after)
	after.name, after.active, after.mustNotBeRejected = "later", period{from: 0.7}, true
	s.flows = append(s.flows, after)
}

// harmless returns a scenario that an untuned HAProxy serves without failing a call.
func harmless(length time.Duration, backends, slots int, flows ...flow) scenario {
	for i := range flows {
		flows[i].mustNotFail = true
	}
	return scenario{length: length, isUntuned: true, flows: flows,
		backends: slices.Repeat([]backend{{slots: slots, slowdown: 1}}, backends)}
}

// slowDependency returns a scenario in which the latency of one method begins to rise after 5 s.
func slowDependency(before, after, rise time.Duration) scenario {
	return harmless(rise+20*time.Second, 3, 1000,
		flow{name: "report", method: methodSlow, deadline: 10 * time.Second, rate: 30,
			workAt: func(due time.Duration) time.Duration {
				return before + scale(after-before, min(1, max(0, due.Seconds()-5)/rise.Seconds()))
			}},
		flow{name: "get", method: methodFast, work: 10 * ms, deadline: time.Second, rate: 50})
}

// outage returns a scenario in which all calls hang from 5 s to 13 s, and a burst follows at 15 s.
func outage(deadline time.Duration) scenario {
	steady := flow{name: "steady", method: methodPoll, deadline: deadline, rate: 40,
		workAt: func(due time.Duration) time.Duration {
			if due < 5*time.Second {
				return 200 * ms
			}
			return 200*ms + max(0, 13*time.Second-due)
		}}
	burst := steady
	burst.name, burst.burst, burst.active = "burst", 300, period{from: 0.75}
	return harmless(20*time.Second, 3, 1000, steady, burst)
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
		add(v.prefix+"10x-wasteful", wastes, v.overloaded(10), wasteful)
	}
	add("8-balancers", "2x, through eight proxies", standard.overloaded(2), behind(8))
	add("8-balancers-wasteful", "2x, through eight proxies; canceled calls are executed",
		standard.overloaded(2), behind(8), wasteful)
	add("8-balancers-small", "2x, through eight proxies, on backends with 2 slots",
		small.overloaded(2), behind(8))
	add("8-balancers-small-wasteful", "the same; canceled calls are executed",
		small.overloaded(2), behind(8), wasteful)
	add("20-methods", "2x, spread over twenty methods", standard.overloaded(2),
		func(s *scenario) { s.flows[0].methods = maxMethods })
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
			s.backends = append(s.backends, backend{slots: 8, slowdown: 1, up: period{from: 0.5}})
		})
	add("backend-lost", "2x; a backend stops during the run", standard.overloaded(2),
		func(s *scenario) { s.backends[0].up.until = 0.5 })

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

	add("harm-slowdown", "one method slows from 0.2 to 3 s within 5 s, and meets its deadline",
		slowDependency(200*ms, 3000*ms, 5*time.Second))
	add("harm-gradual-slowdown", "one method slows from 50 ms to 2 s within 20 s",
		slowDependency(50*ms, 2000*ms, 20*time.Second),
		func(s *scenario) { s.flows[0].rate, s.flows[0].deadline = 60, 5*time.Second })
	add("harm-bursts", "500 calls of 300 ms every 14 s on 24 slots, with a deadline of 12 s",
		harmless(50*time.Second, 6, 4,
			flow{name: "bursts", method: methodWork, work: 300 * ms, deadline: 12 * time.Second,
				rate: 500. / 14, burst: 500, active: period{from: 0.06}},
			flow{name: "steady", method: methodWork, work: 300 * ms, deadline: 12 * time.Second, rate: 4}))
	add("harm-outage", "300 calls, 2 s after a hang of 8 s, with a deadline of 2 s", outage(2*time.Second))
	add("harm-outage-hasty", "the same with a deadline of 1 s", outage(time.Second))
	return all
}
