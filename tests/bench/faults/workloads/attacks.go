// The most expensive known inputs of each method in common/etcd/methods.cc.

package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

const maxTxnOps = 128

var (
	manyKeys = dataset{"/many/", 100_000, 16}
	// The prefix of manyKeys as a lock or an election, in which each key is a candidate.
	crowdedName = strings.TrimSuffix(manyKeys.prefix, "/")
	largeText   = strings.Repeat("x", largeValues.valueSize)
)

func constant(request any) func(int) []byte {
	data := serialize(request)
	return func(int) []byte { return data }
}

// repeat returns an attack that writes the datasets and then always sends the same request.
func repeat(request any, datasets ...dataset) attack {
	return func(c client) func(int) []byte {
		for _, d := range datasets {
			d.write(c, 0)
		}
		return constant(request)
	}
}

func (d dataset) bounds() (key, end []byte) {
	return []byte(d.prefix), []byte(clientv3.GetPrefixRangeEnd(d.prefix))
}

func (d dataset) rangeRequest() *pb.RangeRequest {
	key, end := d.bounds()
	return &pb.RangeRequest{Key: key, RangeEnd: end}
}

// sortedRange reads all values to return one key.
func sortedRange(d dataset) *pb.RangeRequest {
	r := d.rangeRequest()
	r.SortTarget, r.SortOrder = pb.RangeRequest_VALUE, pb.RangeRequest_DESCEND
	r.Limit, r.KeysOnly = 1, true
	return r
}

func putOp(request *pb.PutRequest) *pb.RequestOp {
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: request}}
}

func scanningTxn(d dataset, scans int, writes bool) attack {
	scan := &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: sortedRange(d)}}
	ops := slices.Repeat([]*pb.RequestOp{scan}, scans)
	if writes {
		ops = append(ops, putOp(&pb.PutRequest{Key: []byte("/written")}))
	}
	return repeat(&pb.TxnRequest{Success: ops}, d)
}

func comparingTxn(d dataset) attack {
	key, end := d.bounds()
	compare := &pb.Compare{Key: key, RangeEnd: end, Target: pb.Compare_VALUE,
		Result: pb.Compare_NOT_EQUAL, TargetUnion: &pb.Compare_Value{Value: key}}
	return repeat(&pb.TxnRequest{Compare: slices.Repeat([]*pb.Compare{compare}, maxTxnOps),
		Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("/written")})}}, d)
}

// comparingRanges compares the versions of overlapping ranges, each of which needs its own scan.
func comparingRanges(d dataset) attack {
	key, end := d.bounds()
	txn := &pb.TxnRequest{Success: []*pb.RequestOp{putOp(&pb.PutRequest{Key: []byte("/written")})}}
	for i := range maxTxnOps {
		txn.Compare = append(txn.Compare, &pb.Compare{
			Key: key, RangeEnd: slices.Concat(end, []byte{byte(i)}), Result: pb.Compare_GREATER})
	}
	return repeat(txn, d)
}

// nestedPuts returns a transaction whose branches have the given numbers of operations.
func nestedPuts(key string, widths ...int) *pb.RequestOp {
	if len(widths) == 0 {
		return putOp(&pb.PutRequest{Key: []byte(key)})
	}
	txn := &pb.TxnRequest{}
	for i := range widths[0] {
		txn.Success = append(txn.Success, nestedPuts(key+string(rune(i)), widths[1:]...))
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}
}

// deleteDeletedKeys repeats a delete that finds only tombstones.
func deleteDeletedKeys(c client) func(int) []byte {
	d := dataset{"/deleted/" + strings.Repeat("k", 100), 400, 1}
	d.write(c, 0)
	d.deleteEach(c)
	c.put("/live", "")
	key, end := d.bounds()
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &pb.DeleteRangeRequest{Key: key, RangeEnd: end}}}
	for range 2 {
		txn := &pb.TxnRequest{Success: slices.Repeat([]*pb.RequestOp{op}, maxTxnOps/2)}
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: txn}}
	}
	return constant(op.GetRequestTxn())
}

