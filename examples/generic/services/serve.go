package main

import (
	"context"
	"fmt"
	"log"
	"net"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/client/v3/naming/endpoints"
	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/reflection"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"services/api"
)

const leaseSeconds = 10

type greeter struct{ api.UnimplementedGreeterServer }

func (greeter) Greet(
	ctx context.Context, name *wrapperspb.StringValue,
) (*wrapperspb.StringValue, error) {
	caller := metadata.ValueFromIncomingContext(ctx, "x-forwarded-for")
	return wrapperspb.String(fmt.Sprintf("Hello, %s at %s", name.Value, caller)), nil
}

type clock struct{ api.UnimplementedClockServer }

func (clock) Now(context.Context, *emptypb.Empty) (*timestamppb.Timestamp, error) {
	return timestamppb.Now(), nil
}

// serve runs the named service at address until ctx ends.
func serve(ctx context.Context, balancer, name, address string) error {
	store, err := clientv3.New(clientv3.Config{Endpoints: []string{balancer}})
	if err != nil {
		return err
	}
	defer store.Close()
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}

	server := grpc.NewServer()
	if name == "greeter" {
		api.RegisterGreeterServer(server, greeter{})
	} else {
		api.RegisterClockServer(server, clock{})
	}
	reflection.Register(server)
	status := health.NewServer()
	healthpb.RegisterHealthServer(server, status)
	// Kubernetes waits for this status before it stops the pod that this one replaces.
	onRegistered := func() {
		status.SetServingStatus("registered", healthpb.HealthCheckResponse_SERVING)
	}

	go func() {
		for ctx.Err() == nil {
			if err := register(ctx, store, "services/"+name, address, onRegistered); err != nil {
				log.Print("registration failed: ", err)
				time.Sleep(time.Second)
			}
		}
		// Calls in progress finish. The balancer sends all others to another server.
		server.GracefulStop()
	}()
	return server.Serve(listener)
}

// register keeps address registered under target until ctx ends or the lease expires.
func register(
	ctx context.Context, store *clientv3.Client, target, address string, onRegistered func(),
) error {
	manager, err := endpoints.NewManager(store, target)
	if err != nil {
		return err
	}
	lease, err := store.Grant(ctx, leaseSeconds)
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(store,
		concurrency.WithLease(lease.ID), concurrency.WithTTL(leaseSeconds))
	if err != nil {
		return err
	}
	err = manager.AddEndpoint(ctx, target+"/"+address, endpoints.Endpoint{Addr: address},
		clientv3.WithLease(lease.ID))
	if err != nil {
		session.Orphan()
		return err
	}
	onRegistered()

	select {
	case <-ctx.Done():
		return session.Close() // Revokes the lease, which deletes the key.
	case <-session.Done():
		// After an outage of the store, the key may still exist. Revoking would leave a gap.
		return nil
	}
}
