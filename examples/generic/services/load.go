package main

import (
	"context"
	"fmt"
	"log"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"services/api"
)

const callers = 4

// load calls both services without retries until ctx ends, and prints the totals every second.
func load(ctx context.Context, balancer string) error {
	conn, err := grpc.NewClient(balancer, grpc.WithDisableRetry(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()

	var calls, failures atomic.Int64
	count := func(_ any, err error) {
		calls.Add(1)
		if err != nil && ctx.Err() == nil {
			failures.Add(1)
			log.Print(err)
		}
	}
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(5 * time.Millisecond) {
				count(api.NewGreeterClient(conn).Greet(ctx, wrapperspb.String("world")))
				count(api.NewClockClient(conn).Now(ctx, &emptypb.Empty{}))
			}
		})
	}
	for ctx.Err() == nil {
		time.Sleep(time.Second)
		fmt.Printf("%d calls, %d failed\n", calls.Load(), failures.Load())
	}
	group.Wait()
	if failures.Load() > 0 {
		return fmt.Errorf("%d calls failed", failures.Load())
	}
	return nil
}
