// Transfer moves an amount between two accounts once for each ID, however often it is run.
package main

import (
	"context"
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
	"google.golang.org/grpc/status"

	"examples/internal/connect"
)

const maxFailures = 6

type transfer struct {
	id, source, target string
	amount             int
}

func (t transfer) String() string {
	return fmt.Sprintf("%d from %s to %s", t.amount, t.source, t.target)
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 5 {
		log.Fatal("usage: transfer ID SOURCE TARGET AMOUNT")
	}
	amount, err := strconv.Atoi(os.Args[4])
	t := transfer{id: os.Args[1], source: os.Args[2], target: os.Args[3], amount: amount}
	if err != nil || t.id == "" || t.amount <= 0 || t.source == t.target {
		log.Fatal("expected an ID, two different accounts and a positive amount")
	}
	if err := run(context.Background(), t); err != nil {
		log.Fatal(err)
	}
	fmt.Println("moved", t)
}

func run(ctx context.Context, t transfer) error {
	client, err := connect.FromEnv()
	if err != nil {
		return err
	}
	defer client.Close()

	for failures := 0; ; {
		done, err := attempt(ctx, client, t)
		if done || (err != nil && !isRetryable(err)) {
			return err
		}
		if err == nil {
			continue
		}
		if failures++; failures == maxFailures {
			return fmt.Errorf("the outcome is unknown; repeat with the same ID: %w", err)
		}
		log.Printf("starting over: %v", err)
		time.Sleep(100 * time.Millisecond << failures)
	}
}

// attempt returns false, without any effect, if another client changed a key in the meantime.
func attempt(ctx context.Context, kv clientv3.KV, t transfer) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, connect.Timeout)
	defer cancel()

	// The marker is read last. If it is missing, the balances do not include this transfer.
	marker := "transfers/" + t.id
	reads := map[string]*clientv3.GetResponse{}
	for _, key := range []string{t.source, t.target, marker} {
		read, err := kv.Get(ctx, key)
		if err != nil {
			return false, err
		}
		reads[key] = read
	}
	if found := reads[marker].Kvs; len(found) > 0 {
		if string(found[0].Value) != t.String() {
			return false, errors.New("the ID was used for another transfer")
		}
		return true, nil
	}

	// A missing key has the revision 0.
	unchanged := []clientv3.Cmp{clientv3.Compare(clientv3.ModRevision(marker), "=", 0)}
	puts := []clientv3.Op{clientv3.OpPut(marker, t.String())}
	for account, change := range map[string]int{t.source: -t.amount, t.target: t.amount} {
		found := reads[account].Kvs
		if len(found) == 0 {
			return false, fmt.Errorf("%s does not exist", account)
		}
		balance, err := strconv.Atoi(string(found[0].Value))
		if err != nil || balance < 0 || change > math.MaxInt-balance {
			return false, fmt.Errorf("%s has an invalid balance or would overflow", account)
		}
		if balance+change < 0 {
			return false, fmt.Errorf("%s has insufficient funds", account)
		}
		unchanged = append(unchanged,
			clientv3.Compare(clientv3.ModRevision(account), "=", found[0].ModRevision))
		puts = append(puts, clientv3.OpPut(account, strconv.Itoa(balance+change)))
	}
	response, err := kv.Txn(ctx).If(unchanged...).Then(puts...).Commit()
	return err == nil && response.Succeeded, err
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
