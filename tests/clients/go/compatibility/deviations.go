package main

import (
	"cmp"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
)

// This file handles the intentional differences between Synod and etcd. The deviation numbers refer
// to the list under "Deviations" in docs/introduction/compatibility.md.

// avoidDeviations keeps a request from triggering a known deviation. It adjusts either the request
// or the contents of the stores.
func (c *comparison) avoidDeviations(m method, request proto.Message) {
	switch r := request.(type) {
	case *pb.RangeRequest: // deviation 2
		if m.name() == "RangeStream" && r.SortOrder == pb.RangeRequest_NONE {
			r.SortTarget = pb.RangeRequest_KEY
		}
	case *v3lockpb.LockRequest: // deviation 3
		c.call(root, "Unlock", &v3lockpb.UnlockRequest{Key: []byte("lock/1")})
	case *v3electionpb.CampaignRequest: // deviation 3
		c.call(root, "Unlock", &v3lockpb.UnlockRequest{Key: []byte("election/2")})
	case interface {
		GetLeader() *v3electionpb.LeaderKey
	}: // deviation 4
		if r.GetLeader() != nil {
			r.GetLeader().Lease = 2
		}
	case *pb.MemberUpdateRequest: // deviation 5
		r.PeerURLs = []string{"http://127.0.0.1:1"}
	case *pb.CompactionRequest: // deviation 6
		r.Revision = cmp.Or(r.Revision, 1)
	case *pb.HashKVRequest: // deviation 6
		if r.Revision != 0 {
			r.Revision = c.gen.revision + c.gen.Int64N(2)
		}
	case *pb.AuthRoleGrantPermissionRequest: // deviation 8
		c.call(root, "RoleRevokePermission", &pb.AuthRoleRevokePermissionRequest{
			Role: r.Name, Key: r.Perm.GetKey(), RangeEnd: r.Perm.GetRangeEnd()})
	case *pb.DowngradeRequest: // deviation 10
		if r.Action == pb.DowngradeRequest_ENABLE && r.Version == "3.6" {
			r.Action = pb.DowngradeRequest_VALIDATE
		}
	}
}

// isDegenerate reports whether the request contains an empty transaction, an empty key range, or a
// field value that is always invalid. etcd and Synod authorize such requests differently (deviation
// 9).
func isDegenerate(request proto.Message) (degenerate bool) {
	forEachMessage(request, func(message proto.Message) {
		switch m := message.(type) {
		case *pb.LeaseGrantRequest:
			degenerate = m.TTL > 9_000_000_000
		case *pb.AuthRoleGrantPermissionRequest:
			degenerate = m.Perm == nil
		case *pb.TxnRequest:
			degenerate = degenerate || proto.Size(m) == 0
		case interface {
			GetKey() []byte
			GetRangeEnd() []byte
		}:
			end := string(m.GetRangeEnd())
			degenerate = degenerate || end > "\x00" && end <= string(m.GetKey())
		}
	})
	return
}

// isUserEmptyError reports whether the call was rejected for lack of credentials. Synod checks the
// credentials before it reads the request, whereas etcd reports some validation errors first
// (deviation 9).
func isUserEmptyError(err error) bool {
	return err != nil && strings.HasSuffix(err.Error(), "etcdserver: user name is empty")
}

// clearDeviatingFields clears the fields of a response message that are allowed to differ.
func clearDeviatingFields(request, message proto.Message) {
	switch m := message.(type) {
	case *mvccpb.KeyValue: // deviation 1
		forEachMessage(request, func(part proto.Message) {
			if read, ok := part.(*pb.RangeRequest); ok && read.KeysOnly && len(m.Value) == 0 {
				m.Lease = 0
			}
		})
	case *pb.HashKVResponse: // deviation 6
		m.Hash, m.CompactRevision = 0, 0
	case *pb.HashResponse: // deviation 6
		m.Hash = 0
	case *pb.SnapshotResponse: // deviation 7
		m.Reset()
	}
}
