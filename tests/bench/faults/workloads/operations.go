// The operations of random workloads. No operation modifies the store's dataset, because the
// faster system would then have more history to read.

package main

import (
	"context"
	"fmt"
	"math"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	recipe "go.etcd.io/etcd/client/v3/experimental/recipes"
)

type environment struct {
	client
	prefix  string // For the operation's own keys.
	callers int
	store   *store
}

func (e environment) key(i int) string { return fmt.Sprintf("%s%04d/", e.prefix, i) }

type operation struct {
	maxCallers int
	prepare    func(environment) step
}

var operations = map[string]func(*generator, dataset) operation{
	"get": drawGet, "range": drawRange, "sorted-range": drawSortedRange, "pages": drawPages,
	"put": drawPut, "delete": drawDelete, "update": drawUpdate, "txn": drawTxn,
	"watch": drawWatch, "replay": drawReplay, "lease": drawLease, "keep-alive": drawKeepAlive,
	"mutex": drawMutex, "election": drawElection, "queue": drawQueue, "stm": drawSTM,
}

// The work of contending callers grows quadratically.
const maxContenders = 16

// readers returns how many callers may each read the given number of keys at once.
func (d dataset) readers(keys int) int {
	return min(maxKeysInFlight/keys, maxBytesInFlight/keys/(len(d.prefix)+d.valueSize))
}

// writers is like readers. A write costs more, because every member stores it.
func writers(keys, valueSize int) int { return dataset{valueSize: valueSize}.readers(8 * keys) }

func stateless(maxCallers int, run func(e environment, caller, n int)) operation {
	return operation{maxCallers, func(e environment) step {
		return func(caller, n int) { run(e, caller, n) }
	}}
}

// scatter maps consecutive numbers to distant keys.
func scatter(n int) int { return n * 104_729 }

// drawRead draws the options that all reads share. request returns the key and further options.
func drawRead(
	g *generator, maxCallers int, request func(e environment, n int) (string, []clientv3.OpOption),
) operation {
	shared := slices.Concat(g.option("serializable", clientv3.WithSerializable()),
		g.option("keys-only", clientv3.WithKeysOnly()))
	historical := g.sometimes("historical")
	return stateless(maxCallers, func(e environment, _, n int) {
		key, options := request(e, n)
		if options = slices.Concat(options, shared); historical {
			options = append(options, clientv3.WithRev(e.store.nextOldRevision()))
		}
		require(e.get(key, options...).Count > 0, "a read found no keys")
	})
}

func drawGet(g *generator, d dataset) operation {
	return drawRead(g, d.readers(1), func(_ environment, n int) (string, []clientv3.OpOption) {
		return d.key(scatter(n)), nil
	})
}

// span returns the bounds of the nth range that has the given number of keys.
func (d dataset) span(n, keys int) (key, end string) {
	first := scatter(n) % (d.keys - keys + 1)
	return d.key(first), d.key(first+keys-1) + "\x00"
}

func drawRange(g *generator, d dataset) operation {
	keys, count := g.size("span", 2, d.keys), g.option("count-only", clientv3.WithCountOnly())
	limit := clientv3.WithLimit(pick[int64](g, "limit", 0, 0, 1, 500))
	return drawRead(g, d.readers(keys), func(_ environment, n int) (string, []clientv3.OpOption) {
		key, end := d.span(n, keys)
		return key, append([]clientv3.OpOption{clientv3.WithRange(end), limit}, count...)
	})
}

func drawSortedRange(g *generator, d dataset) operation {
	target := pick(g, "by", pb.RangeRequest_KEY, pb.RangeRequest_VERSION, pb.RangeRequest_CREATE,
		pb.RangeRequest_MOD, pb.RangeRequest_VALUE)
	order := pick(g, "order", pb.RangeRequest_ASCEND, pb.RangeRequest_DESCEND)
	limit := pick[int64](g, "limit", 0, 1, 1, 500)
	filter := map[string]func(int64) clientv3.OpOption{
		"min-mod": clientv3.WithMinModRev, "max-mod": clientv3.WithMaxModRev,
		"min-create": clientv3.WithMinCreateRev, "max-create": clientv3.WithMaxCreateRev,
	}[pick(g, "filter", "none", "none", "none", "min-mod", "max-mod", "min-create", "max-create")]
	return drawRead(g, d.readers(d.keys), func(e environment, _ int) (string, []clientv3.OpOption) {
		options := []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(limit),
			clientv3.WithSort(clientv3.SortTarget(target), clientv3.SortOrder(order))}
		if filter != nil {
			options = append(options, filter(e.store.oldRevision))
		}
		return d.prefix, options
	})
}

