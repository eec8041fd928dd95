// The balancer's view of one pool of backends. The control plane builds a View and publishes it to
// the workers, which read it without locks.
//
// Thread safety: immutable after publication.
#ifndef SYNOD_BALANCER_VIEW_VIEW_H_
#define SYNOD_BALANCER_VIEW_VIEW_H_

#include <bitset>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/view/backend_stats.h"
#include "common/base/monotonic_time.h"

namespace synod::sharding::v1 {
class Report;
class ShardMap;
}  // namespace synod::sharding::v1

namespace synod::balancer {

enum class BackendState : uint8_t { kReady, kConnecting, kUnhealthy, kDraining, kEjected };

// Only voters count toward quorums and receive writes.
enum class BackendRole : uint8_t {
  kVoter,
  kNonVoting,  // A read replica. It is ready only if it has caught up with the voters.
  kNonMember,  // A configured address that is not known to be a member of this cluster.
};

// How a backend compares with its pool. Differences within the noise are reported as none.
struct Score {
  double relative_latency = 1;   // The read latency divided by that of the pool.
  double excess_error_rate = 0;  // The rate of server errors minus that of the other backends.
  // The excess error rate of the most recent calls. It is nonzero only shortly after a new error.
  double current_excess_error_rate = 0;
};

struct Backend {
  std::string name;     // Node name if known, otherwise the address.
  std::string address;  // host:port. Used as the key for stats and connections.
  BackendState state = BackendState::kConnecting;
  std::string reason;             // Why the backend is not ready.
  std::string cluster_uuid = {};  // UUID reported by the backend, or empty.
  std::string release = {};       // Build reported by the backend, or empty.
  std::string commit = {};
  BackendRole role = BackendRole::kVoter;
  // True if the backend is not ready but is worth trying when no other backend is. This flag is set
  // for a reachable node that is unhealthy, for example because it has lost contact with a quorum.
  // Such a node can still serve serializable reads. The balancer cannot tell whether a read is
  // serializable, so it tries the node anyway. In generic mode (see View::generic), the flag is set
  // for a backend whose health checks time out or have only just begun, because calls may still
  // succeed.
  bool is_last_resort = false;
  // True if the backend cannot be reached. The state is then kConnecting or kDraining. Not used for
  // routing.
  bool is_unreachable = false;
  bool is_drained = false;  // By an operator, or by its registration.
  // Set for a generic backend from a registry or from DNS, to the create revision of its key or 0.
  std::optional<int64_t> discovery_revision = {};
  std::optional<uint32_t> weight;  // Static or load-based weight, or nullopt if unknown.
  std::string zone = {};           // From --backend-zones. Empty if unknown.
  // Time at which the backend became ready, if it is in slow start. See View::slow_start.
  std::optional<MonotonicTime> slow_start_time = {};
  Score score = {};  // Not used for routing. See MethodClassStats::cost.
  // The methods that keep failing on this backend but not on the others. Indexed by MethodId.
  std::bitset<kMethodIdCount> avoided_methods = {};
  uint64_t applied_slot = 0;
  // Slots that another member had already applied when this backend last reported. Keeps growing
  // while the backend does not report.
  uint64_t lag_slots = 0;
  absl::Duration quorum_contact_age;    // Time since the node was last in contact with a quorum.
  std::shared_ptr<BackendStats> stats;  // Never null.

  std::string NameAndAddress() const;  // Returns "n1 (host:port)", for use in messages.
  // Returns the state as shown to people: "down" if the backend is unreachable, and otherwise
  // BackendStateName().
  absl::string_view StateName() const;
};

enum class WriteRouting : uint8_t { kLeader, kPolicy };

// The name of the pool that --backends defines.
inline constexpr char kDefaultPool[] = "default";

// In an exclusive or elected pool, each call has one owner, and no other backend may serve it. The
// owner depends only on what the store says, so all balancers agree.
struct Ownership {
  bool operator==(const Ownership&) const = default;

