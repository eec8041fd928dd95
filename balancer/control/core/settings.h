// Parses and validates the balancer's run-time settings and seed addresses.
//
// All functions are pure. Invalid input results in an InvalidArgument error that quotes the input
// and describes the valid values.
#ifndef SYNOD_BALANCER_CONTROL_CORE_SETTINGS_H_
#define SYNOD_BALANCER_CONTROL_CORE_SETTINGS_H_

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "balancer/view/view.h"
#include "common/net/url.h"

namespace synod::balancer {

// Weights keyed by node name or address. A backend with weight 0 receives no calls as long as
// another backend has a nonzero weight.
using WeightMap = std::map<std::string, uint32_t>;

// Settings that can be changed at run time through the admin API or SIGHUP.
struct Settings {
  std::string policy = "round_robin";
  WriteRouting write_routing = WriteRouting::kLeader;
  WeightMap weights;  // If empty, the weighted policy uses each node's reported load.
};

// Starting points for discovery: either fixed addresses or a periodically resolved DNS name.
struct Seeds {
  std::vector<std::string> addresses;  // Sorted host:port addresses.
  std::optional<HostPort> dns_target;
};

// Parses "host:port,host:port" or "dns:///name:port".
absl::StatusOr<Seeds> ParseSeeds(absl::string_view text);

// Parses "n1=5,n2=3". An empty string yields no weights. Weights are limited to 1000 to keep the
// round-robin cycle short.
absl::StatusOr<WeightMap> ParseWeights(absl::string_view text);

// Parses "leader" (prefer the leader for writes) or "policy" (let the balancing policy choose).
absl::StatusOr<WriteRouting> ParseWriteRouting(absl::string_view text);
absl::string_view WriteRoutingName(WriteRouting routing);

// Returns InvalidArgument if a key of `weights` is not in `valid_names`. The error contains the
// first unknown name and the valid names.
absl::Status CheckWeightNames(const WeightMap& weights,
                              const std::vector<std::string>& valid_names);

// Returns InvalidArgument if the policy is unknown or a weight is out of range.
absl::Status CheckSettings(const Settings& settings);

// Applies the configuration file's `values` to a copy of `current`. Only "policy", "weights" and
// "write-routing" are used. Other keys are ignored, because changing them requires a restart.
absl::StatusOr<Settings> WithFileValues(Settings current,
                                        const std::map<std::string, std::string>& values);

// Compares two versions of the configuration file. Returns the changed keys that take effect only
// after a restart, in sorted order.
std::vector<std::string> KeysRequiringRestart(const std::map<std::string, std::string>& before,
                                              const std::map<std::string, std::string>& after);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SETTINGS_H_
