// Command overload measures how a proxy protects overloaded backends. See ../../overload.sh, which
// also describes the flags.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"os"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"launch"
)

var (
	programs     = flag.String("programs", "", "directory of synod-balancer")
	patterns     = flag.String("scenario", "*", "names or patterns of scenarios")
	list         = flag.Bool("list", false, "print the scenarios")
	subjectNames = flag.String("subjects", synod+","+haproxy, "proxies to measure")
	seconds      = flag.Int("seconds", 20, "duration of each load after its first ten deadlines")
	maxRate      = flag.Float64("max-rate", 6000, "total calls per second of concurrent runs")
	summary      = flag.Bool("summary", false, "also print one row per scenario")
	timeline     = flag.Bool("timeline", false, "also print the goodput of each second")
	logs         = flag.String("logs", "", "directory in which to keep the logs")
	checkTargets = flag.Bool("check", false, "exit with code 1 if Synod misses a target")
	haproxyExtra = flag.Int("haproxy-extra", 1, "number by which maxconn exceeds the slots")
	haproxyQueue = flag.Float64("haproxy-queue", 0.25, "queue timeout as a share of the spare time")
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// prepare starts the backends and the proxy, and connects the clients. It returns a function that
// sends the load and completes r. The backends and clients stop when ctx ends.
func prepare(ctx context.Context, c *launch.Cluster, r *result) (func(), error) {
	var addresses []string
	var changes []func() // Each sets the timer that starts or stops a backend during the load.
	for _, b := range r.backends {
		address := launch.FreeAddress()
		addresses = append(addresses, address)
		ctx, stop := context.WithCancel(ctx)
		from, until := b.up.bounds(r.duration)
		if from == 0 {
			b.start(ctx, address)
		}
		changes = append(changes, func() {
			if from > 0 {
				time.AfterFunc(from, func() { b.start(ctx, address) })
			}
			if until < r.duration {
				time.AfterFunc(until, stop)
			}
		})
	}

	subject := subjects[r.subject]
	var names []string
	conns := make([][]*grpc.ClientConn, len(r.flows))
	for proxy := range max(r.balancers, 1) {
		name := fmt.Sprint(r.name, ".", r.subject, ".", proxy)
		names = append(names, name)
		os.Remove(c.Path(name + ".log")) // The ejections of an earlier run must not count.
		address, err := subject.start(c, name, r.scenario, addresses)
		if err != nil {
			return nil, err
		}
		for i, f := range r.flows {
			for range max(f.connections, 1) {
				conns[i] = append(conns[i], connect(ctx, address, f.client))
			}
		}
	}
	for i, f := range r.flows {
		r.calls = append(r.calls, f.schedule(r.duration, uint64(i)))
	}

	return func() {
		origin := time.Now()
		for _, setTimer := range changes {
			setTimer()
		}
		var group sync.WaitGroup
		for i, f := range r.flows {
			group.Go(func() { f.send(r.calls[i], conns[i], subject.rejection, origin) })
		}
		group.Wait()
		for _, name := range names {
			r.ejections += subject.countEjections(c.Path(name + ".log"))
		}
	}, nil
}

// runBatch starts all processes before any load, because starting them takes CPU time.
func runBatch(batch []*result, dir string) {
	c := &launch.Cluster{Dir: dir, Bin: *programs, Timeout: time.Minute}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var loads []func()
	for _, r := range batch {
		var load func()
		if load, r.err = prepare(ctx, c, r); r.err == nil {
			loads = append(loads, load)
		}
	}
	time.Sleep(500 * ms) // A proxy is ready before it has checked all of its backends.

	var group sync.WaitGroup
	for _, load := range loads {
		group.Go(load)
	}
	group.Wait()
	check(c.Stop(syscall.SIGKILL))
}

// batches packs the runs so that the rate of each batch with several runs is at most limit.
func batches(results []*result, limit float64) (all [][]*result) {
	var rates []float64
	for _, r := range slices.SortedStableFunc(slices.Values(results),
		func(a, b *result) int { return cmp.Compare(b.rate(), a.rate()) }) {
		i := slices.IndexFunc(rates, func(rate float64) bool { return rate+r.rate() <= limit })
		if i < 0 {
			i, all, rates = len(all), append(all, nil), append(rates, 0)
		}
		all[i], rates[i] = append(all[i], r), rates[i]+r.rate()
	}
	return all
}

// selectRuns returns an empty result for each selected scenario and subject.
func selectRuns() (results []*result) {
	names := strings.Split(*subjectNames, ",")
	for _, name := range names {
		if _, ok := subjects[name]; !ok {
			log.Fatalf("unknown subject %q; allowed: %s, %s", name, synod, haproxy)
		}
	}
	if *checkTargets && !slices.Contains(names, synod) {
		log.Fatal("--check requires the subject ", synod)
	}

	selected := map[string]bool{}
	for pattern := range strings.SplitSeq(*patterns, ",") {
		found := false
		for _, s := range scenarios() {
			if must(path.Match(pattern, s.name)) {
				selected[s.name], found = true, true
			}
		}
		if !found {
			log.Fatalf("no scenario matches %q; see --list", pattern)
		}
	}
	for _, s := range scenarios() {
		for _, name := range []string{synod, haproxy} {
			if selected[s.name] && slices.Contains(names, name) {
				duration := cmp.Or(s.length, s.settleTime()+time.Duration(*seconds)*time.Second)
				results = append(results, &result{scenario: s, subject: name, duration: duration})
			}
		}
	}
	return results
}

// report prints the results, and returns false if the command must fail.
func report(results []*result) bool {
	finished := slices.DeleteFunc(slices.Clone(results), func(r *result) bool { return r.err != nil })
	printTable(finished)
	if *summary {
		printSummary(finished)
	}
	if *timeline {
		printTimeline(finished)
	}

	fmt.Println()
	passed := len(finished) == len(results)
	for _, r := range results {
		if r.err != nil {
			fmt.Printf("NOT RUN %s, %s: %s\n", r.name, r.subject, strings.TrimSpace(r.err.Error()))
		} else if misses := r.missedTargets(); r.subject == synod && len(misses) > 0 {
			fmt.Printf("MISSED %s: %s\n", r.name, strings.Join(misses, "; "))
			passed = passed && !*checkTargets
		}
	}
	return passed
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	switch {
	case flag.NArg() > 0:
		log.Fatalf("unexpected argument %q; see --help", flag.Arg(0))
	case *seconds < 5:
		log.Fatal("--seconds must be at least 5")
	case *list:
		for _, s := range scenarios() {
			fmt.Printf("%-28s%s\n", s.name, s.description)
		}
		return
	}
	results := selectRuns()
	debug.SetGCPercent(400) // Collections delay the calls of all concurrent runs.

	dir := *logs
	if dir == "" {
		dir = must(os.MkdirTemp("", "overload"))
	}
	check(os.MkdirAll(dir, 0o755))
	all := batches(results, *maxRate)
	for i, batch := range all {
		log.Printf("batch %d of %d: %d runs", i+1, len(all), len(batch))
		runBatch(batch, dir)
	}
	if *logs == "" {
		check(os.RemoveAll(dir))
	}
	if !report(results) {
		os.Exit(1)
	}
}
