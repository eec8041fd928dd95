// Tests that applications can use the revisions of all shards as one clock.
#include <array>
#include <csignal>
#include <filesystem>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e::calls {
namespace {

// The root aligns the shards four times per second, so a single round could pass by chance.
constexpr int kClockRounds = 10;

class RevisionClockTest : public ::testing::Test {
 protected:
  explicit RevisionClockTest(ShardedClusterOptions options = {.shards = 2})
      : cluster_(std::move(options)) {
    EXPECT_TRUE(cluster_.Move("/app", "s1"));
  }

  // Returns the revision of a write that does not wait for the other shards.
  template <class Request, class Response>
  static int64_t WriteUnaligned(Client& client,
                                UnaryMethod<etcdserverpb::KV::Stub, Request, Response> method,
                                const Request& request) {
    etcdserverpb::KV::Stub stub(client.channel());
    Response response;
    const grpc::Status status =
        client.RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
          context.AddMetadata("synod-align-writes", "false");
          return (stub.*method)(&context, request, &response);
        });
    EXPECT_EQ(CodeAndMessage(status), "0 ");
    return response.header().revision();
  }

  // Puts `key` several times, which takes its shard ahead of the others. Returns the last revision.
  static int64_t RunAhead(Client& client, const std::string& key) {
    for (int i = 0; i < 4; ++i) WriteUnaligned(client, kPut, PutOf(key));
    return WriteUnaligned(client, kPut, PutOf(key));
  }

  // Watches `key` from `revision`, runs `write` after the confirmation, and returns the revision of
  // the first event, or 0 if there is none.
  static int64_t FirstEvent(Client& client, const std::string& key, int64_t revision,
                            const std::function<void()>& write) {
    int64_t first = 0;
    client.Watch(key, revision, absl::Seconds(10),
                 [&](const etcdserverpb::WatchResponse& response) {
                   EXPECT_FALSE(response.canceled()) << response.cancel_reason();
                   if (response.created()) write();
                   if (!response.events().empty()) first = response.events(0).kv().mod_revision();
                   return first == 0 && !response.canceled();
                 });
    return first;
  }

  ShardedCluster cluster_;
  Client& client_ = cluster_.client();
  Client other_client_{cluster_.endpoint()};  // Another connection to the same balancer.
  // These two bypass the balancer, and so do not share its clock.
  Client root_client_{cluster_.root().endpoint(1)};
  Client shard_client_{cluster_.shard("s1").endpoint(1)};
};

// Tier: default
TEST_F(RevisionClockTest, WatcherFromRevisionOfOtherShardMissesNoLaterWrite) {
  for (int i = 0; i < kClockRounds; ++i) {
    for (Client* const watcher : {&client_, &shard_client_}) {
      const int64_t revision = RunAhead(root_client_, "/root");
      int64_t written = -1;
      const int64_t event = FirstEvent(*watcher, "/app", revision + 1,
                                       [&] { written = RevisionOfPut(shard_client_, "/app/k"); });
      ASSERT_EQ(event, written);
    }
  }
}

TEST_F(RevisionClockTest, WritesThroughOneBalancerGetIncreasingRevisions) {
  for (int i = 0; i < kClockRounds; ++i) {
    const int64_t in_root = RunAhead(client_, "/root");
    ASSERT_GT(RevisionOfPut(other_client_, "/app/k"), in_root);
    const int64_t in_shard = RunAhead(client_, "/app/k");
    ASSERT_GT(RevisionOfPut(other_client_, "/root"), in_shard);
  }
}

