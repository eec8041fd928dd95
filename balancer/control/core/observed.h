// The observed state of the backends. ClusterMap (cluster_map.h) and BuildView() (view_builder.h)
// take this state as input. Fields mirror those of synod.cluster.v1. Addresses have the form
// host:port.
#ifndef SYNOD_BALANCER_CONTROL_CORE_OBSERVED_H_
#define SYNOD_BALANCER_CONTROL_CORE_OBSERVED_H_

#include <compare>
#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/base/monotonic_time.h"

namespace synod::cluster::v1 {
class View;
}
namespace synod::sharding::v1 {
class Report;
class ShardMap;
}  // namespace synod::sharding::v1

namespace synod::balancer {

struct Member {
  uint64_t id = 0;
  std::string name;
  std::vector<std::string> client_addresses;
  bool non_voting = false;
};

struct LeaderBallot {
  uint64_t round = 0;
  uint64_t node = 0;
  friend auto operator<=>(const LeaderBallot&, const LeaderBallot&) = default;
};

// One node's view of the cluster, as reported on the node's WatchView stream.
struct NodeView {
  uint64_t cluster_id = 0;
  ClusterUuid cluster_uuid = {};  // Nil if the node has not learned it yet.
  uint64_t member_id = 0;
  std::string name;
  std::vector<Member> members;
  uint64_t configuration_version = 0;
  uint64_t leader_id = 0;  // 0 if the node knows no leader.
  LeaderBallot leader_ballot;
  uint64_t applied_slot = 0;
  absl::Duration quorum_contact_age;  // Time since the node was last in contact with a quorum.
  double cpu_utilization = -1;        // Negative if unknown.
  double requests_per_second = 0;
  double errors_per_second = 0;
  std::vector<std::string> alarms;
  std::vector<uint64_t> diverged_members = {};  // Named by a CORRUPT alarm.
  std::string release = {};  // The node's build. Empty if the node does not report it.
  std::string commit = {};

  // `restriction` is set instead of `members` if the node withholds the member list from the
  // balancer.
  struct Restriction {
    bool non_voting = false;
    size_t member_count = 0;
    bool starting = false;
  };
  std::optional<Restriction> restriction = {};

  std::optional<uint64_t> settings_version = {};
  bool auth_enabled = false;
  std::string shard_name = {};  // Empty unless the cluster is sharded.
  std::shared_ptr<const sharding::v1::Report> shard_report = {};
};

enum class Health : uint8_t { kUnknown, kServing, kNotServing, kServiceUnknown };

// The latest known state of one address.
struct ObservedBackend {
  // Returns true if a connection has failed. A backend that is merely silent may only be paused.
  bool is_gone() const { return !connected && unreachable && !timed_out; }

  bool connected = false;
  std::string error;       // Reason why the backend is not connected.
  bool timed_out = false;  // True if the error was a timeout rather than a connection failure.
  // True if the backend cannot be reached or was silent for the idle timeout. False if the backend
  // closed the connection normally. Ignored while `connected` is true.
  bool unreachable = false;
  Health health = Health::kUnknown;
  bool has_cluster_service = true;  // False if WatchView returned UNIMPLEMENTED.
  std::optional<NodeView> view;     // Latest view. Kept after the connection is lost.
  MonotonicTime view_receive_time;  // Time at which `view` arrived.
  // The message that `view` was read from. Only the diagnosis uses it.
  std::shared_ptr<const cluster::v1::View> view_message = {};
  std::string voucher = {};  // From the latest login. Kept after the connection is lost.
  MonotonicTime voucher_receive_time = {};
  std::shared_ptr<const sharding::v1::ShardMap> shard_map = {};  // The latest map received.
};

using ObservedBackends = std::map<std::string, ObservedBackend>;

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_OBSERVED_H_
