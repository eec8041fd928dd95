// Runs a callback on a dedicated thread, both periodically and whenever the node's status changes.
// The server uses it to update the health service and the WatchView streams, which send this node's
// view of the cluster to balancers.
#ifndef SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_
#define SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_

#include <functional>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"
#include "services/cluster/interface/backend.h"

namespace synod::api {

class StatusFeed {
 public:
  // `changed` is true if the membership, leader or role may have changed since the last poll.
  // Returns the maximum delay until the next poll.
  using PollCallback = std::function<absl::Duration(bool changed)>;

  // The first poll starts immediately. `backend` must outlive the feed.
  StatusFeed(cluster::Backend* backend, PollCallback poll);
  StatusFeed(const StatusFeed&) = delete;
  StatusFeed& operator=(const StatusFeed&) = delete;

  // Waits for any poll in progress to finish.
  ~StatusFeed();

 private:
  void Run();

  cluster::Backend* const backend_;
  const PollCallback poll_;
  absl::Mutex mutex_;
  SteadyCondVar wake_;
  bool changed_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_
