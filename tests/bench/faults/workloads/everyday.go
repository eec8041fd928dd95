// Common loads, relative to etcd.

package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/metadata"

	"faults/measure"
)

var (
	objects     = dataset{"/objects/", 50_000, 1 << 10}
	coldObjects = dataset{"/objects/", 1 << 16, 2 << 10}

	smallStore = &fixture{fill: func(_ *store, c client) {
		c.put("/small", value(0, 256))
		c.put("/large", value(0, 1<<20))
	}}
	distantStore = &fixture{clusterOptions{peerDelay: 20 * time.Millisecond}, smallStore.fill}
	churnedStore = &fixture{fill: func(s *store, c client) {
		objects.write(c, 0)
		s.markOld(c)
		objects.write(c, 1)
		objects.write(c, 2)
	}}
	restoredStore = &fixture{fill: func(s *store, c client) {
		objects.write(c, 0)
		s.restore()
	}}
	// Several members would share the disk whose reads are counted.
	coldStore = &fixture{clusterOptions{size: 1}, func(_ *store, c client) {
		coldObjects.write(c, 0)
		coldObjects.write(c, 1)
	}}
)

type load struct {
	name      string
	fixture   *fixture
	benchmark benchmark
}

// Adjacent loads with the same fixture share their stores.
var loads = []load{
	{"list-old-pages", churnedStore, listOldPages},
	{"list-pages", churnedStore, throughput(1, listInPages)},
	{"list-keys", churnedStore, throughput(1, listKeys)},
	{"list-whole", churnedStore, throughput(1, listWhole)},
	{"count", churnedStore, throughput(1, func(c client, _ int) {
		objects.verifyCount(int(c.list(objects.prefix, clientv3.WithCountOnly()).Count))
	})},
	{"list-namespace", churnedStore, throughput(1, listNamespace)},
	{"hash", churnedStore, func(s subject) func() float64 {
		if s.target == "balancer" { // It rejects the calls for one member.
			s.target = "leader"
		}
		return throughput(1, func(c client, _ int) {
			must(c.HashKV(c.Ctx(), c.Endpoints()[0], 0))
		})(s)
	}},
	{"first-key", churnedStore, firstKeyAfterCompaction},
	{"get", smallStore, throughput(1, getSmall)},
	{"get-1mib", smallStore, throughput(1, func(c client, _ int) { c.get("/large") })},
	{"put", smallStore, throughput(1, putSmall)},
	{"keep-alive", smallStore, keepAlive},
	{"prefix-delete", smallStore, deletePrefixes},
	{"watch-open", smallStore, openWatches},
	{"watch-fan-out", smallStore, fanOut},
	{"restored-pages", restoredStore, throughput(1, listInPages)},
	{"restored-keys", restoredStore, throughput(1, listKeys)},
	{"restored-whole", restoredStore, throughput(1, listWhole)},
	{"distant-put", distantStore, throughput(1, putSmall)},
	{"distant-get-10", distantStore, getLatency(10)},
	{"distant-get-1000", distantStore, getLatency(1000)},
	{"distant-get-1000-follower", distantStore, func(s subject) func() float64 {
		if s.target != "balancer" {
			s.target = "follower"
		}
		return getLatency(1000)(s)
	}},
	{"cold-list", coldStore, coldList},
}

func getSmall(c client, _ int)    { c.get("/small") }
func putSmall(c client, n int)    { c.put(fmt.Sprint("/put/", n), value(n, 256)) }
func listInPages(c client, _ int) { objects.verifyCount(len(c.listPages(objects.prefix, 500, 0))) }
func listWhole(c client, _ int)   { objects.verifyCount(len(c.list(objects.prefix).Kvs)) }

func listKeys(c client, _ int) {
	objects.verifyCount(len(c.list(objects.prefix, clientv3.WithKeysOnly()).Kvs))
}

// listNamespace lists a different 1,000 objects each time.
func listNamespace(c client, n int) {
	prefix := strings.TrimSuffix(objects.key(n*1000), "000")
	require(len(c.list(prefix).Kvs) == 1000, "the namespace %s is incomplete", prefix)
}

// firstKeyAfterCompaction reads the head of a queue whose other 20,000 keys were just deleted.
func firstKeyAfterCompaction(s subject) func() float64 {
	c := s.connect(0)
	return func() float64 {
		queue := dataset{fmt.Sprint("/queue/", c.revision(), "/"), 20_000, 100}
		queue.write(c, 0)
		queue.deleteEach(c)
		c.put(queue.prefix+"last", "")
		s.compactNow()
		return timePerStep(1, func(_, _ int) {
			require(len(c.get(queue.prefix, clientv3.WithFirstKey()...).Kvs) == 1, "the key is missing")
		})
	}
}

func listOldPages(s subject) func() float64 {
	c := s.connect(0)
	return func() float64 {
		var kvs []*mvccpb.KeyValue
		elapsed := timePerStep(1, func(_, _ int) {
			kvs = c.listPages(objects.prefix, 500, s.nextOldRevision())
		})
		objects.verify(kvs, 0)
		return elapsed
	}
}

func throughput(callers int, call func(c client, n int)) benchmark {
	return func(s subject) func() float64 {
		c := s.connect(0)
		return func() float64 { return timePerStep(callers, func(_, n int) { call(c, n) }) }
	}
}

