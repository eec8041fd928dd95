// Demanding requests, whose results are verified.

package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"faults/measure"
)

const shortTokenTTL = 3 // In seconds.

// A trial is one run of a reproducer.
type trial struct {
	subject
	client client
	data   dataset
	notes  []string // Measurements for the table.
}

type reproducer struct {
	name    string
	options clusterOptions
	data    dataset // Written before a trial, unless the previous trial has left it in place.
	run     func(*trial)
}

var largeValues = dataset{"/large/", 48, 1_400_000}

var reproducers = []reproducer{
	{name: "list-140mb", data: dataset{"/secrets/", 1400, 100_000}, run: listLargePage},
	{name: "list-1gb", data: dataset{"/secrets/", 10_000, 100_000}, run: listLargePage},
	{name: "list-750k-keys", run: listManyKeys,
		data: dataset{"/registry/events/default/a-name-of-typical-length-", 750_000, 8}},
	{name: "locks", options: clusterOptions{peerDelay: 10 * time.Millisecond}, run: takeLocks},
	{name: "watch-prev-kv", data: dataset{"/watched/", 7000, 10_000}, run: watchLargeDelete},
	{name: "delete-prev-kv", data: dataset{"/deleted/", 2000, 100_000}, run: deleteWithPrevKV},
	{name: "txn-range", data: dataset{"/read/", 2000, 100_000}, run: writeWithLargeRange},
	{name: "busy-token", run: useTokenContinuously, options: clusterOptions{
		auth: true, flags: []string{fmt.Sprint("--auth-token-ttl=", shortTokenTTL)}}},
	{name: "ignore-value", options: clusterOptions{auth: true}, data: largeValues,
		run: touchValues},
}

func listLargePage(t *trial) { t.data.verify(t.client.listPages(t.data.prefix, 10_000, 0), 0) }

func listManyKeys(t *trial) {
	keys := dataset{t.data.prefix, t.data.keys, 0}
	keys.verify(t.client.list(keys.prefix, clientv3.WithKeysOnly()).Kvs, 0)
}

func takeLocks(t *trial) {
	locks := dataset{prefix: "/locks/" + t.target, keys: 900}
	session := must(concurrency.NewSession(t.client.Client))
	defer session.Close()
	parallel(locks.keys, func(i int) {
		check(concurrency.NewMutex(session, locks.key(i)).Lock(t.client.Ctx()))
	})
	locks.verifyCount(len(t.client.list(locks.prefix).Kvs))
}

func watchLargeDelete(t *trial) {
	c := t.client
	watch := c.watch(c.Ctx(), t.data.prefix, clientv3.WithPrevKV())
	revision := must(c.Delete(c.Ctx(), t.data.prefix, clientv3.WithPrefix())).Header.Revision
	var previous []*mvccpb.KeyValue
	for i, event := range receive(watch, 1) { // A revision must arrive as one response.
		require(event.Type == clientv3.EventTypeDelete && event.Kv.ModRevision == revision &&
			string(event.Kv.Key) == t.data.key(i), "event %d is wrong", i)
		previous = append(previous, event.PrevKv)
	}
	t.data.verify(previous, 0)
}

func deleteWithPrevKV(t *trial) {
	c := t.client
	response := must(c.Delete(c.Ctx(), t.data.prefix, clientv3.WithPrefix(), clientv3.WithPrevKV()))
	t.data.verify(response.PrevKvs, 0)
	t.data.verifyCount(int(response.Deleted))
	require(c.list(t.data.prefix, clientv3.WithCountOnly()).Count == 0, "keys remain")
}

// The range must reflect the put that precedes it, but not the delete that follows it.
func writeWithLargeRange(t *trial) {
	d := t.data
	t.client.put(d.key(0), "outdated")
	response := t.client.commit(clientv3.OpPut(d.key(0), d.value(0, 0)),
		clientv3.OpGet(d.prefix, clientv3.WithPrefix()), clientv3.OpDelete(d.key(1)))
	d.verify(response.Responses[1].GetResponseRange().Kvs, 0)
	require(t.client.get(d.key(1)).Count == 0, "the delete was not applied")
	t.client.put(d.key(1), d.value(1, 0))
}

