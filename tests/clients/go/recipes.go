package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"

	. "clients/script"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// keyPrefix includes the process ID because several instances of this program run concurrently.
var keyPrefix = fmt.Sprintf("go/%d/", os.Getpid())

// withSessions creates the given number of sessions and calls the work function concurrently, once
// per session.
func withSessions(ctx context.Context, client *clientv3.Client, sessions int,
	work func(*concurrency.Session)) {
	var all sync.WaitGroup
	for range sessions {
		var session *concurrency.Session
		Retry(ctx, func() (err error) {
			session, err = concurrency.NewSession(client, concurrency.WithTTL(30))
			return
		})
		all.Add(1)
		go func() {
			defer all.Done()
			work(session)
			session.Orphan()
			revoke(ctx, client, session.Lease())
		}()
	}
	all.Wait()
}

func revoke(ctx context.Context, client *clientv3.Client, lease clientv3.LeaseID) {
	Retry(ctx, func() error {
		if _, err := client.Revoke(ctx, lease); err != rpctypes.ErrLeaseNotFound {
			return err
		}
		return nil // An earlier attempt revoked the lease.
	})
}

func put(ctx context.Context, client *clientv3.Client, key string, value int,
	options ...clientv3.OpOption) (response *clientv3.PutResponse) {
	Retry(ctx, func() (err error) {
		response, err = client.Put(ctx, key, strconv.Itoa(value), options...)
		return
	})
	return
}

func getInt(ctx context.Context, client *clientv3.Client, key string) (value int) {
	Retry(ctx, func() error {
		response, err := client.Get(ctx, key)
		if err == nil && response.Count > 0 {
			value = Must(strconv.Atoi(string(response.Kvs[0].Value)))
		}
		return err
	})
	return
}

// checkMutex increments a counter under a lock. An increment is lost if two sessions hold the lock
// at the same time.
func checkMutex(ctx context.Context, client *clientv3.Client, sessions, rounds int) {
	before := getInt(ctx, client, keyPrefix+"count")
	withSessions(ctx, client, sessions, func(session *concurrency.Session) {
		for range rounds {
			lock := concurrency.NewMutex(session, keyPrefix+"lock")
			Retry(ctx, func() error { return lock.Lock(ctx) })
			next := strconv.Itoa(getInt(ctx, client, keyPrefix+"count") + 1)
			Retry(ctx, func() error {
				response, err := client.Txn(ctx).If(lock.IsOwner()).
					Then(clientv3.OpPut(keyPrefix+"count", next)).Commit()
				if err == nil && !response.Succeeded {
					log.Panic("the lock was lost")
				}
				return err
			})
			Retry(ctx, func() error { return lock.Unlock(ctx) })
		}
	})
	Expect(getInt(ctx, client, keyPrefix+"count"), before+sessions*rounds)
}

// checkElection checks that each candidate is elected in turn, that there is never more than one
// leader, and that Leader() returns the elected candidate's value.
func checkElection(ctx context.Context, client *clientv3.Client, sessions, rounds int) {
	var leading sync.Mutex
	withSessions(ctx, client, sessions, func(session *concurrency.Session) {
		for round := range rounds {
			candidate := concurrency.NewElection(session, keyPrefix+"election")
			name := fmt.Sprintf("%x/%d", session.Lease(), round)
			Retry(ctx, func() error { return candidate.Campaign(ctx, name) })
			Expect(leading.TryLock(), true)
			Retry(ctx, func() error {
				leader, err := candidate.Leader(ctx)
				if err == nil {
					Expect(string(leader.Kvs[0].Value), name)
				}
				return err
			})
			leading.Unlock()
			key := candidate.Key()
			Retry(ctx, func() error { // Delete the key, because a failed Resign cannot be retried.
				_, err := client.Delete(ctx, key)
				return err
			})
		}
	})
}

// checkTransfers checks that STM transactions preserve the total balance of two accounts.
func checkTransfers(ctx context.Context, client *clientv3.Client, sessions, rounds int) {
	const total = 1000
	Retry(ctx, func() error {
		_, err := client.Txn(ctx).Then(clientv3.OpPut(keyPrefix+"account/0", strconv.Itoa(total)),
			clientv3.OpPut(keyPrefix+"account/1", "0")).Commit()
		return err
	})
	withSessions(ctx, client, sessions, func(*concurrency.Session) {
		for range rounds {
			Retry(ctx, func() error {
				_, err := concurrency.NewSTM(client, func(stm concurrency.STM) error {
					from := Must(strconv.Atoi(stm.Get(keyPrefix + "account/0")))
					to := Must(strconv.Atoi(stm.Get(keyPrefix + "account/1")))
					Expect(from+to, total)
					stm.Put(keyPrefix+"account/0", strconv.Itoa(from-1))
					stm.Put(keyPrefix+"account/1", strconv.Itoa(to+1))
					return nil
				}, concurrency.WithAbortContext(ctx))
				return err
			})
		}
	})
	Expect(getInt(ctx, client, keyPrefix+"account/0")+getInt(ctx, client, keyPrefix+"account/1"), total)
}

// checkConfigWatch checks that a watcher receives each version of a key exactly once and in order.
func checkConfigWatch(ctx context.Context, client *clientv3.Client) {
	const last = 5
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	key := keyPrefix + "configuration"
	lastRevision := put(ctx, client, key, 0).Header.Revision
	changes := client.Watch(ctx, key, clientv3.WithRev(lastRevision+1), clientv3.WithPrevKV())
	for value := range last {
		put(ctx, client, key, value+1)
	}
	for response := range changes {
		for _, event := range response.Events {
			Expect(event.PrevKv.ModRevision, lastRevision)
			lastRevision = event.Kv.ModRevision
			if string(event.Kv.Value) == strconv.Itoa(last) {
				return
			}
		}
	}
	log.Panic("watch channel closed unexpectedly")
}

// checkRegistration checks that a service's registration key exists only for the lifetime of its
// session.
func checkRegistration(ctx context.Context, client *clientv3.Client) {
	withSessions(ctx, client, 1, func(session *concurrency.Session) {
		put(ctx, client, keyPrefix+"service", 8080, clientv3.WithLease(session.Lease()))
		Expect(getInt(ctx, client, keyPrefix+"service"), 8080)
	})
	Expect(getInt(ctx, client, keyPrefix+"service"), 0)
}

func runRecipes(ctx context.Context, client *clientv3.Client, sessions, rounds int) {
	checkConfigWatch(ctx, client)
	checkRegistration(ctx, client)
	checkMutex(ctx, client, sessions, rounds)
	checkElection(ctx, client, sessions, rounds)
	checkTransfers(ctx, client, sessions, rounds)
}
