// Tests that a node's limits admit what etcd serves, and that a limit is counted when it acts.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/auth.pb.h"
#include "etcd/cluster.pb.h"
#include "etcd/election.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/lease.pb.h"
#include "etcd/maintenance.pb.h"
#include "etcd/watch.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using etcd::Method;
using ::testing::StartsWith;

class NodeLimitsTest : public AuthFixture {
 protected:
  NodeLimitsTest() { options_.logger = &logger_; }
  ~NodeLimitsTest() override { server_.reset(); }

  uint64_t Hits(Limit limit) const { return logger_.limit_counts()[static_cast<size_t>(limit)]; }

  std::string Invoke(Method method, const google::protobuf::Message& request,
                     const std::string& user = "") {
    RawClient client = Connect(user);
    return client.AwaitStatus(client.Start(method, GrpcFrame(request)));
  }

  Logger logger_{LogOptions(), &clock_, [](absl::string_view) {}};
};

TEST_F(NodeLimitsTest, CountsOversizedRequests) {
  Serve();
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i <= options_.max_txn_ops; ++i) txn.add_compare();
  EXPECT_NE(Invoke(Method::kTxn, txn), "OK");
  txn.mutable_compare(0)->set_key(std::string(3 << 20, 'k'));
  EXPECT_NE(Invoke(Method::kTxn, txn), "OK");
  RawClient client = Connect();
  EXPECT_NE(client.AwaitStatus(client.StartJson(Method::kTxn, std::string(200, '{'))), "OK");
  EXPECT_EQ(Hits(Limit::kRequestSize), 3u);
}

TEST_F(NodeLimitsTest, CountsRejectedGrowthOfUsersAndRoles) {
  ApplyAuthChange(kv::AddRole{std::string(kv::kNewestRules.max_auth_bytes - (1 << 20), 'a')});
  Serve();
  etcdserverpb::AuthRoleAddRequest request;
  request.set_name(std::string(1 << 20, 'b'));
  EXPECT_THAT(Invoke(Method::kRoleAdd, request), StartsWith("8 synod: users and roles"));
  EXPECT_EQ(Hits(Limit::kAuthSize), 1u);
}

class ComparedKeysLimitTest : public NodeLimitsTest {
 protected:
  ComparedKeysLimitTest() {
    for (int i = 0; i < 5000; ++i) node_.Apply(kv::PutRequest{.key = absl::StrCat("k", i)});
    options_.max_compared_keys = 100'000;
    Serve();
  }

  // Compares all keys `count` times and then puts a key, always with the same request ID. Returns
  // the number of proposals and the status.
  std::string CompareAndPut(int count) {
    etcdserverpb::TxnRequest txn;
    for (int i = 0; i < count; ++i) {
      etcdserverpb::Compare& compare = *txn.add_compare();
      compare.set_key("k");
      compare.set_range_end(absl::StrCat("l", i));  // Equal ranges would share one scan.
      compare.set_version(1);
    }
    txn.add_success()->mutable_request_put()->set_key("a");
    const Slot start = node_.View()->applied();
    RawClient client = Connect();
    const std::string status = client.AwaitStatus(
        client.Start(Method::kTxn, GrpcFrame(txn), /*end=*/true, {{"synod-request-id", "1/a"}}));
    return absl::StrCat(node_.View()->applied() - start, " proposed: ", status);
  }
};

TEST_F(ComparedKeysLimitTest, ProposesLargeTxnTwiceAndAppliesItOnce) {
  const kv::Revision revision = node_.View()->revision();
  EXPECT_EQ(CompareAndPut(19), "2 proposed: OK");
  EXPECT_EQ(CompareAndPut(19), "1 proposed: OK");
  EXPECT_EQ(node_.View()->revision(), revision + 1);
  EXPECT_EQ(Hits(Limit::kTxnKeys), 0u);
}

TEST_F(ComparedKeysLimitTest, TxnBeyondLimitHasNoEffect) {
  const kv::Revision revision = node_.View()->revision();
  EXPECT_THAT(CompareAndPut(20), StartsWith("2 proposed: 8 synod: the transaction compares more"));
  EXPECT_EQ(node_.View()->revision(), revision);
  EXPECT_EQ(Hits(Limit::kTxnKeys), 1u);
  EXPECT_EQ(CompareAndPut(1), "1 proposed: OK") << "the request ID is still unused";
}

TEST_F(ComparedKeysLimitTest, ProposerLimitsDeletedKeys) {
  for (int i = 0; i < 5000; ++i) {
    if (i % 100 != 0) node_.Apply(kv::DeleteRangeRequest{.key = absl::StrCat("k", i)});
  }
  EXPECT_THAT(CompareAndPut(100), StartsWith("0 proposed: 8 synod: the transaction compares more"));
  EXPECT_EQ(Hits(Limit::kTxnKeys), 1u);
}

