// Command availability runs etcd clients that write, watch and hold a lease until the process is
// killed. tests/kubernetes/scenario.sh runs it in a pod.
//
//	availability ENDPOINT [TLS_DIRECTORY]
//
// GET :8080/check describes the time since the previous request. It fails with status 500 if a call
// has failed, or if a write, an event or a lease was lost. GET :8080/check?outage is for use after a
// balancer has failed silently. It allows failed calls, and it expects only the clients with the
// recommended settings to have recovered.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Each client has one connection. With this many, each balancer almost certainly serves some.
const clientsPerProfile = 8

// A profile is a set of client settings.
type profile struct {
	name    string
	config  clientv3.Config
	clients []*client
}

// The settings that docs/operating/kubernetes.md recommends.
var recommended = &profile{name: "recommended", config: clientv3.Config{
	DialKeepAliveTime:    10 * time.Second,
	DialKeepAliveTimeout: 2 * time.Second,
	DialOptions: []grpc.DialOption{grpc.WithConnectParams(grpc.ConnectParams{
		MinConnectTimeout: time.Second,
		Backoff: backoff.Config{
			BaseDelay: 100 * time.Millisecond, Multiplier: 1.2, Jitter: 0.2, MaxDelay: time.Second,
		},
	})},
}}

var profiles = []*profile{
	recommended,
	{name: "kube-apiserver", config: clientv3.Config{
		DialKeepAliveTime:    30 * time.Second,
		DialKeepAliveTimeout: 10 * time.Second,
	}},
	{name: "default"},
}

// check returns a one-line summary of the profile's clients, and the violations.
func (p *profile) check(reader *clientv3.Client, outage bool) (string, []string) {
	var total interval
	var pauses, problems []string
	var intervals []interval
	for _, c := range p.clients {
		intervals = append(intervals, c.takeInterval())
		if err := c.checkStored(reader); err != nil {
			problems = append(problems, fmt.Sprintf("%s: %v", c.prefix, err))
		}
		if !outage || p == recommended {
			if err := c.checkStreams(reader); err != nil {
				problems = append(problems, fmt.Sprintf("%s: %v", c.prefix, err))
			}
		}
	}
	slices.SortFunc(intervals, func(a, b interval) int { return int(a.pause - b.pause) })
	for _, i := range intervals {
		total.writes += i.writes
		total.errors = append(total.errors, i.errors...)
		pause := fmt.Sprintf("%.1f", i.pause.Seconds())
		if i.isPaused {
			pause = ">" + pause
		}
		pauses = append(pauses, pause)
	}
	if !outage {
		problems = append(problems, total.errors...)
		pauses = pauses[len(pauses)-1:]
	}
	return fmt.Sprintf("%-14s %5d writes, %d errors, longest pause %s s",
		p.name, total.writes, len(total.errors), strings.Join(pauses, " ")), problems
}

// connect uses a certificate if TLS_DIRECTORY is given, and the password in the environment if not.
func connect(config clientv3.Config) *clientv3.Client {
	config.Endpoints = []string{os.Args[1]}
	config.Username, config.Password = os.Getenv("USERNAME"), os.Getenv("PASSWORD")
	var err error
	if len(os.Args) > 2 {
		config.TLS, err = transport.TLSInfo{
			CertFile:      os.Args[2] + "/tls.crt",
			KeyFile:       os.Args[2] + "/tls.key",
			TrustedCAFile: os.Args[2] + "/ca.crt",
		}.ClientConfig()
		if err != nil {
			log.Fatal(err)
		}
	}
	connection, err := clientv3.New(config)
	if err != nil {
		log.Fatal(err)
	}
	return connection
}

func handleCheck(response http.ResponseWriter, request *http.Request) {
	reader := connect(recommended.config)
	defer reader.Close()
	var lines []string
	for _, p := range profiles {
		summary, problems := p.check(reader, request.URL.Query().Has("outage"))
		lines = slices.Concat(lines, []string{summary}, problems)
	}
	if len(lines) > len(profiles) {
		response.WriteHeader(http.StatusInternalServerError)
	}
	fmt.Fprintln(response, strings.Join(lines, "\n"))
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: availability ENDPOINT [TLS_DIRECTORY]")
	}
	run := time.Now().Unix()
	for _, p := range profiles {
		for i := range clientsPerProfile {
			c, err := startClient(connect(p.config), fmt.Sprintf("app/%d/%s-%d/", run, p.name, i))
			if err != nil {
				log.Fatal(err)
			}
			p.clients = append(p.clients, c)
		}
	}
	http.HandleFunc("/check", handleCheck)
	log.Fatal(http.ListenAndServe(":8080", nil))
}
