// The highest signed revision that any worker has received from a sharded cluster. Every call
// carries it, so the revisions of the writes through one balancer follow their order in time. See
// common/etcd/revision_clock.h.
//
// Thread safety: thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_
#define SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_

#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/etcd/revision_clock.h"

namespace synod::balancer {

// Both methods take the UUID of the root, because a cluster that replaces it has other revisions.
class NewestRevision {
 public:
  etcd::SignedRevision Get(const std::string& root_uuid) const {
    const absl::MutexLock lock(&mutex_);
    return root_uuid == root_uuid_ ? newest_ : etcd::SignedRevision();
  }

  void Record(const std::string& root_uuid, etcd::SignedRevision signed_revision) {
    const absl::MutexLock lock(&mutex_);
    if (root_uuid != root_uuid_) {
      root_uuid_ = root_uuid;
      newest_ = {};
    }
    if (signed_revision.revision > newest_.revision) newest_ = signed_revision;
  }

 private:
  mutable absl::Mutex mutex_;
  std::string root_uuid_ ABSL_GUARDED_BY(mutex_);
  etcd::SignedRevision newest_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_NEWEST_REVISION_H_
