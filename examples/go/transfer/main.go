// Transfer moves an amount between two accounts exactly once, even if a response is lost.
package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log"
	"math"
	"os"
	"strconv"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"examples/internal/connect"
)

const maxAttempts = 6

func main() {
	log.SetFlags(0)
	if len(os.Args) != 4 {
		log.Fatal("usage: transfer SOURCE TARGET AMOUNT")
	}
	source, target := os.Args[1], os.Args[2]
	amount, err := strconv.Atoi(os.Args[3])
	if err != nil || amount <= 0 || source == target {
		log.Fatal("expected two different accounts and a positive amount")
	}
	if err := run(context.Background(), source, target, amount); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, source, target string, amount int) error {
	client, err := connect.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		txn, revision, err := prepare(ctx, client, map[string]int{source: -amount, target: amount})
		if err != nil {
			return err
		}
		succeeded, err := commit(ctx, client, txn, revision)
		if err != nil {
			return fmt.Errorf("the transfer may or may not have been applied: %w", err)
		}
		if succeeded {
			fmt.Printf("moved %d from %s to %s\n", amount, source, target)
			return nil
		}
		log.Print("an account has changed; starting over")
	}
}

// prepare reads the accounts. It returns a transaction that applies the changes unless an account
// is modified in the meantime, and the revision of the last read.
func prepare(ctx context.Context, kv clientv3.KV, changes map[string]int) (clientv3.Op, int64, error) {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()
	var unchanged []clientv3.Cmp
	var puts []clientv3.Op
	var revision int64
	for account, change := range changes {
		read, err := kv.Get(ctx, account)
		if err != nil {
			return clientv3.Op{}, 0, err
		}
		if len(read.Kvs) == 0 {
			return clientv3.Op{}, 0, fmt.Errorf("%s does not exist", account)
		}
		balance, err := strconv.Atoi(string(read.Kvs[0].Value))
		if err != nil || balance < 0 || change > math.MaxInt-balance {
			return clientv3.Op{}, 0, fmt.Errorf("%s has an invalid balance or would overflow", account)
		}
		if balance+change < 0 {
			return clientv3.Op{}, 0, fmt.Errorf("%s has insufficient funds", account)
		}
		unchanged = append(unchanged,
			clientv3.Compare(clientv3.ModRevision(account), "=", read.Kvs[0].ModRevision))
		puts = append(puts, clientv3.OpPut(account, strconv.Itoa(balance+change)))
		revision = read.Header.Revision
	}
	return clientv3.OpTxn(unchanged, puts, nil), revision, nil
}

// commit executes txn once and reports whether its comparisons held. The revision must come from a
// recent response.
func commit(ctx context.Context, kv clientv3.KV, txn clientv3.Op, revision int64) (bool, error) {
	// All attempts carry the same ID, so a retry receives the result of the first execution.
	id := fmt.Sprintf("%d/%s", revision, rand.Text())
	ctx = metadata.AppendToOutgoingContext(ctx, "synod-request-id", id)
	for attempt := 1; ; attempt++ {
		attemptCtx, cancel := context.WithTimeout(ctx, connect.Timeout)
		response, err := kv.Do(attemptCtx, txn)
		cancel()
		if err == nil {
			return response.Txn().Succeeded, nil
		}
		if !isRetryable(err) || attempt == maxAttempts {
			return false, err
		}
		log.Printf("retrying with the same request ID: %v", err)
		time.Sleep(100 * time.Millisecond << attempt)
	}
}

// isRetryable handles the three kinds of errors that the library returns: gRPC statuses, etcd's
// own errors and context errors.
func isRetryable(err error) bool {
	code := status.Code(err)
	if etcdErr, ok := errors.AsType[rpctypes.EtcdError](err); ok {
		code = etcdErr.Code()
	}
	return code == codes.Unavailable || code == codes.DeadlineExceeded ||
		errors.Is(err, context.DeadlineExceeded)
}
