// A gRPC backend with a fixed number of slots and a FIFO queue.

package main

import (
	"context"
	"fmt"
	"net"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/emptypb"
)

// The request of each method is the duration of its work.
const (
	serviceName = "bench.Service"
	methodWork  = "Work"
	methodFast  = "Fast"
	methodSlow  = "Slow"
	methodPoll  = "Poll" // Waits without occupying a slot.
)

// maxMethods is the number of variants of methodWork.
const maxMethods = 20

func variant(i int) string { return fmt.Sprint(methodWork, i) }

type job struct {
	arrival  time.Time
	work     time.Duration
	canceled <-chan struct{}
	done     chan struct{}
}

// sleepUntil returns false if ctx ends first.
func sleepUntil(ctx context.Context, t time.Time) bool {
	select {
	case <-time.After(time.Until(t)):
		return true
	case <-ctx.Done():
		return false
	}
}

// runSlot executes jobs until ctx ends. A job that has started always runs to its end.
func (b backend) runSlot(ctx context.Context, queue <-chan *job) {
	// The slot keeps its own schedule, so that late wakeups on a busy machine cost no capacity.
	var freeAt time.Time
	for {
		var j *job
		select {
		case j = <-queue:
		case <-ctx.Done():
			return
		}
		select {
		case <-j.canceled:
			if !b.wasteful {
				continue
			}
		default:
		}

		if j.arrival.After(freeAt) {
			freeAt = j.arrival
		}
		freeAt = freeAt.Add(scale(j.work, b.slowdown))
		if !sleepUntil(ctx, freeAt) {
			return
		}
		close(j.done)
	}
}

func execute(ctx context.Context, queue chan<- *job, work time.Duration) {
	j := &job{arrival: time.Now(), work: work, canceled: ctx.Done(), done: make(chan struct{})}
	select {
	case queue <- j:
	case <-ctx.Done():
	}
	select {
	case <-j.done:
	case <-ctx.Done():
	}
}

// start serves on address until ctx ends, and then closes all connections.
func (b backend) start(ctx context.Context, address string) {
	queue := make(chan *job, 1<<14)
	for range b.slots {
		go b.runSlot(ctx, queue)
	}

	description := grpc.ServiceDesc{ServiceName: serviceName}
	methods := []string{methodWork, methodFast, methodSlow, methodPoll}
	for i := range maxMethods {
		methods = append(methods, variant(i))
	}
	for _, method := range methods {
		handle := func(_ any, call context.Context, decode func(any) error,
			_ grpc.UnaryServerInterceptor) (any, error) {
			var work durationpb.Duration
			if err := decode(&work); err != nil {
				return nil, err
			}
			if method == methodPoll {
				sleepUntil(call, time.Now().Add(work.AsDuration()))
			} else {
				execute(call, queue, work.AsDuration())
			}
			return &emptypb.Empty{}, call.Err()
		}
		description.Methods = append(description.Methods,
			grpc.MethodDesc{MethodName: method, Handler: handle})
	}

	server := grpc.NewServer()
	server.RegisterService(&description, nil)
	go server.Serve(must(net.Listen("tcp", address)))
	context.AfterFunc(ctx, server.Stop)
}
