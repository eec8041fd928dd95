package main

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	testpb "google.golang.org/grpc/interop/grpc_testing"

	"faults/measure"
	"launch"
)

// distant returns an address that leads to target with half of --delay in each direction.
func distant(target string) string {
	listener := must(net.Listen("tcp", launch.FreeAddress()))
	go measure.Relay(listener, target, *delay)
	return listener.Addr().String()
}

func download(client testpb.TestServiceClient) {
	stream := must(client.StreamingOutputCall(ctx, &testpb.StreamingOutputCallRequest{}))
	for range chunksPerStream {
		must(stream.Recv())
	}
}

func upload(client testpb.TestServiceClient) {
	stream := must(client.StreamingInputCall(ctx))
	for range chunksPerStream {
		check(stream.Send(&testpb.StreamingInputCallRequest{Payload: chunk}))
	}
	must(stream.CloseAndRecv())
}

func distance() {
	paths := func(backend string, flags ...string) []string {
		return []string{distant(backend), distant(startBalancer(backend, flags...).Address),
			startBalancer(distant(backend), flags...).Address}
	}
	node := startCluster(1, distant)[0]
	storePaths := paths(node)
	var stores []*clientv3.Client
	var services []testpb.TestServiceClient
	for i, address := range paths(startService(), "--generic") {
		stores = append(stores, dialStore(storePaths[i]))
		services = append(services, dial(address))
	}
	value := strings.Repeat("v", 1_000_000)
	for i, local := 0, dialStore(node); i < 2000; i++ {
		must(local.Put(ctx, fmt.Sprint("list/", i), value[:10_000]))
	}
	list := func(store *clientv3.Client) { must(store.Get(ctx, "list/", clientv3.WithPrefix())) }
	put := func(store *clientv3.Client) { must(store.Put(ctx, "large", value)) }
	withNewClient := func(run func(*clientv3.Client)) func(int) {
		return func(path int) {
			store := dialStore(storePaths[path])
			defer store.Close()
			run(store)
		}
	}

	fmt.Println("| Median (quartiles) | Direct | Distant client | Distant backend |")
	fmt.Println("|---|--:|--:|--:|")
	compare := func(name string, run func(path int)) {
		var times [3][]float64
		for i := range 3 * *rounds {
			times[i%3] = append(times[i%3], measure.Milliseconds(func() { run(i % 3) }))
		}
		fmt.Print("| ", name)
		for _, t := range times {
			fmt.Printf(" | %.0f ms (%.0f-%.0f), %.2fx", measure.Quantile(t, .5),
				measure.Quantile(t, .25), measure.Quantile(t, .75),
				measure.Quantile(t, .5)/measure.Quantile(times[0], .5))
		}
		fmt.Println(" |")
	}
	compare("20 MB list", func(path int) { list(stores[path]) })
	compare("20 MB list, new client", withNewClient(list))
	compare("1 MB put", func(path int) { put(stores[path]) })
	compare("1 MB put, new client", withNewClient(put))
	compare("1 MB get", func(path int) { must(stores[path].Get(ctx, "large")) })
	compare("20 MB generic download", func(path int) { download(services[path]) })
	compare("20 MB generic upload", func(path int) { upload(services[path]) })
}

func stalls() {
	fmt.Println("| Budget | Streams left | Buffers | Peak RSS | Other client's p50/p99 | Before |")
	fmt.Println("|---|--:|--:|--:|--:|--:|")
	backend := startService()
	for _, budget := range []string{"1GiB", "128MiB"} {
		b := startBalancer(backend, "--generic", "--buffer-memory-bytes="+budget)
		other := dial(b.Address)
		latency := func() string {
			var times []float64
			for range 5000 {
				times = append(times,
					measure.Milliseconds(func() { must(other.EmptyCall(ctx, &testpb.Empty{})) }))
			}
			return fmt.Sprintf("%.2f/%.2f ms",
				measure.Quantile(times, .5), measure.Quantile(times, .99))
		}
		before := latency()
		streams, cancel := context.WithCancel(ctx)
		for range 20 {
			// A fixed window keeps this process from buffering the whole responses.
			client := dial(b.Address, grpc.WithStaticStreamWindowSize(64<<10))
			for range 500 {
				// An evicted stream shows in the number of streams left.
				_, _ = client.StreamingOutputCall(streams, &testpb.StreamingOutputCallRequest{})
			}
		}
		time.Sleep(45 * time.Second)
		fmt.Printf("| %s | %.0f of 10000 | %.0f MiB | %.0f MiB | %s | %s |\n", budget,
			b.metric("synod_balancer_streams_open"), b.metric("synod_balancer_buffer_bytes")/(1<<20),
			b.peakMiB(), latency(), before)
		cancel()
	}
}

