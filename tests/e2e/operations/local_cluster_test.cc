// Tests that deploy/local/up.sh sets the policy, and restarts a cluster that its user has changed.
#include "tests/e2e/support/local_cluster.h"

#include <set>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// Starts a cluster, runs `script`, restarts the cluster and returns the output.
std::string RestartLocalClusterAfter(const std::string& script) {
  const LocalCluster cluster(/*tls=*/false);
  const auto result = cluster.Run(absl::StrCat(
      "set -e; export PATH=$PWD/build/release/bin:$PATH SYNODCTL_ENDPOINTS=", cluster.endpoint(),
      "\n", script, "\ndeploy/local/down.sh; deploy/local/up.sh"));
  EXPECT_EQ(result.exit_code, 0) << result.output << result.error;
  return result.output;
}

// Runs `script` with the cluster's addresses, and with a function that prints each pool's policy.
testing::ProcessResult RunWithPolicies(const LocalCluster& cluster, const std::string& script) {
  return cluster.Run(absl::StrCat(
      "set -e; export PATH=$PWD/build/release/bin:$PATH SYNODCTL_ENDPOINTS=", cluster.endpoint(),
      " SYNODCTL_ADMIN=127.0.0.1:", cluster.port() + 3,
      cluster.ca_file().empty() ? "" : " SYNODCTL_CACERT=", cluster.ca_file(), R"(
      up() { deploy/local/up.sh "$@" > /dev/null; }
      policies() { synodctl lb status | sed -n 's/^policy \([a-z_]*\),.*/\1/p' | xargs; }
      )",
      script));
}

TEST(LocalClusterTest, SwitchesPolicyAndKeepsItAcrossRestarts) {
  const LocalCluster cluster(/*tls=*/false);
  const auto result = RunWithPolicies(cluster, R"sh(
      pid=$(cat build/local/balancer.pid)
      policies
      up --policy=round_robin; policies
      synodctl lb policy weighted > /dev/null
      up; policies
      up --policy round_robin; policies
      [ "$pid" = "$(cat build/local/balancer.pid)" ]
      (source deploy/local/cluster.sh; stop balancer > /dev/null)
      up; policies
      (source deploy/local/cluster.sh; stop balancer > /dev/null)
      SYNOD_BALANCER_POLICY=ring_hash up --policy=random; policies)sh");
  EXPECT_EQ(result.exit_code, 0) << result.error;
  EXPECT_EQ(result.output,
            "performance\nround_robin\nweighted\nround_robin\nround_robin\nrandom\n");

  EXPECT_THAT(cluster.Run(absl::StrCat("curl -s 127.0.0.1:", cluster.port() + 2, "/state")).output,
              HasSubstr(R"("console_controls": true)"));
}

TEST(LocalClusterTest, SwitchesPolicyWithoutChangingOtherSettings) {
  const LocalCluster cluster(/*tls=*/false);
  const auto edited = RunWithPolicies(cluster, R"(
      printf '{\n  "policy" : "random", // Mine.\n  "slow-start": "1s"\n}\n' > build/local/balancer.json
      up --policy=weighted; cat build/local/balancer.json)");
  EXPECT_EQ(edited.output,
            "{\n  \"policy\" : \"weighted\", // Mine.\n  \"slow-start\": \"1s\"\n}\n");

  const auto reordered = RunWithPolicies(cluster, R"(
      echo '{"pools": {"a": {"policy": "random"}}}' > build/local/balancer.json
      up --policy=ring_hash || { cat build/local/balancer.json; policies; })");
  EXPECT_THAT(reordered.error, HasSubstr(R"(make "policy" the first key)"));
  EXPECT_EQ(reordered.output, "{\"pools\": {\"a\": {\"policy\": \"random\"}}}\nweighted\n");
}

// Tier: default
TEST(LocalClusterTest, AllowsSamePoliciesAsBalancer) {
  const auto policies_of = [](const std::string& program) {
    const auto result =
        testing::RunToCompletion({.argv = {program, "--policy=none"}}, absl::Seconds(60));
    const std::string list = result.error.substr(result.error.rfind(':') + 1);
    return std::set<std::string>(absl::StrSplit(list, absl::ByAnyChar(", \n"), absl::SkipEmpty()));
  };
  const std::set<std::string> policies = policies_of(SYNOD_SOURCE_DIR "/deploy/local/up.sh");
  EXPECT_TRUE(policies.contains("performance"));
  EXPECT_EQ(policies, policies_of(Program("synod-balancer")));
}

// Tier: default
TEST(LocalClusterTest, RestartsWithAuthentication) {
  EXPECT_THAT(RestartLocalClusterAfter("synodctl user add root:secret; synodctl auth enable"),
              HasSubstr("export SYNODCTL_USER"));
}

TEST(LocalClusterTest, RestartsWithoutRemovedMember) {
  EXPECT_THAT(RestartLocalClusterAfter(R"(
      until synodctl member remove n3; do sleep 0.1; done
      while [ -e /proc/$(cat build/local/n3.pid)/exe ]; do sleep 0.1; done)"),
              HasSubstr("wrote and read the key"));
}

TEST(LocalClusterTest, RestartsShardsWithTlsAndAuthentication) {
  const LocalCluster cluster(/*tls=*/true, /*shards=*/2);
  const auto result = cluster.Run(absl::StrCat(
      "set -e; export PATH=$PWD/build/release/bin:$PATH SYNODCTL_ENDPOINTS=", cluster.endpoint(),
      " SYNODCTL_CACERT=", cluster.ca_file(), R"(
      synodctl shard move synod --to=s1 --observe=0
      synodctl user add root:secret; synodctl auth enable
      deploy/local/down.sh
      SYNODCTL_USER=root:secret SYNOD_BALANCER_BACKEND_USER=root:secret deploy/local/up.sh)"));
  EXPECT_EQ(result.exit_code, 0) << result.output << result.error;
  EXPECT_THAT(result.output, HasSubstr("s1-n3 stopped"));
  EXPECT_THAT(result.output, HasSubstr("wrote and read the key"));
  EXPECT_THAT(cluster.Run("SYNOD_SHARDS=1 deploy/local/up.sh").error, HasSubstr("--wipe"));

  const auto switched = RunWithPolicies(cluster, R"sh(
      up --tls --policy=least_request
      until [ "$(policies)" = "least_request least_request" ]; do sleep 0.1; done)sh");
  EXPECT_EQ(switched.exit_code, 0) << switched.error;
}

}  // namespace
}  // namespace synod::e2e
