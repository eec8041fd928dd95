package main

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// weights holds the relative frequency of each method. The default is 2, and Put must have the
// highest weight. AuthEnable and AuthDisable are never generated because compare() calls them
// explicitly.
var weights = map[string]int{
	"Range": 60, "RangeStream": 15, "Put": 60, "DeleteRange": 10, "Txn": 60, "Watch": 4,
	"LeaseGrant": 8, "RoleAdd": 4, "RoleGrantPermission": 8, "UserGrantRole": 6, "Campaign": 4,
	"Defragment": 1, "Snapshot": 1, "Authenticate": 1, "AuthEnable": -1, "AuthDisable": -1,
}

// fieldProbabilities holds the probability that a field is set. The default is 1/3.
var fieldProbabilities = map[string]float64{
	"key": 0.99, "value": 0.8, "name": 0.95, "user": 0.95, "role": 0.95, "perm": 0.95, "ID": 1,
	"TTL": 1, "compare": 0.7, "success": 0.9, "failure": 0.7, "range_end": 0.5, "lease": 0.2,
	"start_revision": 0.9, "ignore_value": 0.05, "ignore_lease": 0.05, "count_only": 0.1,
	"min_mod_revision": 0.1, "max_mod_revision": 0.1, "leader": 0.9, "hashedPassword": 0.5,
	"min_create_revision": 0.1, "max_create_revision": 0.1, "peerURLs": 1, "options": 0.5,
	"no_password": 0.7, "version": 0.9,
}

// keys is a short list so that requests often touch the same keys. The store must hold at most 12
// keys, including lock keys, because etcd's sort is not stable for larger results.
var keys = []string{"\x00", "a", "a\x00", "a/1", "a0", "b", "\xff", "\xff\xff"}

// hashedSecret is the base64-encoded bcrypt hash of the password "secret", at the minimum cost.
const hashedSecret = "JDJhJDA0JE9WNU9zM0VablppYVRNWjVmbHBTMy5OeWdzRnR1T2lDY3Rndk03TVdsaWNDcmpFL3NnN1F5"

// generator produces random requests, both valid and invalid.
type generator struct {
	*rand.Rand
	revision int64                   // current store revision
	leader   *v3electionpb.LeaderKey // most recently elected leader
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) method() method {
	for {
		if m := pick(g, methods...); g.IntN(weights["Put"]) < cmp.Or(weights[m.name()], 2) {
			return m
		}
	}
}

func (g *generator) request(m method) proto.Message {
	request := newMessage(m.Input())
	g.fill(request.ProtoReflect(), 0)
	switch r := request.(type) {
	case *v3lockpb.LockRequest: // Use one lease per name so that calls never block.
		r.Name, r.Lease = []byte("lock"), 1
	case *v3lockpb.UnlockRequest:
		r.Key = pick(g, r.Key, []byte("lock/1"))
	case *v3electionpb.CampaignRequest:
		r.Name, r.Lease = []byte("election"), 2
	case *v3electionpb.LeaderRequest:
		r.Name = []byte("election")
	case *pb.AuthUserGrantRoleRequest:
		r.User = pick(g, r.User, guest)
	case *pb.AuthUserRevokeRoleRequest:
		r.Name = pick(g, r.Name, guest)
	}
	return request
}

func (g *generator) fill(message protoreflect.Message, depth int) {
	if g.leader != nil && message.Descriptor().Name() == "LeaderKey" {
		proto.Merge(message.Interface(), g.leader)
		return
	}
	for _, choice := range all(message.Descriptor().Oneofs()) {
		fields := all(choice.Fields())
		field := pick(g, append(fields, fields[0], fields[0])...)
		message.Set(field, g.value(field, message.NewField(field), depth))
	}
	for _, field := range all(message.Descriptor().Fields()) {
		if field.ContainingOneof() != nil || g.Float64() >= cmp.Or(fieldProbabilities[field.TextName()], 1.0/3) {
			continue
		}
		if !field.IsList() {
			message.Set(field, g.value(field, message.NewField(field), depth))
			continue
		}
		list := message.Mutable(field).List()
		for range 1 + g.IntN(3) - depth/2 {
			list.Append(g.value(field, list.NewElement(), depth))
		}
	}
}

func (g *generator) value(field protoreflect.FieldDescriptor, empty protoreflect.Value, depth int) protoreflect.Value {
	switch field.Kind() {
	case protoreflect.MessageKind:
		g.fill(empty.Message(), depth+1)
		return empty
	case protoreflect.EnumKind:
		return protoreflect.ValueOf(pick(g, all(field.Enum().Values())...).Number())
	case protoreflect.BoolKind:
		return protoreflect.ValueOf(true)
	case protoreflect.Uint64Kind:
		return protoreflect.ValueOf(uint64(4711)) // not the ID of any member
	case protoreflect.Int64Kind:
		return protoreflect.ValueOf(g.number(field.TextName()))
	case protoreflect.BytesKind:
		return protoreflect.ValueOf([]byte(g.text(field.TextName())))
	}
	return protoreflect.ValueOf(g.text(field.TextName()))
}

func (g *generator) number(field string) int64 {
	switch {
	case field == "TTL":
		return pick[int64](g, 100_000, 9_000_000_000, 9_000_000_001)
	case field == "ID" || field == "lease":
		return pick[int64](g, 1, 2, 3, -4)
	case strings.HasSuffix(field, "revision") && g.IntN(20) > 0:
		return max(1, g.revision+1-g.Int64N(20))
	}
	return g.Int64N(6) - 1
}

func (g *generator) text(field string) string {
	switch field {
	case "key", "range_end":
		return pick(g, keys...)
	case "name", "user", "role":
		return pick(g, "ann", "bob")
	case "password":
		return "secret"
	case "hashedPassword":
		return hashedSecret
	case "version":
		return pick(g, "3.4", "3.6", "3.7.0", "3.9", "next")
	}
	return fmt.Sprint(g.IntN(4))
}
