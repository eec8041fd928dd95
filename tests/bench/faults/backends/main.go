// Compares synod-balancer with HAProxy in front of unequal and failing grpc-go backends.
// See ../../backends.sh.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	testpb "google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/status"

	"launch"
)

var (
	binDir   = flag.String("bin", "", "directory of Synod's programs")
	duration = flag.Duration("duration", 30*time.Second, "duration of each run")
	policies = flag.String("policies", "performance,haproxy", "policies to compare")
	parallel = flag.Int("parallel", 4, "number of scenarios to run at once")
)

type backend struct {
	millis    time.Duration
	workers   int // 0 means unlimited.
	code      codes.Code
	errorRate float64
}

type scenario struct {
	name      string
	rate      float64 // Poisson arrivals per second.
	backends  []backend
	hasStream bool
}

func scenarios() (all []scenario) {
	fast, slow, large := backend{millis: 20}, backend{millis: 200}, backend{millis: 100, workers: 8}
	add := func(name string, rate float64, backends ...backend) {
		all = append(all, scenario{name: name, rate: rate, backends: backends})
	}
	for _, code := range []codes.Code{codes.Unknown, codes.Internal, codes.ResourceExhausted} {
		add(fmt.Sprint("1 of 2 returns ", code), 200, backend{code: code, errorRate: 1}, fast)
	}
	add("1 of 3 returns Internal", 200, backend{code: codes.Internal, errorRate: 1}, fast, fast)
	flaky := backend{millis: 20, code: codes.Unavailable, errorRate: 0.2}
	add("1 of 3 fails 20% of its calls", 200, flaky, fast, fast)
	add("20, 200, 200 ms", 200, fast, slow, slow)
	add("140, 50, 50 ms", 200, backend{millis: 140}, backend{millis: 50}, backend{millis: 50})
	add("200, 20, 20 ms", 200, slow, fast, fast)
	add("2, 8, 8 workers", 110, backend{millis: 100, workers: 2}, large, large)
	add("5 of 50 take 200 ms", 200,
		slices.Concat(slices.Repeat([]backend{slow}, 5), slices.Repeat([]backend{fast}, 45))...)
	return append(all, scenario{"2 equal, 1 silent stream", 100, []backend{large, large}, true})
}

type server struct {
	testpb.UnimplementedTestServiceServer
	backend
	busy  chan struct{}
	calls atomic.Int64
}

func (s *server) EmptyCall(context.Context, *testpb.Empty) (*testpb.Empty, error) {
	s.calls.Add(1)
	if rand.Float64() < s.errorRate {
		return nil, status.Error(s.code, "injected failure")
	}
	if s.workers > 0 {
		s.busy <- struct{}{}
		defer func() { <-s.busy }()
	}
	time.Sleep(s.millis * time.Millisecond)
	return &testpb.Empty{}, nil
}

func (s *server) StreamingOutputCall(_ *testpb.StreamingOutputCallRequest,
	stream testpb.TestService_StreamingOutputCallServer) error {
	<-stream.Context().Done()
	return nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// startProxy returns the address for clients.
func startProxy(c *launch.Cluster, policy string, backends []string) string {
	if policy == "haproxy" {
		return must(c.StartHAProxy(policy, backends, "balance leastconn", "default-server check"))
	}
	return must(c.StartBalancer(policy, backends, "--generic", "--policy="+policy)).Address
}

// load returns the number of calls and the sorted latencies of those that succeeded.
func load(client testpb.TestServiceClient, rate float64) (calls float64, millis []float64) {
	var mutex sync.Mutex
	var group sync.WaitGroup
	arrivals := rand.New(rand.NewPCG(1, 1)) // Every policy sees the same arrivals.
	for next, end := time.Now(), time.Now().Add(*duration); next.Before(end); calls++ {
		next = next.Add(time.Duration(arrivals.ExpFloat64() / rate * float64(time.Second)))
		time.Sleep(time.Until(next))
		start := next
		group.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			defer cancel()
			if _, err := client.EmptyCall(ctx, &testpb.Empty{}); err == nil {
				mutex.Lock()
				defer mutex.Unlock()
				millis = append(millis, 1000*time.Since(start).Seconds())
			}
		})
	}
	group.Wait()
	slices.Sort(millis)
	return calls, millis
}

// run returns a row of the table.
func run(s scenario, policy string) string {
	var servers []*server
	var addresses []string
	for _, b := range s.backends {
		listener := must(net.Listen("tcp", "127.0.0.1:0"))
		service, grpcServer := &server{backend: b, busy: make(chan struct{}, b.workers)}, grpc.NewServer()
		testpb.RegisterTestServiceServer(grpcServer, service)
		go grpcServer.Serve(listener)
		defer grpcServer.Stop()
		servers, addresses = append(servers, service), append(addresses, listener.Addr().String())
	}
	c := &launch.Cluster{Dir: must(os.MkdirTemp("", "backends")), Bin: *binDir, Timeout: time.Minute}
	defer os.RemoveAll(c.Dir) // A fatal error keeps the proxy's log.
	defer c.Stop(syscall.SIGKILL)
	conn := must(grpc.NewClient(startProxy(c, policy, addresses),
		grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer conn.Close()
	client := testpb.NewTestServiceClient(conn)
	ctx, cancel := context.WithTimeout(context.Background(), *duration+time.Minute)
	defer cancel()
	// Opening a stream also waits for the proxy.
	must(client.StreamingOutputCall(ctx, &testpb.StreamingOutputCallRequest{},
		grpc.WaitForReady(true)))
	if !s.hasStream {
		cancel()
	}
	calls, millis := load(client, s.rate)
	if len(millis) == 0 {
		return fmt.Sprintf("| %s | %s | 100%% | | | |\n", s.name, policy)
	}
	return fmt.Sprintf("| %s | %s | %.2f%% | %.1f%% | %.0f | %.0f |\n", s.name, policy,
		100-100*float64(len(millis))/calls, 100*float64(servers[0].calls.Load())/calls,
		millis[len(millis)/2], millis[len(millis)*99/100])
}

func main() {
	flag.Parse()
	fmt.Println("| Backends | Policy | Errors | First backend's share | p50 (ms) | p99 (ms) |")
	fmt.Println("|---|---|--:|--:|--:|--:|")
	for batch := range slices.Chunk(scenarios(), *parallel) {
		rows := make([]string, len(batch))
		var group sync.WaitGroup
		for i, s := range batch {
			group.Go(func() {
				for policy := range strings.SplitSeq(*policies, ",") {
					rows[i] += run(s, policy)
				}
			})
		}
		group.Wait()
		fmt.Print(strings.Join(rows, ""))
	}
}
