// The loads, and the clients that send them.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
)

type feature int

// The peers get the access log and client certificates too. They run without the other features.
const (
	noFeature feature = iota
	limits
	retries
	accessRules
	accessLog
	tracing
)

// A setup is what a load needs of a proxy.
type setup struct {
	clientTLS, backendTLS bool
	feature               feature
}

type load struct {
	name string
	setup
	callers, connections        int // The defaults are 256 and 8.
	requestBytes, responseBytes int // The default is 128.
	extraHeaders                int
	isStream                    bool // Each caller exchanges its messages on one stream.
	reconnects                  bool // Each call has a new connection.
}

var bothTLS = setup{clientTLS: true, backendTLS: true}

var loads = []load{
	{name: "small"},
	{name: "single", callers: 1, connections: 1},
	{name: "connections", callers: 500, connections: 500},
	{name: "metadata", extraHeaders: 13},
	{name: "streams", isStream: true},
	{name: "64k", callers: 32, responseBytes: 64 << 10},
	{name: "1m", callers: 8, responseBytes: 1 << 20},
	{name: "upload", callers: 16, requestBytes: 256 << 10},
	{name: "small-client-tls", setup: setup{clientTLS: true}},
	{name: "64k-client-tls", setup: setup{clientTLS: true}, callers: 32, responseBytes: 64 << 10},
	{name: "new-tls", setup: setup{clientTLS: true}, callers: 8, reconnects: true},
	{name: "small-backend-tls", setup: setup{backendTLS: true}},
	{name: "64k-both-tls", setup: bothTLS, callers: 32, responseBytes: 64 << 10},
	{name: "1m-both-tls", setup: bothTLS, callers: 8, responseBytes: 1 << 20},
	{name: "upload-both-tls", setup: bothTLS, callers: 16, requestBytes: 256 << 10},
	{name: "limits", setup: setup{feature: limits}},
	{name: "retries", setup: setup{feature: retries}},
	{name: "access-rules", setup: setup{clientTLS: true, feature: accessRules}},
	{name: "access-log", setup: setup{feature: accessLog}},
	{name: "tracing", setup: setup{feature: tracing}},
}

// A client sends one load to one proxy. It keeps its connections from round to round.
type client struct {
	load
	dial    func() *grpc.ClientConn
	conns   []*grpc.ClientConn
	request []byte
}

func newClient(l load, address string, transport credentials.TransportCredentials) *client {
	l.callers, l.connections = cmp.Or(l.callers, 256), cmp.Or(l.connections, 8)
	l.requestBytes, l.responseBytes = cmp.Or(l.requestBytes, 128), cmp.Or(l.responseBytes, 128)
	c := &client{load: l, request: newRequest(l.requestBytes, l.responseBytes)}
	c.dial = func() *grpc.ClientConn {
		return must(grpc.NewClient("passthrough:///"+address, grpc.WithNoProxy(),
			grpc.WithTransportCredentials(transport),
			grpc.WithDefaultCallOptions(grpc.ForceCodecV2(rawCodec{}), grpc.WaitForReady(true))))
	}
	for range l.connections {
		c.conns = append(c.conns, c.dial())
	}
	return c
}

func (c *client) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
}

// probe makes one call, which fails at once if the proxy is not listening yet.
func (c *client) probe() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	return c.conns[0].Invoke(ctx, method, c.request, new(received), grpc.WaitForReady(false))
}

// newCaller returns a function that makes one call, or one exchange on a stream.
func (c *client) newCaller(ctx context.Context, conn *grpc.ClientConn) func(*received) error {
	switch {
	case c.isStream:
		stream, err := conn.NewStream(ctx,
			&grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		return func(response *received) error {
			if err != nil {
				return err
			}
			return errors.Join(stream.SendMsg(c.request), stream.RecvMsg(response))
		}
	case c.reconnects:
		return func(response *received) error {
			conn := c.dial()
			defer conn.Close()
			return conn.Invoke(ctx, method, c.request, response)
		}
	default:
		return func(response *received) error { return conn.Invoke(ctx, method, c.request, response) }
	}
}

// run returns the number of calls, or an error if any call has failed.
func (c *client) run(duration time.Duration) (int64, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	defer time.AfterFunc(duration+30*time.Second, cancel).Stop()
	for i := range c.extraHeaders {
		ctx = metadata.AppendToOutgoingContext(ctx, fmt.Sprint("x-header-", i), strings.Repeat("v", 40))
	}

	var calls atomic.Int64
	var callers sync.WaitGroup
	failures := make([]error, c.callers)
	end := time.Now().Add(duration)
	for i := range c.callers {
		callers.Go(func() {
			call := c.newCaller(ctx, c.conns[i%len(c.conns)])
			for isFirst := true; failures[i] == nil && (isFirst || time.Now().Before(end)); isFirst = false {
				var response received
				if failures[i] = call(&response); failures[i] == nil && response.bytes != c.responseBytes {
					failures[i] = fmt.Errorf("a response has %d bytes", response.bytes)
				}
				calls.Add(1)
			}
		})
	}
	callers.Wait()
	return calls.Load(), cmp.Or(failures...)
}