func touchWatchedValues(c client) func(int) []byte {
	largeValues.write(c, 0)
	openFilteredWatches(c, largeValues.prefix)
	var ops []*pb.RequestOp
	for i := range largeValues.keys {
		ops = append(ops, putOp(&pb.PutRequest{Key: []byte(largeValues.key(i)), IgnoreValue: true}))
	}
	return constant(&pb.TxnRequest{Success: ops})
}

func readHistory(c client) func(int) []byte {
	manyKeys.write(c, 0)
	request := manyKeys.rangeRequest()
	request.Revision, request.Limit = c.revision(), 1
	manyKeys.deleteEach(c)
	return constant(request)
}

// consume returns an attack whose requests each remove a dataset that is attached to a lease. The
// first requests remove prepared datasets. Later ones first write a smaller dataset.
func consume(request func(dataset, clientv3.LeaseID) any) attack {
	return func(c client) func(int) []byte {
		create := func(d dataset) []byte {
			lease := c.grant()
			d.write(c, 0, clientv3.WithLease(lease))
			return serialize(request(d, lease))
		}
		prepared := [][]byte{create(manyKeys), create(largeValues)}
		return func(n int) []byte {
			if n <= len(prepared) {
				return prepared[n-1]
			}
			return create(dataset{fmt.Sprintf("/consumed/%d/", n), 10_000, 16})
		}
	}
}

func deleteDataset(d dataset, _ clientv3.LeaseID) any {
	key, end := d.bounds()
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: true}
}

func revokeLease(_ dataset, lease clientv3.LeaseID) any {
	return &pb.LeaseRevokeRequest{ID: int64(lease)}
}

func compactHistory(c client) func(int) []byte {
	manyKeys.write(c, 0)
	first := c.revision()
	manyKeys.write(c, 1)
	return func(n int) []byte {
		return serialize(&pb.CompactionRequest{Revision: first + int64(n%1000), Physical: true})
	}
}

// onLargeLease returns an attack that sends the ID of a lease with many keys, followed by fields.
func onLargeLease(fields ...any) attack {
	return func(c client) func(int) []byte {
		lease := c.grant()
		manyKeys.write(c, 0, clientv3.WithLease(lease))
		return constant(encode(append([]any{lease}, fields...)...))
	}
}

func listManyLeases(c client) func(int) []byte {
	parallel(100, func(int) {
		for range 200 {
			c.grant()
		}
	})
	return constant("")
}

func replayHistory(d dataset, filters ...pb.WatchCreateRequest_FilterType) attack {
	key, end := d.bounds()
	return repeat(createWatch(&pb.WatchCreateRequest{
		Key: key, RangeEnd: end, StartRevision: 1, PrevKv: true, Filters: filters}), d, d)
}

// joinCrowd adds a candidate with a new lease to a lock or an election.
func joinCrowd(value any) attack {
	return func(c client) func(int) []byte {
		manyKeys.write(c, 0)
		return func(int) []byte { return serialize(encode(crowdedName, c.grant(), value)) }
	}
}

// leaderKey writes a candidate with a large value and returns its v3electionpb.LeaderKey.
func leaderKey(c client, n int) string {
	key, lease := fmt.Sprint("/election/", n), c.grant()
	response := must(c.Put(c.Ctx(), key, largeText, clientv3.WithLease(lease)))
	return encode("/election", key, response.Header.Revision, lease)
}

func proclaim(c client) func(int) []byte { return constant(encode(leaderKey(c, 0), largeText)) }

func resign(c client) func(int) []byte {
	return func(n int) []byte { return serialize(encode(leaderKey(c, n))) }
}

func unlock(c client) func(int) []byte {
	manyKeys.write(c, 0)
	return func(n int) []byte { return serialize(encode(manyKeys.key(n))) }
}

// listVersions returns an attack that requests one byte of every version of a key.
func listVersions(versions, valueSize int) attack {
	return func(c client) func(int) []byte {
		const key, writers = "/versions", 50
		parallel(writers, func(writer int) {
			for range versions / writers {
				c.put(key, value(writer, valueSize))
			}
		})
		return constant(encode(key, nil, versions, 1))
	}
}