func useTokenContinuously(t *trial) {
	e := t.endpoint(t.target, workloadUser)
	conn := e.dial()
	defer conn.Close()
	ctx, start := e.login(t.client.Ctx(), conn), time.Now()
	for ; time.Since(start).Seconds() < 2.5*shortTokenTTL; time.Sleep(100 * time.Millisecond) {
		must(pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("/")}))
	}
}

// openFilteredWatches opens watches that ignore puts and end when c is closed. Each watch has its
// own connection, so that the watches reach all members and threads.
func openFilteredWatches(c client, prefix string) {
	for range 18 {
		watcher := c.endpoint.connect()
		context.AfterFunc(c.Ctx(), func() { watcher.Close() })
		watcher.watch(watcher.Ctx(), prefix, clientv3.WithFilterPut())
	}
}

// touchValues sends small transactions that create large revisions, which the watches filter out.
func touchValues(t *trial) {
	const callers, transactions = 50, 500
	c := t.client
	openFilteredWatches(c, t.data.prefix)
	var ops []clientv3.Op
	for i := range t.data.keys {
		ops = append(ops, clientv3.OpPut(t.data.key(i), "", clientv3.WithIgnoreValue()))
	}
	var writeErr error
	report := observe(t.endpoint(t.target, bystanderUser), func() {
		writeErr = try(func() {
			parallel(callers, func(int) {
				for range transactions / callers {
					c.commit(ops...)
				}
			})
		})
	})
	admin := t.endpoint("leader", rootUser).connect()
	defer admin.Close()
	ctx, cancel := context.WithTimeout(admin.Ctx(), 5*time.Second) // The default of etcdctl.
	defer cancel()
	var hashErr error
	elapsed := measure.Milliseconds(func() {
		_, hashErr = admin.HashKV(ctx, admin.Endpoints()[0], 0)
	})
	t.notes = []string{
		bystanderHeader + ": " + report.String(), fmt.Sprintf("HashKV: %.0f ms", elapsed)}
	check(writeErr)
	report.check()
	require(hashErr == nil, "HashKV: %v", hashErr)
	t.data.verify(c.list(t.data.prefix).Kvs, 0)
}

// runTrials runs one trial per target on the same cluster.
func (r reproducer) runTrials(etcd bool, targets []string) {
	r.options.etcd = etcd
	s := &store{cluster: newCluster(r.options)}
	defer s.close()
	s.start()
	for _, target := range targets {
		t := &trial{subject: subject{s, target}, data: r.data}
		t.client = t.connect(0)
		phase := func(name string, run func()) (err error) {
			elapsed := measure.Milliseconds(func() { err = try(run) })
			result := "ok"
			if err != nil {
				result = failure(err)
			}
			printRow(name, target, fmt.Sprintf("%.1f s", elapsed/1000),
				formatPeaks(s.takePeakRSS()),
				strings.Join(append([]string{result}, t.notes...), "; "))
			return err
		}
		hasData := r.data.keys == 0 || t.client.get(r.data.key(1)).Count > 0
		if !hasData && phase(r.name+" (loading)", func() { r.data.write(t.client, 0) }) != nil {
			return
		}
		_ = phase(r.name, func() { r.run(t) })
		t.client.Close()
		runtime.GC()
	}
}

func reproduce() {
	chosen := selected(reproducers, func(r reproducer) string { return r.name })
	printHeader("Reproducer", "At", "Time", memoryHeader, "Result")
	synodTargets := slices.DeleteFunc(targets(), func(t string) bool { return t == "etcd" })
	for _, r := range chosen {
		if len(synodTargets) > 0 {
			runOrReport(r.name, func() { r.runTrials(false, synodTargets) })
		}
		if !slices.Contains(targets(), "etcd") {
			continue
		}
		if r.name == "ignore-value" {
			printRow(r.name, "etcd", "", "", "not run: etcd would write 33 GB of copies")
		} else {
			runOrReport(r.name, func() { r.runTrials(true, []string{"etcd"}) })
		}
	}
}
