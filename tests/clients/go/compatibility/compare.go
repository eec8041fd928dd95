package main

import (
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"strings"

	. "clients/script"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// The users that send requests while authentication is enabled. The guest's permissions change
// randomly.
const root, guest, anonymous = "root", "guest", ""

// side is one side of the comparison. It holds the connections to a cluster and the auth tokens of
// its users.
type side struct {
	servers []*grpc.ClientConn
	tokens  map[string]string
}

type comparison struct {
	etcd, synod side
	gen         generator
	matched     tally // Counts the requests whose results were identical.
	differences int
}

// call sends the request to both clusters and compares the results. It returns etcd's response, or
// nil if etcd returned an error.
func (c *comparison) call(user, name string, request proto.Message) proto.Message {
	m := methodNamed(name)
	etcdResp, etcdErr := invoke(c.etcd.servers[0], c.etcd.tokens[user], m, request)
	synodResp, synodErr := invoke(pick(&c.gen, c.synod.servers...), c.synod.tokens[user], m, request)
	// A follower rejects the calls for the leader, and the balancer those for one member.
	for _, server := range c.synod.servers {
		if errors.Is(synodErr, rpctypes.ErrGRPCNotLeader) ||
			strings.Contains(fmt.Sprint(synodErr), "would reach only one member") {
			synodResp, synodErr = invoke(server, c.synod.tokens[user], m, request)
		}
	}
	if user == anonymous && c.synod.tokens[root] != "" && etcdErr != nil && isUserEmptyError(synodErr) {
		synodErr = etcdErr // An allowed difference (see deviations.go).
	}
	etcdResp, synodResp = normalize(request, etcdResp), normalize(request, synodResp)
	if proto.Equal(synodResp, etcdResp) && fmt.Sprint(synodErr) == fmt.Sprint(etcdErr) {
		c.matched.add(m, request, etcdErr == nil)
	} else {
		log.Printf("%s by %q: %v\n  etcd:  %v %v\n  Synod: %v %v", name, user, request,
			etcdResp, etcdErr, synodResp, synodErr)
		c.differences++
	}
	c.catchUp()
	return etcdResp
}

// catchUp sends a linearizable read to every member. This forces each member to apply all earlier
// writes, so later serializable reads are deterministic.
func (c *comparison) catchUp() {
	revisionAt := func(server *grpc.ClientConn, token string) int64 {
		response, _ := invoke(server, token, methodNamed("Range"), &pb.RangeRequest{Key: []byte("a")})
		found, _ := response.(*pb.RangeResponse)
		return found.GetHeader().GetRevision()
	}
	c.gen.revision = revisionAt(c.etcd.servers[0], c.etcd.tokens[root])
	for _, server := range c.synod.servers {
		if revisionAt(server, c.synod.tokens[root]) != c.gen.revision {
			log.Fatal("store revisions have diverged")
		}
	}
}

func (c *comparison) makeRandomCalls(calls int, users ...string) {
	for range calls {
		m, user := c.gen.method(), pick(&c.gen, users...)
		request := c.gen.request(m)
		c.avoidDeviations(m, request)
		if isDegenerate(request) { // Empty or invalid; authorized differently (see deviations.go).
			user = root
		}
		if m.name() == "Observe" && c.call(user, "Leader", request) == nil {
			continue // Observe would block until a leader is elected.
		}
		if elected, ok := c.call(user, m.name(), request).(*v3electionpb.CampaignResponse); ok {
			c.gen.leader = elected.Leader
		}
		if alarm, ok := request.(*pb.AlarmRequest); ok && alarm.Action == pb.AlarmRequest_ACTIVATE {
			for _, name := range []string{"Put", "Txn", "DeleteRange", "LeaseGrant", "Range"} {
				c.call(root, name, c.gen.request(methodNamed(name)))
			}
			alarm.Action = pb.AlarmRequest_DEACTIVATE
			c.call(root, "Alarm", alarm)
		}
	}
}

func (c *comparison) enableAuthentication() {
	c.call(anonymous, "AuthEnable", &pb.AuthEnableRequest{})
	for _, user := range []string{root, guest} {
		c.call(anonymous, "UserAdd", &pb.AuthUserAddRequest{Name: user, Password: "secret"})
	}
	c.call(anonymous, "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: root, Role: root})
	c.call(anonymous, "AuthEnable", &pb.AuthEnableRequest{})
	for _, cluster := range []side{c.etcd, c.synod} {
		for _, user := range []string{root, guest} {
			request := &pb.AuthenticateRequest{Name: user, Password: "secret"}
			response := Must(invoke(cluster.servers[0], "", methodNamed("Authenticate"), request))
			cluster.tokens[user] = response.(*pb.AuthenticateResponse).Token
		}
	}
}

// compare sends the same random requests to two fresh clusters. It exits the program if any
// responses differ.
func compare(seed uint64, calls int, etcd string, synod []string) tally {
	c := comparison{
		etcd:    side{[]*grpc.ClientConn{dial(etcd)}, map[string]string{}},
		synod:   side{nil, map[string]string{}},
		gen:     generator{Rand: rand.New(rand.NewPCG(seed, 0))},
		matched: tally{},
	}
	for _, address := range synod {
		c.synod.servers = append(c.synod.servers, dial(address))
	}
	c.makeRandomCalls(calls/2, anonymous)
	c.enableAuthentication()
	c.makeRandomCalls(calls/2, root, root, root, guest, guest, anonymous)
	c.call(guest, "AuthDisable", &pb.AuthDisableRequest{})
	c.call(root, "AuthDisable", &pb.AuthDisableRequest{})
	if c.differences > 0 {
		log.Fatalf("%d responses differ with seed %d", c.differences, seed)
	}
	return c.matched
}
