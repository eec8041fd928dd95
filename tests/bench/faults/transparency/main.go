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
	"os/exec"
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
)

var (
	binDir   = flag.String("bin", "", "directory of Synod's programs")
	delay    = flag.Duration("delay", 20*time.Millisecond, "round-trip time of the distant link")
	rounds   = flag.Int("rounds", 21, "measurements of each transfer")
	ctx      = context.Background()
	workDir  = must(os.MkdirTemp("", "transparency"))
	children []*exec.Cmd
	lastPort = 4900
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

func newAddress() string {
	lastPort++
	return fmt.Sprint("127.0.0.1:", lastPort)
}

func spawn(program string, args ...string) int {
	cmd := exec.Command(filepath.Join(*binDir, program), args...)
	cmd.Stderr = must(os.CreateTemp(workDir, program+"-*.log"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(cmd.Start())
	children = append(children, cmd)
	return cmd.Process.Pid
}

func awaitHealthy(address string) {
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		time.Sleep(50 * time.Millisecond)
		if response, err := http.Get("http://" + address + "/health"); err == nil {
			response.Body.Close()
			if response.StatusCode == http.StatusOK {
				return
			}
		}
	}
	check(fmt.Errorf("%s is not healthy", address))
}

// startCluster returns the client addresses. The nodes advertise advertise(address).
func startCluster(size int, advertise func(string) string) (addresses []string) {
	var members []string
	for i := range size {
		members = append(members, fmt.Sprintf("n%d=http://%s", i, newAddress()))
	}
	for _, member := range members {
		name, peerURL, _ := strings.Cut(member, "=")
		address := newAddress()
		addresses = append(addresses, address)
		spawn("synod-node", "--name="+name, "--data-dir="+must(os.MkdirTemp(workDir, name)),
			"--listen-client-urls=http://"+address,
			"--advertise-client-urls=http://"+advertise(address), "--listen-peer-urls="+peerURL,
			"--initial-advertise-peer-urls="+peerURL, "--initial-cluster="+strings.Join(members, ","))
	}
	for _, address := range addresses {
		awaitHealthy(address)
	}
	return addresses
}

type balancer struct {
	address string
	pid     int
}

func startBalancer(backends string, flags ...string) balancer {
	address := newAddress()
	pid := spawn("synod-balancer", append(flags, "--backends="+backends, "--listen="+address,
		"--admin-listen="+newAddress(), "--admin-grpc-listen="+newAddress())...)
	awaitHealthy(address)
	return balancer{address, pid}
}

func (b balancer) metric(name string) float64 {
	return measure.NumberAfter(must(http.Get("http://"+b.address+"/metrics")).Body, name)
}

func (b balancer) peakMiB() float64 {
	return must(measure.PeakRSS(b.pid)) / (1 << 20)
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
	address := newAddress()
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
		scenarios[name]()
		fmt.Println()
		for _, child := range children {
			_ = child.Process.Kill()
			_ = child.Wait()
		}
	}
	check(os.RemoveAll(workDir))
}
