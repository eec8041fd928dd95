// Tests that expensive requests delay other clients only briefly and use a bounded amount of node
// memory. The cases include multi-gigabyte responses, many concurrent large reads, and deleting all
// keys.
//
// This file is long because the cases share two measurements: the latency of concurrent puts and
// the peak memory usage of each node.
//
//   SYNOD_E2E_KEYS=1000000    number of keys deleted by one request (default 50,000)
#include <algorithm>
#include <atomic>
#include <cstdlib>
#include <fstream>
#include <functional>
#include <iostream>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/string_view.h"
#include "absl/strings/strip.h"
#include "absl/time/clock.h"
#include "common/grpc/message_reader.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/http2/raw_peer.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

constexpr absl::Duration kTimeout = absl::Seconds(60);
constexpr uint64_t kMiB = 1 << 20;
// Limit on the peak resident set size of a node.
constexpr uint64_t kMaxNodeRssBytes = 1024 * kMiB;

uint64_t KeyCount() {
  const char* text = getenv("SYNOD_E2E_KEYS");
  uint64_t keys = 0;
  return text != nullptr && absl::SimpleAtoi(text, &keys) ? keys : 50'000;
}

std::string StatusText(const grpc::Status& status) {
  return absl::StrCat(status.error_code(), " ", status.error_message());
}

// Returns a field of /proc/<pid>/status ("VmHWM", "VmRSS" or "RssAnon"), in bytes.
uint64_t MemoryOf(pid_t pid, absl::string_view name) {
  std::ifstream status(absl::StrCat("/proc/", pid, "/status"));
  std::string line;
  while (std::getline(status, line)) {
    absl::string_view rest = line;
    uint64_t kib = 0;
    if (absl::ConsumePrefix(&rest, absl::StrCat(name, ":")) && absl::ConsumeSuffix(&rest, " kB") &&
        absl::SimpleAtoi(rest, &kib)) {
      return kib << 10;
    }
  }
  return 0;
}

void ExpectNodesRunningWithPeakRssBelow(Cluster& cluster, uint64_t bytes) {
  for (int node = 1; node <= cluster.size(); ++node) {
    ASSERT_TRUE(cluster.process(node).Running()) << "node " << node;
    const pid_t pid = cluster.process(node).pid();
    const uint64_t peak = MemoryOf(pid, "VmHWM");
    std::cout << "node " << node << ": " << peak / kMiB << " MiB peak RSS, currently "
              << MemoryOf(pid, "VmRSS") / kMiB << std::endl;
    EXPECT_GT(peak, 0u);
    EXPECT_LE(peak, bytes);
  }
}

// The long form of the test (SYNOD_E2E_KEYS is set) runs on an idle machine and enforces the
// documented latency limit. The short form allows for a slow or busy machine.
absl::Duration PutTimeout() {
  return absl::Seconds(getenv("SYNOD_E2E_KEYS") != nullptr ? 1 : 4);
}

// Four clients that send 200 puts per second in total.
class SteadyPuts {
 public:
  explicit SteadyPuts(const std::string& address) {
    for (int i = 0; i < kClients; ++i) {
      threads_.emplace_back([this, address, i] { Run(address, i); });
    }
  }
  ~SteadyPuts() { Stop(); }

  // Stops the clients and prints their statistics. Returns the first error, or an empty string.
  std::string Stop() {
    if (stop_.exchange(true)) return failure_;
    for (std::thread& thread : threads_) thread.join();
    std::cout << puts_ << " concurrent puts, max latency " << longest_ << std::endl;
    return failure_;
  }

 private:
  static constexpr int kClients = 4;
  static constexpr absl::Duration kInterval = absl::Milliseconds(20);

  void Run(const std::string& address, int number) {
    Client client(address);
    absl::Time next = absl::Now();
    for (int i = 0; !stop_; ++i) {
      absl::SleepFor(next - absl::Now());
      next = std::max(next + kInterval, absl::Now() - kInterval);
      const absl::Time begin = absl::Now();
      const grpc::Status put =
          client.Put(absl::StrCat("steady/", number, "/", i % 100), "v", PutTimeout());
      const absl::Duration took = absl::Now() - begin;
      absl::MutexLock lock(&mutex_);
      ++puts_;
      longest_ = std::max(longest_, took);
      if (!put.ok() && failure_.empty()) {
        failure_ = absl::StrCat(StatusText(put), " after ", absl::FormatDuration(took));
      }
    }
  }

