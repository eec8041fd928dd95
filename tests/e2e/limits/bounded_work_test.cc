// Tests that expensive requests delay other clients only briefly and use a bounded amount of node
// memory. The cases include multi-gigabyte responses and many concurrent large reads.
#include "tests/e2e/limits/bounded_work.h"

#include <atomic>
#include <iostream>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

// The transaction in this test is only 2 KB in size, but it would produce a 2.3 GB response.
TEST(BoundedWorkTest, RejectsHugeResponsesAndThrottlesLargeOnes) {
  Cluster cluster({});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  BackgroundPutLoad puts(cluster.balancer_address());
  pb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) *txn.add_success() = RangeOp("big/", "big0");
  for (int i = 0; i < 2; ++i) {
    pb::TxnResponse response;
    const grpc::Status status = client.Txn(txn, kTimeout, &response);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED) << CodeAndMessage(status);
    EXPECT_TRUE(absl::StrContains(status.error_message(), "limit")) << CodeAndMessage(status);
  }
  std::vector<std::thread> readers;
  for (int i = 0; i < 40; ++i) {
    readers.emplace_back([&cluster] {
      pb::RangeResponse response;
      const grpc::Status status =
          Client(cluster.balancer_address()).List("big/", Read::kLinearizable, kTimeout, &response);
      EXPECT_EQ(CodeAndMessage(status), "0 ");
      EXPECT_EQ(response.kvs_size(), 13);  // All keys written by PutBigValues().
    });
  }
  for (std::thread& reader : readers) reader.join();
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
  for (int node = 1; node <= cluster.size(); ++node) {
    const pid_t pid = cluster.process(node).pid();
    EXPECT_TRUE(
        testing::Await(kTimeout, [&] { return ProcessMemoryBytes(pid, "RssAnon") < 100 * kMiB; }))
        << "node " << node << " did not release its response memory";
  }
}

// The transaction in this test is only a few KB in size, but its comparisons read 580 MB of values.
TEST(BoundedWorkTest, ServesExpensiveComparesAlongsideOtherWrites) {
  Cluster cluster({});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  BackgroundPutLoad puts(cluster.balancer_address());
  pb::TxnRequest txn;
  for (int i = 0; i < 32; ++i) {
    pb::Compare& compare = *txn.add_compare();
    compare.set_target(pb::Compare::VALUE);
    compare.set_result(pb::Compare::NOT_EQUAL);
    compare.set_key("big/");
    compare.set_range_end("big0");
    compare.set_value("other");
  }
  txn.add_success()->mutable_request_put()->set_key("compared");
  for (int i = 0; i < 5; ++i) {
    pb::TxnResponse response;
    EXPECT_EQ(CodeAndMessage(client.Txn(txn, kTimeout, &response)), "0 ");
    EXPECT_TRUE(response.succeeded());
  }
  EXPECT_EQ(puts.Stop(), "");
}

// Sends `client_count` concurrent transactions that each put a key under written/ and execute
// `read_op`.
void RunConcurrentPutAndReadTxns(Client& client, int client_count, const pb::RequestOp& read_op) {
  RunConcurrently(client_count, [&](int i) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key(absl::StrCat("written/", i));
    *txn.add_success() = read_op;
    pb::TxnResponse response;
    EXPECT_EQ(CodeAndMessage(client.Txn(txn, kTimeout, &response)), "0 ");
  });
  pb::RangeResponse written_keys;
  ASSERT_EQ(CodeAndMessage(client.List("written/", Read::kLinearizable, kTimeout, &written_keys)),
            "0 ");
  EXPECT_EQ(written_keys.count(), client_count);
}

// The total size of the responses exceeds the node's memory limit.
TEST(BoundedWorkTest, LimitsTotalMemoryUsedByLargeWriteResponses) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  PutBigValues(client);
  pb::RequestOp read_ten_keys = RangeOp("big/", "big0");
  read_ten_keys.mutable_request_range()->set_limit(10);
  RunConcurrentPutAndReadTxns(client, 100, read_ten_keys);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);

  // After a restart, the node replays all unflushed writes. No client is waiting for the responses,
  // but the node must still limit the memory that they use.
  cluster.KillNode(1);
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);
}

// Each response is of moderate size, but there are many of them.
TEST(BoundedWorkTest, LimitsTotalMemoryUsedByManyMediumSizedResponses) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  ASSERT_EQ(CodeAndMessage(client.Put("big", std::string(1'400'000, 'x'), kTimeout)), "0 ");
  RunConcurrently(400, [&](int) {
    pb::RangeResponse response;
    EXPECT_EQ(CodeAndMessage(client.Get("big", Read::kLinearizable, kTimeout, &response)), "0 ");
  });
  pb::RequestOp read_big_value;
  read_big_value.mutable_request_range()->set_key("big");
  RunConcurrentPutAndReadTxns(client, 400, read_big_value);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);
}

TEST(BoundedWorkTest, SlowsDownBurstOfLargeRequestsInsteadOfRejectingIt) {
  Cluster cluster({.nodes = 1});
  Client client(cluster.node_address(1));
  const std::string value(1'000'000, 'x');
  RunConcurrently(
      300, [&](int) { EXPECT_EQ(CodeAndMessage(client.Put("big", value, kTimeout)), "0 "); });
}

// If ignore_value is set, a put request of only 20 bytes makes the node rewrite a large value. When
// many such puts arrive together, the node must not keep all copies of the value in memory at once.
TEST(BoundedWorkTest, IgnoreValuePutsOnLargeValueUseLittleMemory) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  ASSERT_EQ(CodeAndMessage(client.Put("big", std::string(1'400'000, 'x'), kTimeout)), "0 ");
  RunConcurrently(1000, [&](int) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key("big");
    txn.mutable_success(0)->mutable_request_put()->set_ignore_value(true);
    pb::TxnResponse response;
    EXPECT_EQ(CodeAndMessage(client.Txn(txn, kTimeout, &response)), "0 ");
  });
  pb::RangeResponse response;
  ASSERT_EQ(CodeAndMessage(client.Get("big", Read::kLinearizable, kTimeout, &response)), "0 ");
  EXPECT_EQ(response.kvs(0).version(), 1001);
  EXPECT_EQ(response.kvs(0).value().size(), 1'400'000u);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 4);
}

}  // namespace
}  // namespace synod::e2e
