// The balancer's view of its backends. The control plane builds a View and publishes it to the
// workers, which read it without locks.
//
// Thread safety: immutable after publication.
#ifndef SYNOD_BALANCER_VIEW_VIEW_H_
#define SYNOD_BALANCER_VIEW_VIEW_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/view/backend_stats.h"

namespace synod::balancer {

enum class BackendState : uint8_t { kReady, kConnecting, kUnhealthy, kDraining, kEjected };

// Only voters receive calls and count toward quorums.
enum class BackendRole : uint8_t {
  kVoter,
  kNonVoting,  // A member that is catching up and cannot vote yet.
  kNonMember,  // A seed that belongs to another cluster or is not known as a member yet.
};

struct Backend {
  std::string name;     // Node name if known, otherwise the address.
  std::string address;  // host:port. Used as the key for stats and connections.
  BackendState state = BackendState::kConnecting;
  std::string reason;             // Reason why the backend is not ready.
  std::string cluster_uuid = {};  // UUID reported by the backend, or empty.
  BackendRole role = BackendRole::kVoter;
  // True if the backend is reachable but has no quorum contact or is not serving. It may still
  // serve serializable reads, which only the node can distinguish from linearizable reads. In
  // generic mode, true if health checks time out, because other calls may still succeed.
  bool is_last_resort = false;
  // True if the state is kConnecting because the backend cannot be reached. Not used for routing.
  bool is_unreachable = false;
  std::optional<uint32_t> weight;  // Static or load-based weight, or nullopt if unknown.
  uint64_t applied_slot = 0;
  absl::Duration quorum_contact_age;
  std::shared_ptr<BackendStats> stats;  // Never null.

  std::string NameAndAddress() const;  // Returns "n1 (host:port)", for use in messages.
};

enum class WriteRouting : uint8_t { kLeader, kPolicy };

struct View {
  uint64_t version = 0;
  std::vector<Backend> backends;  // Sorted by address. Never empty once the seeds are known.
  std::vector<std::string>
      members_without_address;  // Names of the members whose address is unknown.
  // Index into `backends` of the leader with the highest ballot seen.
  std::optional<size_t> leader_index;
  // True if a node with quorum contact currently reports this leader. Otherwise `leader_index` is
  // the last known leader, which is still the best target for writes but is not reported as the
  // leader.
  bool leader_confirmed = false;
  uint64_t leader_ballot_round = 0;
  uint64_t cluster_id = 0;  // 0 in generic mode.
  // UUID of the served cluster. Empty in generic mode and while no cluster is selected.
  std::string cluster_uuid = {};
  // Active alarms, such as "NOSPACE", from the node with the highest applied slot.
  std::vector<std::string> alarms;
  std::string policy;  // One of PolicyNames().
  WriteRouting write_routing = WriteRouting::kLeader;
  bool generic = false;  // Balances any gRPC service, without method classes or a leader.

  // Returns the leader, or null if no node confirms it.
  const Backend* ConfirmedLeader() const {
    return leader_index && leader_confirmed ? &backends[*leader_index] : nullptr;
  }

  size_t ReadyVoterCount() const;
};

// Returns "ready", "connecting", "unhealthy", "draining" or "ejected".
absl::string_view BackendStateName(BackendState state);

// Returns "voter", "non-voting" or "non-member".
absl::string_view BackendRoleName(BackendRole role);

// Returns the number of backends that must remain in use regardless of failures. This is a quorum
// of the voters, or half of the backends in generic mode.
size_t MinActiveBackends(const View& view);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_VIEW_H_