  std::atomic<bool> stop_{false};
  absl::Mutex mutex_;
  int puts_ = 0;
  absl::Duration longest_;
  std::string failure_;
  std::vector<std::thread> threads_;
};

pb::RequestOp RangeOp(const std::string& prefix, const std::string& end) {
  pb::RequestOp list;
  list.mutable_request_range()->set_key(prefix);
  list.mutable_request_range()->set_range_end(end);
  return list;
}

// Writes 18 MB under big/.
void PutBigValues(Client& client) {
  for (int i = 0; i < 13; ++i) {
    ASSERT_EQ(
        StatusText(client.Put(absl::StrCat("big/", i), std::string(1'400'000, 'x'), kTimeout)),
        "0 ");
  }
}

// The 2 KB transaction would produce a 2.3 GB response.
TEST(BoundedWorkTest, RejectsHugeResponsesAndThrottlesLargeOnes) {
  Cluster cluster({});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  SteadyPuts puts(cluster.balancer_address());
  pb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) *txn.add_success() = RangeOp("big/", "big0");
  for (int i = 0; i < 2; ++i) {
    pb::TxnResponse response;
    const grpc::Status rejected = client.Txn(txn, kTimeout, &response);
    EXPECT_EQ(rejected.error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED) << StatusText(rejected);
    EXPECT_TRUE(absl::StrContains(rejected.error_message(), "limit")) << StatusText(rejected);
  }
  std::vector<std::thread> readers;
  for (int i = 0; i < 40; ++i) {
    readers.emplace_back([&cluster] {
      pb::RangeResponse response;
      const grpc::Status read =
          Client(cluster.balancer_address()).List("big/", Read::kLinearizable, kTimeout, &response);
      EXPECT_EQ(StatusText(read), "0 ");
      EXPECT_EQ(response.kvs_size(), 13);
    });
  }
  for (std::thread& reader : readers) reader.join();
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
  for (int node = 1; node <= cluster.size(); ++node) {
    const pid_t pid = cluster.process(node).pid();
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return MemoryOf(pid, "RssAnon") < 100 * kMiB; }))
        << "node " << node << " did not release its response memory";
  }
}

// Connects a client that never sends WINDOW_UPDATE, so responses stall after the initial window.
std::unique_ptr<test::RawPeer> ConnectStalledClient(const std::string& address) {
  return test::RawPeer::Connect(std::stoi(address.substr(address.rfind(':') + 1)),
                                {.auto_window = false});
}

test::Headers KvCallHeaders(const std::string& method) {
  return {{":method", "POST"},
          {":scheme", "http"},
          {":authority", "localhost"},
          {":path", "/etcdserverpb.KV/" + method},
          {"content-type", "application/grpc"}};
}

TEST(BoundedWorkTest, UnreadResponsesBlockOnlyTheirClient) {
  // All clients share the backend connections of the single worker.
  Cluster cluster({.balancer_flags = {"--threads=1"}});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  const auto stalled = ConnectStalledClient(cluster.balancer_address());
  std::vector<int32_t> calls;
  for (int i = 0; i < 200; ++i) {
    calls.push_back(stalled->Request(KvCallHeaders("Range"),
                                     GrpcFrame(RangeOp("big/", "big0").request_range())));
  }
  ASSERT_TRUE(test::RunUntil({stalled.get()}, [&] {
    return std::ranges::any_of(
        calls, [&](int32_t id) { return stalled->stream(id).Header(":status") == "200"; });
  }));
  // Round robin sends one read to each node.
  for (int i = 0; i < cluster.size(); ++i) {
    pb::RangeResponse response;
    ASSERT_EQ(StatusText(client.List("big/", Read::kLinearizable, absl::Seconds(15), &response)),
              "0 ");
  }
}

