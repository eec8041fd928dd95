// Tests how the proxy routes calls to shards and follows their redirects.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "absl/strings/escaping.h"
#include "balancer/cluster/stages/shard_key.h"
#include "common/base/escaping.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "etcd/election.pb.h"
#include "etcd/kv.pb.h"
#include "google/protobuf/text_format.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using ::testing::HasSubstr;

template <class Message>
std::string FrameFromText(const std::string& text) {
  Message message;
  SYNOD_CHECK(google::protobuf::TextFormat::ParseFromString(text, &message));
  return GrpcFrame(message);
}

template <class Message>
std::string ScannedKey(etcd::Method method, const std::string& text) {
  return ScanShardKey(method, FrameFromText<Message>(text)).value_or(ShardKey{"none"}).key;
}

TEST(ShardKeyTest, FindsFirstKeyOfEachKindOfRequest) {
  using enum etcd::Method;
  using etcdserverpb::TxnRequest;
  EXPECT_EQ(ScannedKey<etcdserverpb::PutRequest>(kPut, "key: 'k' value: 'v'"), "k");
  EXPECT_EQ(ScannedKey<TxnRequest>(kTxn, "compare { target: MOD key: 'k' }"), "k");
  EXPECT_EQ(ScannedKey<TxnRequest>(kTxn,
                                   "success { request_txn {} } failure { request_txn { "
                                   "success { request_delete_range { key: 'k' } } } }"),
            "k");
  EXPECT_EQ(ScannedKey<TxnRequest>(kTxn, ""), "none");
  EXPECT_EQ(ScannedKey<v3electionpb::CampaignRequest>(kCampaign, "name: 'n'"), "n/");
  EXPECT_EQ(ScannedKey<v3electionpb::ResignRequest>(kResign, "leader { name: 'n' key: 'n/1' }"),
            "n/1");
}

TEST(ShardKeyTest, NeedsOnlyStartOfLargeRequest) {
  const std::string frame = FrameFromText<etcdserverpb::TxnRequest>(
      "success { request_put { key: 'k' value: '" + std::string(100'000, 'v') + "' } }");
  const std::string start = frame.substr(0, kGrpcPrefixBytes + kMaxScannedRequestBytes);
  EXPECT_FALSE(CanScanShardKey(start.substr(0, start.size() - 1)));
  EXPECT_EQ(ScanShardKey(etcd::Method::kTxn, start).value().key, "k");
}

TEST(ShardKeyTest, StaysWithinCorruptedRequest) {
  const std::string frame =
      FrameFromText<etcdserverpb::TxnRequest>("success { request_txn { compare { key: 'key' } } }");
  for (size_t i = 0; i < frame.size(); ++i) {
    for (int byte = 0; byte < 256; ++byte) {
      std::string corrupted = frame;
      corrupted[i] = static_cast<char>(byte);
      const auto key = ScanShardKey(etcd::Method::kTxn, corrupted);
      EXPECT_THAT(corrupted, HasSubstr(key ? key->key : ""));
    }
  }
}

// Backend `a_` is the root and `b_` is shard s1. The UUID of each is its name.
class ShardRoutingTest : public ScriptedProxyTest {
 protected:
  using Attempt = ScriptedBackend::Call;
  static constexpr char kRejected[] = "not-executed;reason=rejected;fault=client";
  static constexpr char kStored[] = "not-executed;reason=rejected;fault=client;stored";

  void StartWithOwner(const std::string& owner,
                      ProxyOptions options = {.max_wait = absl::Hours(1)}) {
    options.retry_budget.max_tokens = 0;  // Redirects must not need any.
    Start(std::move(options));
    shard_ = proxy_->MakeView({b_.listener.address()}, kClusterMode);
    shard_->shard = shard_->cluster_uuid = "s1";
    Publish(1, owner);
  }

  // Assigns the range "/a" to `owner` after revision 100. An empty `owner` removes the map.
  void Publish(int64_t version, const std::string& owner) {
    const auto root = proxy_->MakeView({a_.listener.address()}, kClusterMode);
    root->cluster_uuid = "root";
    if (!owner.empty()) {
      const auto map = std::make_shared<shardpb::ShardMap>();
      map->set_version(version);
      shardpb::Range& range = *map->add_ranges();
      range.set_prefix("/a");
      range.set_owner(owner);
      range.set_other(owner == "s1" ? "root" : "s1");
      range.set_phase(shardpb::Range::MOVED);
      range.set_final_revision(100);
      root->shard_map = map;
      root->shards = {std::make_shared<View>(*shard_)};
    }
    (*proxy_)->SetView(root);
    Settle();
  }

