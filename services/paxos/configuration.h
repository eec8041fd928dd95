// Cluster membership and reconfiguration. A configuration takes effect α slots after the slot in
// which it is chosen, where α is ReplicaOptions::window (Paxos Made Simple, section 3; Lampson
// 1996, section 5). A configuration "governs" a slot if its voters decide the value of that slot.
#ifndef SYNOD_SERVICES_PAXOS_CONFIGURATION_H_
#define SYNOD_SERVICES_PAXOS_CONFIGURATION_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/paxos/value.h"

namespace synod::paxos {

struct ConfigMember {
  NodeId id;
  bool voter = true;         // Non-voting members receive all values but do not vote.
  uint64_t incarnation = 0;  // ID of the member's log (see incarnations.h), or 0 if unknown.
  std::string attributes;    // Names and addresses. Opaque to Paxos.

  friend bool operator==(const ConfigMember&, const ConfigMember&) = default;
};

// Immutable after construction.
class Configuration {
 public:
  // Preconditions: the member IDs are distinct and nonzero, there are between 1 and kMaxVoters
  // voters, and there are at most kMaxMembers members.
  explicit Configuration(std::vector<ConfigMember> members, ClusterUuid cluster_uuid = {});

  static constexpr size_t kMaxVoters = 63;
  static constexpr size_t kMaxMembers = 128;

  const std::vector<ConfigMember>& members() const { return members_; }  // Sorted by ID.
  const std::vector<NodeId>& voters() const { return voters_; }          // Sorted.
  const ConfigMember* Find(NodeId node) const;                           // Null if absent.
  bool Contains(NodeId node) const { return Find(node) != nullptr; }
  bool IsVoter(NodeId node) const;

  // Returns the cluster UUID, which is nil in a cluster's first configuration. The first leader
  // proposes a UUID, and ConfigurationHistory::Choose copies it into every later configuration.
  ClusterUuid cluster_uuid() const { return cluster_uuid_; }

  // Returns the number of voters that form a majority.
  size_t quorum_size() const { return voters_.size() / 2 + 1; }

  std::string Encode() const;
  // Returns InvalidArgument unless `bytes` encodes exactly one configuration that satisfies the
  // constructor's preconditions.
  static absl::StatusOr<Configuration> Parse(absl::string_view bytes);

  friend bool operator==(const Configuration& a, const Configuration& b) {
    return a.members_ == b.members_ && a.cluster_uuid_ == b.cluster_uuid_;
  }

 private:
  std::vector<ConfigMember> members_;
  std::vector<NodeId> voters_;
  ClusterUuid cluster_uuid_;
};

// The payload of a kConfiguration command. `next` was derived from the configuration that was
// chosen in `base_slot`. The change is ignored unless that configuration is still the latest when
// the change is chosen.
struct ConfigurationChange {
  Slot base_slot;
  Configuration next;

  std::string Encode() const;
  static absl::StatusOr<ConfigurationChange> Parse(absl::string_view bytes);
};

// The set of nodes that have acknowledged a request. Each node is counted once.
class Tally {
 public:
  void Add(NodeId node);
  bool Has(NodeId node) const;
  // Returns true if the set includes a quorum of `configuration`. Non-voters are not counted.
  bool IsQuorum(const Configuration& configuration) const;

 private:
  std::vector<NodeId> nodes_;  // Sorted. Expected to be small.
};

// The recent configurations, oldest first. The history holds every configuration that can still
// govern an unchosen slot, plus one older configuration. It is part of the replicated state, so all
// replicas that have processed the same slots have the same history.
//
// Not thread-safe. Copies are independent.
class ConfigurationHistory {
 public:
  struct Epoch {     // A configuration and the slots in which it was chosen and takes effect.
    Slot chosen_at;  // Slot() for the cluster's initial configuration.
    Slot effective_from;
    std::shared_ptr<const Configuration> configuration;
  };

  // Creates an empty history, for a joining node that has no state yet.
  ConfigurationHistory() = default;
  // Creates the history of a new cluster.
  explicit ConfigurationHistory(Configuration initial);

  bool empty() const { return epochs_.empty(); }
  size_t size() const { return epochs_.size(); }

  // This method and the lookups below require !empty().
  const Epoch& latest() const { return epochs_.back(); }

  // Returns the configuration that governs `slot`. Precondition: Choose() has been called for every
  // slot up to `slot - α`, but not yet for `slot` itself.
  const Configuration& At(Slot slot) const;

  // Returns true if `tally` includes a quorum of every configuration that may govern a slot above
  // `chosen_through`.
  bool IsQuorumInAllConfigurations(const Tally& tally, Slot chosen_through) const;
  bool IsVoterAfterSlot(NodeId node, Slot chosen_through) const;  // Votes in any later slot.
  // Returns the members of all configurations that may govern a slot above `chosen_through`. The
  // result is sorted and includes non-voting members.
  std::vector<NodeId> MembersAfterSlot(Slot chosen_through) const;
  // Returns the sorted members of all configurations in the history. Unlike MembersAfterSlot(),
  // this includes recently removed members, which must still be told that they can shut down.
  std::vector<NodeId> Members() const;

  // Returns the first epoch that may govern a slot above `chosen_through`.
  std::vector<Epoch>::const_iterator EpochOfNextSlot(Slot chosen_through) const;
  std::vector<Epoch>::const_iterator begin() const { return epochs_.begin(); }
  std::vector<Epoch>::const_iterator end() const { return epochs_.end(); }

  // Records that `value` was chosen in `slot`. Must be called in slot order. Returns true if the
  // value is a valid configuration change, which then takes effect at slot + window. Only one
  // change may be pending, so a change is ignored if the previous one is not yet in effect.
  bool Choose(Slot slot, const Value& value, uint64_t window);

  std::string Encode() const;
  static absl::StatusOr<ConfigurationHistory> Parse(absl::string_view bytes);

 private:
  static std::vector<NodeId> MembersOf(std::vector<Epoch>::const_iterator begin,
                                       std::vector<Epoch>::const_iterator end);

  std::vector<Epoch> epochs_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_CONFIGURATION_H_
