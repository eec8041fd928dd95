// A ballot number is a (round, node) pair. Ballots are totally ordered. The node ID breaks ties, so
// two proposers never share a ballot (Paxos Made Simple, section 2.5: proposers choose their
// numbers from disjoint sets).
#ifndef SYNOD_SERVICES_PAXOS_BALLOT_H_
#define SYNOD_SERVICES_PAXOS_BALLOT_H_

#include <compare>
#include <cstdint>
#include <limits>
#include <ostream>

#include "common/base/ids.h"

namespace synod::paxos {

struct Ballot {
  uint64_t round = 0;
  NodeId node;

  // Returns false for Ballot(), which is lower than any ballot that a proposer uses.
  explicit operator bool() const { return round != 0; }

  // Returns a ballot higher than any that a proposer uses. Chosen values are tagged with this
  // ballot so that they outrank any value that was merely accepted.
  static constexpr Ballot Max() {
    constexpr uint64_t kMax = std::numeric_limits<uint64_t>::max();
    return {kMax, NodeId(kMax)};
  }

  friend auto operator<=>(const Ballot&, const Ballot&) = default;
  friend std::ostream& operator<<(std::ostream& out, const Ballot& ballot) {
    return out << ballot.round << "." << ballot.node;
  }
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_BALLOT_H_