  int32_t Get(const std::string& text, const test::Headers& headers = {}) {
    return client_->Request(GrpcRequest(kReadPath, headers),
                            FrameFromText<etcdserverpb::RangeRequest>(text));
  }
  // The request is also valid for the methods whose first field is a name.
  int32_t Send(const std::string& path, const test::Headers& headers = {}) {
    return client_->Request(GrpcRequest(path, headers),
                            FrameFromText<etcdserverpb::PutRequest>("key: '/a'"));
  }

  // Returns the next attempt, which must go to `shard`. Opens sessions as needed.
  Attempt NextAt(const std::string& shard) {
    const Attempt attempt = NextCall();
    EXPECT_TRUE(Run([&] { return attempt.stream().ended; }));
    EXPECT_EQ(attempt.stream().Header(etcd::kClusterKey), shard);
    if (!attempt.stream().Header(":path").ends_with("/OpenSession")) return attempt;
    attempt.Succeed(
        FrameFromText<cluster::v1::OpenSessionResponse>(shard == "s1" ? "id: 2" : "id: 1"));
    return NextAt(shard);
  }

  static void Redirect(const Attempt& attempt, const char* redirect,
                       const char* outcome = kRejected) {
    attempt.Fail("9", {{etcd::kRedirectKey, redirect}, {rpc::kOutcomeKey, outcome}});
  }
  static void FailAsUnknown(const Attempt& attempt) {
    attempt.Fail("14", {{rpc::kOutcomeKey, "unknown;reason=leader-changed;fault=cluster"}});
  }
  static etcd::SessionWrite SessionOf(const Attempt& attempt) {
    return etcd::ParseSessionWrite(attempt.stream().Header(etcd::kSessionKey)).value();
  }
  std::string MessageOf(int32_t id) {
    return PercentDecode(client_->stream(id).Header("grpc-message"));
  }

  std::shared_ptr<View> shard_;
};

TEST_F(ShardRoutingTest, RoutesReadsByKeysAndRevision) {
  StartWithOwner("s1");
  for (const auto& [request, shard] : {std::pair("key: '/a1'", "s1"),
                                       {"key: '/b'", "root"},
                                       {"key: '/a' range_end: '/b'", "s1"},
                                       {"key: '/a' range_end: '/c'", "root"},
                                       {"key: '/a' range_end: '\\0'", "root"},
                                       {"key: '/a' revision: 100", "root"},
                                       {"key: '/a' revision: 101", "s1"}}) {
    SCOPED_TRACE(request);
    Get(request, {{etcd::kMapVersionKey, "99"}});
    EXPECT_EQ(NextAt(shard).stream().Header(etcd::kMapVersionKey), "1");
  }
}

TEST_F(ShardRoutingTest, KeepsMinimumRevisionPerShard) {
  StartWithOwner("root");
  const int32_t id = Get("key: '/b'");
  const Attempt first = NextAt("root");
  first.peer->Respond(first.id, GrpcResponse(), /*end=*/false);
  first.peer->SendTrailers(first.id, {{"grpc-status", "0"}, {etcd::kRevisionKey, "500"}});
  ASSERT_EQ(AwaitStatus(id), "0");
  Get("key: '/a'", {{etcd::kMinRevisionKey, "7"}});
  const Attempt second = NextAt("root");
  EXPECT_EQ(second.stream().Header(etcd::kMinRevisionKey), "500");
  Redirect(second, "2/0/s1");
  EXPECT_EQ(NextAt("s1").stream().Header(etcd::kMinRevisionKey), "7");
}

TEST_F(ShardRoutingTest, WaitsAtOwnerWhoseMapIsOlder) {
  StartWithOwner("root");
  Publish(5, "s1");
  Get("key: '/a'");
  Redirect(NextAt("s1"), "3/0/root");
  NextAt("s1");
}