TEST_F(ComparedKeysLimitTest, RetryOfAppliedTxnIgnoresKeysDeletedSince) {
  ASSERT_EQ(CompareAndPut(19), "2 proposed: OK");
  for (int i = 5000; i < 15'000; ++i) {
    node_.Apply(kv::PutRequest{.key = absl::StrCat("k", i)});
    if (i % 100 != 0) node_.Apply(kv::DeleteRangeRequest{.key = absl::StrCat("k", i)});
  }
  EXPECT_EQ(CompareAndPut(19), "0 proposed: OK");
  EXPECT_EQ(Hits(Limit::kTxnKeys), 0u);
}

TEST_F(NodeLimitsTest, CountsIgnoredAlarm) {
  for (uint64_t id = 1; id < kv::kNewestRules.max_alarms; ++id)
    node_.Apply(kv::AlarmRequest{.alarm = {NodeId(id), kv::AlarmType::kNoSpace}});
  Serve();
  etcdserverpb::AlarmRequest request;
  request.set_action(etcdserverpb::AlarmRequest::ACTIVATE);
  request.set_alarm(etcdserverpb::NOSPACE);
  for (const uint64_t hits : {0u, 1u}) {
    request.set_memberid(5000 + hits);
    EXPECT_EQ(Invoke(Method::kAlarm, request), "OK");
    EXPECT_EQ(Hits(Limit::kAlarms), hits);
  }
}

