// The highest signed revision that any worker has received from a sharded cluster. Every call
// carries it, so the revisions of the writes through one balancer follow their order in time. See
// common/etcd/revision_clock.h.
//
// Thread safety: thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_
#define SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_

#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "balancer/view/view.h"
#include "common/etcd/revision_clock.h"

namespace synod::balancer {

// Both methods take the view of a pool's root. A cluster that replaces it has other revisions.
class NewestRevisions {
 public:
  etcd::SignedRevision Get(const View& root) const {
    const absl::MutexLock lock(&mutex_);
    const auto found = entries_.find(root.pool);
    const bool is_known = found != entries_.end() && found->second.root_uuid == root.cluster_uuid;
    return is_known ? found->second.newest : etcd::SignedRevision();
  }

  void Record(const View& root, etcd::SignedRevision signed_revision) {
    const absl::MutexLock lock(&mutex_);
    Entry& entry = entries_[root.pool];
    if (entry.root_uuid != root.cluster_uuid) entry = {root.cluster_uuid, {}};
    if (signed_revision.revision > entry.newest.revision) entry.newest = signed_revision;
  }

 private:
  struct Entry {
    std::string root_uuid;
    etcd::SignedRevision newest;
  };

  mutable absl::Mutex mutex_;
  absl::flat_hash_map<std::string, Entry> entries_ ABSL_GUARDED_BY(mutex_);  // Keyed by pool.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_
