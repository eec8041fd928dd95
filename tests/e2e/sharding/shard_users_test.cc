// Users, permissions and tokens on a sharded cluster.
#include <csignal>
#include <future>
#include <memory>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "tests/e2e/sharding/calls.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e::calls {
namespace {

using ::testing::HasSubstr;

// Adds a user who may read all keys, and write those with `prefix`.
Endpoint AddUserWithPrefix(const ShardedCluster& cluster, const std::string& name,
                           const std::string& prefix) {
  RunShardedCtl(cluster, {"user", "add", name + ":secret"});
  RunShardedCtl(cluster, {"role", "add", name});
  RunShardedCtl(cluster, {"user", "grant-role", name, name});
  RunShardedCtl(cluster, {"role", "grant-permission", name, "read", "/", "--prefix"});
  RunShardedCtl(cluster, {"role", "grant-permission", name, "write", prefix, "--prefix"});
  Endpoint endpoint = cluster.endpoint();
  endpoint.credentials.user = name;
  return endpoint;
}

std::string TryRenewal(Client& client, int64_t lease) {
  int64_t ttl = 0;
  return CodeAndMessage(client.LeaseKeepAlive(lease, kTimeout, &ttl));
}

// Waits until the first member of `shard` has started, and returns its verdict on `token`.
std::string UseToken(const Cluster& shard, const std::string& token) {
  std::string status;
  testing::Await(kTimeout, [&] {
    status = TryWithToken(shard.endpoint(1), token, kTxn, {});
    return !status.starts_with("14 ");
  });
  return status;
}

TEST(ShardUsersTest, ReaderCannotUseLeaseWithKeysInAnotherShard) {
  ShardedCluster cluster({.shards = 2, .cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  ASSERT_TRUE(cluster.Move("/b", "s2"));
  const std::vector<std::string> prefixes = {"/a", "/b", "/root"};
  std::vector<std::unique_ptr<Client>> users;
  for (const std::string& prefix : prefixes)
    users.push_back(
        std::make_unique<Client>(AddUserWithPrefix(cluster, prefix.substr(1) + "-user", prefix)));

  const std::string denied = "7 etcdserver: permission denied";
  for (size_t holder = 0; holder < users.size(); ++holder) {
    const auto lease = static_cast<int64_t>(holder + 1);
    ASSERT_TRUE(users[holder]->LeaseGrant(lease, 600, kTimeout).ok());
    Do(*users[holder], kPut, PutOf(prefixes[holder] + "/lock", "", lease));
    for (size_t other = 0; other < users.size(); ++other) {
      SCOPED_TRACE(absl::StrCat(prefixes[other], " uses the lease of ", prefixes[holder]));
      const std::string expected = other == holder ? "0 " : denied;
      EXPECT_EQ(Try(*users[other], kPut, PutOf(prefixes[other] + "/key", "", lease)), expected);
      EXPECT_EQ(TryRenewal(*users[other], lease), expected);
    }
  }
  RunShardedCtl(cluster, {"role", "revoke-permission", "a-user", "/a", "--prefix"});
  EXPECT_EQ(TryRenewal(*users[0], 1), denied);
}

TEST(ShardUsersTest, OnlyOwnerUsesLeaseWhileAnotherShardIsDown) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  Client owner(AddUserWithPrefix(cluster, "owner", "/owner"));
  Client other(AddUserWithPrefix(cluster, "other", "/other"));
  ASSERT_TRUE(owner.LeaseGrant(1, 600, kTimeout).ok());
  cluster.shard("s1").KillNode(1);

  EXPECT_THAT(Try(other, kPut, PutOf("/other", "", 1), {absl::Seconds(10)}),
              FailsWith(grpc::UNAVAILABLE, "shard s1 is unavailable"));
  EXPECT_EQ(Try(owner, kPut, PutOf("/owner", "", 1)), "0 ");
  EXPECT_THAT(CodeAndMessage(other.LeaseRevoke(1, absl::Seconds(10))),
              FailsWith(grpc::UNAVAILABLE, "not committed"));
  EXPECT_EQ(TryRenewal(owner, 1), "0 ");
}

TEST(ShardUsersTest, OwnerRevokesLeaseWhileUnrelatedShardIsDown) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  Client in_root(AddUserWithPrefix(cluster, "in-root", "/owner"));
  Client in_shard(AddUserWithPrefix(cluster, "in-shard", "/a"));
  ASSERT_TRUE(in_root.LeaseGrant(1, 600, kTimeout).ok());
  Do(in_root, kPut, PutOf("/owner", "", 1));
  ASSERT_TRUE(in_shard.LeaseGrant(2, 600, kTimeout).ok());
  Do(in_shard, kPut, PutOf("/a/k", "", 2));
  cluster.shard("s1").KillNode(1);

  EXPECT_EQ(CodeAndMessage(in_root.LeaseRevoke(1, absl::Seconds(20))), "0 ");
  EXPECT_EQ(CountKeys(in_root, "/owner"), 0);
  // Success would claim that the key in the shard is gone.
  EXPECT_THAT(CodeAndMessage(in_shard.LeaseRevoke(2, absl::Seconds(20))),
              FailsWith(grpc::UNAVAILABLE, "the change is committed"));
  cluster.shard("s1").StartNode(1);
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return CountKeys(in_shard, "/a") == 0; }));
}