// dropConnections discards all further packets of the balancer's current connections to backends.
func dropConnections(b balancer, backends []string) {
	sockets := must(exec.Command("ss", "-Htnp", "state", "established").Output())
	for line := range strings.Lines(string(sockets)) {
		fields := strings.Fields(line)
		if strings.Contains(line, fmt.Sprintf("pid=%d,", b.Pid())) &&
			slices.ContainsFunc(backends, func(a string) bool { return port(a) == port(fields[3]) }) {
			for _, ports := range [][2]string{{fields[2], fields[3]}, {fields[3], fields[2]}} {
				check(exec.Command("iptables", "-A", "INPUT", "-p", "tcp", "--sport", port(ports[0]),
					"--dport", port(ports[1]), "-j", "DROP").Run())
			}
		}
	}
}

func port(address string) string { return address[strings.LastIndex(address, ":")+1:] }

// callDuringDrop starts 100 calls per second, from 2 s before the drop until 15 s after it.
func callDuringDrop(name string, b balancer, backends []string, call func(context.Context) error) {
	const calls = 1700
	var group sync.WaitGroup
	var mutex sync.Mutex
	var failures int
	var longest, lastFailure time.Duration
	dropTime := time.Now().Add(2 * time.Second)
	time.AfterFunc(time.Until(dropTime), func() { dropConnections(b, backends) })
	for range calls {
		group.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			start := time.Now()
			err := call(ctx)
			mutex.Lock()
			defer mutex.Unlock()
			longest = max(longest, time.Since(start))
			if err != nil {
				failures++
				lastFailure = time.Since(dropTime)
			}
		})
		time.Sleep(10 * time.Millisecond)
	}
	group.Wait()
	fmt.Printf("| %s | %d of %d | %.1f s | %.1f s |\n", name, failures, calls, longest.Seconds(),
		lastFailure.Seconds())
}

func drops() {
	fmt.Println("| Dropped connections to | Failed calls | Longest call | Last failure after |")
	fmt.Println("|---|--:|--:|--:|")
	services := []string{startService(), startService(), startService()}
	b := startBalancer(strings.Join(services, ","), "--generic")
	client := dial(b.Address)
	callDuringDrop("a generic pool", b, services, func(ctx context.Context) error {
		_, err := client.EmptyCall(ctx, &testpb.Empty{})
		return err
	})

	nodes := startCluster(3, func(address string) string { return address })
	b = startBalancer(strings.Join(nodes, ","))
	const leases = 12
	for range leases {
		holder := dialStore(b.Address)
		defer holder.Close()
		must(holder.KeepAlive(ctx, must(holder.Grant(ctx, 10)).ID))
		time.Sleep(300 * time.Millisecond) // Spreads the renewals over their period.
	}
	store := dialStore(b.Address)
	callDuringDrop("a Synod cluster", b, nodes, func(ctx context.Context) error {
		if _, err := store.Get(ctx, "key"); err != nil {
			return err
		}
		_, err := store.Put(ctx, "key", "value")
		return err
	})
	fmt.Printf("\n%d of %d leases survived, and %d puts were applied.\n",
		len(must(store.Leases(ctx)).Leases), leases, must(store.Get(ctx, "key")).Kvs[0].Version)
}