TEST_F(NodeLimitsTest, RejectsThousandsOfPeerUrlsBeforeParsing) {
  ServeWithAuth();
  etcdserverpb::MemberAddRequest add;
  for (int i = 0; i < 50'000; ++i) add.add_peerurls("http://a:1");
  etcdserverpb::MemberUpdateRequest update;
  *update.mutable_peerurls() = add.peerurls();
  const auto has_too_many_fields = StartsWith("3 synod: the request has too many fields");
  EXPECT_THAT(Invoke(Method::kMemberAdd, add, "u"), has_too_many_fields);
  EXPECT_THAT(Invoke(Method::kMemberUpdate, update, "u"), has_too_many_fields);
  EXPECT_EQ(Hits(Limit::kRequestSize), 2u);
}

TEST_F(NodeLimitsTest, OpenStreamsDoNotBlockOtherCallsOnTheConnection) {
  Serve();
  RawClient client = Connect();
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  for (int i = 0; i < 5'000; ++i) client.Start(Method::kWatch, "", /*end=*/false);
  EXPECT_EQ(client.AwaitStatus(client.Start(Method::kStatus, WithGrpcPrefix(""))), "OK");
  EXPECT_EQ(Hits(Limit::kConcurrentStreams), 0u);
}

TEST_F(NodeLimitsTest, ConfiguredStreamLimitIncludesOpenStreams) {
  options_.max_concurrent_streams = 10;
  Serve();
  RawClient client = Connect();
  for (int i = 0; i < 10; ++i) client.Start(Method::kWatch, "", /*end=*/false);
  EXPECT_TRUE(client.Await([&] { return Hits(Limit::kConcurrentStreams) == 1; }));
}

TEST_F(NodeLimitsTest, StopsReadAfterConfiguredDuration) {
  options_.max_read_duration = absl::Seconds(5);
  options_.max_small_read_duration = absl::Hours(1);
  Serve();
  node_.HoldRanges(true);
  etcdserverpb::RangeRequest request;
  request.set_key("a");
  request.set_range_end("z");
  RawClient client = Connect();
  const int32_t id = client.Start(Method::kRange, GrpcFrame(request));
  ASSERT_TRUE(client.Await([&] { return node_.ranges_held() == 1; }));
  node_.Advance(absl::Seconds(5));
  EXPECT_EQ(client.AwaitStatus(id), "14 etcdserver: request timed out");
  EXPECT_EQ(Hits(Limit::kReadDuration), 1u);
}

TEST_F(NodeLimitsTest, DoesNotCountWriteThatIsCanceledWhileItsValuesAreChecked) {
  options_.request_timeout = absl::Hours(1);
  Serve();
  node_.HoldRanges(true);
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key("a");
  compare.set_range_end("z");
  compare.set_target(etcdserverpb::Compare::VALUE);
  compare.set_value("v");
  txn.add_success()->mutable_request_put()->set_key("a");
  const Slot applied = node_.View()->applied();
  {
    RawClient client = Connect();
    client.Start(Method::kTxn, GrpcFrame(txn));
    ASSERT_TRUE(client.Await([&] { return node_.ranges_started() > 0; }));
  }
  server_->Shutdown(absl::Seconds(20));  // Waits for the canceled call to end.
  EXPECT_EQ(Hits(Limit::kWriteQueue), 0u);
  EXPECT_EQ(node_.View()->applied(), applied);
}

TEST_F(NodeLimitsTest, AcceptsHeadersUpToConfiguredSize) {
  options_.protocol.max_header_bytes = 64 << 10;
  Serve();
  RawClient client = Connect();
  const test::Headers headers = {{"baggage", std::string(32 << 10, 'b')}};
  EXPECT_EQ(
      client.AwaitStatus(client.Start(Method::kStatus, WithGrpcPrefix(""), /*end=*/true, headers)),
      "OK");
}

TEST_F(NodeLimitsTest, WaitingBackupIsCountedAndDoesNotBlockShutdown) {
  Serve();
  node_.HoldRanges(true);
  RawClient client = Connect();
  for (int i = 0; i < 3; ++i) client.Start(Method::kSnapshot, WithGrpcPrefix(""));
  EXPECT_TRUE(client.Await([&] { return Hits(Limit::kBackups) == 1; }));
  server_->Shutdown(absl::ZeroDuration());  // Waits for every call to finish.
}

TEST_F(NodeLimitsTest, BurstOfLoginsOutlastsRequestTimeout) {
  ServeWithAuth();
  etcdserverpb::AuthenticateRequest request;
  request.set_name("u");
  request.set_password("pass");
  RawClient client = Connect();
  std::vector<int32_t> ids;
  for (int i = 0; i < 990; ++i)
    ids.push_back(client.Start(Method::kAuthenticate, GrpcFrame(request)));
  // This linearizable read completes after those of the logins.
  ASSERT_EQ(client.AwaitStatus(client.Start(Method::kAuthStatus, WithGrpcPrefix(""))), "OK");
  node_.Advance(options_.request_timeout);
  for (const int32_t id : ids) ASSERT_EQ(client.AwaitStatus(id), "OK");
}

TEST_F(NodeLimitsTest, QueuesManyFullScans) {
  Serve();
  node_.HoldRanges(true);
  RawClient client = Connect();
  std::vector<int32_t> ids;
  for (int i = 0; i < 50; ++i) ids.push_back(client.Start(Method::kHashKv, WithGrpcPrefix("")));
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  node_.HoldRanges(false);
  for (const int32_t id : ids) ASSERT_EQ(client.AwaitStatus(id), "OK");
}

TEST_F(NodeLimitsTest, PendingWatchRequestsScaleWithBufferMemory) {
  options_.memory.total_bytes *= 2;
  options_.request_timeout = absl::Minutes(5);
  ApplyAuthChange(kv::AddUser{"guest", "hash"});
  ServeWithAuth();
  node_.Stall(true);  // A denied request waits for a linearizable read.
  etcdserverpb::WatchRequest request;
  request.mutable_create_request()->set_key(std::string(1 << 20, 'k'));
  const auto start = [&](RawClient& client, int count) {
    std::string frames;
    for (int i = 0; i < count; ++i) frames += GrpcFrame(request);
    frames += WithGrpcPrefix("\xff");  // Ends the stream if all requests have been queued.
    return client.Start(Method::kWatch, frames, /*end=*/false);
  };
  RawClient client = Connect("guest");
  EXPECT_EQ(client.AwaitStatus(start(client, 24)), "3 synod: the request cannot be parsed");
  EXPECT_THAT(client.AwaitStatus(start(client, 33)), StartsWith("8 synod: too many pending"));
  node_.Stall(false);
}

TEST_F(NodeLimitsTest, ServesDeeplyNestedTxn) {
  Serve();
  const auto invoke_with_depth = [&](int depth) {
    etcdserverpb::TxnRequest request;
    etcdserverpb::TxnRequest* txn = &request;
    for (int i = 1; i < depth; ++i) txn = txn->add_success()->mutable_request_txn();
    txn->add_success()->mutable_request_put()->set_key("k");
    return Invoke(Method::kTxn, request);
  };
  EXPECT_EQ(invoke_with_depth(32), "OK");
  EXPECT_EQ(invoke_with_depth(33), "3 etcdserver: too many operations in txn request");
  EXPECT_EQ(Hits(Limit::kRequestSize), 1u);
}

TEST_F(NodeLimitsTest, SlowsDownBurstOfTransactionsWithManyOperations) {
  options_.request_timeout = absl::Minutes(5);
  Serve();
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 64; ++i) {
    etcdserverpb::TxnRequest* nested = txn.add_failure()->mutable_request_txn();
    for (int j = 0; j < 64; ++j) nested->add_success()->mutable_request_range()->set_key("k");
  }
  node_.Stall(true);
  RawClient client = Connect();
  std::vector<int32_t> ids;
  for (int i = 0; i < 100; ++i) {
    ids.push_back(client.Start(Method::kTxn, GrpcFrame(txn)));
    ASSERT_TRUE(test::SyncWithServer(client.peer()));
  }
  node_.Stall(false);
  for (const int32_t id : ids) ASSERT_EQ(client.AwaitStatus(id), "OK");
}

TEST_F(NodeLimitsTest, SlowsDownBurstOfLargeJsonRequests) {
  options_.memory.total_bytes = 256 << 20;
  Serve();
  const std::string json = R"({"key":"aw==","value":")" + std::string(1 << 20, 'A') + "\"}";
  RawClient client = Connect();
  std::vector<int32_t> ids;
  for (int i = 0; i < 60; ++i) ids.push_back(client.StartJson(Method::kPut, json));
  for (const int32_t id : ids) ASSERT_EQ(client.AwaitStatus(id), "OK");
}

