#include "tests/fuzz/target.h"

#include <algorithm>

namespace synod::fuzz {

const std::vector<Target>& Targets() {
  static const auto& targets = *new std::vector<Target>{
      kAddresses,    kApiSequences,     kBackendResponses, kBackups,      kClusterViews,
      kCommands,     kConfigFiles,      kEnvelopes,        kEtcdRequests, kGrpcHeaders,
      kGrpcMessages, kHttp1Requests,    kHttp2Requests,    kLogFiles,     kLogSegments,
      kPeerMessages, kResumableStreams, kSnapshots,        kTokens,       kTxnScripts,
      kValues,
  };
  return targets;
}

const Target* FindTarget(absl::string_view name) {
  const auto& targets = Targets();
  const auto found = std::find_if(targets.begin(), targets.end(),
                                  [&](const Target& target) { return name == target.name; });
  return found == targets.end() ? nullptr : &*found;
}

}  // namespace synod::fuzz
