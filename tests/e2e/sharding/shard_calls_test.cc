// Key-value and lease calls on a sharded cluster, through the balancer and directly.
#include <algorithm>
#include <future>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;

class ShardCallsTest : public ::testing::Test {
 protected:
  ShardedCluster cluster{{.shard_flags = {"--auto-compaction-retention=100ms"}}};
  Client& client = cluster.client();
  Client root{cluster.root().endpoint(1)};
  Client shard{cluster.shard("s1").endpoint(1)};
};

TEST_F(ShardCallsTest, RejectsCallsThatMissOrSpanTheOwner) {
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  const auto header = Do(client, kPut, PutOf("/a/1")).header();
  EXPECT_EQ(header.cluster_id(), Do(client, kPut, PutOf("/b")).header().cluster_id());
  EXPECT_EQ(header.raft_term(), 0);
  const auto status = Do(shard, &etcdserverpb::Maintenance::Stub::Status, {});
  EXPECT_NE(status.header().cluster_id(), header.cluster_id());
  EXPECT_GT(status.header().raft_term(), 0);

  const auto is_redirect = FailsWith(grpc::FAILED_PRECONDITION, "connect through synod-balancer");
  etcdserverpb::TxnRequest txn;
  *txn.add_failure()->mutable_request_range() = RangeOf("/a/1");
  EXPECT_THAT(Try(root, kPut, PutOf("/a/2")), is_redirect);
  EXPECT_THAT(Try(root, kRange, RangeOf("/a/1")), is_redirect);
  EXPECT_THAT(Try(root, kTxn, txn), is_redirect);
  EXPECT_THAT(Try(shard, kPut, PutOf("/c")), is_redirect);
  EXPECT_THAT(Try(shard, kRange, RangeOf("/", "0")), is_redirect);
  EXPECT_THAT(Try(shard, &etcdserverpb::Auth::Stub::UserList, {}), is_redirect);
  EXPECT_THAT(CodeAndMessage(shard.LeaseGrant(1, 60, kTimeout)), is_redirect);
  EXPECT_THAT(CodeAndMessage(shard.Compact(1, kTimeout)), is_redirect);
  int64_t ttl = 0;
  EXPECT_THAT(CodeAndMessage(shard.LeaseKeepAlive(1, kTimeout, &ttl)), is_redirect);
  const std::string json = R"({"key": "L2EvMQ=="})";  // "/a/1"
  EXPECT_THAT(PostJson(cluster.root().node_address(1) + "/v3/kv/put", json),
              HasSubstr("/0/s1\r\n"));
  EXPECT_THAT(PostJson(cluster.root().balancer_address() + "/v3/kv/put", json), HasSubstr(" 200 "));

  const auto names_boundary = FailsWith(
      grpc::FAILED_PRECONDITION, "spans shards: shard s1 serves the keys with prefix \"/a\"");
  *txn.add_success()->mutable_request_put() = PutOf("/c");
  EXPECT_THAT(Try(client, kTxn, txn), names_boundary);
  etcdserverpb::DeleteRangeRequest deletion;
  deletion.set_key("/");
  deletion.set_range_end("0");
  EXPECT_THAT(Try(client, &etcdserverpb::KV::Stub::DeleteRange, deletion), names_boundary);
  auto by_value = RangeOf("/", "0");
  by_value.set_sort_target(etcdserverpb::RangeRequest::VALUE);
  EXPECT_THAT(Try(client, kRange, by_value), names_boundary);
  EXPECT_THAT(Try(client, kRange, by_value), FailsWith(grpc::FAILED_PRECONDITION, "in key order"));
  EXPECT_EQ(CountKeys(client, "/"), 2);
}

TEST_F(ShardCallsTest, PreviousOwnerServesHistoryAndRetries) {
  const int64_t revision =
      Do(client, kPut, PutOf("/a/1", "old"), {kTimeout, "1/x"}).header().revision();
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  const int64_t newer = Do(client, kPut, PutOf("/a/1", "new")).header().revision();
  const auto past = Do(client, kRange, RangeOf("/a/1", "", revision));
  ASSERT_EQ(past.kvs_size(), 1);
  EXPECT_EQ(past.kvs(0).value(), "old");
  EXPECT_GT(past.header().revision(), cluster.Map().ranges(0).final_revision());
  etcdserverpb::TxnRequest txn;
  *txn.add_success()->mutable_request_range() = RangeOf("/a/1", "", revision);
  EXPECT_EQ(Do(client, kTxn, txn).responses(0).response_range().kvs(0).value(), "old");
  *txn.add_success()->mutable_request_range() = RangeOf("/a/1");
  EXPECT_THAT(Try(client, kTxn, txn), FailsWith(grpc::OUT_OF_RANGE, "compacted"));
  EXPECT_EQ(Do(client, kPut, PutOf("/a/1", "old"), {kTimeout, "1/x"}).header().revision(),
            revision);
  EXPECT_THAT(Try(client, kPut, PutOf("/a/1"), {kTimeout, "1/y"}), HasSubstr("too old"));

  const int64_t newest = Do(client, kPut, PutOf("/a/1")).header().revision();
  ASSERT_EQ(CodeAndMessage(client.Compact(newest, kTimeout)), "0 ");
  EXPECT_THAT(Try(shard, kRange, RangeOf("/a/1", "", newer)), HasSubstr("compacted"));
  EXPECT_THAT(Try(client, kRange, RangeOf("/a/1", "", revision)), HasSubstr("compacted"));
}

