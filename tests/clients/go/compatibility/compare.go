package main

import (
	"errors"
	"fmt"
	"log"
	"math/rand/v2"

	. "clients/script"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Who calls while authentication is on. The guest's rights change at random.
const root, guest, nobody = "root", "guest", ""

// side is a cluster with the tokens of its users.
type side struct {
	servers []*grpc.ClientConn
	tokens  map[string]string
}

type comparison struct {
	etcd, synod side
	draw        drawing
	alike       tally
	differences int
}

// call asks both sides and returns etcd's answer, nil when it refuses.
func (c *comparison) call(user, name string, request proto.Message) proto.Message {
	m := methodNamed(name)
	theirs, theirError := ask(c.etcd.servers[0], c.etcd.tokens[user], m, request)
	ours, ourError := ask(pick(&c.draw, c.synod.servers...), c.synod.tokens[user], m, request)
	for _, server := range c.synod.servers { // etcd's only member is its leader
		if errors.Is(ourError, rpctypes.ErrGRPCNotLeader) {
			ours, ourError = ask(server, c.synod.tokens[user], m, request)
		}
	}
	if user == nobody && c.synod.tokens[root] != "" && theirError != nil && isUserEmpty(ourError) {
		ourError = theirError
	}
	theirs, ours = withoutOwn(request, theirs), withoutOwn(request, ours)
	if proto.Equal(ours, theirs) && fmt.Sprint(ourError) == fmt.Sprint(theirError) {
		c.alike.add(m, request, theirError == nil)
	} else {
		log.Printf("%s by %q: %v\n  etcd:  %v %v\n  Synod: %v %v", name, user, request,
			theirs, theirError, ours, ourError)
		c.differences++
	}
	c.catchUp()
	return theirs
}

// catchUp makes every member apply all writes, so that serializable reads have one right answer.
func (c *comparison) catchUp() {
	revisionAt := func(server *grpc.ClientConn, token string) int64 {
		response, _ := ask(server, token, methodNamed("Range"), &pb.RangeRequest{Key: []byte("a")})
		found, _ := response.(*pb.RangeResponse)
		return found.GetHeader().GetRevision()
	}
	c.draw.revision = revisionAt(c.etcd.servers[0], c.etcd.tokens[root])
	for _, server := range c.synod.servers {
		if revisionAt(server, c.synod.tokens[root]) != c.draw.revision {
			log.Fatal("the stores differ from here on")
		}
	}
}

func (c *comparison) callAtRandom(calls int, users ...string) {
	for range calls {
		m, user := c.draw.method(), pick(&c.draw, users...)
		request := c.draw.request(m)
		c.avoidDeviations(m, request)
		if isVoid(request) {
			user = root
		}
		if m.name() == "Observe" && c.call(user, "Leader", request) == nil {
			continue // it would wait for one
		}
		if elected, is := c.call(user, m.name(), request).(*v3electionpb.CampaignResponse); is {
			c.draw.leader = elected.Leader
		}
		if alarm, is := request.(*pb.AlarmRequest); is && alarm.Action == pb.AlarmRequest_ACTIVATE {
			for _, name := range []string{"Put", "Txn", "DeleteRange", "LeaseGrant", "Range"} {
				c.call(root, name, c.draw.request(methodNamed(name)))
			}
			alarm.Action = pb.AlarmRequest_DEACTIVATE
			c.call(root, "Alarm", alarm)
		}
	}
}

func (c *comparison) enableAuthentication() {
	c.call(nobody, "AuthEnable", &pb.AuthEnableRequest{})
	for _, user := range []string{root, guest} {
		c.call(nobody, "UserAdd", &pb.AuthUserAddRequest{Name: user, Password: "secret"})
	}
	c.call(nobody, "UserGrantRole", &pb.AuthUserGrantRoleRequest{User: root, Role: root})
	c.call(nobody, "AuthEnable", &pb.AuthEnableRequest{})
	for _, one := range []side{c.etcd, c.synod} {
		for _, user := range []string{root, guest} {
			request := &pb.AuthenticateRequest{Name: user, Password: "secret"}
			response := Must(ask(one.servers[0], "", methodNamed("Authenticate"), request))
			one.tokens[user] = response.(*pb.AuthenticateResponse).Token
		}
	}
}

// compare ends the program when an answer differs. Both clusters are new.
func compare(seed uint64, calls int, etcd string, synod []string) tally {
	c := comparison{
		etcd:  side{[]*grpc.ClientConn{dial(etcd)}, map[string]string{}},
		synod: side{nil, map[string]string{}},
		draw:  drawing{Rand: rand.New(rand.NewPCG(seed, 0))},
		alike: tally{},
	}
	for _, address := range synod {
		c.synod.servers = append(c.synod.servers, dial(address))
	}
	c.callAtRandom(calls/2, nobody)
	c.enableAuthentication()
	c.callAtRandom(calls/2, root, root, root, guest, guest, nobody)
	c.call(guest, "AuthDisable", &pb.AuthDisableRequest{})
	c.call(root, "AuthDisable", &pb.AuthDisableRequest{})
	if c.differences > 0 {
		log.Fatalf("%d answers differ with seed %d", c.differences, seed)
	}
	return c.alike
}
