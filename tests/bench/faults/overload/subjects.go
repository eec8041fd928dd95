// The proxies under test.

package main

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"

	"launch"
)

const (
	synod   = "synod"
	haproxy = "haproxy"
)

type subject struct {
	// start returns the address for clients. The proxy logs to name + ".log".
	start     func(c *launch.Cluster, name string, s scenario, backends []string) (string, error)
	rejection codes.Code
	ejection  string // Occurs in the log once for each ejection.
}

var subjects = map[string]subject{
	synod: {startBalancer, codes.ResourceExhausted, "state=ejected"},
	// gRPC clients report HAProxy's status 503 as UNAVAILABLE.
	haproxy: {startHAProxy, codes.Unavailable, " is DOWN"},
}

func (s subject) countEjections(logFile string) int {
	return bytes.Count(must(os.ReadFile(logFile)), []byte(s.ejection))
}

func startBalancer(c *launch.Cluster, name string, s scenario, backends []string) (string, error) {
	flags := []string{"--generic"}
	if s.fixedLimit {
		flags = append(flags, fmt.Sprint("--max-calls-per-backend=", s.backends[0].slots))
	}
	if s.marksLongPolls {
		file := c.Path(name + ".yaml")
		check(os.WriteFile(file, fmt.Appendf(nil,
			"routes:\n  - name: [{service: %s, method: %s}]\n    longPoll: true\n",
			serviceName, methodPoll), 0o644))
		flags = append(flags, "--config-file="+file)
	}

	// StartBalancer would notice a rejected setting only after its timeout.
	if err := launch.Run(filepath.Join(c.Bin, "synod-balancer"),
		append(flags, "--check-config", "--backends="+strings.Join(backends, ","))...); err != nil {
		return "", err
	}
	balancer, err := c.StartBalancer(name, backends, flags...)
	return balancer.Address, err
}

// queueTimeout derives HAProxy's setting from the first flow and the slowest backend.
func queueTimeout(s scenario) time.Duration {
	f := s.flows[0]
	if f.deadline == 0 {
		return time.Second
	}
	spare := f.deadline
	for _, b := range s.backends {
		spare = min(spare, f.deadline-scale(f.work, b.slowdown))
	}
	if f.mustNotBeRejected {
		return spare
	}
	return max(ms, scale(spare, *haproxyQueue))
}

// startHAProxy tunes HAProxy with knowledge of the slots, the time per call and the deadline.
func startHAProxy(c *launch.Cluster, name string, s scenario, backends []string) (string, error) {
	settings := []string{"balance leastconn", "option abortonclose", "option redispatch 1",
		"http-reuse always", "tune.h2.max-concurrent-streams 20000"}
	if !s.isUntuned {
		settings = append(settings, fmt.Sprint("timeout queue ", queueTimeout(s).Milliseconds()))
	}
	if s.marksLongPolls {
		// A second entry for one backend exempts the long polls from the limit.
		settings = append(settings, "server polls "+backends[0]+" proto h2 weight 0",
			"use-server polls if { path_end /"+methodPoll+" }")
	}
	servers := slices.Clone(backends)
	for i, b := range s.backends {
		servers[i] += " check inter 1s fastinter 100ms downinter 250ms"
		if proxies := max(s.balancers, 1); !s.isUntuned {
			servers[i] += fmt.Sprint(" maxconn ", (b.slots+*haproxyExtra+proxies-1)/proxies)
		}
	}

	address, err := c.StartHAProxy(name, servers, settings...)
	if err != nil {
		return "", err
	}
	return address, launch.Await(name, c.Timeout, 20*ms, func() error {
		conn, err := net.Dial("tcp", address)
		if err == nil {
			conn.Close()
		}
		return err
	})
}
