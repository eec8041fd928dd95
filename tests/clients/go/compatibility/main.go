// This program compares Synod's implementation of the etcd API with etcd itself and prints the
// table for build/clients/compatibility.md.
//
//	compatibility compare SEED CALLS ETCD SYNOD...   compares random calls and prints a tally
//	compatibility record SYNOD CLIENT...             runs a client and prints a tally of its calls
//	compatibility table COMPARED RECORDED...         prints the table from saved tallies
//
// Servers are given as HOST:PORT. A tally counts requests by method and by option (a request field
// or enum value). COMPARED is a file with the output of "compare", and each RECORDED is a file with
// the output of "record". A RECORDED file must be named after the client that produced it. The
// methods and options come from etcd's protobuf descriptors, so the table covers the whole API.
package main

import (
	"log"
	"os"
	"strconv"

	. "clients/script"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

var anyStream = &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}

func dial(address string) *grpc.ClientConn {
	return Must(grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials())))
}

func main() {
	log.SetFlags(0)
	switch arguments := os.Args[2:]; os.Args[1] {
	case "compare":
		seed, calls := Must(strconv.ParseUint(arguments[0], 10, 64)), Must(strconv.Atoi(arguments[1]))
		compare(seed, calls, arguments[2], arguments[3:]).print()
	case "record":
		record(arguments[0], arguments[1:]).print()
	case "table":
		printTable(arguments[0], arguments[1:])
	default:
		log.Fatal("usage: compatibility compare|record|table ARGS...")
	}
}
