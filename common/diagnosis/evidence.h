// The input of Diagnose() (diagnose.h). An observer, which is a balancer or synodctl, collects it.
//
// Thread safety: these are plain value types.
#ifndef SYNOD_COMMON_DIAGNOSIS_EVIDENCE_H_
#define SYNOD_COMMON_DIAGNOSIS_EVIDENCE_H_

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::diagnosis {

// What the observer knows about one address.
struct Observation {
  enum class State : uint8_t {
    kReachable,
    kUnreachable,
    kAvoided,  // Reachable, but the balancer has taken the backend out of rotation.
    kDrained,  // Reachable, but an operator has taken the backend out of rotation.
  };

  // Returns null unless the address is reachable and has sent a view.
  const cluster::v1::View* current_view() const {
    return state == State::kUnreachable ? nullptr : view.get();
  }

  std::string address;  // host:port, with or without a scheme.
  State state = State::kReachable;
  std::string reason = {};                      // Why the state is not kReachable.
  std::optional<absl::Duration> duration = {};  // Time in this state, if known.
  // The last view from this address, or null. If the address is unreachable, the view is outdated
  // and only identifies the node.
  std::shared_ptr<const cluster::v1::View> view = {};
  // True if the state is kUnreachable only because the first connection is not established yet.
  bool is_connecting = false;
  bool is_silent = false;  // Set by synodctl if it could not even establish a connection.
};

struct RouteFailure {
  std::string description;  // A status code and a path.
  absl::StatusCode code;
};

struct Evidence {
  // Several addresses may lead to the same node. The last of their views is used.
  std::vector<Observation> observations;
  // True if the addresses belong to arbitrary gRPC servers, which send no views.
  bool generic = false;
  // Why a balancer cannot read the DNS name or the registry that lists the addresses, or empty.
  std::string discovery_error = {};
  // The conditions of programs that are not members, such as a balancer, keyed by display name.
  std::map<std::string, std::vector<cluster::v1::Condition>> other_conditions = {};
  // The last error of each route whose recent calls have all failed, keyed by the route. The empty
  // key stands for the calls that match no route.
  std::map<std::string, RouteFailure> failing_routes = {};
  // The routes to the pool on which the balancer has just rejected calls, with the number of calls
  // that it has rejected for that reason so far.
  std::map<std::string, uint64_t> overloaded_routes = {};
  std::map<std::string, uint64_t> rate_limited_routes = {};
  std::string registry_prefix = {};  // The keys that list the addresses, if any.
  // The backends that are still in use although their keys have expired after an outage.
  size_t expired_registration_count = 0;
  size_t invalid_registration_count = 0;
  std::string invalid_registration = {};  // The key and the error of one of them.
  // Why a balancer has rejected the latest version of its configuration file, or empty.
  std::string reload_error = {};
  // True if every route to this pool of generic backends has another pool that can serve it.
  bool is_spare_pool = false;
  // True if the verdict vouches for all members, as that of synodctl does. A balancer can serve its
  // clients although it cannot list the members.
  bool must_cover_all_members = false;
};

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_EVIDENCE_H_
