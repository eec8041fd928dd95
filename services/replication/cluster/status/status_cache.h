// Caches the node's status. Several threads each update their own part of the status, and any
// thread can read all of it.
//
// Thread safety: all methods are thread-safe. Publish() and PublishProgress() are called only by
// the thread that runs the Paxos replica (driver.h).
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_STATUS_CACHE_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_STATUS_CACHE_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/hook.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/replica.h"
#include "services/replication/interface/node_status.h"
#include "services/replication/interface/peer_info.h"

namespace synod::cluster {

class StatusCache {
 public:
  // `base_status` holds the fields that never change, such as the cluster ID, member ID and name.
  explicit StatusCache(NodeStatus base_status) : base_status_(std::move(base_status)) {}

  // Sets the members of the latest applied configuration (see MembersOf()) and runs the change
  // callback.
  void SetMembers(uint64_t configuration_version, std::vector<Member> members);

  // Sets the status of the Paxos replica. Runs the change callback if the leader has changed, or if
  // this node has started or stopped serving as the leader. On the leader, `last_contact` is the
  // time of the last contact with a quorum. On a follower, it is the time of the last contact with
  // the leader.
  void Publish(const paxos::ReplicaStatus& status, MonotonicTime last_contact);

  // Sets the replication progress of the other members. `progress` is empty unless this replica is
  // the leader.
  void PublishProgress(std::vector<paxos::MemberProgress> progress);

  // Sets the metadata of `node`, which may be this node. Runs the change callback if it has
  // changed.
  void SetPeerMetadata(NodeId node, PeerMetadata metadata);

  // Records that the connection to `peer` went up or down at time `now`.
  void SetLinkState(NodeId peer, bool up, MonotonicTime now);

  // Sets the peers that are damaged or stalled. They are the last choice for a leader's successor.
  void SetImpairedPeers(std::set<NodeId> peers);
  std::set<NodeId> impaired_peers() const;
  void SetDroppedOutPeers(std::set<NodeId> peers);  // See Member::has_dropped_out.

  // Returns, for each connected peer, the time at which the current connection was established.
  std::map<NodeId, MonotonicTime> link_up_times() const;

  // Returns the value from the last PublishProgress() call.
  std::vector<paxos::MemberProgress> progress() const;

  // Returns the names received through SetPeerMetadata() since startup.
  std::map<NodeId, std::string> names() const;

  // Returns the latest status. The caller must fill in the fields that are not cached: the applied
  // slot, the stall duration, the storage sizes and the load.
  NodeStatus Read(MonotonicTime now) const;

  // Returns true if the cluster no longer needs the configurations before this version.
  bool IsSealed(uint64_t configuration_version) const;

  // The fields of NodeStatus that route a request to the leader. Reading them allocates no memory.
  struct Leadership {
    NodeId self;
    NodeId leader;
    bool is_leader = false;
  };
  Leadership leadership() const;

  bool has_leader() const { return has_leader_.load(std::memory_order_relaxed); }
  uint64_t ballot_round() const { return ballot_round_.load(std::memory_order_relaxed); }

  // Sets the callback that runs whenever the membership, the leader or this node's role may have
  // changed. See Backend::SetStatusChangeCallback().
  void SetChangeCallback(std::function<void()> callback) { change_hook_.Set(std::move(callback)); }
  // Runs that callback for a change that this class does not track.
  void NotifyChange() { change_hook_.Call(); }

 private:
  std::atomic<bool> has_leader_{false};
  std::atomic<uint64_t> ballot_round_{0};  // Round of the promised ballot.

  mutable absl::Mutex mutex_;
  NodeStatus base_status_ ABSL_GUARDED_BY(mutex_);  // Also holds the members.
  std::map<NodeId, PeerMetadata> peer_metadata_ ABSL_GUARDED_BY(mutex_);
  paxos::ReplicaStatus replica_status_ ABSL_GUARDED_BY(mutex_);
  std::vector<paxos::MemberProgress> progress_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, MonotonicTime> link_up_times_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> impaired_peers_ ABSL_GUARDED_BY(mutex_);
  std::set<NodeId> dropped_out_peers_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime last_contact_ ABSL_GUARDED_BY(mutex_);

  Hook change_hook_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_STATUS_STATUS_CACHE_H_
