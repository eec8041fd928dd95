// Parses the value with which a backend registers itself. It is either a plain host:port, or a JSON
// object such as {"Addr": "10.0.0.7:50051", "Metadata": {"weight": 2, "zone": "a", "drain": true}}.
//
// Source: etcd-io/etcd, client/v3/naming/endpoints.
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_CONTROL_CORE_REGISTRATION_H_
#define SYNOD_BALANCER_CONTROL_CORE_REGISTRATION_H_

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::balancer {

// What a backend says about itself. The balancer's own settings take precedence.
struct BackendAttributes {
  bool operator==(const BackendAttributes&) const = default;

  std::optional<uint32_t> weight = {};
  std::string zone = {};
  bool is_draining = false;
};

using DiscoveredBackends = std::map<std::string, BackendAttributes>;  // Keyed by host:port.

struct Registration {
  std::string address = {};  // Empty if the value has no valid address.
  BackendAttributes attributes = {};
  absl::Status error = {};  // If it is set, the attributes are the defaults.
};

// Other keys and other kinds of metadata are allowed, because other programs read the value too.
Registration ParseRegistration(absl::string_view value);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_REGISTRATION_H_
