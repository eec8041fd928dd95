// Stops the node that is sending a large response. A client of the balancer must not notice.
#include <csignal>
#include <filesystem>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/grpc/message_reader.h"
#include "gtest/gtest.h"
#include "nlohmann/json.hpp"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;
using Pairs = google::protobuf::RepeatedPtrField<mvccpb::KeyValue>;

constexpr int kPairCount = 80;
constexpr size_t kBegunBytes = 10'000;  // Enough to be within a large response.

std::string LargeValue(int index) {
  return std::string(100'000, static_cast<char>(index));
}

template <class Request>
Request ForAllPairs() {
  Request request;
  request.set_key("k");
  request.set_range_end("l");
  return request;
}

void ExpectAllPairs(const Pairs& pairs) {
  ASSERT_EQ(pairs.size(), kPairCount);
  for (int i = 0; i < kPairCount; ++i) EXPECT_TRUE(pairs[i].value() == LargeValue(i)) << i;
}

// A call whose client reads only one flow-control window until ReadUntil() is called.
class PausedCall {
 public:
  PausedCall(const std::string& address, const std::string& token, const std::string& path,
             const std::string& body, size_t min_bytes = kBegunBytes) {
    peer_ = test::RawPeer::Connect(
        static_cast<uint16_t>(std::stoi(address.substr(address.find(':') + 1))));
    id_ = peer_->Request(
        {{":method", "POST"},
         {":scheme", "http"},
         {":path", path},
         {":authority", address},
         {"content-type", path.starts_with("/v3/") ? "application/json" : "application/grpc"},
         {"authorization", token}},
        body);
    ReadUntil([&] { return data().size() >= min_bytes; });
  }

  const std::string& data() { return peer_->stream(id_).data; }

  void ReadUntil(const std::function<bool()>& is_done) {
    const test::RawStream& stream = peer_->stream(id_);
    EXPECT_TRUE(
        test::RunUntil({peer_.get()}, [&] { return stream.closed || is_done(); }, kTimeout));
    EXPECT_FALSE(stream.reset_code.has_value());
    EXPECT_EQ(stream.Header("grpc-message") + stream.Trailer("grpc-message"), "");
  }

  // Reads until the stream ends or its data ends with `suffix`, and merges the messages.
  template <class Response>
  Response Read(const char* suffix = nullptr) {
    ReadUntil([&] { return suffix != nullptr && data().ends_with(suffix); });
    Response response;
    GrpcMessageReader reader(/*max_message_bytes=*/1 << 30);
    const auto merge = [&](absl::string_view bytes) {
      EXPECT_TRUE(response.MergeFromString(std::string(bytes)));
    };
    EXPECT_TRUE(reader.Read(data(), merge).ok());
    return response;
  }

 private:
  std::unique_ptr<test::RawPeer> peer_;
  int32_t id_ = 0;
};

// The parameter is a signal. SIGKILL closes the connection, and SIGTERM resets the stream.
class InterruptedResponsesTest : public ::testing::TestWithParam<int> {
 protected:
  PausedCall Begin(const std::string& path, const std::string& body,
                   size_t min_bytes = kBegunBytes) {
    pb::AuthenticateRequest request;
    request.set_name(cluster_.endpoint().credentials.user);
    request.set_password(cluster_.endpoint().credentials.password);
    pb::AuthenticateResponse response;
    EXPECT_TRUE(client_.Call(&pb::Auth::Stub::Authenticate, request, {kTimeout}, &response).ok());
    token_ = response.token();
    return {cluster_.balancer_address(), token_, path, body, min_bytes};
  }

  void Restart(int node) {
    cluster_.process(node).Signal(GetParam());
    ASSERT_TRUE(cluster_.process(node).WaitForExit(kTimeout).has_value());
    cluster_.StartNode(node);
    ASSERT_TRUE(cluster_.AwaitEqualRevisions(kTimeout) && cluster_.AwaitAllReady(kTimeout));
  }

  void AwaitTokenExpiry() {
    pb::KV::Stub kv(
        grpc::CreateChannel(cluster_.node_address(1), grpc::InsecureChannelCredentials()));
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      grpc::ClientContext context;
      context.AddMetadata("token", token_);
      pb::RangeResponse response;
      return kv.Range(&context, ForAllPairs<pb::RangeRequest>(), &response).error_code() ==
             grpc::StatusCode::UNAUTHENTICATED;
    }));
  }

  Cluster cluster_{
      {.balancer_flags = {"--retry-max-request-bytes=65536"}, .security = kExpiringTokens}};
  Client client_{cluster_.endpoint()};
  std::string token_;
};

