// The open-loop load generator. Calls start on schedule, regardless of the earlier calls' results.

package main

import (
	"context"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"
)

type outcome int

const (
	succeeded outcome = iota
	rejected
	timedOut
	failed
	outcomeCount
)

// A call without a deadline counts as timed out if it is still open this long after the load.
const gracePeriod = 2 * time.Second

// The times of a call are relative to the start of the load.
type call struct {
	work, due, start, end time.Duration
	outcome               outcome
}

// schedule returns the calls of a flow. They depend only on the arguments, so every subject gets
// the same calls.
func (f flow) schedule(run time.Duration, seed uint64) (calls []call) {
	random := rand.New(rand.NewPCG(seed, 1))
	for due, until := f.active.bounds(run); due < until; {
		for range max(f.burst, 1) {
			work := f.work
			if f.workAt != nil {
				work = f.workAt(due)
			}
			if f.variable {
				work = scale(work, random.ExpFloat64())
			}
			calls = append(calls, call{work: work, due: due})
		}
		if f.burst > 0 {
			due += scale(time.Second, float64(f.burst)/f.rate)
		} else {
			due += scale(time.Second, random.ExpFloat64()/f.rate)
		}
	}
	return calls
}

// connect returns an established connection from the client's own loopback address.
func connect(ctx context.Context, address string, client int) *grpc.ClientConn {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+client))}}
	conn := must(grpc.NewClient("passthrough:///"+address, grpc.WithDisableRetry(),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			return dialer.DialContext(ctx, "tcp", address)
		})))
	context.AfterFunc(ctx, func() { conn.Close() })

	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	conn.Connect()
	for state := conn.GetState(); state != connectivity.Ready; state = conn.GetState() {
		conn.WaitForStateChange(ctx, state)
		check(ctx.Err())
	}
	return conn
}

// send makes the calls and records their results. The proxy rejects calls with the given code.
func (f flow) send(calls []call, conns []*grpc.ClientConn, rejection codes.Code, origin time.Time) {
	unlimited, cancel := context.WithCancel(context.Background())
	defer cancel()
	var group sync.WaitGroup
	for i := range calls {
		c := &calls[i]
		time.Sleep(time.Until(origin.Add(c.due)))
		group.Go(func() {
			c.start = time.Since(origin)
			ctx := unlimited
			if f.deadline > 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(context.Background(), f.deadline)
				defer cancel()
			}
			method := f.method
			if f.methods > 0 {
				method = variant(i % f.methods)
			}
			err := conns[i%len(conns)].Invoke(ctx, "/"+serviceName+"/"+method,
				durationpb.New(c.work), &emptypb.Empty{})
			c.end = time.Since(origin)

			switch code := status.Code(err); {
			case code == codes.OK:
				c.outcome = succeeded
			case code == rejection:
				c.outcome = rejected
			case code == codes.DeadlineExceeded || ctx.Err() != nil:
				c.outcome = timedOut
			default:
				c.outcome = failed
			}
		})
	}
	defer time.AfterFunc(gracePeriod, cancel).Stop()
	group.Wait()
}
