// A gRPC backend that does as little work as possible, and also stands in for a trace collector.

package main

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"

	"launch"
)

// Each request of this method begins with the size of its response.
const (
	service = "bench.Service"
	method  = "/" + service + "/Call"
)

var zeros = make([]byte, 1<<20)

func newRequest(bytes, responseBytes int) []byte {
	request := make([]byte, bytes)
	binary.BigEndian.PutUint32(request, uint32(responseBytes))
	return request
}

// received holds what the benchmark needs to know of a message.
type received struct {
	bytes int
	head  [4]byte
}

// rawCodec sends a []byte and receives a *received, and copies neither.
type rawCodec struct{}

func (rawCodec) Name() string { return "proto" }

func (rawCodec) Marshal(message any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(message.([]byte))}, nil
}

func (rawCodec) Unmarshal(data mem.BufferSlice, message any) error {
	r := message.(*received)
	r.bytes = data.Len()
	data.CopyTo(r.head[:])
	return nil
}

func serve(_ any, stream grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(stream)
	isExport := strings.HasPrefix(name, "/opentelemetry.")
	if name != method && !isExport {
		return status.Error(codes.Unimplemented, name)
	}
	for {
		var request received
		if err := stream.RecvMsg(&request); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		response := zeros[:0]
		if !isExport {
			response = zeros[:binary.BigEndian.Uint32(request.head[:])]
		}
		if err := stream.SendMsg(response); err != nil {
			return err
		}
	}
}

// startBackends returns the addresses of three backends, which run until the program exits.
func startBackends(options ...grpc.ServerOption) (addresses []string) {
	server := grpc.NewServer(append(options, grpc.ForceServerCodecV2(rawCodec{}),
		grpc.UnknownServiceHandler(serve), grpc.NumStreamWorkers(8))...)
	for range 3 {
		listener := must(net.Listen("tcp", launch.FreeAddress()))
		addresses = append(addresses, listener.Addr().String())
		go func() { check(server.Serve(listener)) }()
	}
	return addresses
}