// translateBusyTime asks for a time at which only the keys of another prefix were written.
func translateBusyTime(c client) func(int) []byte {
	start := time.Now()
	manyKeys.write(c, 0)
	return constant(encode("/other/", start.Add(time.Since(start)/2).UnixMilli()))
}

func floods() (all []flood) {
	// The numbers of callers. Few callers suffice for large messages, which this process buffers.
	const few, many, streams = 32, 512, 4000
	var service string
	addStream := func(name string, callers, messages int, attack attack) {
		method, variant, _ := strings.Cut(name, "-")
		all = append(all, flood{service + "/" + method, variant, callers, messages, attack})
	}
	add := func(name string, callers int, attack attack) { addStream(name, callers, 1, attack) }

	service = "etcdserverpb.KV"
	add("Range-large", few, repeat(largeValues.rangeRequest(), largeValues))
	add("Range-sorted", many, repeat(sortedRange(manyKeys), manyKeys))
	add("Range-history", many, readHistory)
	add("RangeStream", few, repeat(largeValues.rangeRequest(), largeValues))
	add("Put", 4*few, repeat(
		&pb.PutRequest{Key: []byte("/put"), Value: []byte(value(0, len(largeText))), PrevKv: true}))
	add("DeleteRange", 4, consume(deleteDataset))
	add("Txn-read", many, scanningTxn(manyKeys, maxTxnOps, false))
	add("Txn-write-scan", many, scanningTxn(manyKeys, 1, true))
	add("Txn-write-scans", many, scanningTxn(manyKeys, maxTxnOps-1, true))
	add("Txn-compare-many", many, comparingTxn(manyKeys))
	add("Txn-compare-ranges", many, comparingRanges(manyKeys))
	add("Txn-compare-large", many, comparingTxn(largeValues))
	add("Txn-nested", few, repeat(nestedPuts("/", 2, 62, 64).GetRequestTxn()))
	add("Txn-tombstones", few, deleteDeletedKeys)
	add("Txn-ignore-value", many, touchWatchedValues)
	add("Compact", many, compactHistory)

	service = "etcdserverpb.Watch"
	addStream("Watch-large", few, 100, replayHistory(largeValues))
	addStream("Watch-filtered", few, 1000, replayHistory(manyKeys, pb.WatchCreateRequest_NOPUT))

	service = "etcdserverpb.Lease"
	add("LeaseGrant", many, repeat(&pb.LeaseGrantRequest{TTL: 1}))
	add("LeaseRevoke", 4, consume(revokeLease))
	add("LeaseTimeToLive", many, onLargeLease(1)) // Requests the keys.
	add("LeaseLeases", many, listManyLeases)
	addStream("LeaseKeepAlive", few, math.MaxInt, onLargeLease())

	service = "v3lockpb.Lock"
	add("Lock", many, joinCrowd(nil))
	add("Unlock", many, unlock)

	service = "v3electionpb.Election"
	add("Campaign", 4*few, joinCrowd(largeText))
	add("Proclaim", 4*few, proclaim)
	add("Leader", many, repeat(encode(crowdedName), manyKeys))
	add("Observe", streams, repeat(encode(crowdedName), manyKeys))
	add("Resign", few, resign)

	service = "synod.store.v1.Store"
	add("Usage-many", many, repeat(encode(manyKeys.prefix, nil, 1000), manyKeys, manyKeys))
	add("Usage-large", many, repeat(encode(largeValues.prefix), largeValues, largeValues))
	add("History-many", many, listVersions(20_000, 16))
	add("History-large", many, listVersions(100, largeValues.valueSize))
	add("RevisionAt", many, translateBusyTime)

	// Most of the following methods need the root role, so they measure the cost of a rejection.
	add("Load", many, repeat(""))
	add("Changes", many, repeat(encode(encode(1)), manyKeys))
	add("ListLeases", many, listManyLeases)

	service = "synod.sharding.v1.Shards"
	for _, method := range []string{"AddShard", "RemoveShard", "StartMove", "AbortMove"} {
		add(method, few, repeat(encode(largeText)))
	}
	add("CheckMove", few, repeat(encode(encode(largeText))))
	add("ListShards", many, repeat(""))

	service = "synod.sharding.v1.ShardPeer"
	add("Call", many, repeat(""))

	service = "etcdserverpb.Cluster"
	var urls []string
	for i := range 50_000 {
		urls = append(urls, fmt.Sprint("http://127.0.0.2:", i+1))
	}
	add("MemberList", many, repeat(&pb.MemberListRequest{Linearizable: true}))
	add("MemberAdd", few, repeat(&pb.MemberAddRequest{PeerURLs: urls}))
	add("MemberUpdate", few, repeat(&pb.MemberUpdateRequest{ID: 1, PeerURLs: urls}))
	add("MemberRemove", many, repeat(&pb.MemberRemoveRequest{ID: 1}))
	add("MemberPromote", many, repeat(&pb.MemberPromoteRequest{ID: 1}))

	service = "etcdserverpb.Maintenance"
	for _, method := range []string{"Status", "Defragment", "Hash", "HashKV", "Snapshot"} {
		add(method, many, repeat("", manyKeys))
	}
	add("Alarm", many, repeat(&pb.AlarmRequest{Action: pb.AlarmRequest_GET}))
	add("MoveLeader", many, repeat(&pb.MoveLeaderRequest{TargetID: 1}))
	add("Downgrade", few, repeat(&pb.DowngradeRequest{Version: largeText}))

	service = "etcdserverpb.Auth"
	for _, method := range []string{"AuthEnable", "AuthDisable", "AuthStatus",
		"UserList", "RoleList"} {
		add(method, many, repeat(""))
	}
	for _, method := range []string{"Authenticate", "UserAdd", "UserChangePassword"} {
		add(method, many, repeat(encode(workloadUser, workloadUser))) // A password to hash.
	}
	for _, method := range []string{"UserGet", "RoleGet"} {
		add(method, many, repeat(encode(workloadUser)))
	}
	for _, method := range []string{"UserDelete", "RoleAdd", "RoleDelete"} {
		add(method, few, repeat(encode(largeText)))
	}
	for _, method := range []string{"UserGrantRole", "UserRevokeRole", "RoleRevokePermission"} {
		add(method, few, repeat(encode(workloadUser, largeText)))
	}
	add("RoleGrantPermission", few, repeat(encode(workloadUser, encode(nil, largeText))))

	service = "synod.cluster.v1.Cluster"
	for _, method := range []string{"Identify", "OpenSession", "FinalizeUpgrade", "Growth"} {
		add(method, many, repeat(""))
	}
	add("WatchView", streams, repeat(encode(1)))    // The shortest interval.
	add("RecordBackup", many, repeat(encode(1)))    // A valid revision.
	add("TraceWrite", many, repeat(encode(10_000))) // The longest wait.

	service = "synod.cluster.v1.Balancers"
	for _, method := range []string{"GetSettings", "ListBalancers", "GetRoutes", "ChangeSettings"} {
		add(method, many, repeat(""))
	}
	add("Report", many, repeat(encode("secret", encode("name"))))
	add("CheckOperator", many, repeat(encode(workloadUser, "wrong")))

	service = "synod.cluster.v1.Standby"
	add("GetStandby", many, repeat(""))
	add("GetPhase", many, repeat(""))
	add("Mirror", few, repeat(encode(nil, encode(largeText)))) // One change with a large key.
	add("Switch", many, repeat(encode(nil, 1)))

	service = "grpc.health.v1.Health"
	add("Check", many, repeat(""))
	add("Watch", streams, repeat(""))

	for _, version := range []string{"v1", "v1alpha"} {
		service = "grpc.reflection." + version + ".ServerReflection"
		fileContainingSymbol := encode(nil, nil, nil, "etcdserverpb.Auth")
		addStream("ServerReflectionInfo-"+version, few, math.MaxInt, repeat(fileContainingSymbol))
	}
	return all
}
