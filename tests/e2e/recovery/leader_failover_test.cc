// Tests when the nodes replace their leader. They must replace a leader that has died or whose disk
// is slow. They must keep the leader if only one link fails or if all disks are slow.
#include <csignal>
#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/match.h"
#include "absl/time/time.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

// With this flag, a follower waits at least four seconds for a silent leader.
constexpr char kLongElectionTimeoutFlag[] = "--election-timeout=6s";

etcdserverpb::StatusResponse StatusOf(const Cluster& cluster, int node) {
  etcdserverpb::StatusResponse status;
  EXPECT_TRUE(Client(cluster.endpoint(node)).MemberStatus(kTimeout, &status).ok());
  return status;
}

bool AwaitPut(Client& client) {
  return testing::Await(kTimeout, [&] { return client.Put("key", "value", kTimeout).ok(); });
}

void SetPeerPort(const Cluster& cluster, int node, int port) {
  etcdserverpb::MemberUpdateRequest request;
  request.set_id(StatusOf(cluster, node).header().member_id());
  request.add_peerurls("http://" + testing::Loopback(port));
  const grpc::Status status =
      Client(cluster.endpoint(node))
          .Call(&etcdserverpb::Cluster::Stub::MemberUpdate, request, {kTimeout});
  EXPECT_TRUE(status.ok()) << status.error_message();
}

TEST(LeaderFailoverTest, DeadLeaderIsReplacedBeforeElectionTimeout) {
  Cluster cluster({.node_flags = {kLongElectionTimeoutFlag}, .security = kExpiringTokens});
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);
  cluster.KillNode(leader);
  EXPECT_TRUE(testing::Await(absl::Seconds(3), [&] { return cluster.Leader() != 0; }));
  Client client(cluster.endpoint(leader % 3 + 1));
  EXPECT_TRUE(AwaitPut(client));
}

// Tier: release
TEST(LeaderFailoverTest, RepeatedResetsOfOneLinkCauseNoElection) {
  Cluster cluster({.node_flags = {kLongElectionTimeoutFlag}, .security = kExpiringTokens});
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));
  // Route the link between nodes 1 and 2 through a proxy. Node 1 gets a peer URL on which nothing
  // listens, so node 2 cannot bypass the proxy. A new URL does not affect open connections, so
  // node 2 must be restarted.
  const std::string peer_address = cluster.peer_address(2);
  const int peer_port = std::stoi(peer_address.substr(peer_address.rfind(':') + 1));
  const int proxy_port = testing::FreePorts(1)[0];
  std::optional<testing::DelayProxy> proxy(std::in_place, proxy_port, peer_port);
  SetPeerPort(cluster, 1, testing::FreePorts(1)[0]);
  SetPeerPort(cluster, 2, proxy_port);
  Client client(cluster.endpoint(2));
  ASSERT_TRUE(AwaitPut(client));       // Node 2 has now applied both changes.
  cluster.process(2).Signal(SIGTERM);  // After a crash, it would start with the old URLs.
  ASSERT_EQ(cluster.process(2).WaitForExit(kTimeout), 0);
  cluster.StartNode(2);
  ASSERT_TRUE(AwaitPut(client));

  const uint64_t term = StatusOf(cluster, 1).raftterm();
  for (int i = 0; i < 10; ++i) {
    proxy.reset();
    // A node without a leader cannot issue the token that Status requires.
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::HttpGet(cluster.metrics_address(2), "/metrics").body,
                               "\netcd_server_has_leader 0");
    }));
    proxy.emplace(proxy_port, peer_port);
    ASSERT_TRUE(AwaitPut(client));
  }
  EXPECT_EQ(cluster.Leader(), 1);
  EXPECT_EQ(StatusOf(cluster, 1).raftterm(), term);
}