TEST_F(ShardRoutingTest, WriteWithUnknownOutcomeLeavesOnlyAfterStoredRejection) {
  StartWithOwner("root");
  const int32_t id = Send(kWritePath);
  const Attempt first = NextAt("root");
  Publish(3, "s1");
  FailAsUnknown(first);
  for (const char* outcome : {kRejected, kStored}) {
    const Attempt retry = NextAt("root");
    EXPECT_EQ(SessionOf(retry), SessionOf(first));
    Redirect(retry, "3/0/s1", outcome);
  }
  const Attempt last = NextAt("s1");
  EXPECT_EQ(SessionOf(last).session, 2);
  // No attempt was executed, so a rejection is definite again.
  last.Fail("7", {{rpc::kOutcomeKey, kRejected}});
  EXPECT_EQ(AwaitStatus(id), "7");
}

TEST_F(ShardRoutingTest, FrozenWriteIsRepeatedWithNewSequenceNumber) {
  StartWithOwner("root");
  Send(kWritePath);
  const Attempt first = NextAt("root");
  Redirect(first, "2/0/", kStored);
  EXPECT_GT(SessionOf(NextAt("root")).sequence, SessionOf(first).sequence);
}

TEST_F(ShardRoutingTest, WriteWithRequestIdStaysUntilItsShardNamesAnother) {
  StartWithOwner("root");
  Send(kWritePath, {{etcd::kRequestIdKey, "200/x"}});
  const Attempt first = NextAt("root");
  Publish(3, "s1");
  FailAsUnknown(first);
  Redirect(NextAt("root"), "2/0/");
  Redirect(NextAt("root"), "3/0/s1");
  NextAt("s1");
  Send(kWritePath, {{etcd::kRequestIdKey, "100/before-the-move"}});
  NextAt("root");
}

TEST_F(ShardRoutingTest, LargeCompressedWriteFollowsRedirectsWithRetriesDisabled) {
  StartWithOwner("s1", {.retry_memory_bytes = 0});
  std::string body;
  AddGrpcPrefix(1 << 20, body);
  body[0] = 1;
  body.append(1 << 20, 'x');
  const int32_t id = client_->Request(GrpcRequest(kWritePath), body);
  Redirect(NextAt("root"), "1/0/s1");
  Redirect(NextAt("s1"), "2/0/");
  const Attempt last = NextAt("s1");
  EXPECT_TRUE(last.stream().data == body);
  last.Succeed("");
  EXPECT_EQ(AwaitStatus(id), "0");
  EXPECT_EQ((*proxy_)->counters().calls.redirects_total, 2u);
  EXPECT_EQ(proxy_->stats(a_.listener.address()).failures_total, 0u);
}

TEST_F(ShardRoutingTest, CallFromBeforeFirstMapWaitsForNewShard) {
  StartWithOwner("", {});
  Get("key: '/a'", {{etcd::kMapVersionKey, "99"}});
  const Attempt first = NextAt("root");
  EXPECT_EQ(first.stream().Header(etcd::kMapVersionKey), "");
  shard_->is_starting = true;
  Publish(4, "s1");
  Redirect(first, "4/0/s1");
  Advance(absl::Seconds(1));
  EXPECT_TRUE(new_calls_.empty());
  shard_->is_starting = false;
  ++shard_->version;
  Publish(4, "s1");
  NextAt("s1");
}

TEST_F(ShardRoutingTest, ErrorForUnknownMethodNamesShard) {
  StartWithOwner("s1");
  const int32_t id = Send("/newer.Service/Method");
  NextAt("root").peer->Close(/*abort=*/true);
  EXPECT_EQ(AwaitStatus(id), "14");
  EXPECT_THAT(MessageOf(id), HasSubstr("shard root: "));
}

TEST_F(ShardRoutingTest, EndlessFreezeFailsCallWithoutRevealingRedirect) {
  StartWithOwner("s1");
  const int32_t id = Send(kWritePath, {{etcd::kHasLeaderKey, "true"}});
  for (const int seconds : {0, 4, 15}) {
    const Attempt attempt = NextAt("s1");
    Advance(absl::Seconds(seconds));
    Redirect(attempt, "2/0/", kStored);
  }
  EXPECT_EQ(AwaitStatus(id), "14");
  EXPECT_THAT(MessageOf(id), HasSubstr("shard s1: the key's range is frozen"));
  EXPECT_THAT(MessageOf(id), HasSubstr("was not executed"));
  EXPECT_EQ(client_->stream(id).Header(etcd::kRedirectKey), "");
}

