// Random workloads, relative to etcd.

package main

import (
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
)

var (
	firstSeed = flag.Uint64("seed", 0, "random: seed of the first workload (default: random)")
	seedCount = flag.Uint64("count", 200, "random: number of workloads, with consecutive seeds")
)

const (
	minRatio      = 0.8
	seedsPerStore = 5         // Creating a store takes longer than running a workload.
	maxValueSize  = 1_560_000 // With the longest key, almost etcd's limit of 1.5 MiB per request.
	maxStoreBytes = 48 << 20
	// Limits on the work of all callers together, which keep a round short.
	maxBytesInFlight = 160 << 20
	maxKeysInFlight  = 200_000
)

// A generator draws parameters and records them as a description.
type generator struct {
	*rand.Rand
	words []string
}

func newGenerator(seed, stream uint64) *generator {
	return &generator{Rand: rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed, stream))))}
}

func (g *generator) String() string { return strings.Join(g.words, " ") }

func pick[T any](g *generator, name string, choices ...T) T {
	choice := choices[g.IntN(len(choices))]
	g.words = append(g.words, fmt.Sprintf("%s=%v", name, choice))
	return choice
}

// size draws from a log-uniform distribution in which the upper bound has additional weight.
func (g *generator) size(name string, low, high int) int {
	high = max(low, high)
	drawn := float64(low) * math.Pow(float64(high)/float64(low), 1.1*g.Float64())
	return pick(g, name, min(high, int(drawn)))
}

// sometimes returns true in a third of the cases.
func (g *generator) sometimes(name string) bool {
	chosen := g.IntN(3) == 0
	if chosen {
		g.words = append(g.words, name)
	}
	return chosen
}

func (g *generator) option(name string, option clientv3.OpOption) []clientv3.OpOption {
	if g.sometimes(name) {
		return []clientv3.OpOption{option}
	}
	return nil
}

func drawStore(g *generator) (dataset, *fixture) {
	padding := pick(g, "key-padding", 0, 0, 40, 40, 200, 8000)
	d := dataset{prefix: "/data/" + strings.Repeat("k", padding)}
	d.keys = g.size("keys", 20, min(50_000, maxStoreBytes/4/len(d.prefix)))
	d.valueSize = g.size("value", 8, min(maxValueSize, maxStoreBytes/d.keys))
	history := pick(g, "history", "fresh", "churned", "compacted", "restored")
	delay := pick(g, "peer-delay", 0, 0, 0, 2*time.Millisecond, 20*time.Millisecond)
	return d, &fixture{clusterOptions{peerDelay: delay}, func(s *store, c client) {
		d.write(c, 0)
		s.markOld(c)
		if history == "churned" || history == "compacted" {
			deleted := dataset{d.prefix + "-", d.keys, 8} // Sorts before the live keys.
			deleted.write(c, 0)
			deleted.deleteEach(c)
			d.write(c, 1)
		}
		switch history {
		case "compacted":
			s.compact()
			s.markOld(c)
		case "restored":
			s.restore()
			s.markOld(subject{s, "leader"}.connect(0))
		}
	}}
}

// A workload's callers repeat a sequence of operations.
type workload struct {
	seed        uint64
	description string
	fixture     *fixture
	operations  []operation
	callers     int
	clientDelay time.Duration
}

func drawWorkload(seed uint64) workload {
	storeGenerator, g := newGenerator(seed/seedsPerStore, 0), newGenerator(seed, 1)
	data, fixture := drawStore(storeGenerator)
	w, maxCallers := workload{seed: seed, fixture: fixture}, 1000
	for range max(1, g.IntN(4)) {
		op := operations[pick(g, "op", slices.Sorted(maps.Keys(operations))...)](g, data)
		w.operations = append(w.operations, op)
		maxCallers = min(maxCallers, op.maxCallers)
	}
	w.callers = g.size("callers", 1, maxCallers)
	w.clientDelay = pick(g, "client-delay", 0, 0, 0, 0, 10*time.Millisecond)
	w.description = fmt.Sprint(g, "; ", storeGenerator)
	return w
}

func (w workload) prepare(s subject) func() float64 {
	c := s.connect(w.clientDelay)
	var steps []step
	for _, op := range w.operations {
		prefix := fmt.Sprintf("/scratch/%08x/", rand.Uint32())
		steps = append(steps, op.prepare(environment{c, prefix, w.callers, s.store}))
	}
	return func() float64 {
		return timePerStep(w.callers, func(caller, n int) {
			for _, step := range steps {
				step(caller, n)
			}
		})
	}
}

