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
uint64_t ProcessMemoryBytes(pid_t pid, absl::string_view name) {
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

void ExpectNodesRunningWithPeakRssBelow(Cluster& cluster, uint64_t max_rss_bytes) {
  for (int node = 1; node <= cluster.size(); ++node) {
    ASSERT_TRUE(cluster.process(node).IsRunning()) << "node " << node;
    const pid_t pid = cluster.process(node).pid();
    const uint64_t peak_rss_bytes = ProcessMemoryBytes(pid, "VmHWM");
    std::cout << "node " << node << ": " << peak_rss_bytes / kMiB << " MiB peak RSS, currently "
              << ProcessMemoryBytes(pid, "VmRSS") / kMiB << std::endl;
    EXPECT_GT(peak_rss_bytes, 0u);
    EXPECT_LE(peak_rss_bytes, max_rss_bytes);
  }
}

// If SYNOD_E2E_KEYS is set, the test assumes an idle machine and enforces the documented latency
// limit. Otherwise, it allows for a slow or busy machine.
absl::Duration PutTimeout() {
  return absl::Seconds(getenv("SYNOD_E2E_KEYS") != nullptr ? 1 : 4);
}

// Four clients that send 200 puts per second in total.
class BackgroundPutLoad {
 public:
  explicit BackgroundPutLoad(const std::string& address) {
    for (int i = 0; i < kClients; ++i) {
      threads_.emplace_back([this, address, i] { Run(address, i); });
    }
  }
  ~BackgroundPutLoad() { Stop(); }

  // Stops the clients and prints their statistics. Returns the first error, or an empty string.
  std::string Stop() {
    if (stop_.exchange(true)) return first_error_;
    for (std::thread& thread : threads_) thread.join();
    std::cout << put_count_ << " concurrent puts, max latency " << max_latency_ << std::endl;
    return first_error_;
  }

 private:
  static constexpr int kClients = 4;
  static constexpr absl::Duration kInterval = absl::Milliseconds(20);

  void Run(const std::string& address, int client_index) {
    Client client(address);
    absl::Time next_send_time = absl::Now();
    for (int i = 0; !stop_; ++i) {
      absl::SleepFor(next_send_time - absl::Now());
      next_send_time = std::max(next_send_time + kInterval, absl::Now() - kInterval);
      const absl::Time begin = absl::Now();
      const grpc::Status status =
          client.Put(absl::StrCat("steady/", client_index, "/", i % 100), "v", PutTimeout());
      const absl::Duration latency = absl::Now() - begin;
      absl::MutexLock lock(&mutex_);
      ++put_count_;
      max_latency_ = std::max(max_latency_, latency);
      if (!status.ok() && first_error_.empty()) {
        first_error_ = absl::StrCat(StatusText(status), " after ", absl::FormatDuration(latency));
      }
    }
  }

  std::atomic<bool> stop_{false};
  absl::Mutex mutex_;
  int put_count_ = 0;
  absl::Duration max_latency_;
  std::string first_error_;
  std::vector<std::thread> threads_;
};

pb::RequestOp RangeOp(const std::string& prefix, const std::string& end) {
  pb::RequestOp op;
  op.mutable_request_range()->set_key(prefix);
  op.mutable_request_range()->set_range_end(end);
  return op;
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
  BackgroundPutLoad puts(cluster.balancer_address());
  pb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) *txn.add_success() = RangeOp("big/", "big0");
  for (int i = 0; i < 2; ++i) {
    pb::TxnResponse response;
    const grpc::Status status = client.Txn(txn, kTimeout, &response);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED) << StatusText(status);
    EXPECT_TRUE(absl::StrContains(status.error_message(), "limit")) << StatusText(status);
  }
  std::vector<std::thread> readers;
  for (int i = 0; i < 40; ++i) {
    readers.emplace_back([&cluster] {
      pb::RangeResponse response;
      const grpc::Status status =
          Client(cluster.balancer_address()).List("big/", Read::kLinearizable, kTimeout, &response);
      EXPECT_EQ(StatusText(status), "0 ");
      EXPECT_EQ(response.kvs_size(), 13);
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

// Connects a client that never sends WINDOW_UPDATE, so responses stall after the initial window.
std::unique_ptr<test::RawPeer> ConnectStalledClient(const std::string& address) {
  return test::RawPeer::Connect(std::stoi(address.substr(address.rfind(':') + 1)),
                                {.auto_window_update = false});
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
  const auto stalled_client = ConnectStalledClient(cluster.balancer_address());
  std::vector<int32_t> stream_ids;
  for (int i = 0; i < 200; ++i) {
    stream_ids.push_back(stalled_client->Request(
        KvCallHeaders("Range"), GrpcFrame(RangeOp("big/", "big0").request_range())));
  }
  ASSERT_TRUE(test::RunUntil({stalled_client.get()}, [&] {
    return std::ranges::any_of(stream_ids, [&](int32_t id) {
      return stalled_client->stream(id).Header(":status") == "200";
    });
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
  const auto stalled_client = ConnectStalledClient(cluster.balancer_address());
  for (int i = 0; i < 14; ++i) {
    const int32_t id = stalled_client->Request(KvCallHeaders("Txn"), GrpcFrame(txn));
    ASSERT_TRUE(test::RunUntil({stalled_client.get()},
                               [&] { return stalled_client->stream(id).has_headers; }));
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
  const auto stalled_client = ConnectStalledClient(cluster.balancer_address());
  const std::string partial_frame = GrpcFrame(put).substr(0, 1'000'000);
  for (int i = 0; i < 150; ++i) {
    const int32_t id = stalled_client->Request(KvCallHeaders("Put"), partial_frame, /*end=*/false);
    ASSERT_TRUE(test::RunUntil({stalled_client.get()}, [&] {
      return stalled_client->bytes_unsent(id) == 0 || stalled_client->stream(id).closed;
    }));
  }
  EXPECT_EQ(StatusText(client.Put("k", put.value(), kTimeout)), "0 ");
}

// The 1 KB transaction would read 2.3 GB of values and block all other writes in the meantime.
TEST(BoundedWorkTest, RejectsExpensiveComparesEarly) {
  Cluster cluster({});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  BackgroundPutLoad puts(cluster.balancer_address());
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
    const grpc::Status status = client.Txn(txn, kTimeout, &response);
    EXPECT_EQ(status.error_code(), grpc::StatusCode::RESOURCE_EXHAUSTED) << StatusText(status);
  }
  EXPECT_EQ(puts.Stop(), "");
}

// Runs `call` on `clients` threads concurrently, passing the index of each thread.
void RunConcurrently(int clients, const std::function<void(int)>& call) {
  std::vector<std::thread> threads;
  for (int i = 0; i < clients; ++i) threads.emplace_back(call, i);
  for (std::thread& thread : threads) thread.join();
}

// Sends `clients` concurrent transactions that each put a key under written/ and execute `read_op`.
// A node that is low on memory may drop a response, which does not undo the write. Requests may
// also time out or be rejected due to overload.
void RunConcurrentWriteReadTxns(Client& client, int clients, const pb::RequestOp& read_op) {
  std::atomic<int> succeeded{0};
  std::atomic<int> dropped_responses{0};
  RunConcurrently(clients, [&](int i) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key(absl::StrCat("written/", i));
    *txn.add_success() = read_op;
    pb::TxnResponse response;
    const grpc::Status status = client.Txn(txn, kTimeout, &response);
    if (status.ok()) {
      ++succeeded;
    } else if (absl::StrContains(status.error_message(), "applied, but its response was dropped")) {
      ++dropped_responses;
    } else if (!absl::StrContains(status.error_message(), "too many requests")) {
      EXPECT_EQ(StatusText(status), "14 etcdserver: request timed out");
    }
  });
  std::cout << succeeded << " of " << clients << " writes succeeded, " << dropped_responses
            << " responses were dropped" << std::endl;
  EXPECT_GT(succeeded, 0);
  pb::RangeResponse written_keys;
  ASSERT_EQ(StatusText(client.List("written/", Read::kLinearizable, kTimeout, &written_keys)),
            "0 ");
  EXPECT_GE(written_keys.count(), succeeded + dropped_responses);
}

// Each response is below the 16 MiB limit, but together they exceed the node's memory limit.
TEST(BoundedWorkTest, BoundsTotalMemoryOfLargeWriteResponses) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  PutBigValues(client);
  pb::RequestOp read_ten_keys = RangeOp("big/", "big0");
  read_ten_keys.mutable_request_range()->set_limit(10);
  RunConcurrentWriteReadTxns(client, 100, read_ten_keys);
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
    pb::RangeResponse response;
    EXPECT_EQ(StatusText(client.Get("big", Read::kLinearizable, kTimeout, &response)), "0 ");
  });
  pb::RequestOp read_big_value;
  read_big_value.mutable_request_range()->set_key("big");
  RunConcurrentWriteReadTxns(client, 400, read_big_value);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 2);
}

// A 20-byte put with ignore_value rewrites a large value. Many such puts must not keep all of the
// copies in memory at once.
TEST(BoundedWorkTest, IgnoreValuePutsOnLargeValueUseLittleMemory) {
  Cluster cluster({});
  Client client(cluster.node_address(1));
  ASSERT_EQ(StatusText(client.Put("big", std::string(1'400'000, 'x'), kTimeout)), "0 ");
  RunConcurrently(1000, [&](int) {
    pb::TxnRequest txn;
    txn.add_success()->mutable_request_put()->set_key("big");
    txn.mutable_success(0)->mutable_request_put()->set_ignore_value(true);
    pb::TxnResponse response;
    EXPECT_EQ(StatusText(client.Txn(txn, kTimeout, &response)), "0 ");
  });
  pb::RangeResponse response;
  ASSERT_EQ(StatusText(client.Get("big", Read::kLinearizable, kTimeout, &response)), "0 ");
  EXPECT_EQ(response.kvs(0).version(), 1001);
  EXPECT_EQ(response.kvs(0).value().size(), 1'400'000u);
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes / 4);
}

