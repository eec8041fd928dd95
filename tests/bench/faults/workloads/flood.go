// Floods of one method by an ordinary user, while a bystander is measured.

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
)

// encode returns a protobuf message whose fields are numbered from 1. It serves the messages for
// which etcd's client has no types. A field is a string or an integer, or nil if unset.
func encode(fields ...any) string {
	var data []byte
	for i, field := range fields {
		number := protowire.Number(i + 1)
		if text, ok := field.(string); ok {
			data = protowire.AppendString(
				protowire.AppendTag(data, number, protowire.BytesType), text)
		} else if field != nil {
			data = protowire.AppendTag(data, number, protowire.VarintType)
			data = protowire.AppendVarint(data, uint64(reflect.ValueOf(field).Int()))
		}
	}
	return string(data)
}

// serialize accepts a generated message or the result of encode.
func serialize(request any) []byte {
	if encoded, ok := request.(string); ok {
		return []byte(encoded)
	}
	return must(proto.Marshal(protoadapt.MessageV2Of(request.(protoadapt.MessageV1))))
}

// rawCodec sends serialized requests and discards responses, which leaves the CPU to the servers.
type rawCodec struct{}

func (rawCodec) Name() string                         { return "proto" }
func (rawCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

func (rawCodec) Marshal(request any) (mem.BufferSlice, error) {
	return mem.BufferSlice{mem.SliceBuffer(request.([]byte))}, nil
}

// An attack prepares the store and returns a generator of serialized requests. The generator is
// called concurrently with unique numbers, and may use the client to replace consumed data.
type attack func(client) func(n int) []byte

type flood struct {
	method   string // The gRPC path without the leading slash.
	variant  string // Distinguishes the floods of one method.
	callers  int
	messages int // Requests per call. A call with several requests stays open.
	attack   attack
}

func (f flood) name() string {
	name := strings.ReplaceAll(f.method[strings.LastIndex(f.method, ".")+1:], "/", ".")
	return strings.TrimSuffix(name+"-"+f.variant, "-")
}

// floodCounts shows whether a flood was served or rejected. It is thread-safe.
type floodCounts struct {
	requests, responses atomic.Int64
	mutex               sync.Mutex
	errors              map[string]int
}

func (c *floodCounts) addError(err error) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.errors[fmt.Sprintf("%.80s", strings.TrimPrefix(err.Error(), "rpc error: code = "))]++
}

func (c *floodCounts) String() string {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	text := fmt.Sprintf("%d requests, %d responses", c.requests.Load(), c.responses.Load())
	if len(c.errors) > 0 {
		top := slices.MaxFunc(slices.Collect(maps.Keys(c.errors)),
			func(a, b string) int { return c.errors[a] - c.errors[b] })
		text += fmt.Sprintf(", %d times %q", c.errors[top], top)
	}
	return text
}

// call makes one call and reads its responses until it ends.
func (f flood) call(
	ctx context.Context, conn *grpc.ClientConn, next func() []byte, counts *floodCounts,
) {
	request := next()
	stream := must(conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true, ServerStreams: true},
		"/"+f.method, grpc.ForceCodecV2(rawCodec{})))
	go func() {
		// RecvMsg returns the errors.
		for i := 0; i < f.messages && stream.SendMsg(request) == nil; i++ {
			counts.requests.Add(1)
		}
		if f.messages == 1 {
			_ = stream.CloseSend()
		}
	}()
	for err := stream.RecvMsg(nil); err != io.EOF; err = stream.RecvMsg(nil) {
		check(err)
		counts.responses.Add(1)
	}
}

// run uses a new cluster, so that the backlog of one flood is not attributed to the next.
func (f flood) run(target string) {
	c := newCluster(clusterOptions{auth: true, etcd: target == "etcd"})
	defer c.close()
	c.start()
	e := c.endpoint(target, workloadUser)
	user := e.connect()
	defer user.Close()
	generate := f.attack(user)
	var sequence atomic.Int64
	next := func() []byte { return generate(int(sequence.Add(1))) }
	conns := make([]*grpc.ClientConn, 8)
	for i := range conns {
		conns[i] = e.dial()
		defer conns[i].Close()
	}
	ctx := e.login(user.Ctx(), conns[0])
	counts := &floodCounts{errors: map[string]int{}}
	report := observe(c.endpoint(target, bystanderUser), func() {
		time.AfterFunc(cmp.Or(*duration, 4*time.Second), func() { user.Close() })
		parallel(f.callers, func(caller int) {
			for ctx.Err() == nil {
				err := try(func() { f.call(ctx, conns[caller%len(conns)], next, counts) })
				if err != nil && user.Ctx().Err() == nil {
					counts.addError(err)
				}
			}
		})
	})
	result := "ok"
	if err := try(report.check); err != nil {
		result = failure(err)
	} else if counts.requests.Load() == 0 {
		result = failure(errors.New("no request was sent; increase --duration"))
	}
	printRow(f.name(), target, report.String(),
		formatPeaks(c.takePeakRSS()), counts.String(), result)
}

func floodMethods() {
	chosen := selected(floods(), flood.name)
	printHeader("Flood", "At", bystanderHeader, memoryHeader, "Flooding user", "Result")
	for _, f := range chosen {
		for _, target := range targets() {
			runOrReport(f.name()+" at "+target, func() { f.run(target) })
		}
	}
}
