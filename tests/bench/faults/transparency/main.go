// Command transparency measures whether clients notice the balancer. See ../../transparency.sh.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	testpb "google.golang.org/grpc/interop/grpc_testing"

	"faults/measure"
	"launch"
)

var (
	binDir  = flag.String("bin", "", "directory of Synod's programs")
	delay   = flag.Duration("delay", 20*time.Millisecond, "round-trip time of the distant link")
	rounds  = flag.Int("rounds", 21, "measurements of each transfer")
	ctx     = context.Background()
	workDir = must(os.MkdirTemp("", "transparency"))
	cluster *launch.Cluster // Owns the processes of the current scenario.
)

func check(err error) {
	if err != nil {
		log.Panicf("%v; the logs are in %s", err, workDirPattern)
	}
}

var workDirPattern = filepath.Join(os.TempDir(), "transparency*")

func must[T any](value T, err error) T {
	check(err)
	return value
}

// startCluster returns the client addresses. The nodes advertise advertise(address).
func startCluster(size int, advertise func(string) string) []string {
	cluster.AddMembers(size)
	for _, m := range cluster.Members {
		m.ClientURL = "http://" + advertise(m.Address)
	}
	check(cluster.StartMembers())
	return cluster.Addresses()
}

type balancer struct{ launch.Balancer }

func startBalancer(backends string, flags ...string) balancer {
	return balancer{must(cluster.StartBalancer("balancers", strings.Split(backends, ","), flags...))}
}

func (b balancer) metric(name string) float64 {
	return measure.NumberAfter(must(http.Get("http://"+b.Address+"/metrics")).Body, name)
}

func (b balancer) peakMiB() float64 {
	return must(measure.PeakRSS(b.Pid())) / (1 << 20)
}

var chunk = &testpb.Payload{Body: make([]byte, 16_000)}

// service is a generic backend with gRPC's default settings.
type service struct {
	testpb.UnimplementedTestServiceServer
}

func (service) EmptyCall(context.Context, *testpb.Empty) (*testpb.Empty, error) {
	return &testpb.Empty{}, nil
}

func (service) StreamingOutputCall(_ *testpb.StreamingOutputCallRequest,
	stream testpb.TestService_StreamingOutputCallServer) (err error) {
	for i := 0; i < chunksPerStream && err == nil; i++ {
		err = stream.Send(&testpb.StreamingOutputCallResponse{Payload: chunk})
	}
	return err
}

func (service) StreamingInputCall(stream testpb.TestService_StreamingInputCallServer) error {
	for {
		if _, err := stream.Recv(); err != nil {
			return stream.SendAndClose(&testpb.StreamingInputCallResponse{})
		}
	}
}

const chunksPerStream = 1250

func startService() string {
	address := launch.FreeAddress()
	server := grpc.NewServer()
	testpb.RegisterTestServiceServer(server, service{})
	go server.Serve(must(net.Listen("tcp", address)))
	return address
}

func dial(address string, options ...grpc.DialOption) testpb.TestServiceClient {
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return testpb.NewTestServiceClient(must(grpc.NewClient(address, options...)))
}

// dialStore returns an etcd client that does not retry.
func dialStore(address string) *clientv3.Client {
	return must(clientv3.New(clientv3.Config{
		Endpoints: []string{address}, MaxUnaryRetries: 1, Logger: zap.NewNop()}))
}

func main() {
	flag.Parse()
	scenarios := map[string]func(){"distance": distance, "drops": drops, "stalls": stalls}
	names := flag.Args()
	if len(names) == 0 {
		names = []string{"distance", "drops", "stalls"}
	}
	for _, name := range names {
		if scenarios[name] == nil {
			log.Fatal("unknown scenario ", name)
		}
		cluster = &launch.Cluster{
			Dir: must(os.MkdirTemp(workDir, name)), Bin: *binDir, Timeout: time.Minute}
		scenarios[name]()
		fmt.Println()
		check(cluster.Stop(syscall.SIGKILL))
	}
	check(os.RemoveAll(workDir))
}
