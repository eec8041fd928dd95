// What operators have changed in a pool at run time. The shared overrides take precedence over the
// configuration. A local change lasts until the configuration or an override sets the same thing.
#ifndef SYNOD_BALANCER_CONTROL_CORE_OVERRIDES_H_
#define SYNOD_BALANCER_CONTROL_CORE_OVERRIDES_H_

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "balancer/control/core/settings.h"

namespace synod::balancer {

// A command that repeats the current value still gets a new version, and so ends a local change.
template <class T>
struct Versioned {
  bool operator==(const Versioned&) const = default;

  T value = {};
  uint64_t version = 0;  // The version of the settings that set the value, or 0.
};

struct Drain {
  bool operator==(const Drain&) const = default;

  uint64_t version = 0;  // As in Versioned.
  // If not 0, the drain applies only while the backend's registration has this create revision.
  int64_t registration_revision = 0;
  bool ends_calls = false;
};
using Drains = std::map<std::string, Drain>;  // Keyed by the backend's name or address.

struct Overrides {
  bool operator==(const Overrides&) const = default;

  std::optional<Versioned<std::string>> policy = {};
  std::optional<Versioned<WeightMap>> weights = {};
  Drains drains = {};
  Versioned<std::string> undrain = {};  // The backend that was undrained last.
};

// Keyed by shard. The empty name stands for the pool itself, whose policy its shards inherit. The
// entry of the root has only a policy.
using OverridesByShard = std::map<std::string, Overrides>;

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_OVERRIDES_H_