// Runs `commands` concurrently while s1 is paused, and expects each to be rejected.
void ExpectRejectedWhileShardIsSilent(ShardedCluster& cluster,
                                      const std::vector<std::vector<std::string>>& commands) {
  cluster.shard("s1").process(1).Signal(SIGSTOP);
  std::vector<std::future<testing::ProcessResult>> results;
  for (const std::vector<std::string>& command : commands)
    results.push_back(std::async(std::launch::async, [&] { return cluster.Ctl(command); }));
  for (auto& result : results) {
    EXPECT_THAT(result.get().error,
                ::testing::AllOf(HasSubstr("shard s1 is unavailable"), HasSubstr("not committed")));
  }
  cluster.shard("s1").process(1).Signal(SIGCONT);
}

TEST(ShardUsersTest, AuthenticationIsNotEnabledWhileShardIsSilent) {
  ShardedCluster cluster;
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  RunShardedCtl(cluster, {"user", "add", "root:secret"});
  RunShardedCtl(cluster, {"role", "add", "root"});
  RunShardedCtl(cluster, {"user", "grant-role", "root", "root"});
  ExpectRejectedWhileShardIsSilent(cluster, {{"auth", "enable"}});
  EXPECT_FALSE(Do(cluster.client(), &etcdserverpb::Auth::Stub::AuthStatus, {}).enabled());

  RunShardedCtl(cluster, {"auth", "enable"});
  Client anonymous(cluster.shard("s1").endpoint(1));
  EXPECT_THAT(Try(anonymous, kPut, PutOf("/a/k")), HasSubstr("user name is empty"));
}

TEST(ShardUsersTest, UsersAndRolesDoNotChangeWhileShardIsSilent) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  AddUserWithPrefix(cluster, "alice", "/a");
  const auto auth_revision = [&] {
    return Do(cluster.client(), &etcdserverpb::Auth::Stub::AuthStatus, {}).authrevision();
  };
  const uint64_t before = auth_revision();
  etcdserverpb::AuthUserChangePasswordRequest password;
  password.set_name("alice");
  password.set_password("new");
  cluster.shard("s1").process(1).Signal(SIGSTOP);
  auto change = std::async(std::launch::async, [&] {
    return Try(cluster.client(), &etcdserverpb::Auth::Stub::UserChangePassword, password,
               {absl::Seconds(3)});
  });
  ExpectRejectedWhileShardIsSilent(cluster,
                                   {{"role", "revoke-permission", "alice", "/a", "--prefix"},
                                    {"user", "revoke-role", "alice", "alice"},
                                    {"user", "delete", "alice"}});
  EXPECT_NE(change.get(), "0 ");
  EXPECT_EQ(auth_revision(), before);
}

TEST(ShardUsersTest, SlowShardStillChecksOwnerOfLease) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .delayed_node = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  Client owner(AddUserWithPrefix(cluster, "owner", "/owner"));
  ASSERT_TRUE(owner.LeaseGrant(1, 600, kTimeout).ok());
  Do(cluster.client(), kPut, PutOf("/a/lock", "", 1));
  cluster.shard("s1").delay_proxy().SetDelay(absl::Milliseconds(600));
  cluster.ListShards();  // The root has measured the round trip.
  EXPECT_EQ(TryRenewal(owner, 1), "7 etcdserver: permission denied");
}

// The permission check waits for s1, and the lease is replaced in the meantime.
TEST(ShardUsersTest, RevocationSparesLaterLeaseWithSameId) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = {.auth = true}}});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  Client owner(AddUserWithPrefix(cluster, "owner", "/owner"));
  Client root(cluster.root().endpoint(1));
  ASSERT_TRUE(owner.LeaseGrant(1, 600, kTimeout).ok());
  cluster.shard("s1").KillNode(1);
  std::jthread revocation([&] { owner.LeaseRevoke(1, kTimeout); });
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(testing::HttpGet(cluster.root().metrics_address(1), "/metrics").body,
                             R"(kind="lease_access")");
  }));
  root.LeaseRevoke(1, absl::Milliseconds(200));  // Takes effect, but then waits for s1.
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return root.LeaseGrant(1, 600, kTimeout).ok(); }));
  revocation.join();
  cluster.shard("s1").StartNode(1);
  EXPECT_EQ(Do(root, kTimeToLive, KeysOf(1)).grantedttl(), 600);
}

TEST(ShardUsersTest, RemovingShardReplacesKeyOfTokens) {
  ShardedCluster cluster({.shards = 2, .cluster = {.nodes = 1, .security = {.auth = true}}});
  const std::string token = LogIn(cluster.shard("s1").endpoint(1), "root");
  ASSERT_EQ(UseToken(cluster.root(), token), "0 ");
  ASSERT_EQ(CodeAndMessage(cluster.RemoveShard("s1")), "0 ");

  for (const char* name : {"root", "s2"})
    EXPECT_EQ(UseToken(cluster.shard(name), token), "16 etcdserver: invalid auth token") << name;
  // The removed shard still signs tokens with its copy of the key.
  EXPECT_EQ(UseToken(cluster.root(), LogIn(cluster.shard("s1").endpoint(1), "root")),
            "16 etcdserver: invalid auth token");
  EXPECT_EQ(UseToken(cluster.shard("s2"), LogIn(cluster.endpoint(), "root")), "0 ");
}

