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
#include "absl/time/time.h"
#include "balancer/view/view.h"
#include "common/net/url.h"

namespace synod::balancer {

// Weights keyed by node name or address. A backend with weight 0 receives no calls as long as
// another backend has a nonzero weight.
using WeightMap = std::map<std::string, uint32_t>;

using ZoneMap = std::map<std::string, std::string>;  // Zones keyed by node name or address.

// Settings that determine the routing. The admin API and SIGHUP can change some of them at run
// time.
struct Settings {
  std::string policy = "performance";
  WriteRouting write_routing = WriteRouting::kLeader;
  WeightMap weights;      // If empty, the weighted policy uses each node's reported load.
  std::string zone = {};  // The balancer's own zone. Empty if no zone is preferred.
  ZoneMap backend_zones = {};
  std::string hash_metadata_key = "x-hash-key";   // Lowercase. Used by the ring_hash policy.
  absl::Duration slow_start = absl::Seconds(10);  // See View::slow_start.
  int max_calls_per_backend = 0;  // If 0, the limit is automatic. See overload/backend_gate.h.
  // What the other shards inherit instead of `policy`, after that was changed for the root alone.
  std::optional<std::string> shard_policy = {};
};

// The keys under which backends register. See control/registry_watcher.h.
struct RegistryTarget {
  std::string pool;          // The pool that stores the keys. Empty for the only Synod cluster.
  std::string prefix;        // Ends with a slash.
  bool is_election = false;  // The keys are the candidates of an election.
};

// How the registrations of a pool become its backends. See core/registry_state.h.
enum class RegistryMode : uint8_t { kPool, kExclusive, kElection };

// Starting points for discovery: fixed addresses, a periodically resolved DNS name, or a registry.
struct Seeds {
  // Returns the DNS name or the registry as a URL, or an empty string for fixed addresses.
  std::string Source() const;

  std::vector<std::string> addresses;  // Sorted host:port addresses.
  std::optional<HostPort> dns_target;
  std::optional<RegistryTarget> registry;
};

// Parses "host:port,host:port", "dns:///name:port", "etcd://[POOL]/PREFIX" or
// "etcd-election://[POOL]/NAME".
absl::StatusOr<Seeds> ParseSeeds(absl::string_view text);

// The inverse of ParseWeights() in common/base/parse.h.
std::string FormatWeights(const WeightMap& weights);

// Parses "n1=a,n2=b". An empty string yields no zones.
absl::StatusOr<ZoneMap> ParseZones(absl::string_view text);

// Parses "leader" (prefer the leader for writes) or "policy" (let the balancing policy choose).
absl::StatusOr<WriteRouting> ParseWriteRouting(absl::string_view text);
absl::string_view WriteRoutingName(WriteRouting routing);

// Joins `names` for an error message. Of a long list, only the beginning is included.
std::string ListNames(const std::vector<std::string>& names);

// Returns InvalidArgument if a key of `weights` is not in `valid_names`. The error contains the
// first unknown name and the valid names.
absl::Status CheckWeightNames(const WeightMap& weights,
                              const std::vector<std::string>& valid_names);

// Returns InvalidArgument if the policy is unknown or a weight is out of range.
absl::Status CheckSettings(const Settings& settings);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SETTINGS_H_