  // If true, the only owner is the winner of an election. Otherwise, ring_hash selects the owner.
  bool is_elected = false;
  std::vector<std::string> owners = {};  // Sorted addresses. Empty after `expiry`.
  // The winner's key, and the revision that has created it.
  std::string election_key = {};
  int64_t election_revision = 0;
  // After this time, the owners may have lost their leases without the balancer's knowledge.
  MonotonicTime expiry = MonotonicTime::InfinitePast();
};

class PoolActivity;

struct View {
  std::string pool = kDefaultPool;
  uint64_t version = 0;
  std::vector<Backend> backends;  // Sorted by address. Empty only before any address is known.
  // Backends that have left the pool, but may still have open calls. Not used for routing.
  std::vector<Backend> departed_backends = {};
  std::shared_ptr<PoolActivity> activity = {};       // May be null.
  std::vector<std::string> members_without_address;  // Member names.
  // The leader's index in `backends`. This is the leader with the highest ballot seen so far.
  std::optional<size_t> leader_index;
  // True if this leader is currently confirmed by a node that is in contact with a quorum. If
  // false, `leader_index` is only the last known leader. That backend is still the best target for
  // writes, but the balancer does not report it as the leader.
  bool leader_confirmed = false;
  uint64_t leader_ballot_round = 0;
  uint64_t cluster_id = 0;  // 0 in generic mode.
  // UUID of the cluster that the balancer serves. Empty in generic mode and while no cluster is
  // selected.
  std::string cluster_uuid = {};
  // The secret with which the balancer vouches for calls (common/etcd/continuation.h), or empty.
  std::string voucher = {};
  // Active alarms, such as "NOSPACE", as reported by the most up-to-date node.
  std::vector<std::string> alarms;
  std::string policy;  // One of PolicyNames().
  // The weights that an operator has set. Routing uses Backend::weight instead.
  std::map<std::string, uint32_t> static_weights = {};
  // The request metadata whose value is passed as Attempt::hash_key. Empty unless the policy uses a
  // key.
  std::string hash_metadata_key = {};
  WriteRouting write_routing = WriteRouting::kLeader;
  std::string zone = {};  // The balancer's own zone. Empty if no zone is preferred.
  // A backend's share of the calls grows linearly for this long after it has become ready.
  absl::Duration slow_start = absl::ZeroDuration();
  bool generic = false;  // Generic mode: the backends are arbitrary gRPC servers with no leader.
  // In generic mode, the methods whose calls are balanced as streams. Indexed by MethodId.
  std::bitset<kMethodIdCount> long_lived_methods = {};
  // The nodes withhold the shard map from this balancer, or would do so if there were one.
  bool lacks_credentials = false;
  std::optional<Ownership> ownership = {};
  std::set<std::string> closed_backends = {};  // The names of those whose open calls must end.
  // These two are the last that the nodes have said, and are not used for routing. See the fields
  // of the same names in synod.cluster.v1.View.
  std::optional<uint64_t> settings_version = {};
  bool auth_enabled = false;

  // The remaining fields are empty unless the cluster is sharded.
  std::string shard = {};    // The name of the shard. Empty for the root.
  bool is_starting = false;  // The balancer has only just begun to connect to this shard.
  // For the root, the newest map that any shard has reported. Otherwise, the shard's own map.
  std::shared_ptr<const sharding::v1::ShardMap> shard_map = {};
  // These fields are set only for the root.
  std::vector<std::shared_ptr<const View>> shards = {};  // The other shards in `shard_map`.
  std::shared_ptr<const sharding::v1::Report> shard_report = {};  // Not used for routing.
  std::string shard_map_error = {};  // Why the balancer cannot read the map, and how to fix that.

  // Returns the leader, or null if no node confirms it.
  const Backend* ConfirmedLeader() const {
    return leader_index && leader_confirmed ? &backends[*leader_index] : nullptr;
  }

  const Backend* Find(absl::string_view address) const;  // Returns null if there is none.
  size_t ReadyVoterCount() const;
  // Returns whether the shard has stopped serving keys. Its members still respond to operators.
  bool HasStopped() const;
};

// Returns "ready", "connecting", "unhealthy", "draining" or "ejected".
absl::string_view BackendStateName(BackendState state);

// Returns "voter", "non-voting" or "non-member".
absl::string_view BackendRoleName(BackendRole role);

// Returns the number of backends that must stay in rotation even if they are failing. This is a
// quorum of the voters, or half of the backends in generic mode.
size_t MinActiveBackends(const View& view);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_VIEW_VIEW_H_
