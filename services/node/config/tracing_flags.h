// The node's flags for tracing, which include etcd's.
#ifndef SYNOD_SERVICES_NODE_CONFIG_TRACING_FLAGS_H_
#define SYNOD_SERVICES_NODE_CONFIG_TRACING_FLAGS_H_

#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/config/flags.h"
#include "common/tracing/tracing_options.h"

namespace synod::node {

struct NodeTracingFlags {
  void AddTo(Flags& flags);
  // See TracingFlags::Parse(). Synod's own flags take precedence over etcd's.
  absl::StatusOr<std::optional<tracing::TracingOptions>> Parse(
      const Flags::Values& environment, const std::string& member_name,
      std::vector<std::string>& warnings) const;

  tracing::TracingFlags own;
  // These fields have etcd's defaults.
  bool is_enabled = false;
  std::string address = "localhost:4317";
  std::string service_name = "etcd";
  std::string instance_id;
  int samples_per_million = 0;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_TRACING_FLAGS_H_
