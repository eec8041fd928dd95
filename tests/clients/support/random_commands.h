// Command lines of etcdctl at random, right ones and wrong ones, on so few keys that they meet.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_

#include <cstdint>

#include "common/base/random.h"
#include "tests/e2e/support/etcdctl.h"

namespace synod::clients {

// Commands name the leases with the ids from 1 to this.
inline constexpr int64_t kMaxCommandLeaseId = 3;

// `revision`: the store's. `newest`: with flags that etcdctl 3.4 does not have.
e2e::Step RandomCommand(Random& random, int64_t revision, bool newest);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_RANDOM_COMMANDS_H_