TEST_F(RevisionClockTest, AlternatingWritesThroughTwoBalancersRiseAndReachWatchers) {
  constexpr int kWrites = 1000;
  Client second(cluster_.root().StartOtherBalancer());
  const std::array<Client*, 2> clients = {&client_, &second};
  const std::array<std::string, 2> keys = {"/root", "/app/k"};
  int64_t previous = RevisionOfPut(second, keys[1]);
  for (size_t i = 0; i < kWrites; ++i) {
    const int64_t revision = RevisionOfPut(*clients[i % 2], keys[i % 2]);
    ASSERT_GT(revision, previous) << "write " << i;
    // The watcher uses the writer's balancer, so that the balancers share no revisions.
    ASSERT_EQ(FirstEvent(*clients[i % 2], keys[i % 2], previous + 1, [] {}), revision);
    previous = revision;
  }
}

TEST_F(RevisionClockTest, WatcherFromRevisionOfExpiryMissesNoLaterWrite) {
  for (int64_t lease = 1; lease <= 4; ++lease) {
    ASSERT_TRUE(root_client_.LeaseGrant(lease, 1, kTimeout).ok());
    const int64_t put =
        Do(shard_client_, kPut, PutOf("/app/leased", "", lease)).header().revision();
    const int64_t expiry = FirstEvent(shard_client_, "/app/leased", put + 1, [] {});
    const int64_t written = RevisionOfPut(root_client_, "/root");
    ASSERT_GT(written, expiry);
    ASSERT_EQ(FirstEvent(client_, "/root", expiry + 1, [] {}), written);
  }
}

TEST_F(RevisionClockTest, WriteAfterPauseOfItsShardGetsHigherRevision) {
  for (int i = 0; i < 2; ++i) {
    cluster_.shard("s1").process(1).Signal(SIGSTOP);
    int64_t in_root = 0;
    for (int j = 0; j < 5; ++j) in_root = RevisionOfPut(root_client_, "/root");
    cluster_.shard("s1").process(1).Signal(SIGCONT);
    ASSERT_GT(RevisionOfPut(shard_client_, "/app/k"), in_root);
  }
}

TEST_F(RevisionClockTest, EveryKindOfWriteRaisesAllShards) {
  ASSERT_TRUE(cluster_.Move("/other", "s2"));
  Client observer(cluster_.shard("s2").endpoint(1));
  RevisionOfPut(observer, "/other");
  const auto expect_covered = [&](const auto& response) {
    EXPECT_GE(RevisionOfGet(observer, "/other"), response.header().revision())
        << response.GetTypeName();
  };
  for (int64_t lease = 1; lease <= kClockRounds; ++lease) {
    ASSERT_TRUE(root_client_.LeaseGrant(lease, 600, kTimeout).ok());
    expect_covered(Do(shard_client_, kPut, PutOf("/app/leased", "", lease)));
    etcdserverpb::TxnRequest txn;
    *txn.add_success()->mutable_request_put() = PutOf("/app/k");
    expect_covered(Do(shard_client_, kTxn, txn));
    etcdserverpb::DeleteRangeRequest deletion;
    deletion.set_key("/app/k");
    expect_covered(Do(shard_client_, &etcdserverpb::KV::Stub::DeleteRange, deletion));
    etcdserverpb::LeaseRevokeRequest revocation;
    revocation.set_id(lease);
    expect_covered(Do(root_client_, &etcdserverpb::Lease::Stub::LeaseRevoke, revocation));
  }
}

TEST(UnalignedWritesTest, BalancerFlagSkipsAlignment) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .balancer_flags = {"--align-writes=false"}}});
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  const auto has_aligned = [&] {
    return absl::StrContains(
        testing::HttpGet(cluster.shard("s1").metrics_address(1), "/metrics").body,
        R"(kind="align")");
  };
  RevisionOfPut(cluster.client(), "/app/k");
  EXPECT_FALSE(has_aligned());
  Client direct(cluster.shard("s1").endpoint(1));
  RevisionOfPut(direct, "/app/k");
  EXPECT_TRUE(has_aligned());
}