INSTANTIATE_TEST_SUITE_P(Signals, InterruptedResponsesTest, ::testing::Values(SIGKILL, SIGTERM));

// Tier: release
TEST_P(InterruptedResponsesTest, ContinueAtTheirRevisionAfterEveryNodeRestarts) {
  for (int i = 0; i < kPairCount; ++i)
    ASSERT_TRUE(client_.Put(absl::StrCat("k", 100 + i), LargeValue(i), kTimeout).ok());
  ASSERT_TRUE(cluster_.AwaitAllReady(kTimeout));

  const auto range_request = ForAllPairs<pb::RangeRequest>();
  PausedCall range = Begin("/etcdserverpb.KV/Range", GrpcFrame(range_request));
  PausedCall stream = Begin("/etcdserverpb.KV/RangeStream", GrpcFrame(range_request));
  PausedCall json = Begin("/v3/kv/range", R"({"key": "aw==", "range_end": "bA=="})");

  pb::TxnRequest txn_request;
  txn_request.add_compare()->set_key("k100");
  txn_request.mutable_compare(0)->set_version(1);  // False after the deletion.
  *txn_request.add_success()->mutable_request_range() = range_request;
  PausedCall txn = Begin("/etcdserverpb.KV/Txn", GrpcFrame(txn_request));

  auto delete_request = ForAllPairs<pb::DeleteRangeRequest>();
  delete_request.set_prev_kv(true);
  PausedCall deletion = Begin("/etcdserverpb.KV/DeleteRange", GrpcFrame(delete_request));

  std::vector<PausedCall> watches;
  for (const bool fragment : {false, true}) {
    pb::WatchRequest request;
    pb::WatchCreateRequest& create = *request.mutable_create_request();
    create = ForAllPairs<pb::WatchCreateRequest>();
    create.set_start_revision(kPairCount + 2);
    create.set_prev_kv(true);
    create.set_fragment(fragment);
    watches.push_back(Begin("/etcdserverpb.Watch/Watch", GrpcFrame(request)));
  }

  ASSERT_TRUE(client_.Put("k", "last value", kTimeout).ok());
  AwaitTokenExpiry();
  for (const int node : cluster_.members()) ASSERT_NO_FATAL_FAILURE(Restart(node));

  ExpectAllPairs(range.Read<pb::RangeResponse>().kvs());
  ExpectAllPairs(stream.Read<pb::RangeStreamResponse>().range_response().kvs());
  ExpectAllPairs(deletion.Read<pb::DeleteRangeResponse>().prev_kvs());
  for (PausedCall& watch : watches) {
    const auto response = watch.Read<pb::WatchResponse>("last value");
    EXPECT_EQ(response.events_size(), kPairCount + 1);
    Pairs deleted;
    for (const auto& event : response.events()) {
      if (event.has_prev_kv()) *deleted.Add() = event.prev_kv();
    }
    ExpectAllPairs(deleted);
  }
  const auto txn_response = txn.Read<pb::TxnResponse>();
  ASSERT_EQ(txn_response.responses_size(), 1);
  ExpectAllPairs(txn_response.responses(0).response_range().kvs());
  json.ReadUntil([] { return false; });
  const nlohmann::json object = nlohmann::json::parse(json.data());
  int count = 0;
  for (const auto& pair : object.at("kvs"))
    EXPECT_TRUE(pair.at("value") == absl::Base64Escape(LargeValue(count++)));
  EXPECT_EQ(count, kPairCount);
}

