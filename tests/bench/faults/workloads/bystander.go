// The bystander is a user with a light load, whose calls must succeed during any flood. It runs in
// a child process, so that it shares no scheduler or garbage collector with a flood.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"faults/measure"
)

const (
	bystanderCommand = "bystander"
	bystanderHeader  = "p99 in ms (put, get, event, renewal)"
	bystanderRate    = 100 // Calls of each kind per second.
	bystanderTimeout = 5 * time.Second
)

var bystanderKinds = [...]string{"put", "get", "event", "renewal"}

type bystanderReport [len(bystanderKinds)]samples

func (r bystanderReport) String() string {
	var cells []string
	for _, s := range r {
		cells = append(cells, fmt.Sprintf("%.0f", measure.Quantile(s.Milliseconds, .99)))
	}
	return strings.Join(cells, " ")
}

func (r bystanderReport) check() {
	for i, kind := range bystanderKinds {
		err := try(r[i].check)
		require(err == nil, "%s: %v", kind, err)
	}
}

// observe measures a bystander during disturb and shortly afterward, when a backlog may remain.
func observe(e endpoint, disturb func()) (report bystanderReport) {
	cmd := exec.Command("/proc/self/exe", bystanderCommand)
	cmd.Stderr = os.Stderr
	input, output := must(cmd.StdinPipe()), json.NewDecoder(must(cmd.StdoutPipe()))
	check(cmd.Start())
	defer cmd.Wait()
	defer cmd.Process.Kill()
	check(json.NewEncoder(input).Encode(e))
	check(output.Decode(new(string)))
	disturb()
	time.Sleep(250 * time.Millisecond)
	check(input.Close())
	check(output.Decode(&report))
	return report
}

// eventProbe returns a function that puts a key and waits for its event on a long-lived watch.
func eventProbe(ctx context.Context, conn *grpc.ClientConn) func(context.Context, int) {
	key := []byte(bystanderUser + "/watched")
	watch := must(pb.NewWatchClient(conn).Watch(ctx))
	check(watch.Send(createWatch(&pb.WatchCreateRequest{Key: key})))
	must(watch.Recv())
	var waiters sync.Map // Channels by value.
	watching, end := context.WithCancelCause(ctx)
	go func() {
		end(try(func() {
			for {
				response := must(watch.Recv())
				require(!response.Canceled, "the watch was canceled: %s", response.CancelReason)
				for _, event := range response.Events {
					waiter, found := waiters.LoadAndDelete(string(event.Kv.Value))
					require(found, "unexpected event %s", event.Kv.Value)
					close(waiter.(chan struct{}))
				}
			}
		}))
	}()
	return func(ctx context.Context, n int) {
		id, arrived := fmt.Sprint(n), make(chan struct{})
		waiters.Store(id, arrived)
		must(pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: key, Value: []byte(id)}))
		select {
		case <-arrived:
		case <-ctx.Done():
			check(ctx.Err())
		case <-watching.Done():
			check(context.Cause(watching))
		}
	}
}

func createWatch(request *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: request}}
}

// bystanderMain reads an endpoint, measures until its input ends, and writes a report.
func bystanderMain() {
	var e endpoint
	check(json.NewDecoder(os.Stdin).Decode(&e))
	conn := e.dial()
	ctx := e.login(context.Background(), conn)
	kv, leases, key := pb.NewKVClient(conn), pb.NewLeaseClient(conn), []byte(bystanderUser)
	lease := must(leases.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 3})).ID
	probes := []func(context.Context, int){
		func(ctx context.Context, _ int) {
			must(kv.Put(ctx, &pb.PutRequest{Key: key, Value: key}))
		},
		func(ctx context.Context, _ int) { must(kv.Range(ctx, &pb.RangeRequest{Key: key})) },
		eventProbe(ctx, conn),
		func(ctx context.Context, _ int) {
			stream := must(leases.LeaseKeepAlive(ctx))
			_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease}) // Recv returns the error.
			require(must(stream.Recv()).TTL > 0, "the lease expired")
		},
	}
	running, end := context.WithCancel(ctx)
	go func() {
		defer end()
		must(io.Copy(io.Discard, os.Stdin))
	}()
	output := json.NewEncoder(os.Stdout)
	check(output.Encode("ready"))
	var report bystanderReport
	parallel(len(probes), func(i int) {
		report[i] = atRate(running, bystanderRate, func(n int) {
			ctx, cancel := context.WithTimeout(ctx, bystanderTimeout)
			defer cancel()
			probes[i](ctx, n)
		})
	})
	check(output.Encode(report))
}
