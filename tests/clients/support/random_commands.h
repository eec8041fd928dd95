// Generates random etcdctl commands, both valid and invalid. The key space is small so that
// commands often touch the same keys.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_

#include <cstdint>

#include "common/base/random.h"
#include "tests/e2e/support/etcdctl.h"

namespace synod::clients {

// The generated commands use lease IDs from 1 to this value.
inline constexpr int64_t kMaxCommandLeaseId = 3;

// Returns a random command. `revision` is the current store revision. If `use_newest_flags` is
// true, the command may use flags that etcdctl 3.4 does not support.
e2e::Step RandomCommand(Random& random, int64_t revision, bool use_newest_flags);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_