func keepAlive(s subject) func() float64 {
	c := s.connect(0)
	leases := make([]clientv3.LeaseID, 64)
	parallel(len(leases), func(i int) { leases[i] = c.grant() })
	return func() float64 {
		return timePerStep(len(leases),
			func(i, _ int) { must(c.KeepAliveOnce(c.Ctx(), leases[i])) })
	}
}

// watchOnStreams watches one prefix on 500 streams of one connection.
func watchOnStreams(ctx context.Context, c client) []clientv3.WatchChan {
	watches := make([]clientv3.WatchChan, 500)
	parallel(len(watches), func(i int) {
		// The client shares a stream among the watchers whose metadata is equal.
		watches[i] = c.watch(metadata.AppendToOutgoingContext(ctx, "stream", fmt.Sprint(i)), "/watched/")
	})
	return watches
}

func openWatches(s subject) func() float64 {
	c := s.connect(0)
	return func() float64 {
		ctx, cancel := context.WithCancel(c.Ctx())
		defer cancel()
		return measure.Milliseconds(func() { watchOnStreams(ctx, c) })
	}
}

// fanOut measures the time until a put of 4 KiB has reached all watchers.
func fanOut(s subject) func() float64 {
	c := s.connect(0)
	return func() float64 {
		ctx, cancel := context.WithCancel(c.Ctx())
		defer cancel()
		watches := watchOnStreams(ctx, c)
		return timePerStep(1, func(_, n int) {
			c.put("/watched/key", value(n, 4<<10))
			for _, watch := range watches {
				receive(watch, 1)
			}
		})
	}
}

// deletePrefixes measures deletes of ten keys each, without the puts that create the keys.
func deletePrefixes(s subject) func() float64 {
	const callers, deletes = 32, 640
	c, d := s.connect(0), dataset{"/delete/", 10 * deletes, 100}
	return func() float64 {
		d.write(c, 0)
		return measure.Milliseconds(func() {
			parallel(callers, func(caller int) {
				for i := caller; i < deletes; i += callers {
					prefix := strings.TrimSuffix(d.key(10*i), "0")
					deleted := must(c.Delete(c.Ctx(), prefix, clientv3.WithPrefix())).Deleted
					require(deleted == 10, "deleted %d keys instead of 10", deleted)
				}
			})
		}) / deletes
	}
}

// getLatency measures the median latency at a fixed rate.
func getLatency(perSecond int) benchmark {
	return func(s subject) func() float64 {
		c := s.connect(0)
		return func() float64 {
			ctx, cancel := context.WithTimeout(c.Ctx(), roundDuration())
			defer cancel()
			result := atRate(ctx, perSecond, func(n int) { getSmall(c, n) })
			result.check()
			return measure.Quantile(result.Milliseconds, .5)
		}
	}
}

// diskReads returns the number of reads that the disk of dir has completed for all processes.
func diskReads(dir string) (reads int) {
	var stat unix.Stat_t
	check(unix.Stat(dir, &stat))
	path := fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	must(fmt.Sscan(string(must(os.ReadFile(path))), &reads))
	return reads
}

func evictFromPageCache(dir string) {
	check(filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		file := must(os.Open(path))
		defer file.Close()
		check(file.Sync())
		return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
}

// coldList also prints the disk reads, which matter more than the time on a fast disk.
func coldList(s subject) func() float64 {
	return func() float64 {
		var atStart int
		s.restart(syscall.SIGTERM, func() {
			evictFromPageCache(s.Path("data"))
			atStart = diskReads(s.Dir)
		})
		c := s.connect(0)
		atList := diskReads(s.Dir)
		var kvs []*mvccpb.KeyValue
		elapsed := measure.Milliseconds(func() { kvs = c.listPages(coldObjects.prefix, 500, 0) })
		printRow("cold-list, disk reads, "+s.target,
			fmt.Sprintf("%d at startup, %d in the list", atList-atStart, diskReads(s.Dir)-atList))
		coldObjects.verify(kvs, 1)
		return elapsed
	}
}

func (l load) run(stores storePair) {
	count := *rounds
	if l.fixture == coldStore {
		count = (count + 2) / 3 // Each round needs a restart.
	}
	etcd, others := stores.compare(count, l.benchmark)
	require(etcd.err == nil, "etcd: %v", etcd.err)
	cells := []string{l.name, fmt.Sprintf("%.3f ms", etcd.median())}
	for _, o := range others {
		if o.err != nil {
			cells = append(cells, failure(o.err))
		} else {
			cells = append(cells, fmt.Sprintf("%.2fx (%.3f ms)",
				etcd.median()/o.median(), o.median()))
		}
	}
	printRow(cells...)
}

func everyday() {
	chosen := selected(loads, func(l load) string { return l.name })
	printHeader(append([]string{"Load (above 1x is faster than etcd)", "etcd"}, targets()...)...)
	for i, first := range chosen {
		if i > 0 && chosen[i-1].fixture == first.fixture {
			continue
		}
		runOrReport(first.name, func() {
			first.fixture.with(func(stores storePair) {
				for _, l := range chosen[i:] {
					if l.fixture != first.fixture {
						break
					}
					runOrReport(l.name, func() { l.run(stores) })
				}
			})
		})
	}
}