class LargeListLimitsTest : public NodeLimitsTest {
 protected:
  LargeListLimitsTest() {
    options_.memory.total_bytes = 128 << 20;
    for (int i = 0; i < 30; ++i)
      node_.Apply(kv::PutRequest{.key = absl::StrCat(i), .value = std::string(1 << 20, 'v')});
    Serve();
  }
};

TEST_F(LargeListLimitsTest, JsonResponseMayExceedResponseMemory) {
  RawClient client = Connect();
  const int32_t id = client.StartJson(Method::kRange, R"({"key":"AA==","range_end":"AA=="})");
  ASSERT_EQ(client.AwaitStatus(id), "OK");
  const std::string& json = client.stream(id).data;
  ASSERT_GT(json.size(), options_.memory.responses());
  EXPECT_THAT(json.substr(json.size() - 100), ::testing::EndsWith(R"("}],"count":"30"})"));
}

TEST_F(LargeListLimitsTest, CountsReadThatWaitsForUnreadResponses) {
  RawClient client(server_->ports().front(), "", {.auto_window_update = false});
  etcdserverpb::RangeRequest request;
  request.set_key("0");
  request.set_range_end("a");
  for (int i = 0; i < 5 && Hits(Limit::kUnreadResponses) == 0; ++i) {
    const int32_t id = client.Start(Method::kRange, GrpcFrame(request));
    ASSERT_TRUE(client.Await([&] {
      return !client.stream(id).Header(":status").empty() || Hits(Limit::kUnreadResponses) > 0;
    }));
  }
  EXPECT_EQ(Hits(Limit::kUnreadResponses), 1u);
}

TEST_F(LargeListLimitsTest, CountsReadThatWaitsForMemoryOfOtherConnections) {
  etcdserverpb::RangeRequest request;
  request.set_key("0");
  request.set_range_end("a");
  std::deque<RawClient> clients;
  while (Hits(Limit::kUnreadResponses) == 0) {
    RawClient& client = clients.emplace_back(server_->ports().front(), "",
                                             test::RawOptions{.auto_window_update = false});
    const int32_t id = client.Start(Method::kRange, GrpcFrame(request));
    ASSERT_TRUE(client.Await([&] {
      return !client.stream(id).Header(":status").empty() || Hits(Limit::kUnreadResponses) > 0;
    }));
    ASSERT_EQ(Hits(Limit::kSlowReader), 0u);
  }
  EXPECT_GT(clients.size(), 5u);
}

TEST_F(NodeLimitsTest, RevokesLeaseWithHundredsOfKeysInOneWrite) {
  node_.Apply(kv::LeaseGrantRequest{.id = 1, .ttl = 60});
  for (int i = 0; i < 500; ++i) node_.Apply(kv::PutRequest{.key = absl::StrCat(i), .lease = 1});
  Serve();
  const Slot applied = node_.View()->applied();
  etcdserverpb::LeaseRevokeRequest request;
  request.set_id(1);
  EXPECT_EQ(Invoke(Method::kLeaseRevoke, request), "OK");
  EXPECT_EQ(node_.View()->applied(), applied.next());
}

TEST_F(NodeLimitsTest, CampaignValueMayFillTheRequest) {
  Serve();
  v3electionpb::CampaignRequest request;
  request.set_name("election");
  request.set_value(std::string(options_.max_request_bytes - 1000, 'v'));
  EXPECT_EQ(Invoke(Method::kCampaign, request), "OK");
  request.set_value(std::string(options_.max_request_bytes, 'v'));
  EXPECT_EQ(Invoke(Method::kCampaign, request), "2 etcdserver: request is too large");
}

}  // namespace
}  // namespace synod::api
