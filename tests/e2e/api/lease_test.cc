// Tests leases across leader failures. etcdctl sends keep-alives for a lease to a surviving node or
// to the balancer. A lease that is no longer renewed must expire, and its key must be deleted. The
// bool test parameter is true if clients connect through the balancer.
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

class LeaseTest : public ::testing::TestWithParam<std::tuple<bool, Security>> {
 protected:
  void SetUp() override {
    ASSERT_NE(testing::FindProgram("etcdctl"), "")
        << "etcdctl not found; install it with 'deploy/packages.sh test'";
  }

  testing::Command Etcdctl(std::vector<std::string> arguments) const {
    return cluster_.CtlCommand(testing::FindProgram("etcdctl"), node_, std::move(arguments));
  }
  std::string Run(std::vector<std::string> arguments) const {
    return testing::RunToCompletion(Etcdctl(std::move(arguments)), kTimeout).output;
  }

  // Returns the number of renewals in the etcdctl output at `path`.
  static int CountRenewals(const std::string& path) {
    std::ifstream file(path);
    int renewals = 0;
    for (std::string line; std::getline(file, line);) {
      if (line.find("keepalived with TTL(3)") != std::string::npos) ++renewals;
    }
    return renewals;
  }

  Cluster cluster_{{.security = std::get<Security>(GetParam())}};
  int node_ = 0;  // The node that clients connect to, or 0 for the balancer.
  testing::TempDir directory_;
};

// Tier: default
TEST_P(LeaseTest, CanBeRenewedRevokedOrLeftToExpire) {
  if (!std::get<bool>(GetParam())) node_ = 1;
  Client client(cluster_.endpoint(node_));
  ASSERT_TRUE(client.LeaseGrant(1, /*ttl=*/600, kTimeout).ok());
  ASSERT_TRUE(client.LeaseGrant(2, /*ttl=*/2, kTimeout).ok());
  ASSERT_EQ(Run({"put", "session", "mine", "--lease=1"}), "OK\n");
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return Run({"lease", "list"}) == "found 1 leases\n0000000000000001\n"; }));
  EXPECT_EQ(Run({"lease", "keep-alive", "--once", "1"}),
            "lease 0000000000000001 keepalived with TTL(600)\n");
  ASSERT_TRUE(client.LeaseRevoke(1, kTimeout).ok());
  EXPECT_EQ(Run({"del", "session"}), "0\n");
}

TEST_P(LeaseTest, SurvivesLeaderCrashAndExpiresWithoutKeepAlive) {
  const int leader = cluster_.Leader();
  ASSERT_NE(leader, 0);
  if (!std::get<bool>(GetParam())) node_ = leader % cluster_.size() + 1;
  Client client(cluster_.endpoint(node_));
  ASSERT_TRUE(client.LeaseGrant(0x77, 3, kTimeout).ok());
  ASSERT_EQ(Run({"put", "session", "mine", "--lease=77"}), "OK\n");
  const std::string path = directory_.path() + "/keep-alive";
  auto keep_alive =
      std::make_unique<testing::Process>(Etcdctl({"lease", "keep-alive", "77"}), path);
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountRenewals(path) >= 2; }));

  cluster_.KillNode(leader);
  const int renewals_before = CountRenewals(path);
  // Five renewals take longer than the TTL, so the lease would have expired without them.
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return CountRenewals(path) >= renewals_before + 5; }));
  EXPECT_EQ(Run({"get", "session", "--print-value-only"}), "mine\n");

  keep_alive.reset();
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return Run({"get", "session"}).empty(); }));
  EXPECT_EQ(Run({"lease", "timetolive", "77"}), "lease 0000000000000077 already expired\n");
}

TEST(LeaseCheckpointTest, LeaseExpiresDespiteFrequentLeaderChanges) {
  constexpr absl::Duration kTtl = absl::Seconds(8);
  constexpr absl::Duration kLeaderChangeInterval = absl::Milliseconds(3500);
  Cluster cluster({});
  Client client(cluster.endpoint(1));
  const absl::Time grant_time = absl::Now();
  ASSERT_TRUE(client.LeaseGrant(1, absl::ToInt64Seconds(kTtl), kTimeout).ok());
  const auto is_expired = [&] {
    etcdserverpb::LeaseTimeToLiveRequest request;
    request.set_id(1);
    etcdserverpb::LeaseTimeToLiveResponse response;
    client.Call(&etcdserverpb::Lease::Stub::LeaseTimeToLive, request, {kTimeout}, &response);
    return response.ttl() == -1;
  };
  while (!testing::Await(kLeaderChangeInterval, is_expired)) {
    ASSERT_LT(absl::Now() - grant_time, 4 * kTtl);
    ASSERT_TRUE(cluster.MoveLeader(cluster.Leader() % cluster.size() + 1, kTimeout));
  }
  EXPECT_GE(absl::Now() - grant_time, kTtl);
}

std::string TestName(const ::testing::TestParamInfo<LeaseTest::ParamType>& test) {
  const auto& [through_balancer, security] = test.param;
  return (through_balancer ? "Balancer" : "Node") + ::testing::PrintToString(security);
}
INSTANTIATE_TEST_SUITE_P(At, LeaseTest,
                         ::testing::Combine(::testing::Bool(),
                                            ::testing::Values(kPlain, kTlsAndAuth)),
                         TestName);

}  // namespace
}  // namespace synod::e2e