// Writes the keys k/00000000, k/00000001, ... with 256-byte values.
void WriteKeys(const std::string& address, uint64_t keys,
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
        const grpc::Status status = client.Txn(txn, kTimeout, &response);
        ASSERT_TRUE(status.ok()) << StatusText(status);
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
  WriteKeys(cluster.balancer_address(), keys);
  BackgroundPutLoad puts(cluster.balancer_address());

  pb::TxnRequest page_request;
  *page_request.add_success() = RangeOp("k/", "k0");
  page_request.mutable_success(0)->mutable_request_range()->set_limit(500);
  pb::TxnResponse page_response;
  absl::Duration min_latency = absl::InfiniteDuration();
  for (int i = 0; i < 20; ++i) {
    const absl::Time begin = absl::Now();
    ASSERT_EQ(StatusText(client.Txn(page_request, kTimeout, &page_response)), "0 ");
    min_latency = std::min(min_latency, absl::Now() - begin);
  }
  std::cout << "a page of 500 took " << min_latency << ", best of 20" << std::endl;
  EXPECT_EQ(page_response.responses(0).response_range().count(), keys);

  pb::TxnRequest delete_request;
  delete_request.add_success()->mutable_request_delete_range()->set_key("k/");
  delete_request.mutable_success(0)->mutable_request_delete_range()->set_range_end("k0");
  pb::TxnResponse delete_response;
  const absl::Time begin = absl::Now();
  ASSERT_EQ(StatusText(client.Txn(delete_request, kTimeout, &delete_response)), "0 ");
  std::cout << "deleting " << keys << " keys took " << absl::Now() - begin << std::endl;
  EXPECT_EQ(delete_response.responses(0).response_delete_range().deleted(), keys);
  ASSERT_EQ(StatusText(client.Compact(delete_response.header().revision(), kTimeout)), "0 ");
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
  EXPECT_EQ(StatusText(client.Txn(request, kTimeout, &response)), "0 ");
  return response.responses().empty() ? 0 : response.responses(0).response_range().count();
}

