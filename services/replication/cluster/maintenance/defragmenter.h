// Reclaims the disk space used by deleted data in this member's database. Runs on a dedicated
// worker.
//
// Thread safety: Defragment() is thread-safe and never blocks.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DEFRAGMENTER_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DEFRAGMENTER_H_

#include <atomic>
#include <deque>
#include <functional>
#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "services/replication/group/group.h"

namespace synod::cluster {

class Defragmenter {
 public:
  // `group` must outlive this object.
  explicit Defragmenter(group::Group* group);

  void Start();
  // Waits for any pending defragmentation to complete. Must be called before the group stops.
  // Defragment() must not be called afterward.
  void Stop();

  // See Backend::Defragment().
  void Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                  std::function<void(absl::Status)> done);

 private:
  struct Request {
    std::shared_ptr<std::atomic<bool>> cancel;
    std::function<void(absl::Status)> done;
  };

  absl::Duration RunOnce();

  group::Group* const group_;
  absl::Mutex mutex_;
  std::deque<Request> requests_ ABSL_GUARDED_BY(mutex_);  // The requests that have not started.
  const std::unique_ptr<Worker> worker_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DEFRAGMENTER_H_
