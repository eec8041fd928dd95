// The rules of each cluster version. This file defines nothing else, so that the tests of upgrades
// can link a longer table in its place (tests/support/next_version_table.cc).
#include <array>

#include "services/store/kv/model/cluster_version.h"

namespace synod::kv {
namespace {

constexpr std::array kRulesByVersion = {ClusterVersionRules(), kVersion2Rules, kVersion3Rules};

}  // namespace

constinit const ClusterVersion kNewestClusterVersion = kRulesByVersion.size();
constinit const ClusterVersionRange kSupportedClusterVersions{kInitialClusterVersion,
                                                              kRulesByVersion.size()};
constinit const ClusterVersionRules& kNewestRules = kRulesByVersion.back();

const ClusterVersionRules& RulesOf(ClusterVersion version) {
  return kRulesByVersion[version - kInitialClusterVersion];
}

}  // namespace synod::kv
