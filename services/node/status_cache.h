// What the node tells others about itself: written by the threads that know, read by all.
//
// Thread-safety: all methods from any thread; Publish and PublishProgress are the driver's.
#ifndef SYNOD_SERVICES_NODE_STATUS_CACHE_H_
#define SYNOD_SERVICES_NODE_STATUS_CACHE_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/hook.h"
#include "services/api/backend.h"
#include "services/paxos/replica.h"
#include "services/peers/peer_transport.h"

namespace synod::node {

class StatusCache {
 public:
  // `fixed`: cluster, self and name.
  explicit StatusCache(api::NodeStatus fixed) : fixed_(std::move(fixed)) {}

  // The members of the newest configuration applied, as MembersOf gives them; tells of the change.
  void SetMembers(uint64_t configuration_version, std::vector<group::Member> members);

  // The replica's state after some inputs; tells of the change when leader or role changed.
  // `contact` is when a quorum (leader) or the leader (follower) was last heard, monotonic.
  void Publish(const paxos::ReplicaStatus& status, absl::Duration last_contact);

  // What the replica knows of the others; nothing when it does not lead.
  void PublishProgress(std::vector<paxos::MemberProgress> progress);

  // What a node, this one too, says of itself; tells of the change when that is news of a member.
  void SetIntroduction(NodeId node, peers::PeerIntroduction introduction);

  // Whether this node has a connection to the peer, from now on.
  void SetLink(NodeId peer, bool up, absl::Duration now);

  // Since when there has been a connection to each peer without a break; nobody else.
  std::map<NodeId, absl::Duration> links() const;

  // Of the last PublishProgress.
  std::vector<paxos::MemberProgress> progress() const;

  // The names of those who have introduced themselves since the start.
  std::map<NodeId, std::string> names() const;

  // The fixed part with what was last published; applied slot, stall, sizes and load are the
  // caller's.
  api::NodeStatus Read(absl::Duration now) const;

  uint64_t ballot_round() const { return ballot_round_.load(std::memory_order_relaxed); }

  // See api::Backend.
  void OnChange(std::function<void()> changed) { changed_.Set(std::move(changed)); }

 private:
  std::atomic<uint64_t> ballot_round_{0};

  mutable absl::Mutex mutex_;
  api::NodeStatus fixed_ ABSL_GUARDED_BY(mutex_);  // and the members
  std::map<NodeId, peers::PeerIntroduction> introductions_ ABSL_GUARDED_BY(mutex_);
  paxos::ReplicaStatus status_ ABSL_GUARDED_BY(mutex_);
  std::vector<paxos::MemberProgress> progress_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, absl::Duration> links_ ABSL_GUARDED_BY(mutex_);
  absl::Duration last_contact_ ABSL_GUARDED_BY(mutex_);

  Hook changed_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_STATUS_CACHE_H_
