// Tests that deleting many keys, either directly or by ending their leases, does not block other
// clients for long and uses a bounded amount of node memory. Set SYNOD_E2E_KEYS to change the
// number of keys deleted by one request (default 50,000).
#include <algorithm>
#include <cstdint>
#include <cstdlib>
#include <functional>
#include <iostream>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_format.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/e2e/limits/bounded_work.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

uint64_t KeyCount() {
  const char* text = getenv("SYNOD_E2E_KEYS");
  uint64_t key_count = 0;
  return text != nullptr && absl::SimpleAtoi(text, &key_count) ? key_count : 50'000;
}

// Writes the keys k/00000000, k/00000001, ... with 256-byte values.
void WriteKeys(const std::string& address, uint64_t key_count,
               const std::function<int64_t(uint64_t key)>& lease_for_key = nullptr) {
  constexpr uint64_t kClients = 4;
  constexpr int kPutsPerTxn = 128;
  std::vector<std::thread> threads;
  for (uint64_t i = 0; i < kClients; ++i) {
    threads.emplace_back([&, i] {
      Client client(address);
      for (uint64_t key = i * key_count / kClients; key < (i + 1) * key_count / kClients;) {
        pb::TxnRequest txn;
        for (; key < (i + 1) * key_count / kClients && txn.success_size() < kPutsPerTxn; ++key) {
          pb::PutRequest& put = *txn.add_success()->mutable_request_put();
          put.set_key(absl::StrFormat("k/%08d", key));
          put.set_value(std::string(256, static_cast<char>('a' + key % 26)));
          if (lease_for_key) put.set_lease(lease_for_key(key));
        }
        pb::TxnResponse response;
        const grpc::Status status = client.Txn(txn, kTimeout, &response);
        ASSERT_TRUE(status.ok()) << CodeAndMessage(status);
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
}

// This test also checks that no node crashes and that the cluster can restart after the delete.
TEST(BoundedWorkTest, DeletingAllKeysDoesNotBlockWrites) {
  const uint64_t key_count = KeyCount();
  Cluster cluster({});
  Client client(cluster.balancer_address());
  WriteKeys(cluster.balancer_address(), key_count);
  BackgroundPutLoad puts(cluster.balancer_address());

  pb::TxnRequest page_request;
  *page_request.add_success() = RangeOp("k/", "k0");
  page_request.mutable_success(0)->mutable_request_range()->set_limit(500);
  pb::TxnResponse page_response;
  absl::Duration min_latency = absl::InfiniteDuration();
  for (int i = 0; i < 20; ++i) {
    const absl::Time begin = absl::Now();
    ASSERT_EQ(CodeAndMessage(client.Txn(page_request, kTimeout, &page_response)), "0 ");
    min_latency = std::min(min_latency, absl::Now() - begin);
  }
  std::cout << "reading a page of 500 keys took " << min_latency << ", best of 20" << std::endl;
  EXPECT_EQ(page_response.responses(0).response_range().count(), key_count);

  pb::TxnRequest delete_request;
  delete_request.add_success()->mutable_request_delete_range()->set_key("k/");
  delete_request.mutable_success(0)->mutable_request_delete_range()->set_range_end("k0");
  pb::TxnResponse delete_response;
  const absl::Time begin = absl::Now();
  ASSERT_EQ(CodeAndMessage(client.Txn(delete_request, kTimeout, &delete_response)), "0 ");
  std::cout << "deleting " << key_count << " keys took " << absl::Now() - begin << std::endl;
  EXPECT_EQ(delete_response.responses(0).response_delete_range().deleted(), key_count);
  ASSERT_EQ(CodeAndMessage(client.Compact(delete_response.header().revision(), kTimeout)), "0 ");
  absl::SleepFor(absl::Seconds(2));  // Compaction removes the keys while the puts continue.
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);

  for (int node = 1; node <= cluster.size(); ++node) cluster.KillNode(node);
  for (int node = 1; node <= cluster.size(); ++node) cluster.StartNode(node);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return client.Txn(page_request, kTimeout, &page_response).ok(); }));
  EXPECT_EQ(page_response.responses(0).response_range().count(), 0);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
}

uint64_t CountKeys(Client& client) {
  pb::TxnRequest request;
  *request.add_success() = RangeOp("k/", "k0");
  request.mutable_success(0)->mutable_request_range()->set_count_only(true);
  pb::TxnResponse response;
  EXPECT_EQ(CodeAndMessage(client.Txn(request, kTimeout, &response)), "0 ");
  return response.responses().empty() ? 0 : response.responses(0).response_range().count();
}

// All leases expire in the same second, and the leader is killed a few seconds before that
// deadline.
// Tier: release
TEST(BoundedWorkTest, MassLeaseExpiryDoesNotBlockWrites) {
  const uint64_t lease_count = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  const absl::Time expiry = absl::Now() + absl::Seconds(15) + absl::Milliseconds(lease_count);
  constexpr int kGrantThreads = 100;  // Lets the nodes batch many grants per disk sync.
  RunConcurrently(kGrantThreads, [&](int thread_index) {
    for (int64_t id = thread_index + 1; id <= static_cast<int64_t>(lease_count);
         id += kGrantThreads) {
      const int64_t ttl = absl::ToInt64Seconds(expiry - absl::Now()) + 1;
      EXPECT_EQ(CodeAndMessage(client.LeaseGrant(id, ttl, kTimeout)), "0 ");
    }
  });
  WriteKeys(cluster.balancer_address(), lease_count,
            [](uint64_t key) { return static_cast<int64_t>(key + 1); });
  absl::SleepFor(expiry - absl::Seconds(5) - absl::Now());
  cluster.KillNode(cluster.Leader());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Put("a", "1", kTimeout).ok(); }));
  BackgroundPutLoad puts(cluster.balancer_address());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) < lease_count; }));
  const absl::Time first_expiry_time = absl::Now();
  EXPECT_GE(first_expiry_time, expiry);
  EXPECT_LE(first_expiry_time, expiry + absl::Seconds(12)) << "the new leader reset the lease TTLs";
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) == 0; }));
  std::cout << lease_count << " leases expired from " << first_expiry_time - expiry << " to "
            << absl::Now() - expiry << " after their deadline" << std::endl;
  EXPECT_EQ(puts.Stop(), "");
}

TEST(BoundedWorkTest, RevokesLeaseWithManyKeysAtomically) {
  const uint64_t key_count = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  ASSERT_EQ(CodeAndMessage(client.LeaseGrant(1, 1000, kTimeout)), "0 ");
  WriteKeys(cluster.balancer_address(), key_count, [](uint64_t) { return 1; });
  BackgroundPutLoad puts(cluster.balancer_address());
  const absl::Time begin = absl::Now();
  std::jthread revoke_thread(
      [&] { EXPECT_EQ(CodeAndMessage(client.LeaseRevoke(1, kTimeout)), "0 "); });
  uint64_t remaining_keys = 0;
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return (remaining_keys = CountKeys(client)) < key_count; }));
  std::cout << "a lease with " << key_count << " keys was revoked in " << absl::Now() - begin
            << std::endl;
  EXPECT_EQ(remaining_keys, 0u);
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
}

}  // namespace
}  // namespace synod::e2e