TEST(BoundedWorkTest, UnreadWriteResponsesDoNotBlockOtherClients) {
  Cluster cluster({.balancer_flags = {"--threads=1"}});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("k");
  *txn.add_success() = RangeOp("big/", "big/8");  // 15 MB
  const auto stalled = ConnectStalledClient(cluster.balancer_address());
  for (int i = 0; i < 14; ++i) {
    const int32_t id = stalled->Request(KvCallHeaders("Txn"), GrpcFrame(txn));
    ASSERT_TRUE(test::RunUntil({stalled.get()}, [&] { return stalled->stream(id).have_headers; }));
  }
  pb::TxnResponse response;
  EXPECT_EQ(StatusText(client.Txn(txn, kTimeout, &response)), "0 ");
}

TEST(BoundedWorkTest, IncompleteRequestsDoNotBlockOtherClients) {
  Cluster cluster({.balancer_flags = {"--threads=1"}});
  Client client(cluster.balancer_address());
  pb::PutRequest put;
  put.set_value(std::string(1'400'000, 'x'));
  ASSERT_EQ(StatusText(client.Put("k", put.value(), kTimeout)), "0 ");
  const auto stalled = ConnectStalledClient(cluster.balancer_address());
  const std::string part = GrpcFrame(put).substr(0, 1'000'000);
  for (int i = 0; i < 150; ++i) {
    const int32_t id = stalled->Request(KvCallHeaders("Put"), part, /*end=*/false);
    ASSERT_TRUE(test::RunUntil({stalled.get()}, [&] {
      return stalled->bytes_unsent(id) == 0 || stalled->stream(id).closed;
    }));
  }
  EXPECT_EQ(StatusText(client.Put("k", put.value(), kTimeout)), "0 ");
}

// The 1 KB transaction would read 2.3 GB of values and block all other writes in the meantime.
TEST(BoundedWorkTest, RejectsExpensiveComparesEarly) {
  Cluster cluster({});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  SteadyPuts puts(cluster.balancer_address());
  pb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) {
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
    const grpc::Status rejected = client.Txn(txn, kTimeout, &response);
    EXPECT_EQ(rejected.error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED) << StatusText(rejected);
  }
  EXPECT_EQ(puts.Stop(), "");
}

// Runs `call` on `clients` threads concurrently, passing the index of each thread.
void RunConcurrently(int clients, const std::function<void(int)>& call) {
  std::vector<std::thread> threads;
  for (int i = 0; i < clients; ++i) threads.emplace_back(call, i);
  for (std::thread& thread : threads) thread.join();
}

// Sends `clients` concurrent transactions that each put a key under written/ and execute `read`. A
// node that is short of memory may drop a response, which does not undo the write. Requests may
// also time out or be rejected due to overload.
void WriteAndRead(Client& client, int clients, const pb::RequestOp& read) {
  std::atomic<int> succeeded{0};
  std::atomic<int> lost{0};
  RunConcurrently(clients, [&](int i) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key(absl::StrCat("written/", i));
    *txn.add_success() = read;
    pb::TxnResponse response;
    const grpc::Status written = client.Txn(txn, kTimeout, &response);
    if (written.ok()) {
      ++succeeded;
    } else if (absl::StrContains(written.error_message(),
                                 "applied, but its response was dropped")) {
      ++lost;
    } else if (!absl::StrContains(written.error_message(), "too many requests")) {
      EXPECT_EQ(StatusText(written), "14 etcdserver: request timed out");
    }
  });
  std::cout << succeeded << " of " << clients << " writes succeeded, " << lost
            << " responses were dropped" << std::endl;
  EXPECT_GT(succeeded, 0);
  pb::RangeResponse written;
  ASSERT_EQ(StatusText(client.List("written/", Read::kLinearizable, kTimeout, &written)), "0 ");
  EXPECT_GE(written.count(), succeeded + lost);
}

