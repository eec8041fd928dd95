// Parses the value with which a backend registers itself. It is a plain host:port, or a JSON object
// in one of these formats:
//
//   etcd      {"Addr": "H:P", "Metadata": {"weight": 2, "zone": "a", "drain": true}}
//   Kratos    {"endpoints": ["http://H:P", "grpc://H:P"], "metadata": {"weight": "2"}}
//   go-micro  {"nodes": [{"address": "H:P", "metadata": {"protocol": "grpc"}}], "metadata": {}}
//   Kitex     {"address": "H:P", "weight": 10, "tags": {"zone": "a"}}
//
// Sources: etcd-io/etcd, client/v3/naming/endpoints; go-kratos/kratos, registry/registry.go and
// internal/endpoint; micro/go-micro, registry/etcd; kitex-contrib/registry-etcd.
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
  // Takes the place of a missing weight if another backend has registered one. Each framework has
  // its own scale.
  uint32_t default_weight = 1;
  bool has_expired = false;     // See registry_state.h.
  int64_t create_revision = 0;  // The key's revision. Set by RegistryState.
};

using DiscoveredBackends = std::map<std::string, BackendAttributes>;  // Keyed by host:port.

struct Registration {
  DiscoveredBackends backends = {};
  absl::Status error = {};  // The first problem, if any.
};

// `previous` is the result for the key's previous value. If the new value has an error, each of its
// valid fields applies, and all else stays as it was. If a value has gRPC endpoints with and
// without TLS, `uses_tls` selects one.
//
// Other keys and other kinds of metadata are allowed, because other programs read the value too.
Registration ParseRegistration(absl::string_view value, const DiscoveredBackends& previous = {},
                               bool uses_tls = false);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_REGISTRATION_H_
