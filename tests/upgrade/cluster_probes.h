// Functions with which the upgrade tests observe a cluster.
#ifndef SYNOD_TESTS_UPGRADE_CLUSTER_PROBES_H_
#define SYNOD_TESTS_UPGRADE_CLUSTER_PROBES_H_

#include <algorithm>
#include <cstdlib>
#include <string>
#include <utility>
#include <vector>

#include "services/store/kv/model/cluster_version.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {

inline constexpr absl::Duration kUpgradeTimeout = absl::Seconds(60);

// The programs and the cluster version of an imaginary next release (CMakeLists.txt).
inline constexpr char kNextReleaseBinDir[] = SYNOD_BIN_DIR "/../next-release";
inline kv::ClusterVersion NextClusterVersion() {
  return kv::kNewestClusterVersion + 1;
}

// Waits until all members export `value` for the metric. Returns false on timeout.
inline bool AwaitMetric(const Cluster& cluster, const std::string& name, double value) {
  return testing::Await(kUpgradeTimeout, [&] {
    return std::ranges::all_of(cluster.members(),
                               [&](int node) { return cluster.Metric(node, name) == value; });
  });
}

// Runs this build's synodctl as root against `node`, or against the balancer if `node` is 0.
inline testing::ProcessResult RunSynodctl(const Cluster& cluster, int node,
                                          std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"--dial-timeout=30s", "--command-timeout=30s"});
  return testing::RunToCompletion(
      cluster.CtlCommand(Program("synodctl"), node, std::move(arguments)), kUpgradeTimeout);
}

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_UPGRADE_CLUSTER_PROBES_H_