// Each response is below the 16 MiB limit, but together they exceed the node's memory limit.
TEST(BoundedWorkTest, BoundsTotalMemoryOfLargeWriteResponses) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  PutBigValues(client);
  pb::RequestOp ten = RangeOp("big/", "big0");
  ten.mutable_request_range()->set_limit(10);
  WriteAndRead(client, 100, ten);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);

  // Recovery replays all unflushed writes, with no clients waiting for the responses.
  cluster.KillNode(1);
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);
}

// Each response is of moderate size, but there are many of them.
TEST(BoundedWorkTest, BoundsTotalMemoryOfSingleValueResponses) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  ASSERT_EQ(StatusText(client.Put("big", std::string(1'400'000, 'x'), kTimeout)), "0 ");
  RunConcurrently(400, [&](int) {
    pb::RangeResponse read;
    EXPECT_EQ(StatusText(client.Get("big", Read::kLinearizable, kTimeout, &read)), "0 ");
  });
  pb::RequestOp big;
  big.mutable_request_range()->set_key("big");
  WriteAndRead(client, 400, big);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);
}

// A 20-byte put with ignore_value rewrites a large value. Many such puts must not keep all of the
// copies in memory at once.
TEST(BoundedWorkTest, IgnoreValuePutsOnLargeValueUseLittleMemory) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  ASSERT_EQ(StatusText(client.Put("big", std::string(1'400'000, 'x'), kTimeout)), "0 ");
  RunConcurrently(1000, [&](int) {
    pb::TxnRequest touch;
    touch.add_success()->mutable_request_put()->set_key("big");
    touch.mutable_success(0)->mutable_request_put()->set_ignore_value(true);
    pb::TxnResponse response;
    EXPECT_EQ(StatusText(client.Txn(touch, kTimeout, &response)), "0 ");
  });
  pb::RangeResponse read;
  ASSERT_EQ(StatusText(client.Get("big", Read::kLinearizable, kTimeout, &read)), "0 ");
  EXPECT_EQ(read.kvs(0).version(), 1001);
  EXPECT_EQ(read.kvs(0).value().size(), 1'400'000u);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 4);
}

// Writes the keys k/00000000, k/00000001, ... with 256-byte values.
void Fill(const std::string& address, uint64_t keys,
          const std::function<int64_t(uint64_t key)>& lease_of = nullptr) {
  constexpr uint64_t kClients = 4;
  constexpr int kPutsPerTxn = 128;
  std::vector<std::thread> threads;
  for (uint64_t i = 0; i < kClients; ++i) {
    threads.emplace_back([&, i] {
      Client client(address);
      for (uint64_t key = i * keys / kClients; key < (i + 1) * keys / kClients;) {
        pb::TxnRequest txn;
        for (; key < (i + 1) * keys / kClients && txn.success_size() < kPutsPerTxn; ++key) {
          pb::PutRequest& put = *txn.add_success()->mutable_request_put();
          put.set_key(absl::StrFormat("k/%08d", key));
          put.set_value(std::string(256, static_cast<char>('a' + key % 26)));
          if (lease_of) put.set_lease(lease_of(key));
        }
        pb::TxnResponse response;
        const grpc::Status filled = client.Txn(txn, kTimeout, &response);
        ASSERT_TRUE(filled.ok()) << StatusText(filled);
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
}

// Also checks that no node crashes and that the cluster recovers from a restart after the delete.
TEST(BoundedWorkTest, DeletingAllKeysDoesNotBlockWrites) {
  const uint64_t keys = KeyCount();
  Cluster cluster({});
  Client client(cluster.balancer_address());
  Fill(cluster.balancer_address(), keys);
  SteadyPuts puts(cluster.balancer_address());

  pb::TxnRequest page;
  *page.add_success() = RangeOp("k/", "k0");
  page.mutable_success(0)->mutable_request_range()->set_limit(500);
  pb::TxnResponse listed;
  absl::Duration shortest = absl::InfiniteDuration();
  for (int i = 0; i < 20; ++i) {
    const absl::Time begin = absl::Now();
    ASSERT_EQ(StatusText(client.Txn(page, kTimeout, &listed)), "0 ");
    shortest = std::min(shortest, absl::Now() - begin);
  }
  std::cout << "a page of 500 took " << shortest << ", best of 20" << std::endl;
  EXPECT_EQ(listed.responses(0).response_range().count(), keys);

  pb::TxnRequest erase;
  erase.add_success()->mutable_request_delete_range()->set_key("k/");
  erase.mutable_success(0)->mutable_request_delete_range()->set_range_end("k0");
  pb::TxnResponse erased;
  const absl::Time begin = absl::Now();
  ASSERT_EQ(StatusText(client.Txn(erase, kTimeout, &erased)), "0 ");
  std::cout << "deleting " << keys << " keys took " << absl::Now() - begin << std::endl;
  EXPECT_EQ(erased.responses(0).response_delete_range().deleted(), keys);
  ASSERT_EQ(StatusText(client.Compact(erased.header().revision(), kTimeout)), "0 ");
  absl::SleepFor(absl::Seconds(2));  // Compaction removes the keys while the puts continue.
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);

  for (int node = 1; node <= cluster.size(); ++node) cluster.KillNode(node);
  for (int node = 1; node <= cluster.size(); ++node) cluster.StartNode(node);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Txn(page, kTimeout, &listed).ok(); }));
  EXPECT_EQ(listed.responses(0).response_range().count(), 0);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
}

