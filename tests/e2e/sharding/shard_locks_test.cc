// Locks and elections while their keys move between shards.
#include <future>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "etcd/election.grpc.pb.h"
#include "etcd/lock.grpc.pb.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;
using ElectionStub = v3electionpb::Election::Stub;

constexpr auto kLock = &v3lockpb::Lock::Stub::Lock;

v3lockpb::LockRequest LockOf(const std::string& name, int64_t lease = 0) {
  v3lockpb::LockRequest request;
  request.set_name(name);
  request.set_lease(lease);
  return request;
}

void Unlock(Client& client, const std::string& key) {
  v3lockpb::UnlockRequest request;
  request.set_key(key);
  Do(client, &v3lockpb::Lock::Stub::Unlock, request);
}

bool AwaitQueueLength(Client& client, int64_t length) {
  return testing::Await(kTimeout, [&] { return CountKeys(client, "/a/") == length; });
}

// Tier: default
TEST(ShardLocksTest, WaitersKeepTheirPlacesAcrossMoves) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  Client& client = cluster.client();
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  std::string holder = Do(client, kLock, LockOf("/a")).key();
  std::vector<std::future<std::string>> waiters;
  const auto enqueue = [&](int64_t lease) {
    waiters.push_back(std::async(std::launch::async, [&client, lease] {
      return Do(client, kLock, LockOf("/a", lease)).key();
    }));
    EXPECT_TRUE(AwaitQueueLength(client, std::ssize(waiters) + 1));
  };
  enqueue(0);
  enqueue(1);
  ASSERT_TRUE(cluster.Move("/a", "s1", {.force = false}));
  enqueue(0);
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "root", {.force = false}));
  for (auto& waiter : waiters) {
    EXPECT_EQ(waiter.wait_for(std::chrono::seconds(0)), std::future_status::timeout);
    Unlock(client, holder);
    holder = waiter.get();
  }
  EXPECT_EQ(CountKeys(client, "/a/"), 1);
}

TEST(ShardLocksTest, DirectWaiterPreventsMoveOrIsRedirected) {
  ShardedCluster cluster;
  Client& client = cluster.client();
  Client root(cluster.root().endpoint(1));
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  const std::string holder = Do(client, kLock, LockOf("/a")).key();
  auto waiter = std::async(std::launch::async, [&] { return Try(root, kLock, LockOf("/a", 1)); });
  ASSERT_TRUE(AwaitQueueLength(client, 2));
  EXPECT_THAT(cluster.Move("/a", "s1", {.force = false}).message(), HasSubstr("Lock"));
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  EXPECT_THAT(waiter.get(), FailsWith(grpc::FAILED_PRECONDITION, "shard s1"));
  Unlock(client, holder);
  EXPECT_EQ(Do(client, kLock, LockOf("/a", 1)).key(), "/a/1");
  EXPECT_EQ(Do(client, kRange, RangeOf("/a/1")).kvs().at(0).version(), 2);

  // The queue of the empty name consists of all keys that start with "/".
  EXPECT_THAT(Try(client, kLock, LockOf("", 1)),
              FailsWith(grpc::FAILED_PRECONDITION, "spans shards"));
  EXPECT_EQ(CountKeys(client, "/"), 1);
  EXPECT_THAT(PostJson(cluster.root().balancer_address() + "/v3/lock/lock", R"({"name": "L2Fi"})"),
              HasSubstr(" 200 "));  // "/ab"
}

TEST(ShardLocksTest, ObserverSeesEachProclamationOnceAcrossMoves) {
  ShardedCluster cluster;
  Client& client = cluster.client();
  ASSERT_TRUE(client.LeaseGrant(1, 600, kTimeout).ok());
  v3electionpb::CampaignRequest campaign;
  campaign.set_name("/a");
  campaign.set_lease(1);
  campaign.set_value("0");
  v3electionpb::ProclaimRequest proclamation;
  *proclamation.mutable_leader() = Do(client, &ElectionStub::Campaign, campaign).leader();
  v3electionpb::LeaderRequest name;
  name.set_name("/a");
  ElectionStub stub(client.channel());
  grpc::ClientContext context;
  context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
  const auto stream = stub.Observe(&context, name);
  v3electionpb::LeaderResponse observed;
  ASSERT_TRUE(stream->Read(&observed));

  int count = 0;
  for (const char* destination : {"s1", "root"}) {
    ASSERT_TRUE(cluster.CompactAndAwaitPurge());
    auto move = std::async(std::launch::async, [&] { return cluster.Move("/a", destination); });
    const int first = count + 1;
    for (bool is_last = false; !is_last;) {
      is_last = move.wait_for(std::chrono::seconds(0)) == std::future_status::ready;
      proclamation.set_value(absl::StrCat(++count));
      Do(client, &ElectionStub::Proclaim, proclamation);
    }
    ASSERT_TRUE(move.get());
    for (int expected = first; expected <= count; ++expected) {
      ASSERT_TRUE(stream->Read(&observed)) << CodeAndMessage(stream->Finish());
      ASSERT_EQ(observed.kv().value(), absl::StrCat(expected));
    }
    EXPECT_EQ(Do(client, &ElectionStub::Leader, name).kv().value(), proclamation.value());
  }
  Client previous_owner(cluster.shard("s1").endpoint(1));
  v3electionpb::ResignRequest resignation;
  *resignation.mutable_leader() = proclamation.leader();
  EXPECT_THAT(Try(previous_owner, &ElectionStub::Leader, name),
              FailsWith(grpc::FAILED_PRECONDITION, "shard root"));
  EXPECT_THAT(Try(previous_owner, &ElectionStub::Resign, resignation),
              FailsWith(grpc::FAILED_PRECONDITION, "shard root"));
  Do(client, &ElectionStub::Resign, resignation);
  EXPECT_EQ(CountKeys(client, "/a/"), 0);
}

TEST(ShardLocksTest, WaiterMovesAfterItsTokenHasExpired) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kExpiringTokens}});
  Client& client = cluster.client();
  const std::string holder = Do(client, kLock, LockOf("/a")).key();
  const std::string token = LogIn(cluster.endpoint(), "root");
  auto waiter = std::async(std::launch::async, [&] {
    return TryWithToken(cluster.endpoint(), token, kLock, LockOf("/a"));
  });
  ASSERT_TRUE(AwaitQueueLength(client, 2));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return TryWithToken(cluster.endpoint(), token, kRange, RangeOf("/b")) != "0 ";
  }));
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  Unlock(client, holder);
  EXPECT_EQ(waiter.get(), "0 ");
}

}  // namespace
}  // namespace synod::e2e::calls
