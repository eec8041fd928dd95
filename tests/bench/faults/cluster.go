// A cluster of three Synod nodes or etcd members, and the administrative calls to them.

package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
)

const pollInterval = 100 * time.Millisecond

type member struct {
	name    string
	port    int    // The client port. The next two ports serve peers and health checks.
	id      uint64 // Set by awaitHealthy.
	args    []string
	process *process
	conn    *grpc.ClientConn // For administrative calls, which bypass the proxies.
}

func address(port int) string     { return fmt.Sprintf("127.0.0.1:%d", port) }
func (m *member) peerURL() string { return "http://" + address(m.port+1) }

type cluster struct {
	options
	system    string
	dir       string
	members   []*member
	leader    *member  // Set by awaitHealthy.
	endpoints []string // The addresses that clients use.
	processes []*process
	conns     []*grpc.ClientConn
	tlsConfig *tls.Config // Nil without --tls.
	token     string      // Empty without --tls.
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

func (c *cluster) start() error {
	if c.tls {
		if err := c.createKeys(); err != nil {
			return err
		}
	}
	for i := 1; i <= 3; i++ {
		c.members = append(c.members, &member{name: fmt.Sprint("m", i), port: 4900 + 10*i})
	}
	for _, m := range c.members {
		if err := c.bootstrap(m, "new"); err != nil {
			return err
		}
	}
	if err := c.awaitHealthy(); err != nil {
		return err
	}
	if c.tls {
		if err := c.enableAuthentication(); err != nil {
			return err
		}
	}
	return c.startProxies()
}

func (c *cluster) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
	for _, p := range c.processes {
		p.signal(syscall.SIGKILL)
		<-p.exited
	}
}

// bootstrap starts m for the first time. The state is the value of --initial-cluster-state.
func (c *cluster) bootstrap(m *member, state string) (err error) {
	var peers []string
	for _, peer := range c.members {
		peers = append(peers, peer.name+"="+peer.peerURL())
	}
	clientURL := c.url(address(m.port))
	m.args = []string{
		"--name=" + m.name, "--data-dir=" + c.path("data/"+m.name),
		"--listen-client-urls=" + clientURL, "--advertise-client-urls=" + clientURL,
		"--listen-peer-urls=" + m.peerURL(), "--initial-advertise-peer-urls=" + m.peerURL(),
		"--listen-metrics-urls=http://" + address(m.port+2),
		"--initial-cluster=" + strings.Join(peers, ","), "--initial-cluster-state=" + state,
	}
	if c.tls {
		m.args = append(append(m.args, c.certificateFlags()...), c.tokenFlag(), "--bcrypt-cost=4")
	}
	if m.conn, err = c.dial(address(m.port)); err != nil {
		return err
	}
	return c.startMember(m)
}

func (c *cluster) startMember(m *member) (err error) {
	program := filepath.Join(c.root, "build/clients/go/etcd")
	if c.system == synod {
		program = filepath.Join(c.bin, "synod-node")
	}
	m.process, err = c.spawn(m.name, exec.Command(program, m.args...))
	return err
}

// invoke makes one administrative call with a timeout.
func invoke[Request, Response any](
	method func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request,
) (Response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return method(ctx, request)
}

func (m *member) status() (*pb.StatusResponse, error) {
	return invoke(pb.NewMaintenanceClient(m.conn).Status, &pb.StatusRequest{})
}

// read returns a key at a revision, or at the current revision if revision is 0.
func read(conn *grpc.ClientConn, key string, revision int64) (*pb.RangeResponse, error) {
	return invoke(pb.NewKVClient(conn).Range, &pb.RangeRequest{Key: []byte(key), Revision: revision})
}

// awaitHealthy waits until every member votes and serves linearizable reads, and one is the leader.
func (c *cluster) awaitHealthy() error {
	return await("a healthy cluster", pollInterval, func() error {
		c.leader = nil
		for _, m := range c.members {
			if _, err := read(m.conn, keyPrefix, 0); err != nil {
				return fmt.Errorf("%s: %w", m.name, err)
			}
			status, err := m.status()
			if err != nil {
				return fmt.Errorf("%s: %w", m.name, err)
			}
			if status.IsLearner {
				return fmt.Errorf("%s is a learner", m.name)
			}
			if m.id = status.Header.MemberId; m.id == status.Leader {
				c.leader = m
			}
		}
		if c.leader == nil {
			return errors.New("there is no leader")
		}
		return nil
	})
}

// followers returns the members other than c.leader.
func (c *cluster) followers() (followers []*member) {
	for _, m := range c.members {
		if m != c.leader {
			followers = append(followers, m)
		}
	}
	return followers
}
