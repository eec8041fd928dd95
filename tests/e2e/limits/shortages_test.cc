// Tests that a node keeps serving while it lacks threads, or memory for its responses.
#include <cstdint>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/grpc/message_reader.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/process/scoped_environment.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

constexpr int kListKeys = 60;

// Writes 6 MB under the prefix "big/".
void PutLargeList(Client& client) {
  for (int i = 0; i < kListKeys; ++i)
    ASSERT_TRUE(client.Put(absl::StrCat("big/", i), std::string(100'000, 'x'), kTimeout).ok());
}

void ExpectLargeList(Client& client) {
  etcdserverpb::RangeResponse response;
  const grpc::Status status = client.List("big/", Read::kLinearizable, kTimeout, &response);
  EXPECT_TRUE(status.ok()) << CodeAndMessage(status);
  EXPECT_EQ(response.kvs_size(), kListKeys);
}

// Tier: default
TEST(ThreadShortageTest, ClusterServesFailsOverAndStopsWithoutNewThreads) {
  const testing::TempDir directory;
  testing::ScopedEnvironment environment;
  const char* const preloaded = std::getenv("LD_PRELOAD");
  environment.Set("LD_PRELOAD",
                  absl::StrCat(preloaded != nullptr ? preloaded : "", " ", SYNOD_THREAD_SHORTAGE));
  environment.Set("THREAD_SHORTAGE_FILE", directory / "shortage");
  Cluster cluster({.security = {.auth = true}});
  testing::WriteFile(directory / "shortage", "");

  Client client(cluster.endpoint());
  ASSERT_NO_FATAL_FAILURE(PutLargeList(client));
  ExpectLargeList(client);
  EXPECT_TRUE(client.LeaseGrant(1, 60, kTimeout).ok());
  for (const int node : cluster.members()) {
    int64_t ttl = 0;
    EXPECT_TRUE(Client(cluster.endpoint(node)).LeaseKeepAlive(1, kTimeout, &ttl).ok());
  }
  const auto until_event = [](const auto& response) { return response.events().empty(); };
  EXPECT_EQ(client.Watch("big/", 2, kTimeout, until_event).error_code(), grpc::CANCELLED);
  std::string backup;
  EXPECT_TRUE(client.Snapshot(kTimeout, &backup).ok());
  EXPECT_TRUE(client.Compact(kListKeys, kTimeout).ok());
  EXPECT_TRUE(Client(cluster.endpoint(1)).Defragment(kTimeout).ok());

  cluster.KillNode(cluster.Leader());
  EXPECT_TRUE(client.Put("k", "v", kTimeout).ok());
  cluster.StopNodes();
}

// Connections that request the large list and then read only their first window.
class StalledReaders {
 public:
  StalledReaders(const std::string& address, int count) {
    uint32_t port = 0;
    EXPECT_TRUE(absl::SimpleAtoi(address.substr(address.rfind(':') + 1), &port));
    etcdserverpb::RangeRequest request;
    request.set_key("big/");
    request.set_range_end("big0");
    for (int i = 0; i < count; ++i) {
      auto peer =
          test::RawPeer::Connect(static_cast<uint16_t>(port), {.auto_window_update = false});
      const int32_t id = peer->Request({{":method", "POST"},
                                        {":scheme", "http"},
                                        {":authority", "localhost"},
                                        {":path", "/etcdserverpb.KV/Range"},
                                        {"content-type", "application/grpc"}},
                                       GrpcFrame(request));
      streams_.push_back(&peer->stream(id));
      peers_.push_back(std::move(peer));
    }
  }

  // Returns how many of the calls have `flag` set.
  int Count(bool test::RawStream::* flag) {
    for (const auto& peer : peers_) peer->Step(/*timeout_ms=*/0);
    int count = 0;
    for (const test::RawStream* stream : streams_) count += stream->*flag ? 1 : 0;
    return count;
  }

 private:
  std::vector<std::unique_ptr<test::RawPeer>> peers_;
  std::vector<const test::RawStream*> streams_;
};

TEST(MemoryShortageTest, ManySlowReadersLeaveMemoryForOtherLists) {
  constexpr int kReaders = 70;
  const Cluster cluster({.nodes = 1, .node_flags = {"--buffer-memory-bytes=960MiB"}});
  Client client(cluster.endpoint(1));
  ASSERT_NO_FATAL_FAILURE(PutLargeList(client));
  StalledReaders readers(cluster.node_address(1), kReaders);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return readers.Count(&test::RawStream::has_headers) == kReaders; }));

  for (int i = 0; i < 7; ++i) ExpectLargeList(client);
  EXPECT_EQ(readers.Count(&test::RawStream::closed), 0) << "no reader had to wait for memory";
}

TEST(MemoryShortageTest, ListsWaitUntilStalledReadersAreEvicted) {
  constexpr int kReaders = 60;
  const Cluster cluster({.nodes = 1, .node_flags = {"--buffer-memory-bytes=256MiB"}});
  Client client(cluster.endpoint(1));
  ASSERT_NO_FATAL_FAILURE(PutLargeList(client));
  StalledReaders readers(cluster.node_address(1), kReaders);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return readers.Count(&test::RawStream::has_headers) == kReaders; }));

  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return readers.Count(&test::RawStream::closed) > 0; }));
  ExpectLargeList(client);
}

}  // namespace
}  // namespace synod::e2e
