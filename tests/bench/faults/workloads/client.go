// Clients, test data and load generation.

package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"faults/measure"
)

type endpoint struct {
	Address string
	CAFile  string // Empty without TLS.
	User    string // Empty without authentication.
}

func tlsConfig(caFile string) *tls.Config {
	if caFile == "" {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(caFile)))
	return config
}

type client struct {
	*clientv3.Client
	endpoint endpoint
}

// connect returns an etcd client with default settings, which closes itself after --timeout.
func (e endpoint) connect() client {
	ctx, cancel := context.WithTimeout(context.Background(), *timeout)
	c := must(clientv3.New(clientv3.Config{
		Endpoints: []string{clientURL(e.Address)}, TLS: tlsConfig(e.CAFile),
		Username: e.User, Password: e.User, Context: ctx, Logger: zap.NewNop()}))
	context.AfterFunc(c.Ctx(), func() {
		if ctx.Err() != nil {
			c.Close() // Some recipes ignore the context.
		}
		cancel()
	})
	return client{c, e}
}

// dial returns a connection that neither retries calls nor logs in again.
func (e endpoint) dial() *grpc.ClientConn {
	transport := insecure.NewCredentials()
	if e.CAFile != "" {
		transport = credentials.NewTLS(tlsConfig(e.CAFile))
	}
	return must(grpc.NewClient(e.Address, grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))))
}

// login returns a context that carries a new token.
func (e endpoint) login(ctx context.Context, conn *grpc.ClientConn) context.Context {
	request := &pb.AuthenticateRequest{Name: e.User, Password: e.User}
	token := must(pb.NewAuthClient(conn).Authenticate(ctx, request)).Token
	return metadata.AppendToOutgoingContext(ctx, "token", token)
}

func (c client) get(key string, options ...clientv3.OpOption) *clientv3.GetResponse {
	return must(c.Get(c.Ctx(), key, options...))
}

func (c client) list(prefix string, options ...clientv3.OpOption) *clientv3.GetResponse {
	return c.get(prefix, append(slices.Clip(options), clientv3.WithPrefix())...)
}

func (c client) put(key, value string, options ...clientv3.OpOption) {
	must(c.Put(c.Ctx(), key, value, options...))
}

func (c client) commit(ops ...clientv3.Op) *clientv3.TxnResponse {
	return must(c.Txn(c.Ctx()).Then(ops...).Commit())
}

func (c client) revision() int64         { return c.get("/").Header.Revision }
func (c client) grant() clientv3.LeaseID { return must(c.Grant(c.Ctx(), 3600)).ID }

// listPages lists a prefix like Kubernetes. Revision 0 selects the revision of the first page.
func (c client) listPages(prefix string, limit int, revision int64) (kvs []*mvccpb.KeyValue) {
	for start := prefix; ; start = string(kvs[len(kvs)-1].Key) + "\x00" {
		page := c.get(start, clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)),
			clientv3.WithLimit(int64(limit)), clientv3.WithRev(revision))
		kvs, revision = append(kvs, page.Kvs...), cmp.Or(revision, page.Header.Revision)
		if !page.More {
			return kvs
		}
		require(len(page.Kvs) == limit, "a page has %d of %d keys", len(page.Kvs), limit)
	}
}

// watch returns when the server has created the watch.
func (c client) watch(
	ctx context.Context, prefix string, options ...clientv3.OpOption,
) clientv3.WatchChan {
	watch := c.Watch(ctx, prefix,
		append(slices.Clip(options), clientv3.WithPrefix(), clientv3.WithCreatedNotify())...)
	response := <-watch
	require(response.Created, "the watch was not created: %v", response.Err())
	return watch
}

// receive returns at least count events.
func receive(watch clientv3.WatchChan, count int) (events []*clientv3.Event) {
	for len(events) < count {
		response, open := <-watch
		check(response.Err())
		require(open, "the watch closed after %d events", len(events))
		events = append(events, response.Events...)
	}
	return events
}

var noise = sync.OnceValue(func() string {
	data := make([]byte, 32<<20)
	must(rand.NewChaCha8([32]byte{}).Read(data))
	return string(data)
})

// objectText repeats a few structures around unique identifiers, like synod-bench --objects.
var objectText = sync.OnceValue(func() string {
	fields := []string{
		`"f:metadata":{"f:labels":{".":{},"f:app":{}},"name":"`,
		`{"lastTransitionTime":null,"status":"True","type":"`,
		`"resources":{"limits":{"cpu":"500m"}},"image":"`,
		`{"valueFrom":{"secretKeyRef":{"optional":false,"key":"`,
		`"volumeMounts":[{"readOnly":true,"mountPath":"/var/run/`,
		`"ownerReferences":[{"kind":"ReplicaSet","uid":"`}
	random := rand.New(rand.NewPCG(0, 0))
	var text []byte
	for len(text) < 32<<20 {
		text = append(text, fields[random.IntN(len(fields))]...)
		for range 16 + random.IntN(40) {
			text = strconv.AppendInt(text, random.Int64N(36), 36)
		}
		text = append(text, `"},`...)
	}
	return string(text)
})