type comparison struct {
	workload
	ratios []float64 // By target. 0 if a request failed only on Synod. Nil if one failed on etcd.
}

// run prints one row, which includes the errors.
func (w workload) run(stores storePair, rounds int) comparison {
	for _, s := range []*store{stores.etcd, stores.synod} {
		defer s.closeSince(len(s.closers))
	}
	etcd, others := stores.compare(rounds, w.prepare)
	result, cells := comparison{workload: w}, []string{fmt.Sprint(w.seed)}
	for _, o := range others {
		switch {
		case etcd.err != nil:
			cells = append(cells, fmt.Sprintf("not compared; etcd: %v; Synod: %v", etcd.err, o.err))
		case o.err != nil:
			result.ratios, cells = append(result.ratios, 0), append(cells, failure(o.err))
		default:
			ratio := etcd.median() / o.median()
			result.ratios, cells = append(result.ratios, ratio), append(cells, formatRatio(ratio))
		}
	}
	printRow(append(cells, w.description)...)
	return result
}

func (c comparison) worst() float64 { return slices.Min(c.ratios) }
func isSlow(ratio float64) bool     { return ratio > 0 && ratio < minRatio }

func formatRatio(ratio float64) string {
	if ratio == 0 {
		return "failed"
	}
	return fmt.Sprintf("%.2fx", ratio)
}

func printWorkloadHeader(title string) {
	fmt.Printf("\n%s\n\n", title)
	printHeader(slices.Concat([]string{"Seed"}, targets(), []string{"Workload; store"})...)
}

func summarize(results []comparison) {
	slices.SortFunc(results, func(a, b comparison) int { return cmp.Compare(a.worst(), b.worst()) })
	printWorkloadHeader("The worst workloads:")
	for i, r := range results {
		if i >= 10 && r.worst() >= minRatio {
			break
		}
		failed = failed || r.worst() < minRatio
		cells := []string{fmt.Sprint(r.seed)}
		for _, ratio := range r.ratios {
			cells = append(cells, formatRatio(ratio))
		}
		printRow(append(cells, r.description)...)
	}
	fmt.Printf("\n%d of %d workloads were compared:\n\n", len(results), *seedCount)
	printHeader("At", "Failed only on Synod", fmt.Sprint("Below ", minRatio),
		"Minimum", "p5", "p25", "Median", "p75", "p95", "Maximum")
	for i, target := range targets() {
		var ratios []float64
		slow := 0
		for _, r := range results {
			if r.ratios[i] > 0 {
				ratios = append(ratios, r.ratios[i])
			}
			if isSlow(r.ratios[i]) {
				slow++
			}
		}
		cells := []string{target, fmt.Sprint(len(results) - len(ratios)), fmt.Sprint(slow)}
		for _, q := range []float64{0, .05, .25, .5, .75, .95, 1} {
			if len(ratios) > 0 {
				cells = append(cells, formatRatio(measure.Quantile(ratios, q)))
			}
		}
		printRow(cells...)
	}
}

func random() {
	require(flag.NArg() == 0, "select random workloads with --seed and --count")
	first := cmp.Or(*firstSeed, (1+rand.Uint64N(1e8))*seedsPerStore)
	end := first + *seedCount
	if *listNames {
		for seed := first; seed < end; seed++ {
			fmt.Println(seed, drawWorkload(seed).description)
		}
		return
	}
	var results []comparison
	printWorkloadHeader("Above 1x is faster than etcd. A slow workload is repeated:")
	for start := first; start < end; {
		next := min(end, (start/seedsPerStore+1)*seedsPerStore)
		runOrReport(fmt.Sprint(start, " to ", next-1), func() {
			drawWorkload(start).fixture.with(func(stores storePair) {
				for seed := start; seed < next; seed++ {
					r := drawWorkload(seed).run(stores, 1)
					// A repetition does not excuse a failure.
					if r.ratios != nil && isSlow(r.worst()) {
						r = r.run(stores, *rounds)
					}
					if r.ratios != nil {
						results = append(results, r)
					}
				}
			})
		})
		start = next
	}
	require(len(results) > int(*seedCount)*9/10, "only %d workloads were compared", len(results))
	summarize(results)
}
