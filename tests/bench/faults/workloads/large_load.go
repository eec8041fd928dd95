// The mixed load of a very large Kubernetes cluster.

package main

import (
	"context"
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"faults/measure"
)

var (
	podCount  = flag.Int("pods", 1_000_000, "large, soak: number of pods")
	podBytes  = flag.Int("pod-bytes", 4<<10, "large, soak: size of a pod")
	nodeCount = flag.Int("nodes", 100_000, "large, soak: number of node leases of 512 bytes")
)

// Kubernetes compacts every 5 minutes and keeps events for an hour. Shorter periods let a short run
// reach a steady state.
const (
	compactionInterval = 15 * time.Second
	eventTTLSeconds    = 20
	eventLeaseReuse    = time.Second
	writesPerPage      = 500 // One page of 500 pods is listed per this many writes.
	maxPendingWrites   = 10_000
)

// A resource is a set of objects that are updated as kube-apiserver updates them.
type resource struct {
	dataset
	revisions []atomic.Int64
}

func newResource(d dataset) *resource { return &resource{d, make([]atomic.Int64, d.keys)} }

// create writes all objects in random order.
func (r *resource) create(c client) {
	batches := slices.Collect(slices.Chunk(rand.Perm(r.keys), min(128, 400_000/r.valueSize)))
	const callers = 8
	parallel(callers, func(caller int) {
		for b := caller; b < len(batches); b += callers {
			var ops []clientv3.Op
			for _, i := range batches[b] {
				ops = append(ops, clientv3.OpPut(r.key(i), r.value(i, 0)))
			}
			await("a batch of objects", func() {
				revision := c.commit(ops...).Header.Revision
				for _, i := range batches[b] {
					r.revisions[i].Store(revision)
				}
			})
		}
	})
}

// update changes a random object, and returns its new revision.
func (r *resource) update(c client, n int) int64 {
	i := rand.IntN(r.keys)
	for key := r.key(i); ; {
		response := must(c.Txn(c.Ctx()).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", r.revisions[i].Load())).
			Then(clientv3.OpPut(key, value(n, r.valueSize))).Else(clientv3.OpGet(key)).Commit())
		if response.Succeeded {
			r.revisions[i].Store(response.Header.Revision)
			return response.Header.Revision
		}
		r.revisions[i].Store(response.Responses[0].GetResponseRange().Kvs[0].ModRevision)
	}
}

// A largeLoad has one connection for each resource, like kube-apiserver.
type largeLoad struct {
	pods, nodes             *resource
	events                  dataset
	podClient, nodeClient   client
	eventClient             client
	writes, revision        atomic.Int64
	eventLease              atomic.Int64
	confirmedPuts, seenPuts atomic.Int64
	nextPageKey             string
	listRevision            int64
	backgroundError         atomic.Pointer[error]
}

// newLargeLoad fills the store, and then starts the watchers, compactions and leases of events.
func newLargeLoad(s subject) *largeLoad {
	l := &largeLoad{
		pods:      newResource(dataset{"/registry/pods/default/pod-", *podCount, *podBytes}),
		nodes:     newResource(dataset{"/registry/leases/kube-node-lease/node-", *nodeCount, 512}),
		events:    dataset{"/registry/events/default/event-", 1 << 40, 1 << 10},
		podClient: s.connect(0), nodeClient: s.connect(0), eventClient: s.connect(0)}
	l.pods.create(l.podClient)
	l.nodes.create(l.nodeClient)
	l.revision.Store(l.podClient.revision())
	go l.watch(l.podClient, l.pods.prefix)
	go l.watch(l.nodeClient, l.nodes.prefix)
	go l.watch(l.eventClient, l.events.prefix)
	grantEventLease := func() {
		l.eventLease.Store(int64(must(l.eventClient.Grant(l.eventClient.Ctx(), eventTTLSeconds)).ID))
	}
	grantEventLease()
	go l.repeat(eventLeaseReuse, grantEventLease)
	var compacted, due int64
	go l.repeat(compactionInterval, func() {
		if due > compacted {
			must(l.podClient.Compact(l.podClient.Ctx(), due))
		}
		compacted, due = due, l.revision.Load()
	})
	return l
}

