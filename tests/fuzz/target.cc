#include "tests/fuzz/target.h"

#include <algorithm>

namespace synod::fuzz {

const std::vector<Target>& Targets() {
  static const auto& targets = *new std::vector<Target>{
      kAddresses,     kApiSequences,  kBackendResponses, kBackups,     kClusterViews,
      kCommands,      kConfigFiles,   kEtcdRequests,     kGrpcHeaders, kGrpcMessages,
      kHttp1Requests, kHttp2Requests, kLogFiles,         kLogSegments, kPeerMessages,
      kSnapshots,     kTokens,        kTxnScripts,       kValues,
  };
  return targets;
}

const Target* FindTarget(absl::string_view name) {
  const auto& all = Targets();
  const auto found =
      std::find_if(all.begin(), all.end(), [&](const Target& one) { return name == one.name; });
  return found == all.end() ? nullptr : &*found;
}

}  // namespace synod::fuzz
