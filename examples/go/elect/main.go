// Elect waits to be elected, runs one job per second as the leader, and then resigns.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"examples/internal/connect"
)

const ttlSeconds = 5

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: elect NAME JOBS")
	}
	name := os.Args[1]
	jobs, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal("JOBS must be a number")
	}
	if err := run(context.Background(), name, jobs); err != nil {
		log.Fatalf("%s: %v", name, err)
	}
}

func run(ctx context.Context, name string, jobs int) error {
	client, err := connect.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	grantCtx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	lease, err := client.Grant(grantCtx, ttlSeconds)
	if err != nil {
		return err
	}
	// The session renews the lease in the background.
	session, err := concurrency.NewSession(client, concurrency.WithLease(lease.ID))
	if err != nil {
		return err
	}

	fmt.Printf("%s: campaigning\n", name)
	election := concurrency.NewElection(session, "scheduler")
	if err := election.Campaign(ctx, name); err != nil {
		return err
	}
	fmt.Printf("%s: elected\n", name)

	for job := 1; job <= jobs; job++ {
		put := clientv3.OpPut("last-job", fmt.Sprintf("%d by %s", job, name))
		if err := doIfLeader(ctx, client, election, put); err != nil {
			return err
		}
		time.Sleep(time.Second)
	}

	// Closing the session revokes the lease, so the next candidate is elected at once.
	if err := session.Close(); err != nil {
		return err
	}
	fmt.Printf("%s: resigned\n", name)
	return nil
}

// doIfLeader executes op unless the leadership has ended. A lease can expire at any time, for
// example while this process is paused. Only a check in the same transaction as op is reliable.
func doIfLeader(ctx context.Context, kv clientv3.KV, e *concurrency.Election, op clientv3.Op) error {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	isLeader := clientv3.Compare(clientv3.CreateRevision(e.Key()), "=", e.Rev())
	response, err := kv.Txn(ctx).If(isLeader).Then(op).Commit()
	if err != nil {
		return err
	}
	if !response.Succeeded {
		return errors.New("lost the leadership")
	}
	return nil
}