// repeat ignores failures, because Kubernetes also tries again in the next period.
func (l *largeLoad) repeat(interval time.Duration, run func()) {
	for time.Sleep(interval); l.podClient.Ctx().Err() == nil; time.Sleep(interval) {
		_ = try(run)
	}
}

func (l *largeLoad) watch(c client, prefix string) {
	for response := range c.Watch(c.Ctx(), prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(),
		clientv3.WithRev(l.revision.Load()+1)) {
		if err := response.Err(); err != nil {
			l.backgroundError.Store(&err)
		}
		for _, event := range response.Events {
			if event.Type == clientv3.EventTypePut {
				l.seenPuts.Add(1)
			}
		}
	}
}

// write makes one of 60 % node lease updates, 30 % pod updates and 10 % new events.
func (l *largeLoad) write() {
	switch n := int(l.writes.Add(1)); {
	case n%10 < 6:
		l.revision.Store(l.nodes.update(l.nodeClient, n))
	case n%10 < 9:
		l.pods.update(l.podClient, n)
	default:
		c, key := l.eventClient, l.events.key(n)
		lease := clientv3.WithLease(clientv3.LeaseID(l.eventLease.Load()))
		must(c.Txn(c.Ctx()).If(clientv3.Compare(clientv3.ModRevision(key), "=", 0)).
			Then(clientv3.OpPut(key, value(n, l.events.valueSize), lease)).Commit())
	}
	l.confirmedPuts.Add(1)
}

// listPage continues the list of all pods. After a compaction, it continues at the newest revision.
func (l *largeLoad) listPage() {
	c, prefix := l.podClient, l.pods.prefix
	page, err := c.Get(c.Ctx(), max(l.nextPageKey, prefix), clientv3.WithLimit(500),
		clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithRev(l.listRevision))
	if errors.Is(err, rpctypes.ErrCompacted) {
		l.listRevision = 0
		return
	}
	check(err)
	if l.listRevision == 0 {
		l.listRevision = page.Header.Revision
	}
	l.nextPageKey = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
	if !page.More {
		l.nextPageKey, l.listRevision = "", 0
	}
}

type largeSamples struct {
	writes, pages samples
	watchLag      float64 // From the last response to the last event, in milliseconds.
}

func (s largeSamples) errors() []string { return slices.Concat(s.writes.Errors, s.pages.Errors) }

// run applies the load until ctx is done. A write's latency counts from the time it was due.
func (l *largeLoad) run(ctx context.Context, writesPerSecond int) (result largeSamples) {
	var group sync.WaitGroup
	var mutex sync.Mutex
	record := func(s *samples, start time.Time, call func()) {
		err := try(call)
		mutex.Lock()
		defer mutex.Unlock()
		s.Milliseconds = append(s.Milliseconds, time.Since(start).Seconds()*1000)
		if err != nil {
			s.Errors = append(s.Errors, err.Error())
		}
	}
	interval := time.Second / time.Duration(writesPerSecond)
	group.Go(func() {
		for due := time.Now(); ctx.Err() == nil; time.Sleep(time.Until(due)) {
			record(&result.pages, time.Now(), l.listPage)
			due = due.Add(writesPerPage * interval)
		}
	})
	pending := make(chan struct{}, maxPendingWrites)
	for due := time.Now(); ctx.Err() == nil; time.Sleep(time.Until(due)) {
		pending <- struct{}{}
		start := due
		group.Go(func() {
			record(&result.writes, start, l.write)
			<-pending
		})
		due = due.Add(interval)
	}
	group.Wait()
	result.watchLag = measure.Milliseconds(func() {
		for l.seenPuts.Load() < l.confirmedPuts.Load() && l.backgroundError.Load() == nil {
			check(l.podClient.Ctx().Err())
			time.Sleep(time.Millisecond)
		}
	})
	if err := l.backgroundError.Load(); err != nil {
		check(*err)
	}
	return result
}

func (l *largeLoad) runFor(duration time.Duration, writesPerSecond int) largeSamples {
	ctx, cancel := context.WithTimeout(context.Background(), duration)
	defer cancel()
	return l.run(ctx, writesPerSecond)
}
