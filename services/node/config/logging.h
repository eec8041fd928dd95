// The logging flags of a node. They accept etcd's values in addition to Synod's.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
#define SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_

#include <string>

#include "absl/time/time.h"
#include "common/config/flags.h"
#include "common/log/logger.h"

namespace synod::node {

struct LogFlags {
  std::string level = "info";
  std::string format = "text";
  absl::Duration slow_request_threshold = absl::Milliseconds(250);
  absl::Duration warning_apply_duration;
  absl::Duration warning_unary_request_duration;

  void AddTo(Flags& flags);
  LogOptions ToOptions() const;
  // Returns the threshold in effect, which is infinite if the slow-request log is disabled.
  absl::Duration SlowRequestThreshold(const Flags& flags) const;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
