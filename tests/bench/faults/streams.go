// Watch and LeaseKeepAlive streams that use the generated gRPC stubs, so that nothing reopens them.

package main

import (
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

const (
	streamCount     = 12 // The number of streams of each kind.
	leaseTTLSeconds = 10
	renewalInterval = time.Second
	// The key whose creation marks the final revision.
	finalKey = keyPrefix + "final"
)

type streams struct {
	cluster    *cluster
	ctx        context.Context
	close      context.CancelFunc
	leases     []int64
	finishing  chan struct{} // Closed to end the keep-alive streams after one more renewal.
	watches    chan error    // Receives the outcome of each stream.
	keepAlives chan error
}

type streamsResult struct {
	watchErrors, keepAliveErrors []string
	lostLeases                   int
}

// openStreams spreads the streams over the endpoints. Each pair of streams has its own connection.
func openStreams(c *cluster) (*streams, error) {
	s := &streams{
		cluster:    c,
		finishing:  make(chan struct{}),
		watches:    make(chan error, streamCount),
		keepAlives: make(chan error, streamCount),
	}
	s.ctx, s.close = context.WithCancel(context.Background())
	current, err := read(c.leader.conn, keyPrefix, 0)
	if err != nil {
		return nil, err
	}
	for i := range streamCount {
		conn, err := c.dial(c.endpoints[i%len(c.endpoints)])
		if err != nil {
			return nil, err
		}
		request := &pb.LeaseGrantRequest{TTL: leaseTTLSeconds}
		lease, err := invoke(pb.NewLeaseClient(conn).LeaseGrant, request)
		if err != nil {
			return nil, err
		}
		s.leases = append(s.leases, lease.ID)
		go func() { s.watches <- s.watch(conn, current.Header.Revision+1) }()
		go func() { s.keepAlives <- s.keepAlive(conn, lease.ID) }()
	}
	return s, nil
}

func (s *streams) watch(conn *grpc.ClientConn, revision int64) error {
	stream, err := pb.NewWatchClient(conn).Watch(s.ctx)
	if err != nil {
		return err
	}
	if err := stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
		CreateRequest: &pb.WatchCreateRequest{
			Key:           []byte(keyPrefix),
			RangeEnd:      []byte(clientv3.GetPrefixRangeEnd(keyPrefix)),
			StartRevision: revision,
		},
	}}); err != nil {
		return err
	}
	return checkEvents(stream.Recv, revision)
}

// checkEvents receives events until the creation of finalKey. Every write changes one watched key,
// so the events must have consecutive revisions, starting with next.
func checkEvents(receive func() (*pb.WatchResponse, error), next int64) error {
	for {
		response, err := receive()
		if err != nil {
			return err
		}
		if response.Canceled {
			return fmt.Errorf("the watcher was canceled: %s", response.CancelReason)
		}
		for _, event := range response.Events {
			if event.Kv.ModRevision != next {
				return fmt.Errorf("expected revision %d, received %d", next, event.Kv.ModRevision)
			}
			if string(event.Kv.Key) == finalKey {
				return nil
			}
			next++
		}
	}
}

func (s *streams) keepAlive(conn *grpc.ClientConn, lease int64) error {
	stream, err := pb.NewLeaseClient(conn).LeaseKeepAlive(s.ctx)
	if err != nil {
		return err
	}
	for last := false; !last; {
		select {
		case <-s.finishing:
			last = true
		case <-time.After(renewalInterval):
		}
		_ = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease}) // Recv reports why a stream has ended.
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.ID != lease || response.TTL <= 0 {
			return fmt.Errorf("a renewal returned a TTL of %d or the wrong lease", response.TTL)
		}
	}
	return nil
}

// check ends the streams. It must be called after the callers have stopped. A stream that does not
// finish within waitTimeout is canceled and counts as broken.
func (s *streams) check() (r streamsResult, err error) {
	conn := s.cluster.leader.conn
	for _, lease := range s.leases {
		request := &pb.LeaseTimeToLiveRequest{ID: lease}
		response, err := invoke(pb.NewLeaseClient(conn).LeaseTimeToLive, request)
		if err != nil {
			return r, err
		}
		if response.TTL < 0 {
			r.lostLeases++
		}
	}
	if _, err := invoke(pb.NewKVClient(conn).Put, &pb.PutRequest{Key: []byte(finalKey)}); err != nil {
		return r, err
	}
	close(s.finishing)
	defer time.AfterFunc(waitTimeout, s.close).Stop()
	for range streamCount {
		if err := <-s.watches; err != nil {
			r.watchErrors = append(r.watchErrors, err.Error())
		}
		if err := <-s.keepAlives; err != nil {
			r.keepAliveErrors = append(r.keepAliveErrors, err.Error())
		}
	}
	return r, nil
}
