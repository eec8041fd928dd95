// This program tests a cluster with etcd's Go client. See ../support/clients.h for the arguments.
//
// It is built twice: with the latest client (go.mod) and with version 3.5.0 (client-3.5.0.mod).
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"time"

	. "clients/script"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

func checkKeysAndValues(ctx context.Context, client *clientv3.Client) {
	Must(client.Put(ctx, "go/a", "1"))
	put := Must(client.Put(ctx, "go/a", "2", clientv3.WithPrevKV()))
	Expect(string(put.PrevKv.Value), "1")
	got := Must(client.Get(ctx, "go/a", clientv3.WithRev(put.Header.Revision)))
	Expect(string(got.Kvs[0].Value), "2")
	Expect(Must(client.Delete(ctx, "go/a")).Deleted, int64(1))
	Expect(Must(client.Get(ctx, "go/a")).Count, int64(0))
}

func checkTransactions(ctx context.Context, client *clientv3.Client) {
	for _, absent := range []bool{true, false} {
		response := Must(client.Txn(ctx).
			If(clientv3.Compare(clientv3.CreateRevision("go/a"), "=", 0)).
			Then(clientv3.OpPut("go/a", "new")).
			Else(clientv3.OpGet("go/a"), clientv3.OpDelete("go/a")).
			Commit())
		Expect(response.Succeeded, absent)
		if !absent {
			Expect(string(response.Responses[0].GetResponseRange().Kvs[0].Value), "new")
		}
	}
}

func checkPagination(ctx context.Context, client *clientv3.Client) {
	var written, read []string
	for i := 10; i < 35; i++ {
		key := fmt.Sprintf("go/page/%d", i)
		Must(client.Put(ctx, key, "x"))
		written = append(written, key)
	}
	end := clientv3.WithRange(clientv3.GetPrefixRangeEnd("go/page/"))
	for from, more := "go/page/", true; more; {
		page := Must(client.Get(ctx, from, end, clientv3.WithLimit(10), clientv3.WithKeysOnly()))
		for _, kv := range page.Kvs {
			read = append(read, string(kv.Key))
		}
		from, more = read[len(read)-1]+"\x00", page.More
	}
	Expect(read, written)
}

func checkCompaction(ctx context.Context, client *clientv3.Client) {
	old := Must(client.Put(ctx, "go/a", "old")).Header.Revision
	revision := Must(client.Put(ctx, "go/a", "newer")).Header.Revision
	Expect(string(Must(client.Get(ctx, "go/a", clientv3.WithRev(old))).Kvs[0].Value), "old")
	Must(client.Compact(ctx, revision, clientv3.WithCompactPhysical()))
	_, err := client.Get(ctx, "go/a", clientv3.WithRev(old))
	Expect(err, rpctypes.ErrCompacted)
	_, err = client.Get(ctx, "go/a", clientv3.WithRev(revision+1_000_000))
	Expect(err, rpctypes.ErrFutureRev)
}

func checkMembersAndStatus(ctx context.Context, client *clientv3.Client) {
	status := Must(client.Status(ctx, client.Endpoints()[0]))
	leaders := 0
	members := Must(client.MemberList(ctx)).Members
	for _, member := range members {
		if member.ID == status.Leader {
			leaders++
		}
	}
	Expect([]int{len(members), leaders}, []int{3, 1})
	Expect(len(Must(client.AlarmList(ctx)).Alarms), 0)
}

func connect(endpoint, caFile string) *clientv3.Client {
	config := clientv3.Config{Endpoints: []string{endpoint}, DialTimeout: 10 * time.Second}
	if caFile != "" {
		trusted := x509.NewCertPool()
		trusted.AppendCertsFromPEM(Must(os.ReadFile(caFile)))
		config.TLS = &tls.Config{RootCAs: trusted}
	}
	return Must(clientv3.New(config))
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	client := connect(Endpoint(), CAFile())
	defer client.Close()
	if !FaultsEnabled() {
		checkKeysAndValues(ctx, client)
		checkTransactions(ctx, client)
		checkPagination(ctx, client)
		checkCompaction(ctx, client)
		checkMembersAndStatus(ctx, client)
	}
	Rounds(func() { runRecipes(ctx, client, 3, 2) }) // Locks, elections, etc.: 3 sessions, 2 rounds.
}
