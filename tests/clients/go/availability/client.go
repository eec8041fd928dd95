package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writeInterval = 250 * time.Millisecond
	callTimeout   = 10 * time.Second
	leaseSeconds  = 30
)

// An interval describes a client's writes between two checks.
type interval struct {
	writes   int
	errors   []string
	pause    time.Duration // The longest time from sending a write until any write succeeded.
	isPaused bool          // The longest pause had not ended at the time of the check.
}

// A client writes each of its keys once, watches them and renews one lease. It never repeats a
// write and never reopens a stream. Its methods are thread-safe.
type client struct {
	etcd   *clientv3.Client
	prefix string

	mutex        sync.Mutex
	current      interval
	waitingSince time.Time        // Zero unless a write is pending or the last write has failed.
	acknowledged map[string]int64 // The revision of each successful write.
	events       []string         // The keys that the watch has reported, in order.
	watchError   error
}

func startClient(etcd *clientv3.Client, prefix string) (*client, error) {
	c := &client{etcd: etcd, prefix: prefix, acknowledged: map[string]int64{}}
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	lease, err := etcd.Grant(ctx, leaseSeconds)
	if err != nil {
		return nil, err
	}
	put, err := etcd.Put(ctx, prefix+"lease", "", clientv3.WithLease(lease.ID))
	if err != nil {
		return nil, err
	}
	renewals, err := etcd.KeepAlive(context.Background(), lease.ID)
	if err != nil {
		return nil, err
	}
	go func() {
		for range renewals {
		}
	}()
	go c.watch(put.Header.Revision)
	go c.write()
	return c, nil
}

func (c *client) write() {
	for number := 0; ; number++ {
		key := fmt.Sprintf("%sdata/%08d", c.prefix, number)
		c.mutex.Lock()
		if c.waitingSince.IsZero() {
			c.waitingSince = time.Now()
		}
		c.mutex.Unlock()

		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		response, err := c.etcd.Put(ctx, key, key)
		cancel()

		c.mutex.Lock()
		if err != nil {
			c.current.errors = append(c.current.errors,
				fmt.Sprintf("%s put %s: %v", time.Now().Format(time.StampMilli), key, err))
		} else {
			c.acknowledged[key] = response.Header.Revision
			c.current.writes++
			c.current.pause = max(c.current.pause, time.Since(c.waitingSince))
			c.waitingSince = time.Time{}
		}
		c.mutex.Unlock()
		time.Sleep(writeInterval)
	}
}

func (c *client) watch(revision int64) {
	err := errors.New("channel closed")
	for response := range c.etcd.Watch(context.Background(), c.prefix+"data/",
		clientv3.WithPrefix(), clientv3.WithRev(revision)) {
		if response.Err() != nil {
			err = response.Err()
		}
		c.mutex.Lock()
		for _, event := range response.Events {
			c.events = append(c.events, string(event.Kv.Key))
		}
		c.mutex.Unlock()
	}
	c.mutex.Lock()
	defer c.mutex.Unlock()
	c.watchError = err
}

// takeInterval ends the current interval and returns it.
func (c *client) takeInterval() interval {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	result := c.current
	c.current = interval{}
	if !c.waitingSince.IsZero() && time.Since(c.waitingSince) > max(result.pause, callTimeout) {
		result.pause, result.isPaused = time.Since(c.waitingSince), true
	}
	return result
}

// read returns the client's keys in the order in which they were last written.
func (c *client) read(reader *clientv3.Client, suffix string) (*clientv3.GetResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	return reader.Get(ctx, c.prefix+suffix, clientv3.WithPrefix(),
		clientv3.WithSort(clientv3.SortByModRevision, clientv3.SortAscend))
}

// checkStored checks that every acknowledged write is stored, and that no write was applied twice.
func (c *client) checkStored(reader *clientv3.Client) error {
	c.mutex.Lock()
	missing := maps.Clone(c.acknowledged)
	c.mutex.Unlock()
	stored, err := c.read(reader, "data/")
	if err != nil {
		return err
	}
	for _, kv := range stored.Kvs {
		key := string(kv.Key)
		if kv.Version != 1 || string(kv.Value) != key {
			return fmt.Errorf("%s has version %d and value %q", key, kv.Version, kv.Value)
		}
		if missing[key] == kv.ModRevision {
			delete(missing, key)
		}
	}
	if len(missing) > 0 {
		return fmt.Errorf("%d acknowledged writes are lost", len(missing))
	}
	return nil
}

// checkStreams checks that the lease is alive, and that the watch has reported every stored key
// once and in order.
func (c *client) checkStreams(reader *clientv3.Client) error {
	leased, err := c.read(reader, "lease")
	if err != nil {
		return err
	}
	if leased.Count != 1 {
		return errors.New("the lease has expired")
	}
	stored, err := c.read(reader, "data/")
	if err != nil {
		return err
	}
	var keys []string
	for _, kv := range stored.Kvs {
		keys = append(keys, string(kv.Key))
	}
	for deadline := time.Now().Add(callTimeout); ; time.Sleep(10 * time.Millisecond) {
		c.mutex.Lock()
		events, watchError := c.events, c.watchError
		c.mutex.Unlock()
		switch {
		case watchError != nil:
			return fmt.Errorf("the watch has ended: %w", watchError)
		case len(events) >= len(keys) && slices.Equal(events[:len(keys)], keys):
			return nil
		case len(events) >= len(keys) || time.Now().After(deadline):
			return fmt.Errorf("the %d events differ from the %d stored keys", len(events), len(keys))
		}
	}
}