func drawPages(g *generator, d dataset) operation {
	limit, historical := g.size("limit", d.keys/50+1, d.keys), g.sometimes("historical")
	return stateless(min(32, d.readers(2*d.keys)), func(e environment, _, _ int) {
		var revision int64
		if historical {
			revision = e.store.nextOldRevision()
		}
		d.verifyCount(len(e.listPages(d.prefix, limit, revision)))
	})
}

func drawPut(g *generator, _ dataset) operation {
	size, keys := g.size("size", 1, maxValueSize), g.size("distinct", 1, 10_000)
	previous, leased := g.option("prev-kv", clientv3.WithPrevKV()), g.sometimes("leased")
	touch := g.sometimes("ignore-value")
	return operation{writers(1, size), func(e environment) step {
		options := previous
		if leased {
			options = append(slices.Clip(options), clientv3.WithLease(e.grant()))
		}
		return func(_, n int) {
			e.put(e.key(n%keys), value(n, size), options...)
			if touch {
				e.put(e.key(n%keys), "", clientv3.WithIgnoreValue(), clientv3.WithIgnoreLease())
			}
		}
	}}
}

// A batch describes puts that fit in one transaction.
type batch struct{ keys, size int }

func drawBatch(g *generator) batch {
	keys := g.size("batch", 1, maxTxnOps)
	return batch{keys, g.size("size", 1, maxValueSize/keys)}
}

func (b batch) puts(prefix string, n int, options ...clientv3.OpOption) (ops []clientv3.Op) {
	for i := range b.keys {
		ops = append(ops, clientv3.OpPut(fmt.Sprint(prefix, i),
			value(n*b.keys+i, b.size), options...))
	}
	return ops
}

func drawDelete(g *generator, _ dataset) operation {
	b := drawBatch(g)
	options := append(g.option("prev-kv", clientv3.WithPrevKV()), clientv3.WithPrefix())
	return stateless(writers(b.keys, b.size), func(e environment, caller, n int) {
		e.commit(b.puts(e.key(caller), n)...)
		deleted := must(e.Delete(e.Ctx(), e.key(caller), options...)).Deleted
		require(int(deleted) == b.keys, "deleted %d of %d keys", deleted, b.keys)
	})
}

// drawUpdate draws the compare-and-swap of Kubernetes.
func drawUpdate(g *generator, _ dataset) operation {
	size := g.size("size", 100, maxValueSize)
	return operation{writers(1, size), func(e environment) step {
		revisions := make([]int64, e.callers)
		return func(caller, n int) {
			key := e.key(caller)
			response := must(e.Txn(e.Ctx()).
				If(clientv3.Compare(clientv3.ModRevision(key), "=", revisions[caller])).
				Then(clientv3.OpPut(key, value(n, size))).Else(clientv3.OpGet(key)).Commit())
			require(response.Succeeded, "an uncontended compare-and-swap failed")
			revisions[caller] = response.Header.Revision
		}
	}}
}

func drawTxn(g *generator, d dataset) operation {
	ranges := g.size("ranges", 1, 40)
	keys := g.size("span", 1, d.keys/ranges)
	readOnly, compare, nested :=
		g.sometimes("read-only"), g.sometimes("compare"), g.sometimes("nested")
	maxCallers := min(d.readers(2*ranges*keys), writers(ranges, 4*len(d.prefix)))
	return stateless(maxCallers, func(e environment, caller, n int) {
		var conditions []clientv3.Cmp
		var ops []clientv3.Op
		for i := range ranges {
			key, end := d.span(n*ranges+i, keys)
			if ops = append(ops, clientv3.OpGet(key, clientv3.WithRange(end))); compare {
				conditions = append(conditions,
					clientv3.Compare(clientv3.Value(key), "!=", "").WithRange(end))
			}
		}
		if !readOnly {
			ops = append(ops, clientv3.OpPut(e.key(caller), ""))
		}
		if nested {
			ops = []clientv3.Op{clientv3.OpTxn(nil, ops, nil)}
		}
		response := must(e.Txn(e.Ctx()).If(conditions...).Then(ops...).Commit())
		require(response.Succeeded, "a true comparison failed")
	})
}

func drawWatchOptions(g *generator) []clientv3.OpOption {
	return slices.Concat(g.option("prev-kv", clientv3.WithPrevKV()),
		g.option("fragment", clientv3.WithFragment()),
		g.option("no-delete", clientv3.WithFilterDelete()))
}

func drawWatch(g *generator, _ dataset) operation {
	b, watchers, options := drawBatch(g), g.size("watchers", 1, 50), drawWatchOptions(g)
	// The client creates its watches one at a time.
	maxCallers := min(200/watchers, writers(b.keys*watchers, b.size))
	return operation{maxCallers, func(e environment) step {
		watches := make([][]clientv3.WatchChan, e.callers)
		for caller := range watches {
			for range watchers {
				watches[caller] = append(watches[caller],
					e.watch(e.Ctx(), e.key(caller), options...))
			}
		}
		return func(caller, n int) {
			e.commit(b.puts(e.key(caller), n)...)
			for _, watch := range watches[caller] {
				receive(watch, b.keys)
			}
		}
	}}
}

