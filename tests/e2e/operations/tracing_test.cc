// Tests `synodctl paxos trace` and the slow-request log with slow and dead members.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

class TracingTest : public ::testing::Test {
 protected:
  static constexpr absl::Duration kStepTimeout = absl::Seconds(30);

  std::string RunCtl(int node, std::vector<std::string> arguments) {
    const auto result = testing::RunToCompletion(
        cluster_.CtlCommand(Program("synodctl"), node, std::move(arguments)), kStepTimeout);
    EXPECT_EQ(result.exit_code, 0) << result.error;
    return result.output;
  }

  // Returns the steps, with keys such as "synced n2".
  std::map<std::string, nlohmann::json> Trace(int node) {
    const auto trace = nlohmann::json::parse(RunCtl(node, {"paxos", "trace", "-w", "json"}));
    std::map<std::string, nlohmann::json> steps;
    for (const nlohmann::json& step : trace.at("steps")) {
      steps[absl::StrCat(step.value("name", ""), " ", step.value("member", ""))] = step;
    }
    return steps;
  }

  void ExpectLogLine(int node, const std::string& pattern) {
    const auto matches = ::testing::Matches(::testing::ContainsRegex(pattern));
    EXPECT_TRUE(testing::Await(kStepTimeout, [&] { return matches(cluster_.LogOf(node)); }))
        << cluster_.LogOf(node);
  }

  Cluster cluster_{{.security = kTlsAndAuth, .allow_sync_delays = true}};
};

TEST_F(TracingTest, IdentifiesSlowAndDeadAcceptors) {
  ASSERT_TRUE(cluster_.AwaitAllReady(kStepTimeout));
  ASSERT_TRUE(cluster_.MoveLeader(1, kStepTimeout));
  cluster_.SetSyncDelay(3, absl::Milliseconds(400));
  for (const int node : {2, 0}) {  // A follower and the balancer.
    const auto steps = Trace(node);
    EXPECT_TRUE(node == 0 || steps.contains("forwarded n2"));
    EXPECT_LE(steps.at("proposed n1").at("time_us"), steps.at("synced n2").at("time_us"));
    EXPECT_LT(steps.at("chosen n1").at("time_us"), steps.at("synced n3").at("time_us"));
    EXPECT_GE(steps.at("synced n3").at("duration_us").get<int>(), 400'000);
  }
  RunCtl(3, {"put", "a", "1"});
  ExpectLogLine(3, "slow request method=etcdserverpb.KV/Put code=OK [^ ]+ slowest=sync");

  cluster_.KillNode(2);
  EXPECT_THAT(RunCtl(1, {"paxos", "trace"}), ::testing::ContainsRegex("synced[ |]+n2[ |]+no vote"));
  RunCtl(1, {"put", "b", "1"});
  ExpectLogLine(1, "slowest=quorum .* votes_ms=n1:[0-9.]+,n3:[0-9.]+ key=b user=root");
}

}  // namespace
}  // namespace synod::e2e