TEST_F(ShardCallsTest, AcceptsRevisionsOfOtherShards) {
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  for (const auto& keys : {std::pair("/a", "/b"), std::pair("/b", "/a")}) {
    const auto advance = [&] {
      Do(client, kPut, PutOf(keys.first));
      return Do(client, kPut, PutOf(keys.first)).header().revision();
    };
    Do(client, kRange, RangeOf(keys.second, "", advance()));
    Do(client, kPut, PutOf(keys.second), {kTimeout, absl::StrCat(advance(), "/x")});
    EXPECT_THAT(Try(client, kRange, RangeOf(keys.second, "", advance() + 100)),
                HasSubstr("future revision"));
  }
}

TEST_F(ShardCallsTest, RangeStreamContinuesAcrossMove) {
  constexpr int kKeys = 48;  // Exceeds what flow control lets the node send ahead.
  for (int i = 0; i < kKeys; ++i)
    Do(client, kPut, PutOf(absl::StrCat("/a/", i), std::string(kMiB / 2, 'v')));
  etcdserverpb::KV::Stub stub(root.channel());
  int count = 0;
  const grpc::Status status = root.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
    const auto stream = stub.RangeStream(&context, RangeOf("/a", "/b"));
    for (etcdserverpb::RangeStreamResponse chunk; stream->Read(&chunk);) {
      EXPECT_TRUE(count > 0 || cluster.Move("/a", "s1"));
      count += chunk.range_response().kvs_size();
    }
    return stream->Finish();
  });
  EXPECT_EQ(CodeAndMessage(status), "0 ");
  EXPECT_EQ(count, kKeys);
  etcdserverpb::DeleteRangeRequest deletion;
  deletion.set_key("/a/0");
  deletion.set_prev_kv(true);
  EXPECT_EQ(Do(client, &etcdserverpb::KV::Stub::DeleteRange, deletion).prev_kvs_size(), 1);
}

// Tier: default
TEST_F(ShardCallsTest, LeaseCoversKeysInAllShards) {
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  std::vector<std::string> keys = {"/", "/a", "/b"};
  for (const std::string& key : keys) Do(client, kPut, PutOf(key, "", 1));
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  etcdserverpb::TxnRequest txn;
  for (int i = 0; i < 100; ++i) {  // The keys fill several pages.
    keys.push_back(absl::StrCat("/a/", i, std::string(4000, '\xff')));
    *txn.add_success()->mutable_request_put() = PutOf(keys.back(), "", 1);
  }
  const CallOptions write{
      kTimeout, absl::StrCat(Do(client, kRange, RangeOf("/a")).header().revision(), "/x")};
  const int64_t revision = Do(client, kTxn, txn, write).header().revision();
  std::ranges::sort(keys);
  EXPECT_TRUE(std::ranges::equal(Do(client, kTimeToLive, KeysOf(1)).keys(), keys));

  ASSERT_EQ(CodeAndMessage(client.LeaseRevoke(1, kTimeout)), "0 ");
  EXPECT_EQ(CountKeys(shard, "/a"), 0);
  EXPECT_EQ(Do(client, kTxn, txn, write).header().revision(), revision);
  EXPECT_THAT(Try(client, kPut, PutOf("/a", "", 1)), FailsWith(grpc::NOT_FOUND, "lease not found"));
  EXPECT_EQ(CountKeys(client, "/"), 0);
}

TEST_F(ShardCallsTest, ShardServesEverythingButLeasesWithoutRoot) {
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  const int64_t revision = Do(client, kPut, PutOf("/a/1", "", 1)).header().revision();
  cluster.root().KillNode(1);
  auto leased =
      std::async(std::launch::async, [&] { return Try(client, kPut, PutOf("/a/2", "", 1)); });
  Do(client, kPut, PutOf("/a/3"));
  EXPECT_THAT(leased.get(), FailsWith(grpc::UNAVAILABLE, "shard root"));
  Do(client, kPut, PutOf("/a/3"));
  EXPECT_EQ(CountKeys(client, "/a"), 2);
  Do(client, kRange, RangeOf("/a/1", "", revision));  // The shard has not compacted by itself.
  cluster.root().StartNode(1);
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return Try(client, kPut, PutOf("/a/2", "", 1)) == "0 "; }));
}

