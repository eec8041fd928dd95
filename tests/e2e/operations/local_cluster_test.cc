// Tests that deploy/local/up.sh restarts a cluster that its user has changed.
#include "tests/e2e/support/local_cluster.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"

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
}

}  // namespace
}  // namespace synod::e2e
