// Put writes a key and reads it back.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"examples/internal/connect"
)

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: put KEY VALUE")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, key, value string) error {
	client, err := connect.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()

	written, err := client.Put(ctx, key, value)
	if err != nil {
		return err
	}
	fmt.Println("wrote revision", written.Header.Revision)

	// Reads are linearizable, so this read reflects the write, whichever node serves it.
	read, err := client.Get(ctx, key)
	if err != nil {
		return err
	}
	for _, pair := range read.Kvs {
		fmt.Printf("%s = %s\n", pair.Key, pair.Value)
	}
	return nil
}
