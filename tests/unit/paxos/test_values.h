// Constants and shorthand constructors for the Paxos unit tests.
#ifndef SYNOD_TESTS_UNIT_PAXOS_TEST_VALUES_H_
#define SYNOD_TESTS_UNIT_PAXOS_TEST_VALUES_H_

#include <cstdint>
#include <string>

#include "services/paxos/ballot.h"
#include "services/paxos/configuration.h"
#include "services/paxos/value.h"
#include "tests/support/configuration_of.h"

namespace synod::paxos {

inline const Configuration kThreeVoters =
    testing::ConfigurationOf({NodeId(1), NodeId(2), NodeId(3)});

inline Ballot BallotOf(uint64_t round, uint64_t node = 1) {
  return {round, NodeId(node)};
}

inline Value ValueOf(const std::string& payload) {
  return Value::FromCommands({{{NodeId(1), 1}, payload}});
}

}  // namespace synod::paxos

#endif  // SYNOD_TESTS_UNIT_PAXOS_TEST_VALUES_H_