TEST(LeaderFailoverTest, LeaderWithSlowDiskTransfersLeadership) {
  Cluster cluster({.security = kExpiringTokens, .allow_sync_delays = true});
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);
  cluster.SetSyncDelay(leader, absl::Milliseconds(500));
  Client client(cluster.endpoint());
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    EXPECT_TRUE(AwaitPut(client));
    const int current_leader = cluster.Leader();
    return current_leader != 0 && current_leader != leader;
  }));
  EXPECT_THAT(cluster.LogOf(leader), ::testing::HasSubstr("log syncs are much slower"));
  cluster.SetSyncDelay(leader, absl::ZeroDuration());
}

// Tier: release
TEST(LeaderFailoverTest, UniformlySlowDisksKeepAndElectLeader) {
  Cluster cluster({.security = kExpiringTokens, .allow_sync_delays = true});
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);
  const uint64_t term = StatusOf(cluster, leader).raftterm();
  for (const int node : cluster.members()) cluster.SetSyncDelay(node, absl::Milliseconds(1500));
  Client leader_client(cluster.endpoint(leader));
  for (int i = 0; i < 3; ++i) EXPECT_TRUE(leader_client.Put("key", "value", kTimeout).ok());
  EXPECT_EQ(StatusOf(cluster, leader).raftterm(), term);

  cluster.KillNode(leader);
  Client follower_client(cluster.endpoint(leader % 3 + 1));
  EXPECT_TRUE(AwaitPut(follower_client));
  for (const int node : cluster.members()) cluster.SetSyncDelay(node, absl::ZeroDuration());
}

// The parameter selects the files whose reads are stuck.
class StuckReadTest : public ::testing::TestWithParam<std::string> {};

TEST_P(StuckReadTest, LeaderReportsStallAndTransfersLeadership) {
  Cluster cluster({.allow_sync_delays = true});
  Client client(cluster.endpoint());
  for (int i = 0; i < 500; ++i) {  // Long keys fill many table blocks.
    ASSERT_TRUE(client
                    .Put("k" + std::to_string(i) + std::string(200, 'k'),
                         testing::IncompressibleText(1000), kTimeout)
                    .ok());
  }
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  cluster.process(1).Signal(SIGTERM);  // A restart empties the caches.
  ASSERT_EQ(cluster.process(1).WaitForExit(kTimeout), 0);
  cluster.StartNode(1);
  const auto get = [&](const char* path) {
    return testing::HttpGet(cluster.metrics_address(1), path);
  };
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return get("/readyz").status == 200; }));
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));

  cluster.BlockReads(1, GetParam());
  etcdserverpb::RangeResponse response;
  EXPECT_FALSE(
      Client(cluster.endpoint(1)).List("k", Read::kSerializable, absl::Seconds(1), &response).ok());
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    EXPECT_EQ(CodeAndMessage(client.Put("other", "value", kTimeout)), "0 ");
    EXPECT_EQ(CodeAndMessage(client.List("k25", Read::kLinearizable, kTimeout, &response)), "0 ");
    return absl::StrContains(cluster.LogOf(1), "stalled; transferring leadership");
  }));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(get("/metrics").body, "\netcd_server_is_leader 0");
  }));
  EXPECT_THAT(get("/health").body, ::testing::HasSubstr("STALLED"));
  EXPECT_THAT(get("/readyz").body, ::testing::HasSubstr("STALLED"));
  EXPECT_EQ(CodeAndMessage(client.Put("other", "value", kTimeout)), "0 ");
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(testing::HttpGet(cluster.admin_address(), "/state").body,
                             "n1 stalled");
  }));

  cluster.BlockReads(1, "");
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return get("/readyz").status == 200; }));
  EXPECT_TRUE(cluster.AwaitAllReady(kTimeout));
  EXPECT_NE(cluster.Leader(), 1);
}

INSTANTIATE_TEST_SUITE_P(ValuesAndTables, StuckReadTest, ::testing::Values("values-", ".sst"));

}  // namespace
}  // namespace synod::e2e
