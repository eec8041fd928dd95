// Computes the View that the proxy's worker threads use for routing. These functions have no side
// effects. All I/O (streams, health checks, DNS resolution and publishing) is in control.cc.
#ifndef SYNOD_BALANCER_CONTROL_CORE_VIEW_BUILDER_H_
#define SYNOD_BALANCER_CONTROL_CORE_VIEW_BUILDER_H_

#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "balancer/control/core/cluster_map.h"
#include "balancer/control/core/observed.h"
#include "balancer/control/core/overrides.h"
#include "balancer/control/core/registration.h"
#include "balancer/control/core/settings.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

// If a node has had no contact with a quorum for this long, the balancer assumes that the node
// cannot serve linearizable calls. The value spans several election timeouts, so that an election
// alone does not mark all nodes unhealthy.
inline constexpr absl::Duration kQuorumContactTimeout = absl::Seconds(3);

// Inputs provided by the operator and the DNS resolver.
struct DesiredState {
  std::string pool = kDefaultPool;
  Settings settings;
  std::vector<std::string> seeds;  // Sorted host:port addresses from --backends.
  Drains drained;
  DiscoveredBackends registrations = {};  // The seeds, if they have been discovered.
  // The view's ownership, except that BuildView() lists the owners of an exclusive pool.
  std::optional<Ownership> ownership = {};
  bool has_expired = false;    // The ownership has expired.
  bool awaits_drains = false;  // The shared drains, on which the owners depend, are not known yet.
};

// Returns the drain that applies to the backend, or null if there is none.
const Drain* FindDrain(const Drains& drains, const Backend& backend);

struct ViewInputs {
  bool generic = false;  // True if the backends are arbitrary gRPC servers, not Synod nodes.
  DesiredState desired;
  ObservedBackends observed;
  ClusterMap cluster;
  std::map<std::string, uint32_t> load_weights;                // Keyed by address.
  std::set<std::string> ejected;                               // Addresses.
  std::set<std::string> silent = {};                           // Addresses. See silence_detector.h.
  std::map<std::string, std::shared_ptr<BackendStats>> stats;  // Keyed by address.
  MonotonicTime now;
};

// Determines the backends and their states:
// - In generic mode, every seed is a backend. It is ready if it responds and does not report
//   NOT_SERVING.
// - Until the members are known, every seed is a backend. It is ready once it has sent its status.
// - Otherwise there is one backend per member. Seeds that are not members are listed but never
//   receive calls. Whether a non-voting member has caught up is decided later, by ReplicaTracker.
//
// A drained backend is always reported as draining, unless its cluster UUID is missing or does not
// match. A backend is reported as ejected (temporarily out of rotation, see ejection.h) only if it
// would otherwise be ready. View::version is left at zero. Backends that are missing from
// `inputs.stats` get new, empty statistics.
View BuildView(const ViewInputs& inputs);

// Returns true if `a` and `b` differ only in fields that do not affect routing, such as
// Backend::applied_slot and Backend::quorum_contact_age.
bool HasSameRouting(const View& a, const View& b);

// Returns all backend names and addresses that a drain request may use, sorted and deduplicated.
std::vector<std::string> BackendNames(const View& view);

// Returns the names that may be given a weight. These are BackendNames() plus the names of the
// members whose address is unknown. A member's address is unknown if that member has been down ever
// since the other members started.
std::vector<std::string> ValidWeightNames(const View& view);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_VIEW_BUILDER_H_