// value returns bytes that depend on id. They are incompressible unless --objects is set.
func value(id, size int) string {
	source := noise
	if *useObjects {
		source = objectText
	}
	return source()[id*1_500_007%(len(source())-size):][:size]
}

// A dataset describes numbered keys and their values.
type dataset struct {
	prefix          string
	keys, valueSize int
}

func (d dataset) key(i int) string         { return fmt.Sprintf("%s%07d", d.prefix, i%d.keys) }
func (d dataset) value(i, pass int) string { return value(pass*d.keys+i, d.valueSize) }

// apply executes an operation on each key, in small transactions and in random order.
func (d dataset) apply(c client, pass int, op func(i int) clientv3.Op) {
	order := rand.New(rand.NewPCG(0, uint64(pass))).Perm(d.keys)
	batchSize := max(1, min(100, d.keys/200, 100_000/(len(d.prefix)+d.valueSize)))
	batches := slices.Collect(slices.Chunk(order, batchSize))
	const callers = 16
	parallel(callers, func(caller int) {
		for b := caller; b < len(batches); b += callers {
			var ops []clientv3.Op
			for _, i := range batches[b] {
				ops = append(ops, op(i))
			}
			c.commit(ops...)
		}
	})
}

// write puts every key. The values and their order depend on pass.
func (d dataset) write(c client, pass int, options ...clientv3.OpOption) {
	d.apply(c, pass, func(i int) clientv3.Op {
		return clientv3.OpPut(d.key(i), d.value(i, pass), options...)
	})
}

func (d dataset) deleteEach(c client) {
	d.apply(c, 0, func(i int) clientv3.Op { return clientv3.OpDelete(d.key(i)) })
}

// verify requires kvs to be exactly what the pass wrote, in key order.
func (d dataset) verify(kvs []*mvccpb.KeyValue, pass int) {
	d.verifyCount(len(kvs))
	for i, kv := range kvs {
		require(string(kv.GetKey()) == d.key(i), "key %d is %q", i, kv.GetKey())
		require(string(kv.Value) == d.value(i, pass), "%s has the wrong value", kv.Key)
	}
}

func (d dataset) verifyCount(count int) {
	require(count == d.keys, "received %d keys instead of %d", count, d.keys)
}

// parallel runs all callers to completion, and then fails if any of them failed.
func parallel(callers int, run func(caller int)) {
	errs := make([]error, callers)
	var group sync.WaitGroup
	for i := range callers {
		group.Go(func() { errs[i] = try(func() { run(i) }) })
	}
	group.Wait()
	if errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(errs) > 0 {
		require(callers == 1, "%d of %d callers: %v", len(errs), callers, errs[0])
		check(errs[0])
	}
}

func roundDuration() time.Duration { return cmp.Or(*duration, 300*time.Millisecond) }

// A step is one iteration of a caller. Within a round, n is unique.
type step func(caller, n int)

// timePerStep runs one round, in which each caller takes at least one step. It returns the inverse
// of the throughput in milliseconds.
func timePerStep(callers int, run step) float64 {
	var steps atomic.Int64
	deadline := time.Now().Add(roundDuration())
	elapsed := measure.Milliseconds(func() {
		parallel(callers, func(caller int) {
			for more := true; more; more = time.Now().Before(deadline) {
				run(caller, int(steps.Add(1)))
			}
		})
	})
	return elapsed / float64(steps.Load())
}

type samples struct {
	Milliseconds []float64
	Errors       []string
}

// atRate starts calls on a fixed schedule until ctx is done, even if earlier calls are pending.
func atRate(ctx context.Context, perSecond int, call func(n int)) (result samples) {
	var group sync.WaitGroup
	var mutex sync.Mutex
	for n, due := 0, time.Now(); n == 0 || ctx.Err() == nil; n++ {
		group.Go(func() {
			var err error
			elapsed := measure.Milliseconds(func() { err = try(func() { call(n) }) })
			mutex.Lock()
			defer mutex.Unlock()
			result.Milliseconds = append(result.Milliseconds, elapsed)
			if err != nil {
				result.Errors = append(result.Errors, err.Error())
			}
		})
		due = due.Add(time.Second / time.Duration(perSecond))
		time.Sleep(time.Until(due))
	}
	group.Wait()
	return result
}

func (s samples) check() {
	if len(s.Errors) > 0 {
		panic(fmt.Errorf("%d of %d calls: %s", len(s.Errors), len(s.Milliseconds), s.Errors[0]))
	}
}