// All leases expire in the same second, and the leader is killed shortly before they do.
TEST(BoundedWorkTest, MassLeaseExpiryDoesNotBlockWrites) {
  const uint64_t leases = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  const absl::Time expiry = absl::Now() + absl::Seconds(15) + absl::Milliseconds(leases);
  constexpr int kGrantThreads = 100;  // Concurrent grants share their disk syncs.
  RunConcurrently(kGrantThreads, [&](int thread_index) {
    for (int64_t id = thread_index + 1; id <= static_cast<int64_t>(leases); id += kGrantThreads) {
      const int64_t ttl = absl::ToInt64Seconds(expiry - absl::Now()) + 1;
      EXPECT_EQ(StatusText(client.LeaseGrant(id, ttl, kTimeout)), "0 ");
    }
  });
  WriteKeys(cluster.balancer_address(), leases,
            [](uint64_t key) { return static_cast<int64_t>(key + 1); });
  absl::SleepFor(expiry - absl::Seconds(5) - absl::Now());
  cluster.KillNode(cluster.Leader());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Put("a", "1", kTimeout).ok(); }));
  BackgroundPutLoad puts(cluster.balancer_address());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) < leases; }));
  const absl::Time first_expiry_time = absl::Now();
  EXPECT_GE(first_expiry_time, expiry);
  EXPECT_LE(first_expiry_time, expiry + absl::Seconds(12)) << "the new leader reset the lease TTLs";
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(client) == 0; }));
  std::cout << leases << " leases expired from " << first_expiry_time - expiry << " to "
            << absl::Now() - expiry << " after their deadline" << std::endl;
  EXPECT_EQ(puts.Stop(), "");
}

TEST(BoundedWorkTest, RevokesLeaseWithManyKeysAtomically) {
  const uint64_t keys = KeyCount() / 10;
  Cluster cluster({});
  Client client(cluster.balancer_address());
  ASSERT_EQ(StatusText(client.LeaseGrant(1, 1000, kTimeout)), "0 ");
  WriteKeys(cluster.balancer_address(), keys, [](uint64_t) { return 1; });
  BackgroundPutLoad puts(cluster.balancer_address());
  const absl::Time begin = absl::Now();
  std::jthread revoke_thread([&] { EXPECT_EQ(StatusText(client.LeaseRevoke(1, kTimeout)), "0 "); });
  uint64_t remaining_keys = 0;
  ASSERT_TRUE(
      testing::Await(kTimeout, [&] { return (remaining_keys = CountKeys(client)) < keys; }));
  std::cout << "a lease with " << keys << " keys was revoked in " << absl::Now() - begin
            << std::endl;
  EXPECT_EQ(remaining_keys, 0u);
  EXPECT_EQ(puts.Stop(), "");
  ExpectNodesRunningWithPeakRssBelow(cluster, kMaxNodeRssBytes);
}

}  // namespace
}  // namespace synod::e2e
