// The logging flags of a node. They accept etcd's values in addition to Synod's.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
#define SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_

#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/config/flags.h"
#include "common/log/logger.h"

namespace synod::node {

struct LogFlags {
  std::string level = "info";
  std::string format = "text";

  void AddTo(Flags& flags);
  LogOptions ToOptions() const;
};

// Returns a sink that writes every line to each output in `outputs`, the value of --log-outputs. An
// output is stdout, stderr, or a file, which is created if necessary and appended to. "default",
// "systemd/journal" and an empty list mean stderr. Returns FailedPrecondition if a file cannot be
// opened.
absl::StatusOr<Logger::Sink> OpenLogOutputs(absl::string_view outputs);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