// drawReplay draws watches that start in the past.
func drawReplay(g *generator, _ dataset) operation {
	keys := g.size("events", 1, 5000)
	size, options := g.size("size", 1, min(maxValueSize, maxStoreBytes/4/keys)), drawWatchOptions(g)
	return operation{min(50, writers(keys, size)), func(e environment) step {
		options := append(slices.Clip(options), clientv3.WithRev(e.revision()+1))
		dataset{e.prefix, keys, size}.write(e.client, 0)
		return func(_, _ int) {
			ctx, cancel := context.WithCancel(e.Ctx())
			defer cancel()
			receive(e.watch(ctx, e.prefix, options...), keys)
		}
	}}
}

func drawLease(g *generator, _ dataset) operation {
	b := drawBatch(g)
	return stateless(writers(b.keys, b.size), func(e environment, caller, n int) {
		lease := e.grant()
		e.commit(b.puts(e.key(caller), n, clientv3.WithLease(lease))...)
		keys := must(e.TimeToLive(e.Ctx(), lease, clientv3.WithAttachedKeys())).Keys
		require(len(keys) == b.keys, "the lease has %d of %d keys", len(keys), b.keys)
		must(e.Revoke(e.Ctx(), lease))
	})
}

// withSessions gives each caller a session.
func withSessions(maxCallers int, run func(environment, *concurrency.Session, int)) operation {
	return operation{maxCallers, func(e environment) step {
		sessions := make([]*concurrency.Session, e.callers)
		parallel(e.callers, func(i int) {
			sessions[i] = must(concurrency.NewSession(e.Client, concurrency.WithTTL(3600)))
		})
		return func(caller, _ int) {
			if err := try(func() { run(e, sessions[caller], caller) }); err != nil {
				sessions[caller].Close() // Releases the callers that wait for this one.
				check(err)
			}
		}
	}}
}

func drawKeepAlive(*generator, dataset) operation {
	return withSessions(math.MaxInt, func(e environment, session *concurrency.Session, _ int) {
		must(e.KeepAliveOnce(e.Ctx(), session.Lease()))
	})
}

// drawContention returns how many callers share a name, and the limit on all callers.
func drawContention(g *generator) (contenders, maxCallers int) {
	contenders = pick(g, "contenders", 1, 1, 4, maxContenders)
	return contenders, 1000 / contenders
}

func drawMutex(g *generator, _ dataset) operation {
	contenders, maxCallers := drawContention(g)
	return withSessions(maxCallers, func(e environment, session *concurrency.Session, caller int) {
		mutex := concurrency.NewMutex(session, e.key(caller/contenders))
		check(mutex.Lock(e.Ctx()))
		check(mutex.Unlock(e.Ctx()))
	})
}

func drawElection(g *generator, _ dataset) operation {
	contenders, maxCallers := drawContention(g)
	return withSessions(maxCallers, func(e environment, session *concurrency.Session, caller int) {
		election := concurrency.NewElection(session, e.key(caller/contenders))
		check(election.Campaign(e.Ctx(), "candidate"))
		check(election.Proclaim(e.Ctx(), "leader"))
		leader := must(election.Leader(e.Ctx())).Kvs[0]
		require(string(leader.Key) == election.Key(), "another candidate is the leader")
		check(election.Resign(e.Ctx()))
	})
}

func drawQueue(g *generator, _ dataset) operation {
	backlog, size := g.size("backlog", 1, 2000), g.size("size", 1, 4096)
	return operation{maxContenders, func(e environment) step {
		dataset{e.prefix + "/", backlog, size}.write(e.client, 0)
		queue := recipe.NewQueue(e.Client, e.prefix)
		return func(_, n int) {
			check(queue.Enqueue(value(n, size)))
			must(queue.Dequeue())
		}
	}}
}

func drawSTM(g *generator, _ dataset) operation {
	contenders, maxCallers := drawContention(g)
	keys := g.size("accounts", 1, 8)
	isolation := pick(g, "isolation", concurrency.SerializableSnapshot, concurrency.Serializable,
		concurrency.RepeatableReads, concurrency.ReadCommitted)
	return stateless(maxCallers, func(e environment, caller, n int) {
		must(concurrency.NewSTM(e.Client, func(stm concurrency.STM) error {
			for i := range keys {
				key := fmt.Sprint(e.key(caller/contenders), i)
				stm.Get(key)
				stm.Put(key, value(n, 16))
			}
			return nil
		}, concurrency.WithIsolation(isolation), concurrency.WithAbortContext(e.Ctx())))
	})
}
