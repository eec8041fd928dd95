// Tests that a stalled client does not block other clients. A client stalls by not reading its
// responses or by sending only part of a request.
#include <algorithm>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "common/grpc/message_reader.h"
#include "gtest/gtest.h"
#include "tests/e2e/limits/bounded_work.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/http2/raw_peer.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

// Connects a client that never sends WINDOW_UPDATE. Its responses stall once they have filled the
// initial HTTP/2 flow-control window.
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
  // With only one balancer thread, all clients share the same backend connections.
  Cluster cluster({.balancer_flags = {"--threads=1", "--policy=round_robin"}});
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
  // The balancer uses round robin, so each node receives one of these reads.
  for (int i = 0; i < cluster.size(); ++i) {
    pb::RangeResponse response;
    ASSERT_EQ(
        CodeAndMessage(client.List("big/", Read::kLinearizable, absl::Seconds(15), &response)),
        "0 ");
  }
}

TEST(BoundedWorkTest, UnreadWriteResponsesDoNotBlockOtherClients) {
  Cluster cluster({.balancer_flags = {"--threads=1"}});
  Client client(cluster.balancer_address());
  PutBigValues(client);
  pb::TxnRequest txn;
  txn.add_success()->mutable_request_put()->set_key("k");
  *txn.add_success() = RangeOp("big/", "big/8");  // Returns 15 MB.
  const auto stalled_client = ConnectStalledClient(cluster.balancer_address());
  for (int i = 0; i < 14; ++i) {
    const int32_t id = stalled_client->Request(KvCallHeaders("Txn"), GrpcFrame(txn));
    ASSERT_TRUE(test::RunUntil({stalled_client.get()},
                               [&] { return stalled_client->stream(id).has_headers; }));
  }
  pb::TxnResponse response;
  EXPECT_EQ(CodeAndMessage(client.Txn(txn, kTimeout, &response)), "0 ");
}

TEST(BoundedWorkTest, IncompleteRequestsDoNotBlockOtherClients) {
  Cluster cluster({.balancer_flags = {"--threads=1"}});
  Client client(cluster.balancer_address());
  pb::PutRequest put;
  put.set_value(std::string(1'400'000, 'x'));
  ASSERT_EQ(CodeAndMessage(client.Put("k", put.value(), kTimeout)), "0 ");
  const auto stalled_client = ConnectStalledClient(cluster.balancer_address());
  const std::string partial_frame = GrpcFrame(put).substr(0, 1'000'000);
  for (int i = 0; i < 150; ++i) {
    const int32_t id = stalled_client->Request(KvCallHeaders("Put"), partial_frame, /*end=*/false);
    ASSERT_TRUE(test::RunUntil({stalled_client.get()}, [&] {
      return stalled_client->bytes_unsent(id) == 0 || stalled_client->stream(id).closed;
    }));
  }
  EXPECT_EQ(CodeAndMessage(client.Put("k", put.value(), kTimeout)), "0 ");
}

}  // namespace
}  // namespace synod::e2e
