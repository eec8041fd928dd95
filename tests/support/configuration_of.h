// Builds a configuration whose only members are the given voters. Their incarnations (log IDs; see
// paxos/incarnations.h) are set to zero, which means unknown.
#ifndef SYNOD_TESTS_SUPPORT_CONFIGURATION_OF_H_
#define SYNOD_TESTS_SUPPORT_CONFIGURATION_OF_H_

#include <utility>
#include <vector>

#include "services/paxos/configuration.h"

namespace synod::testing {

inline paxos::Configuration ConfigurationOf(const std::vector<NodeId>& voters) {
  std::vector<paxos::ConfigMember> members;
  for (const NodeId voter : voters) members.push_back({voter, true, 0, ""});
  return paxos::Configuration(std::move(members));
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_CONFIGURATION_OF_H_
