// The version table of an imaginary next release, for the tests of upgrades. In a program that
// links this file, it replaces services/store/kv/model/version_table.cc.
#include <array>

#include "services/store/kv/model/cluster_version.h"

namespace synod::kv {
namespace {

// The lower cost changes which transactions take effect, so members diverge unless all of them
// switch to this version at the same slot.
constexpr ClusterVersionRules kNextRules = [] {
  ClusterVersionRules rules = kVersion3Rules;
  ++rules.state_format;
  rules.costs.range = 64;
  return rules;
}();

constexpr std::array kRulesByVersion = {ClusterVersionRules(), kVersion2Rules, kVersion3Rules,
                                        kNextRules};

}  // namespace

constinit const ClusterVersion kNewestClusterVersion = kRulesByVersion.size();
constinit const ClusterVersionRange kSupportedClusterVersions{kInitialClusterVersion,
                                                              kRulesByVersion.size()};
constinit const ClusterVersionRules& kNewestRules = kRulesByVersion.back();

const ClusterVersionRules& RulesOf(ClusterVersion version) {
  return kRulesByVersion[version - kInitialClusterVersion];
}

}  // namespace synod::kv
