// The logging flags of a node. They accept etcd's values in addition to Synod's.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
#define SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_

#include <string>

#include "common/config/flags.h"
#include "common/log/logger.h"

namespace synod::node {

struct LogFlags {
  std::string level = "info";
  std::string format = "text";

  void AddTo(Flags& flags);
  LogOptions ToOptions() const;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_LOGGING_H_