TEST_F(ShardCallsTest, ReportsCommittedChangesWhileShardIsDown) {
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  for (const int lease : {1, 2}) ASSERT_TRUE(client.LeaseGrant(lease, 600, kTimeout).ok());
  Do(client, kPut, PutOf("/a/1", "", 1));
  cluster.shard("s1").KillNode(1);
  etcdserverpb::LeaseRevokeRequest revocation;
  revocation.set_id(1);
  const auto revoke = [&] {
    return Try(client, &etcdserverpb::Lease::Stub::LeaseRevoke, revocation, {kTimeout, "1/x"});
  };
  std::future<std::string> changes[] = {
      std::async(std::launch::async, revoke),
      std::async(std::launch::async, [&] { return CodeAndMessage(client.Compact(1, kTimeout)); })};
  Do(client, kPut, PutOf("/b", "", 2));
  EXPECT_THAT(Try(client, kTimeToLive, KeysOf(2)), FailsWith(grpc::UNAVAILABLE, "shard s1"));
  for (auto& change : changes)
    EXPECT_THAT(change.get(), ::testing::AllOf(FailsWith(grpc::UNAVAILABLE, "shard s1"),
                                               HasSubstr("the change is committed")));
  EXPECT_EQ(CountKeys(client, "/b"), 1);

  cluster.shard("s1").StartNode(1);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return revoke() == "0 "; }));
  EXPECT_EQ(CountKeys(shard, "/a"), 0);
}

TEST_F(ShardCallsTest, BalancerReportsAlarmsOfAllShards) {
  using etcdserverpb::AlarmRequest;
  constexpr auto kAlarm = &etcdserverpb::Maintenance::Stub::Alarm;
  const auto await_health = [&](const std::string& query, int status) {
    return testing::Await(kTimeout, [&] {
      return testing::HttpGet(cluster.root().admin_address(), "/health" + query).status == status;
    });
  };
  ASSERT_TRUE(
      shard.Alarm(AlarmRequest::ACTIVATE, 7, etcdserverpb::NOSPACE, kTimeout, nullptr).ok());
  const auto alarms = Do(client, kAlarm, {}).alarms();
  ASSERT_EQ(alarms.size(), 1);
  EXPECT_EQ(alarms[0].alarm(), etcdserverpb::NOSPACE);
  EXPECT_TRUE(Do(root, kAlarm, {}).alarms().empty());
  EXPECT_TRUE(await_health("", 503));
  EXPECT_TRUE(await_health("?exclude=NOSPACE", 200));
  EXPECT_THAT(CodeAndMessage(client.Alarm(AlarmRequest::DEACTIVATE, alarms[0].memberid(),
                                          etcdserverpb::NOSPACE, kTimeout, nullptr)),
              FailsWith(grpc::FAILED_PRECONDITION, "synodctl --shard=s1 alarm disarm"));

  RunShardedCtl(cluster, {"alarm", "disarm"});
  EXPECT_TRUE(Do(client, kAlarm, {}).alarms().empty());
  EXPECT_TRUE(await_health("", 200));
  cluster.shard("s1").KillNode(1);
  EXPECT_THAT(Try(client, kAlarm, {}), FailsWith(grpc::UNAVAILABLE, "its alarms are unknown"));
}

TEST_F(ShardCallsTest, FullShardBlocksOnlyItsOwnPuts) {
  const auto set_alarm = [](Client& member, etcdserverpb::AlarmRequest::AlarmAction action) {
    const uint64_t id =
        Do(member, &etcdserverpb::Maintenance::Stub::Status, {}).header().member_id();
    EXPECT_TRUE(member.Alarm(action, id, etcdserverpb::NOSPACE, kTimeout, nullptr).ok());
  };
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  set_alarm(root, etcdserverpb::AlarmRequest::ACTIVATE);
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_THAT(Try(client, kPut, PutOf("/b")), HasSubstr("space exceeded"));
  Do(client, kPut, PutOf("/a/2", "", 1));
  // A JSON request starts at the root.
  EXPECT_THAT(PostJson(cluster.root().balancer_address() + "/v3/kv/put", R"({"key": "L2EvMQ=="})"),
              HasSubstr(" 200 "));

  set_alarm(root, etcdserverpb::AlarmRequest::DEACTIVATE);
  set_alarm(shard, etcdserverpb::AlarmRequest::ACTIVATE);
  EXPECT_THAT(Try(client, kPut, PutOf("/a/3")), HasSubstr("space exceeded"));
  Do(client, kPut, PutOf("/b"));
  EXPECT_EQ(CodeAndMessage(client.LeaseRevoke(1, kTimeout)), "0 ");
  EXPECT_EQ(CountKeys(client, "/a"), 1);
}

}  // namespace
}  // namespace synod::e2e::calls
