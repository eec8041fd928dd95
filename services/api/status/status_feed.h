// A thread that looks at the node's status when it has changed, and now and then: the source of
// health and of the cluster view.
#ifndef SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_
#define SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_

#include <functional>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"
#include "services/api/backend.h"

namespace synod::api {

class StatusFeed {
 public:
  // Told whether members, leader or role may have changed since the last look; returns how long
  // nobody needs another one unless they do.
  using PollCallback = std::function<absl::Duration(bool changed)>;

  // The first look is at once. The backend outlives the feed.
  StatusFeed(Backend* backend, PollCallback poll);
  StatusFeed(const StatusFeed&) = delete;
  StatusFeed& operator=(const StatusFeed&) = delete;

  // Waits for the end of the look under way.
  ~StatusFeed();

 private:
  void Run();

  Backend* const backend_;
  const PollCallback poll_;
  absl::Mutex mutex_;
  SteadyCondVar wake_;
  bool changed_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_STATUS_FEED_H_
