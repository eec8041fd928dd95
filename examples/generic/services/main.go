// Command services runs one of two gRPC services that register in Synod, or calls both.
//
//	services BALANCER greeter|clock HOST PORT
//	services BALANCER load
package main

//go:generate protoc --go_out=module=services:. --go-grpc_out=module=services:. api/services.proto

import (
	"context"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	var err error
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[1] == "load":
		err = load(ctx, args[0])
	case len(args) == 4 && (args[1] == "greeter" || args[1] == "clock"):
		err = serve(ctx, args[0], args[1], net.JoinHostPort(args[2], args[3]))
	default:
		log.Fatal("usage: services BALANCER {greeter HOST PORT | clock HOST PORT | load}")
	}
	if err != nil {
		log.Fatal(err)
	}
}
