// Command forwarding compares the cost of a call through several proxies. See ../../proxies.sh.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"faults/measure"
	"launch"
)

var (
	root      = flag.String("root", ".", "root of the repository")
	programs  = flag.String("programs", "", "directory of Synod's programs")
	baseline  = flag.String("baseline", "", "directory of another synod-balancer")
	peerNames = flag.String("peers", "haproxy,nginx,traefik", "proxies to compare with")
	rounds    = flag.Int("rounds", 5, "number of alternating rounds")
	duration  = flag.Duration("duration", time.Second, "length of a round")
	listLoads = flag.Bool("list", false, "print the loads")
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

// cpuTime returns the time for which the threads of a process and of its children have run.
func cpuTime(pid string) (total time.Duration) {
	for _, task := range must(filepath.Glob("/proc/" + pid + "/task/*")) {
		// A thread may end at any time.
		statistics, _ := os.ReadFile(task + "/schedstat")
		running, _, _ := strings.Cut(string(statistics), " ")
		nanoseconds, _ := strconv.ParseInt(running, 10, 64)
		total += time.Duration(nanoseconds)
		children, _ := os.ReadFile(task + "/children")
		for child := range strings.FieldsSeq(string(children)) {
			total += cpuTime(child)
		}
	}
	return total
}

// A trial is one load on one proxy.
type trial struct {
	process             *launch.Process
	client              *client
	microseconds, rates []float64 // The CPU time per call and the calls per second of each round.
	err                 error
}

func (t *trial) runRound() {
	if t.err != nil {
		return
	}
	pid := strconv.Itoa(t.process.Pid())
	start, startCPU := time.Now(), cpuTime(pid)
	var calls int64
	calls, t.err = t.client.run(*duration)
	t.microseconds = append(t.microseconds, (cpuTime(pid)-startCPU).Seconds()*1e6/float64(calls))
	t.rates = append(t.rates, float64(calls)/time.Since(start).Seconds())
}

func median(values []float64) float64 { return measure.Quantile(values, .5) }

func (t *trial) String() string {
	if t.err != nil {
		return "failed"
	}
	return fmt.Sprintf("%.1f µs, %.0f/s", median(t.microseconds), median(t.rates))
}

// compare returns Synod's advantage in CPU time and in rate over the best of others in each round.
func compare(own *trial, others []*trial) string {
	others = slices.DeleteFunc(slices.Clone(others), func(t *trial) bool { return t.err != nil })
	if own.err != nil || len(others) == 0 {
		return ""
	}
	var cpuRatios, rateRatios []float64
	for round := range own.rates {
		microseconds, rate := math.Inf(1), 0.0
		for _, other := range others {
			microseconds, rate = min(microseconds, other.microseconds[round]), max(rate, other.rates[round])
		}
		cpuRatios = append(cpuRatios, microseconds/own.microseconds[round])
		rateRatios = append(rateRatios, own.rates[round]/rate)
	}
	return fmt.Sprintf("%.2f; %.2f", median(cpuRatios), median(rateRatios))
}

type bench struct {
	cluster                    *launch.Cluster
	clientTLS                  credentials.TransportCredentials
	plainBackends, tlsBackends []string
}

func newBench() *bench {
	cluster := &launch.Cluster{Dir: must(os.MkdirTemp("", "synod-proxies-")), Timeout: time.Minute}
	check(os.Setenv("SYNOD_PROGRAMS", *programs))
	check(cluster.CreateCertificates(*root))
	certificate := must(tls.LoadX509KeyPair(cluster.Path("server.crt"), cluster.Path("server.key")))
	// The proxies' libraries prefer different key exchanges, whose costs differ. All of them
	// choose X25519 from this list, except for the health checks of Synod 2.1.
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool(),
		CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(cluster.Path("ca.crt"))))
	transport := credentials.NewTLS(config)
	return &bench{cluster, transport, startBackends(), startBackends(grpc.Creds(transport))}
}

// start returns once the proxy has served the load for a moment.
func (b *bench) start(name string, s subject, l load) *trial {
	p := launchpad{b.cluster, l.setup, name, launch.FreeAddress(), b.plainBackends, b.plainBackends[0]}
	if l.backendTLS {
		p.backends = b.tlsBackends
	}
	transport := insecure.NewCredentials()
	if l.clientTLS {
		transport = b.clientTLS
	}
	t := &trial{process: must(b.cluster.Spawn(name, s(p)))}
	t.err = launch.Await(name, 5*time.Second, 50*time.Millisecond, func() error {
		probe := newClient(load{callers: 1, connections: 1}, p.address, transport)
		defer probe.close()
		return probe.probe()
	})
	t.client = newClient(l, p.address, transport)
	if t.err == nil {
		_, t.err = t.client.run(*duration / 3)
	}
	return t
}

// run prints the row of a load, and returns the error of the balancer under test.
func (b *bench) run(l load, names []string, subjects map[string]subject) error {
	var trials []*trial
	for _, name := range names {
		trials = append(trials, b.start(name, subjects[name], l))
	}
	for range *rounds {
		for _, t := range trials {
			t.runRound()
		}
	}

	cells := []string{l.name}
	for i, t := range trials {
		t.client.close()
		cells = append(cells, t.String())
		if t.err != nil {
			log.Printf("%s, %s: %v", l.name, names[i], t.err)
		}
	}
	check(b.cluster.Stop(syscall.SIGTERM))
	peers := trials[1:]
	if *baseline != "" {
		cells, peers = append(cells, compare(trials[0], peers[:1])), peers[1:]
	}
	printRow(append(cells, compare(trials[0], peers)))
	return trials[0].err
}

func printRow(cells []string) { fmt.Println("|", strings.Join(cells, " | "), "|") }

func selectLoads() []load {
	chosen := slices.DeleteFunc(slices.Clone(loads), func(l load) bool {
		return flag.NArg() > 0 && !slices.ContainsFunc(flag.Args(),
			func(pattern string) bool { return must(filepath.Match(pattern, l.name)) })
	})
	if len(chosen) == 0 || *rounds < 1 {
		log.Fatal("there is nothing to measure; see --list, and put flags first")
	}
	return chosen
}

func main() {
	log.SetFlags(0)
	flag.Parse()
	chosen := selectLoads()
	if *listLoads {
		for _, l := range chosen {
			fmt.Println(l.name)
		}
		return
	}

	names, ratios := []string{"synod"}, []string{"Ratio to the best peer: CPU time; rate"}
	subjects := map[string]subject{"synod": synod(*programs), "baseline": synod(*baseline)}
	if *baseline != "" {
		names, ratios = append(names, "baseline"), append([]string{"Ratio to the baseline"}, ratios...)
	}
	for name := range strings.FieldsFuncSeq(*peerNames, func(r rune) bool { return r == ',' }) {
		if subjects[name] = peerSubjects[name]; subjects[name] == nil {
			log.Fatalf("unknown peer %q; allowed: haproxy, nginx, traefik", name)
		}
		names = append(names, name)
	}
	header := slices.Concat([]string{"Load"}, names, ratios)
	printRow(header)
	fmt.Println("|---|" + strings.Repeat("--:|", len(header)-1))

	b := newBench()
	var failures error
	for _, l := range chosen {
		failures = errors.Join(failures, b.run(l, names, subjects))
	}
	if failures != nil {
		log.Fatal("the balancer has failed; the logs are in ", b.cluster.Dir)
	}
	check(os.RemoveAll(b.cluster.Dir))
}
