// A generic backend for tests/cloud, which stops gracefully on SIGTERM. Unlike a server that is
// based on gRPC's C core, it then cancels no call that has already arrived.
//
//	backend ADDRESS NAME [AUTHORITY]
//
// It serves gRPC's interoperability tests, and test.Echo/Say, which responds to each message with
// NAME. Like an ingress, it rejects all calls for another authority, including health checks.
package main

import (
	"context"
	"io"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/interop"
	"google.golang.org/grpc/interop/grpc_testing"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/orca"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

func serveOtherMethod(_ any, stream grpc.ServerStream) error {
	authority := metadata.ValueFromIncomingContext(stream.Context(), ":authority")[0]
	if len(os.Args) > 3 && authority != os.Args[3] {
		return status.Error(codes.Unavailable, "unknown host")
	}
	if method, _ := grpc.MethodFromServerStream(stream); method != "/test.Echo/Say" {
		return status.Error(codes.Unimplemented, "unknown method")
	}
	for {
		if err := stream.RecvMsg(new(wrapperspb.StringValue)); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := stream.SendMsg(wrapperspb.String(os.Args[2])); err != nil {
			return err
		}
	}
}

func main() {
	running, cancel := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer cancel()
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	server := grpc.NewServer(orca.CallMetricsServerOption(nil),
		grpc.UnknownServiceHandler(serveOtherMethod))
	grpc_testing.RegisterTestServiceServer(server, interop.NewTestServer())
	go server.Serve(listener)
	<-running.Done()
	server.GracefulStop()
}