TEST_F(RevisionClockTest, JsonWritesGetIncreasingRevisions) {
  const auto put = [&](const std::string& base64_key) {
    const std::string response = PostJson(cluster_.root().balancer_address() + "/v3/kv/put",
                                          absl::StrCat(R"({"key":")", base64_key, R"("})"));
    return std::stoll(response.substr(response.find(R"("revision":")") + 12));
  };
  for (int i = 0; i < kClockRounds; ++i) {
    const int64_t in_root = RunAhead(client_, "/root");
    const int64_t in_shard = put("L2FwcC9r");  // "/app/k"
    ASSERT_GT(in_shard, in_root);
    ASSERT_GT(RevisionOfPut(client_, "/root"), in_shard);
  }
}

TEST_F(RevisionClockTest, HeadersOfOneConnectionNeverDecrease) {
  RevisionOfPut(client_, "/root");
  for (int i = 0; i < kClockRounds; ++i) {
    const int64_t in_shard = RunAhead(client_, "/app/k");
    ASSERT_GE(RevisionOfGet(client_, "/root"), in_shard);
    const int64_t in_root = RunAhead(client_, "/root");
    ASSERT_GE(RevisionOfGet(client_, "/app/k"), in_root);
    // The balancer has no signature for the revision of this event.
    const int64_t event = FirstEvent(client_, "/app/last", 0, [&] {
      RunAhead(shard_client_, "/app/k");
      RevisionOfPut(shard_client_, "/app/last");
    });
    ASSERT_GE(RevisionOfGet(client_, "/root"), event);
  }
}

TEST_F(RevisionClockTest, EmptyGetAndStatusCoverWritesOfAllShards) {
  for (int i = 0; i < kClockRounds; ++i) {
    int64_t written = RunAhead(shard_client_, "/app/k");
    ASSERT_GE(RevisionOfGet(client_, "absent"), written);
    written = RunAhead(shard_client_, "/app/k");
    ASSERT_GE(Do(client_, kRange, RangeOf("absent/", "absent0")).header().revision(), written);
    written = RunAhead(shard_client_, "/app/k");
    ASSERT_GE(Do(client_, &etcdserverpb::Maintenance::Stub::Status, {}).header().revision(),
              written);
    written = RunAhead(other_client_, "/root");
    ASSERT_GE(RevisionOfGet(client_, "/app/absent"), written);
  }
}

TEST_F(RevisionClockTest, PreviousOwnerReportsCurrentRevision) {
  const int64_t written = RunAhead(shard_client_, "/app/k");
  EXPECT_GE(RevisionOfGet(client_, "/app/k", /*revision=*/1), written);
}

TEST_F(RevisionClockTest, RevocationOrdersDeletionsInAllShards) {
  for (int64_t lease = 1; lease <= kClockRounds; ++lease) {
    ASSERT_TRUE(client_.LeaseGrant(lease, 600, kTimeout).ok());
    Do(shard_client_, kPut, PutOf("/app/leased", "", lease));
    const int64_t before = RunAhead(root_client_, "/root");
    etcdserverpb::LeaseRevokeRequest request;
    request.set_id(lease);
    const int64_t after =
        Do(root_client_, &etcdserverpb::Lease::Stub::LeaseRevoke, request).header().revision();
    ASSERT_EQ(Do(client_, kRange, RangeOf("/app/leased", "", before)).count(), 1);
    ASSERT_EQ(Do(client_, kRange, RangeOf("/app/leased", "", after)).count(), 0);
  }
}

TEST_F(RevisionClockTest, ClientCannotMakeRevisionJump) {
  const int64_t start = RevisionOfPut(client_, "/app/k");
  for (Client* const client : {&client_, &shard_client_}) {
    for (const auto& [name, value] :
         {std::pair("synod-clock", "1000000/1000000/1"), {"synod-min-revision", "1000000"}}) {
      etcdserverpb::KV::Stub stub(client->channel());
      client->RunWithContext({kTimeout}, [&](grpc::ClientContext& context) {
        context.AddMetadata(name, value);
        etcdserverpb::PutResponse response;
        return stub.Put(&context, PutOf("/app/k"), &response);
      });
      client->RunWithContext({absl::Seconds(2)}, [&](grpc::ClientContext& context) {
        context.AddMetadata(name, value);
        etcdserverpb::RangeResponse response;
        return stub.Range(&context, RangeOf("/app/k"), &response);
      });
    }
  }
  EXPECT_EQ(RevisionOfGet(client_, "absent"), start + 4);
}

TEST_F(RevisionClockTest, NodeSignsNoRevisionThatComesFromClient) {
  const int64_t revision = RunAhead(client_, "/app/k");  // A read at it spans shards.
  etcdserverpb::KV::Stub stub(root_client_.channel());
  const auto is_signed = [&](int64_t replayed_revision) {
    grpc::ClientContext context;
    context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
    context.AddMetadata("synod-clock", "0/0/0");
    context.AddMetadata("synod-origin", absl::StrCat(replayed_revision, "/1/1"));
    etcdserverpb::RangeResponse response;
    stub.Range(&context, RangeOf("/", "0", revision), &response);
    return context.GetServerTrailingMetadata().count("synod-revision-tag") > 0;
  };
  EXPECT_TRUE(is_signed(revision));
  EXPECT_FALSE(is_signed(1'000'000));
}

TEST_F(RevisionClockTest, DeadShardFailsNoGetOrPutOfOtherRanges) {
  ASSERT_TRUE(cluster_.Move("/other", "s2"));
  const int64_t last = RunAhead(client_, "/app/k");
  cluster_.shard("s1").KillNode(1);
  for (const char* key : {"/root", "/other", "absent"}) {
    EXPECT_GE(RevisionOfGet(client_, key), last) << key;
    EXPECT_GT(RevisionOfPut(client_, key), last) << key;
  }
  cluster_.root().KillNode(1);
  EXPECT_GT(RevisionOfGet(client_, "/other"), last);
}

TEST_F(RevisionClockTest, FutureWatcherIsRejectedOnlyIfItsRevisionCannotBeChecked) {
  const int64_t start = RevisionOfGet(client_, "absent") + 3;
  EXPECT_EQ(FirstEvent(client_, "/root", start, [&] { RunAhead(client_, "/root"); }), start);

  cluster_.shard("s1").KillNode(1);
  std::string reason;
  client_.Watch("/root", start + 1000, kTimeout, [&](const etcdserverpb::WatchResponse& response) {
    reason = response.cancel_reason();
    return false;
  });
  EXPECT_THAT(reason, ::testing::HasSubstr("may come from a shard that is unavailable"));
}

class UndoAcrossShardsTest : public RevisionClockTest {
 protected:
  // Writes orders in s1, and then deletes a key of the root. Returns the revision before that.
  int64_t WriteOrdersAndMakeMistake(Client& orders_client, Client& config_client) {
    RevisionOfPut(config_client, "/a/config");
    RevisionOfGet(client_, "absent");
    for (int i = 0; i < kOrders; ++i)
      WriteUnaligned(orders_client, kPut, PutOf(absl::StrCat("/app/order/", i)));
    etcdserverpb::DeleteRangeRequest deletion;
    deletion.set_key("/a/config");
    return WriteUnaligned(config_client, &etcdserverpb::KV::Stub::DeleteRange, deletion) - 1;
  }

  testing::ProcessResult Undo(int64_t revision) {
    return cluster_.Ctl({"undo", "/a", "--prefix", absl::StrCat("--to-revision=", revision),
                         "--apply", absl::StrCat("--save-plan=", directory_ / "plan", revision)});
  }

  static constexpr int kOrders = 20;
  testing::TempDir directory_;
};

TEST_F(UndoAcrossShardsTest, KeepsEarlierWritesOfOtherShard) {
  const int64_t revision = WriteOrdersAndMakeMistake(client_, other_client_);
  RevisionOfPut(client_, "/app/later");
  const testing::ProcessResult result = Undo(revision);
  EXPECT_EQ(result.exit_code, 0) << result.error;
  EXPECT_EQ(CountKeys(client_, "/app/"), kOrders);
  EXPECT_EQ(CountKeys(client_, "/a/config"), 1);
}

TEST_F(UndoAcrossShardsTest, DoesNotApplyIfOrderIsUnknown) {
  const std::string archive = directory_ / "archive";
  testing::Process agent(
      cluster_.root().CtlCommand(Program("synodctl"), 0, {"backup", "run", archive}),
      directory_ / "agent.log");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return cluster_.Ctl({"backup", "export", archive, directory_ / "first"}).exit_code == 0;
  }));
  // An alignment just before the deletion would order the writes. Each attempt must create the
  // orders anew, because a plan ignores a put that leaves the value as it was.
  int64_t revision = 0;
  etcdserverpb::DeleteRangeRequest all_orders;
  all_orders.set_key("/app/order/");
  all_orders.set_range_end("/app/order0");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    Do(client_, &etcdserverpb::KV::Stub::DeleteRange, all_orders);
    revision = WriteOrdersAndMakeMistake(shard_client_, root_client_);
    return WriteUnaligned(shard_client_, kPut, PutOf("/app/order/0")) > revision + 2;
  }));
  const testing::ProcessResult result = Undo(revision);
  EXPECT_EQ(result.exit_code, 3);
  EXPECT_THAT(result.error, ::testing::HasSubstr("order of the writes in different shards"));
  EXPECT_EQ(CountKeys(client_, "/app/"), kOrders);

  RevisionOfPut(client_, "/a/config");  // The plan then changes only the orders.
  std::filesystem::remove(absl::StrCat(directory_ / "plan", revision));
  EXPECT_THAT(Undo(revision).error,
              ::testing::HasSubstr("order of the writes in different shards"));
  const auto warns = ::testing::HasSubstr("shards wrote independently");
  EXPECT_THAT(cluster_
                  .Ctl({"undo", "/app", "--prefix", absl::StrCat("--to-revision=", revision),
                        "--save-plan=" + directory_ / "orders"})
                  .error,
              warns);
  EXPECT_THAT(
      cluster_.Ctl({"snapshot", "save", directory_ / "db", absl::StrCat("--revision=", revision)})
          .error,
      warns);

  agent.Signal(SIGTERM);
  ASSERT_EQ(agent.WaitForExit(kTimeout), 0);
  EXPECT_THAT(cluster_
                  .Ctl({"backup", "export", archive, directory_ / "second",
                        absl::StrCat("--rev=", revision)})
                  .error,
              warns);
}

