// Measurements that alternate between etcd and Synod.

package main

import (
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"faults/measure"
)

// A store is a cluster with data.
type store struct {
	*cluster
	oldRevision int64 // The first of the revisions for historical reads.
	oldReads    atomic.Int64
}

const oldRevisions = 32

// markOld creates revisions at which the datasets are as they are now.
func (s *store) markOld(c client) {
	s.oldRevision = c.revision()
	parallel(oldRevisions, func(int) { c.put("/mark", "") })
}

// nextOldRevision varies its result, so that a read gains nothing from the previous one's caches.
func (s *store) nextOldRevision() int64 { return s.oldRevision + s.oldReads.Add(1)%oldRevisions }

// A fixture describes how to create a store.
type fixture struct {
	clusterOptions
	fill func(*store, client) // Optional.
}

type storePair struct{ etcd, synod *store }

// with calls run with a new store of each system.
func (f *fixture) with(run func(storePair)) {
	etcdOptions := f.clusterOptions
	etcdOptions.etcd = true
	stores := []*store{{cluster: newCluster(etcdOptions)}, {cluster: newCluster(f.clusterOptions)}}
	defer stores[0].close()
	defer stores[1].close()
	parallel(len(stores), func(i int) {
		err := try(func() {
			stores[i].start()
			if f.fill != nil {
				c := stores[i].endpoint("leader", workloadUser).connect()
				defer c.Close()
				f.fill(stores[i], c)
			}
		})
		require(err == nil, "preparing %s: %v", []string{"etcd", "Synod"}[i], err)
	})
	syscall.Sync() // Writeback must not slow down the first round.
	run(storePair{stores[0], stores[1]})
}

// A subject is a store and the target through which a workload reaches it.
type subject struct {
	*store
	target string
}

// connect returns a client whose connection is established. The store owns the client.
func (s subject) connect(roundTrip time.Duration) client {
	e := s.endpoint(s.target, workloadUser)
	e.Address = s.distant(e.Address, roundTrip)
	c := e.connect()
	s.closers = append(s.closers, c)
	c.revision()
	return c
}

// A benchmark prepares a subject. Its result runs one round and returns a time in milliseconds.
type benchmark func(subject) func() float64

type outcome struct {
	times []float64
	err   error
}

func (o outcome) median() float64 { return measure.Quantile(o.times, .5) }

// compare returns the outcome of etcd and that of each target.
func (p storePair) compare(rounds int, prepare benchmark) (etcd outcome, others []outcome) {
	require(rounds > 0, "--rounds must be positive")
	names := append([]string{"etcd"}, targets()...)
	outcomes := make([]outcome, len(names))
	runs := make([]func() float64, len(names))
	for i, target := range names {
		s := subject{p.synod, target}
		if target == "etcd" {
			s.store = p.etcd
		}
		outcomes[i].err = try(func() { runs[i] = prepare(s) })
	}
	for range rounds {
		for i, run := range runs {
			if o := &outcomes[i]; o.err == nil {
				runtime.GC()
				o.err = try(func() { o.times = append(o.times, run()) })
			}
		}
	}
	return outcomes[0], outcomes[1:]
}
