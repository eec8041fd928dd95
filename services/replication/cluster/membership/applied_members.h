// Holds the history of cluster configurations as of the last applied slot, so that any thread can
// look up the cluster's members.
//
// Thread safety: all methods are thread-safe. Set() is called only by the thread that applies the
// log.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_APPLIED_MEMBERS_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_APPLIED_MEMBERS_H_

#include <atomic>
#include <cstdint>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/paxos/configuration.h"

namespace synod::cluster {

// Returns the version of the latest configuration, or 0 if `history` is empty. Versions start at 1
// and increase with each membership change.
inline uint64_t VersionOf(const paxos::ConfigurationHistory& history) {
  return history.empty() ? 0 : history.latest().chosen_at.value() + 1;
}

class AppliedMembers {
 public:
  // `join_version` is the configuration version that this node received when it joined the cluster,
  // or 0 if it did not send a join request.
  AppliedMembers(NodeId self, paxos::ConfigurationHistory history, uint64_t join_version)
      : self_(self), version_(join_version) {
    Set(std::move(history));
  }

  void Set(paxos::ConfigurationHistory history) {
    absl::MutexLock lock(&mutex_);
    history_ = std::move(history);
    if (!history_.empty() && history_.latest().configuration->Contains(self_)) {
      version_.store(VersionOf(history_), std::memory_order_relaxed);
    }
  }

  paxos::ConfigurationHistory Get() const {
    absl::MutexLock lock(&mutex_);
    return history_;
  }

  // Returns the version of the latest configuration that is known to include this node.
  uint64_t version() const { return version_.load(std::memory_order_relaxed); }

 private:
  const NodeId self_;
  std::atomic<uint64_t> version_;
  mutable absl::Mutex mutex_;
  paxos::ConfigurationHistory history_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MEMBERSHIP_APPLIED_MEMBERS_H_