// The root's response to the shard's lookup of the lease is delayed, so that a revocation at any
// time during the put can overtake it.
TEST(LeaseFenceTest, PutFailsOrItsKeyIsGoneWhenRevokeReturns) {
  constexpr absl::Duration kDelay = absl::Milliseconds(100);
  ShardedCluster cluster({.cluster = {.nodes = 1, .delayed_node = 1}});
  ASSERT_TRUE(cluster.Move("/app", "s1"));
  cluster.root().delay_proxy().SetDelay(kDelay, testing::DelayProxy::kToClient);
  Client root(cluster.root().endpoint(1));
  Client shard(cluster.shard("s1").endpoint(1));
  for (int64_t lease = 1; lease <= kClockRounds; ++lease) {
    ASSERT_TRUE(root.LeaseGrant(lease, 600, kTimeout).ok());
    std::jthread put([&] {
      EXPECT_THAT(Try(shard, kPut, PutOf("/app/k", "", lease)),
                  ::testing::AnyOf("0 ", "5 etcdserver: requested lease not found"));
    });
    absl::SleepFor(kDelay * lease / kClockRounds);
    ASSERT_TRUE(root.LeaseRevoke(lease, kTimeout).ok());
    put.join();
    ASSERT_EQ(CountKeys(shard, "/app"), 0) << "lease " << lease;
  }
}

}  // namespace
}  // namespace synod::e2e::calls
