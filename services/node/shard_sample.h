// The measurements of sharding from which ConditionTracker derives conditions.
#ifndef SYNOD_SERVICES_NODE_SHARD_SAMPLE_H_
#define SYNOD_SERVICES_NODE_SHARD_SAMPLE_H_

#include <map>
#include <string>

#include "absl/time/time.h"

namespace synod::node {

// Only leaders take the measurements of time, so that a problem is reported once per shard.
struct ShardSample {
  std::map<std::string, absl::Duration> unreachable_shards = {};  // By name. Only in the root.
  absl::Duration root_unreachable = {};
  absl::Duration frozen = {};  // Only in the shard that owns the frozen range.
  bool has_stopped = false;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_SHARD_SAMPLE_H_
