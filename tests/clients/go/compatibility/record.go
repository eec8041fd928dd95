package main

import (
	"io"
	"net"
	"os"
	"os/exec"
	"path"
	"sync"

	. "clients/script"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// recorder is a proxy that forwards calls and counts their request messages.
type recorder struct {
	target *grpc.ClientConn
	mutex  sync.Mutex
	counts tally // Request counts by method and by option.
}

func (r *recorder) forward(_ any, client grpc.ServerStream) error {
	name, _ := grpc.MethodFromServerStream(client)
	m := methodNamed(path.Base(name))
	headers, _ := metadata.FromIncomingContext(client.Context())
	server, err := r.target.NewStream(metadata.NewOutgoingContext(client.Context(), headers), anyStream, name)
	if err != nil {
		return err
	}
	go func() {
		defer server.CloseSend()
		for request := newMessage(m.Input()); client.RecvMsg(request) == nil; server.SendMsg(request) {
			r.mutex.Lock()
			r.counts.add(m, request, true)
			r.mutex.Unlock()
		}
	}()
	for response := newMessage(m.Output()); ; client.SendMsg(response) {
		if err := server.RecvMsg(response); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// record runs a client program, sends its calls through a recorder, and returns the request counts.
// The client must succeed.
func record(target string, client []string) tally {
	r := recorder{target: dial(target), counts: tally{}}
	listener := Must(net.Listen("tcp", "127.0.0.1:0"))
	go grpc.NewServer(grpc.UnknownServiceHandler(r.forward)).Serve(listener)
	command := exec.Command(client[0], append(client[1:], "http://"+listener.Addr().String(), "")...)
	command.Stdout, command.Stderr = os.Stderr, os.Stderr
	Expect(command.Run(), nil)
	r.mutex.Lock() // Never unlocked, so that the tally cannot change after it is returned.
	return r.counts
}