// Tier: default
TEST(ShardUsersTest, PermissionsApplyInAllShardsAtOnce) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}, .shard_nodes = 3});
  ASSERT_TRUE(cluster.Move("/a", "s1"));
  RunShardedCtl(cluster, {"user", "add", "alice:secret"});
  RunShardedCtl(cluster, {"role", "add", "app"});
  RunShardedCtl(cluster, {"user", "grant-role", "alice", "app"});
  Endpoint endpoint = cluster.endpoint();
  endpoint.credentials.user = "alice";
  Client alice(endpoint);
  ASSERT_TRUE(alice.LeaseGrant(1, 600, kTimeout).ok());
  Do(cluster.client(), kPut, PutOf("/a/1", "", 1));

  const auto is_denied = FailsWith(grpc::PERMISSION_DENIED, "permission denied");
  EXPECT_THAT(Try(alice, kRange, RangeOf("/a/1")), is_denied);
  EXPECT_THAT(Try(alice, kTimeToLive, KeysOf(1)), is_denied);
  EXPECT_THAT(CodeAndMessage(alice.Compact(1, kTimeout)), is_denied);
  EXPECT_THAT(Try(alice, &etcdserverpb::Lease::Stub::LeaseLeases, {}), is_denied);
  RunShardedCtl(cluster, {"role", "grant-permission", "app", "read", "/a/1"});
  RunShardedCtl(cluster, {"role", "grant-permission", "app", "write", "/a/2"});
  Do(alice, kPut, PutOf("/a/2"));
  EXPECT_THAT(Try(alice, kPut, PutOf("/a/2", "", 1)), is_denied);
  EXPECT_THAT(CodeAndMessage(alice.LeaseRevoke(1, kTimeout)), is_denied);
  EXPECT_EQ(Do(alice, kTimeToLive, KeysOf(1)).keys_size(), 1);
  RunShardedCtl(cluster, {"role", "grant-permission", "app", "readwrite", "/a/1"});
  EXPECT_EQ(CodeAndMessage(alice.LeaseRevoke(1, kTimeout)), "0 ");
  EXPECT_EQ(Do(alice, kRange, RangeOf("/a/1")).count(), 0);
  RunShardedCtl(cluster, {"role", "grant-permission", "app", "read", "/a", "--prefix"});
  Do(alice, &etcdserverpb::Lease::Stub::LeaseLeases, {});

  const std::string token = LogIn(cluster.shard("s1").endpoint(2), "alice");
  EXPECT_EQ(UseToken(cluster.root(), token), "0 ");
  RunShardedCtl(cluster, {"user", "delete", "alice"});
  EXPECT_NE(TryWithToken(endpoint, token, kRange, RangeOf("/a/1")), "0 ");
}

TEST(ShardUsersTest, TokenInUseOnOneShardStaysValidOnAll) {
  constexpr absl::Duration kSignedLifetime = absl::Seconds(5);  // The TTL plus a quarter.
  ShardedCluster cluster(
      {.shards = 2,
       .cluster = {.nodes = 1, .node_flags = {"--auth-token-ttl=4"}, .security = kTlsAndAuth}});
  Cluster& added_later = cluster.StartShard("s3");
  RunShardedCtl(cluster, {"user", "add", "busy:secret"});
  RunShardedCtl(cluster, {"user", "add", "idle:secret"});
  const std::string idle = LogIn(cluster.endpoint(), "idle");
  const std::string busy = LogIn(cluster.endpoint(), "busy");
  const absl::Time signed_expiry = absl::Now() + kSignedLifetime;
  const std::jthread user([&busy, &shard = cluster.shard("s1")](const std::stop_token& stop) {
    for (; !stop.stop_requested(); absl::SleepFor(absl::Milliseconds(200)))
      EXPECT_EQ(UseToken(shard, busy), "0 ");
  });
  for (const char* name : {"root", "s2"}) cluster.shard(name).KillNode(1);
  testing::Await(kTimeout, [&] { return absl::Now() > signed_expiry; });
  EXPECT_THAT(UseToken(cluster.shard("s1"), idle), HasSubstr("invalid auth token"));

  for (const char* name : {"root", "s2"}) {
    cluster.shard(name).StartNode(1);
    EXPECT_EQ(UseToken(cluster.shard(name), busy), "0 ") << name;
  }
  ASSERT_EQ(CodeAndMessage(cluster.AddShard("s3")), "0 ");
  EXPECT_EQ(UseToken(added_later, busy), "0 ");
  EXPECT_THAT(UseToken(added_later, idle), HasSubstr("invalid auth token"));
}

}  // namespace
}  // namespace synod::e2e::calls
