// A cluster of three Synod nodes or etcd members, and the administrative calls to them.

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"launch"
)

const (
	pollInterval = 100 * time.Millisecond
	waitTimeout  = time.Minute // Limit on every wait for a process or for the cluster.
)

func await(what string, interval time.Duration, attempt func() error) error {
	return launch.Await(what, waitTimeout, interval, attempt)
}

type member struct {
	*launch.Member
	id   uint64           // Set by awaitHealthy.
	conn *grpc.ClientConn // For administrative calls, which bypass the proxies.
}

type cluster struct {
	launch.Cluster
	options
	system    string
	members   []*member // In the order of Cluster.Members.
	leader    *member   // Set by awaitHealthy.
	endpoints []string  // The addresses that clients use.
	admins    []string  // The addresses of the balancers' admin services.
	conns     []*grpc.ClientConn
	token     string // Empty without --tls.
}

func (c *cluster) start() error {
	if c.system != synod {
		c.Etcd = filepath.Join(c.root, "build/clients/go/etcd")
	}
	if c.tls {
		if err := c.createKeys(); err != nil {
			return err
		}
		c.Flags = []string{c.tokenFlag(), "--bcrypt-cost=4"}
	}
	c.AddMembers(3)
	if err := c.StartMembers(); err != nil {
		return err
	}
	for _, m := range c.Members {
		conn, err := c.dial(m.Address)
		if err != nil {
			return err
		}
		c.members = append(c.members, &member{Member: m, conn: conn})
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
	if err := c.Stop(syscall.SIGKILL); err != nil {
		log.Print(err)
	}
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
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			status, err := m.status()
			if err != nil {
				return fmt.Errorf("%s: %w", m.Name, err)
			}
			if status.IsLearner {
				return fmt.Errorf("%s is a learner", m.Name)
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
