// Formatting and hashing functions shared by the checkers.
#ifndef SYNOD_TESTS_SIM_WORLD_FORMAT_H_
#define SYNOD_TESTS_SIM_WORLD_FORMAT_H_

#include <cstdint>
#include <sstream>
#include <string>
#include <vector>

#include "services/paxos/value.h"
#include "tests/sim/world/trace.h"

namespace synod::sim {

// Concatenates the arguments using operator<<.
template <class... Parts>
std::string Concat(const Parts&... parts) {
  std::ostringstream out;
  (out << ... << parts);
  return out.str();
}

inline uint64_t HashOf(const paxos::Value& value) {
  return HashBytes(value.bytes());
}

// Returns the commands in `value`. A configuration change is returned as a single command.
inline std::vector<paxos::CommandView> CommandsOf(const paxos::Value& value) {
  if (value.kind() == paxos::Value::Kind::kConfiguration) return {value.configuration()};
  return value.Commands();
}

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_FORMAT_H_
