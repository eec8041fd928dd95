// An application that follows the member list, for tests/release/applications.
//
//	autosync LISTEN_ADDRESS ENDPOINT...
//
// It keeps a lease and a watch open, and never reopens them or repeats a call. Each request for
// /operate makes one round of calls, and /endpoints returns the client's current endpoints.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

const (
	counterKey   = "/autosync/counter"
	syncInterval = 5 * time.Second
	// Shorter than the time for which the scenario freezes a leader.
	operationTimeout = 10 * time.Second
	leaseSeconds     = 15
)

type application struct {
	client  *clientv3.Client
	session *concurrency.Session
	events  clientv3.WatchChan
	count   int64
}

// operate writes the counter, and checks that a read and the watch see exactly that write.
func (a *application) operate(ctx context.Context) error {
	a.count++
	value := strconv.FormatInt(a.count, 10)
	if _, err := a.client.Put(ctx, counterKey, value, clientv3.WithLease(a.session.Lease())); err != nil {
		return fmt.Errorf("put: %w", err)
	}
	read, err := a.client.Get(ctx, counterKey)
	if err != nil {
		return fmt.Errorf("get: %w", err)
	}
	if len(read.Kvs) != 1 || string(read.Kvs[0].Value) != value || read.Kvs[0].Version != a.count {
		return fmt.Errorf("read %v after write %d", read.Kvs, a.count)
	}
	select {
	case response := <-a.events:
		if len(response.Events) != 1 || string(response.Events[0].Kv.Value) != value {
			return fmt.Errorf("watched %v (%v) after write %d", response.Events, response.Err(), a.count)
		}
		return nil
	case <-a.session.Done():
		return errors.New("the lease has expired")
	case <-ctx.Done():
		return errors.New("the watch has delivered no event")
	}
}

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[2:], AutoSyncInterval: syncInterval})
	if err != nil {
		log.Fatal(err)
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(leaseSeconds))
	if err != nil {
		log.Fatal(err)
	}
	events := client.Watch(context.Background(), counterKey, clientv3.WithCreatedNotify())
	if created := <-events; !created.Created {
		log.Fatal(created.Err())
	}
	app := application{client: client, session: session, events: events}

	http.HandleFunc("/operate", func(response http.ResponseWriter, request *http.Request) {
		ctx, cancel := context.WithTimeout(request.Context(), operationTimeout)
		defer cancel()
		if err := app.operate(ctx); err != nil {
			http.Error(response, err.Error(), http.StatusInternalServerError)
		}
	})
	http.HandleFunc("/endpoints", func(response http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(response, strings.Join(client.Endpoints(), " "))
	})
	log.Fatal(http.ListenAndServe(os.Args[1], nil))
}