TEST_P(InterruptedResponsesTest, SlowWatchersMissNothingWhileWritesContinue) {
  ASSERT_TRUE(cluster_.AwaitAllReady(kTimeout));
  std::vector<PausedCall> watches;
  for (int options = 0; options < 4; ++options) {
    pb::WatchRequest request;
    pb::WatchCreateRequest& create = *request.mutable_create_request();
    create = ForAllPairs<pb::WatchCreateRequest>();
    create.set_fragment((options & 1) != 0);
    create.set_prev_kv((options & 2) != 0);
    watches.push_back(Begin("/etcdserverpb.Watch/Watch", GrpcFrame(request), /*min_bytes=*/1));
  }
  // The first restart interrupts live events, and the others interrupt the catch-up.
  int count = 0;
  for (const int node : cluster_.members()) {
    for (int i = 0; i < 30; ++i) ASSERT_TRUE(client_.Put("k1", LargeValue(count++), kTimeout).ok());
    ASSERT_NO_FATAL_FAILURE(Restart(node));
    for (PausedCall& watch : watches) {
      const size_t target_bytes = watch.data().size() + 300'000;
      watch.ReadUntil([&] { return watch.data().size() >= target_bytes; });
    }
  }
  ASSERT_TRUE(client_.Put("k", "last value", kTimeout).ok());
  for (PausedCall& watch : watches) {
    const auto response = watch.Read<pb::WatchResponse>("last value");
    ASSERT_EQ(response.events_size(), count + 1);
    for (int i = 0; i < count; ++i)
      EXPECT_TRUE(response.events(i).kv().value() == LargeValue(i)) << i;
  }
}

// The parameter is true if the applier finds the damage, and false if the scrubber does.
using DrainingMemberTest = ::testing::TestWithParam<bool>;
INSTANTIATE_TEST_SUITE_P(Finders, DrainingMemberTest, ::testing::Bool());

TEST_P(DrainingMemberTest, FinishesBackupAndRejectsNewOnes) {
  Cluster cluster({.node_flags = {GetParam() ? "--scrub-interval=0" : "--scrub-interval=50ms"}});
  Client client(cluster.endpoint(1));
  ASSERT_TRUE(client.Put("large", std::string(kMiB, 'v'), kTimeout).ok());
  pb::TxnRequest txn;
  for (int i = 0; i < 3000; ++i) {  // The parity could restore a small table.
    txn.add_success()->mutable_request_put()->set_key(absl::StrCat(RandomNumber()));
    if (txn.success_size() < 100) continue;
    ASSERT_TRUE(client.Txn(std::exchange(txn, {}), kTimeout, nullptr).ok());
  }
  ASSERT_TRUE(client.Defragment(kTimeout).ok());
  PausedCall backup(cluster.node_address(1), "", "/etcdserverpb.Maintenance/Snapshot",
                    GrpcFrame(pb::SnapshotRequest()));

  for (const auto& file : std::filesystem::directory_iterator(cluster.data_dir(1) + "/state")) {
    std::error_code error;  // The node may be deleting the file.
    if (file.path().extension() == ".sst") std::filesystem::resize_file(file, 0, error);
  }
  if (GetParam()) {  // After a failed compaction, RocksDB rejects writes.
    EXPECT_FALSE(client.Defragment(kTimeout).ok());
  }
  for (int i = 0; i < 10; ++i)
    EXPECT_TRUE(Client(cluster.endpoint()).Put("key", "value", kTimeout).ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return testing::HttpGet(cluster.metrics_address(1), "/readyz").status == 503;
  }));
  std::string bytes;
  EXPECT_EQ(client.Snapshot(kTimeout, &bytes).error_code(), grpc::StatusCode::UNAVAILABLE);
  EXPECT_EQ(backup.Read<pb::SnapshotResponse>().blob().size(), 32u);  // The final SHA-256.
  EXPECT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
  cluster.StartNode(1);
  EXPECT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
}

}  // namespace
}  // namespace synod::e2e