TEST_F(ShardRoutingTest, LockAndItsWithdrawalContinueAtNewOwner) {
  StartWithOwner("root");
  const int32_t id = Send("/v3lockpb.Lock/Lock");
  const Attempt first = NextAt("root");
  mvccpb::KeyValue entry;
  entry.set_key("/a/7");
  test::Headers headers = GrpcResponse();
  headers.emplace_back(etcd::kQueueEntryKey, absl::Base64Escape(entry.SerializeAsString()));
  first.peer->Respond(first.id, headers, /*end=*/false);
  first.peer->SendTrailers(first.id, {{"grpc-status", "9"},
                                      {etcd::kRedirectKey, "3/0/s1"},
                                      {rpc::kOutcomeKey, "unknown;reason=rejected;fault=client"}});
  EXPECT_EQ(NextAt("s1").stream().Header(etcd::kLockLeaseKey),
            first.stream().Header(etcd::kLockLeaseKey));
  client_->Reset(id, NGHTTP2_CANCEL);
  Redirect(NextAt("s1"), "9/0/root");
  EXPECT_EQ(NextAt("root").stream().Header(":path"), "/etcdserverpb.KV/Txn");
}

TEST_F(ShardRoutingTest, ObserveContinuesAtRevisionOfRedirect) {
  StartWithOwner("s1", {});
  Send("/v3electionpb.Election/Observe");
  const Attempt first = NextAt("s1");
  first.peer->Respond(first.id, GrpcResponse(), /*end=*/false);
  first.peer->Send(first.id,
                   FrameFromText<v3electionpb::LeaderResponse>("header { revision: 120 }"),
                   /*end=*/false);
  first.peer->SendTrailers(
      first.id,
      {{"grpc-status", "9"}, {etcd::kRedirectKey, "3/151/root"}, {rpc::kOutcomeKey, kRejected}});
  EXPECT_EQ(NextAt("root").stream().Header(etcd::kResumeRevisionKey), "151");
}

TEST_F(ShardRoutingTest, SelectsShardByNameOnlyForMembershipAndMaintenance) {
  StartWithOwner("root");
  Send("/etcdserverpb.Cluster/MemberList", {{etcd::kShardKey, "s1"}});
  NextAt("s1");
  Send("/etcdserverpb.Lease/LeaseLeases", {{etcd::kShardKey, "s1"}});
  NextAt("root");
  Publish(2, "");
  const int32_t id = Send("/etcdserverpb.Cluster/MemberRemove", {{etcd::kShardKey, "s1"}});
  EXPECT_EQ(AwaitStatus(id), "5");
  EXPECT_THAT(MessageOf(id), HasSubstr("unknown shard \"s1\"; valid shards: root;"));
  EXPECT_EQ(AwaitStatus(Send("/synod.sharding.v1.ShardPeer/Call")), "12");
}

TEST_F(ShardRoutingTest, DoesNotRepeatWriteOfRemovedShard) {
  StartWithOwner("s1");
  const int32_t id = Send(kWritePath);
  NextAt("s1");
  Publish(2, "");
  EXPECT_EQ(AwaitStatus(id), "14");
  Advance(absl::Seconds(1));
  EXPECT_TRUE(new_calls_.empty());
}

TEST_F(ShardRoutingTest, DeadShardLeavesStreamsForOtherRanges) {
  StartWithOwner("s1", {.max_streams_per_client_connection = 8, .max_wait = absl::Hours(1)});
  shard_->backends[0].state = BackendState::kConnecting;
  Publish(2, "s1");
  for (int i = 0; i < 20; ++i) Get("key: '/a'");
  const int32_t id = Get("key: '/b'");
  NextAt("root").Succeed("");
  EXPECT_EQ(AwaitStatus(id), "0");
  EXPECT_GE(proxy_->limit_count(Limit::kShardBacklog), 16u);
  const int32_t status = Send("/etcdserverpb.Maintenance/Status", {{etcd::kShardKey, "s1"}});
  EXPECT_EQ(AwaitStatus(status), "14");
  EXPECT_THAT(MessageOf(status), ::testing::Not(HasSubstr("too many calls")));
}

}  // namespace
}  // namespace synod::balancer
