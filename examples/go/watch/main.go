// Watch prints the current value of a key and then every change to the key.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	clientv3 "go.etcd.io/etcd/client/v3"

	"examples/internal/connect"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 2 {
		log.Fatal("usage: watch KEY")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, key string) error {
	client, err := connect.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	readCtx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	read, err := client.Get(readCtx, key)
	if err != nil {
		return err
	}
	for _, pair := range read.Kvs {
		fmt.Printf("%s = %s\n", pair.Key, pair.Value)
	}

	// Continuing from the revision of the read leaves no gap between the read and the watch. The
	// library reopens the stream if it breaks.
	for response := range client.Watch(ctx, key, clientv3.WithRev(read.Header.Revision+1)) {
		if err := response.Err(); err != nil {
			return err
		}
		for _, event := range response.Events {
			fmt.Printf("revision %d: %s %s\n", event.Kv.ModRevision, event.Type, event.Kv.Value)
		}
	}
	return ctx.Err()
}
