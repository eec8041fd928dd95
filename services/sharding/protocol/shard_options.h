// The settings of the sharding protocol. Nodes use the defaults, and the simulator varies them.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_

#include <cstddef>
#include <functional>
#include <string>

#include "absl/time/time.h"
#include "common/base/random.h"

namespace synod::sharding {

struct ShardOptions {
  // The time between two syncs of a shard. It determines how far an idle shard's revision lags.
  absl::Duration sync_interval = absl::Milliseconds(250);
  // The pause after an audit of a shard's grants.
  absl::Duration audit_interval = absl::Seconds(1);
  // The time between two calls with which a shard checks that it still belongs to its root.
  absl::Duration verify_interval = absl::Seconds(1);
  // How long the first attempt of a hand-over may block the range.
  absl::Duration max_freeze = absl::Seconds(1);
  // How long a shard must be silent before its data may be discarded.
  absl::Duration stop_check_time = absl::Seconds(10);
  size_t page_bytes = 1 << 20;                      // The initial size of an Import command.
  int purge_keys = 2048;                            // The number of keys per Purge command.
  int audit_grants = 512;                           // The number of grants per page of an audit.
  std::function<uint64_t()> random = RandomNumber;  // Generates secrets and nonces.
  // Returns whether no server is running at a URL. May block.
  std::function<bool(const std::string&)> has_stopped = [](const std::string&) { return true; };
  // A random value that is as old as the member's data directory, and that no client can read.
  std::string member_secret{};
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_SHARD_OPTIONS_H_