uint64_t CountKeys(Client& client) {
  pb::TxnRequest count;
  *count.add_success() = RangeOp("k/", "k0");
  count.mutable_success(0)->mutable_request_range()->set_count_only(true);
  pb::TxnResponse counted;
  EXPECT_EQ(StatusText(client.Txn(count, kTimeout, &counted)), "0 ");
  return counted.responses().empty() ? 0 : counted.responses(0).response_range().count();
}

// All leases expire in the same second, and the leader is killed shortly before they do.
TEST(BoundedWorkTest, MassLeaseExpiryDoesNotBlockWrites) {
  const uint64_t leases = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  const absl::Time expiry = absl::Now() + absl::Seconds(15) + absl::Milliseconds(leases);
  constexpr int kGranters = 100;  // Concurrent grants share their disk syncs.
  RunConcurrently(kGranters, [&](int first) {
    for (int64_t id = first + 1; id <= static_cast<int64_t>(leases); id += kGranters) {
      const int64_t ttl = absl::ToInt64Seconds(expiry - absl::Now()) + 1;
      EXPECT_EQ(StatusText(client.LeaseGrant(id, ttl, kTimeout)), "0 ");
    }
  });
  Fill(cluster.balancer_address(), leases,
       [](uint64_t key) { return static_cast<int64_t>(key + 1); });
  absl::SleepFor(expiry - absl::Seconds(5) - absl::Now());
  cluster.KillNode(cluster.Leader());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Put("a", "1", kTimeout).ok(); }));
  SteadyPuts puts(cluster.balancer_address());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) < leases; }));
  const absl::Time first = absl::Now();
  EXPECT_GE(first, expiry);
  EXPECT_LE(first, expiry + absl::Seconds(12)) << "the new leader reset the lease TTLs";
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) == 0; }));
  std::cout << leases << " leases expired from " << first - expiry << " to " << absl::Now() - expiry
            << " after their deadline" << std::endl;
  EXPECT_EQ(puts.Stop(), "");
}

TEST(BoundedWorkTest, RevokesLargeLeaseAtomically) {
  const uint64_t keys = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  ASSERT_EQ(StatusText(client.LeaseGrant(1, 1000, kTimeout)), "0 ");
  Fill(cluster.balancer_address(), keys, [](uint64_t) { return 1; });
  SteadyPuts puts(cluster.balancer_address());
  const absl::Time begin = absl::Now();
  std::jthread revoke([&] { EXPECT_EQ(StatusText(client.LeaseRevoke(1, kTimeout)), "0 "); });
  uint64_t remaining = 0;
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return (remaining = CountKeys(client)) < keys; }));
  std::cout << "a lease with " << keys << " keys was revoked in " << absl::Now() - begin
            << std::endl;
  EXPECT_EQ(remaining, 0u);
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
}

}  // namespace
}  // namespace synod::e2e
