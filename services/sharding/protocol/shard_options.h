// The settings of the sharding protocol. Nodes use the defaults, and the simulator varies them.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_

#include <cstddef>
#include <functional>

#include "absl/time/time.h"
#include "common/base/random.h"

namespace synod::sharding {

struct ShardOptions {
  absl::Duration sync_interval = absl::Milliseconds(250);
  absl::Duration audit_interval =
      absl::Seconds(1);                          // The pause after a pass over a shard's grants.
  absl::Duration max_freeze = absl::Seconds(1);  // For the first attempt of a move.
  // How long a shard must be silent before its data may be discarded.
  absl::Duration stop_check_time = absl::Seconds(10);
  size_t page_bytes = 1 << 20;                      // Per Import command.
  int purge_keys = 2048;                            // Per Purge command.
  int audit_grants = 512;                           // Per page of an audit.
  std::function<uint64_t()> random = RandomNumber;  // Generates the secret.
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_
