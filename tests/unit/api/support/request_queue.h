// Completes the asynchronous requests of a TestNode on a dedicated thread, in the order of their
// deadlines. Tests can make the requests fail or stall.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_REQUEST_QUEUE_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_REQUEST_QUEUE_H_

#include <cstddef>
#include <functional>
#include <map>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::api {

class RequestQueue {
 public:
  // Completes a request. The argument is the injected failure, or kNone.
  using Work = std::function<void(group::Failure)>;

  // `now` returns the current time. Deadlines are measured on the same clock.
  explicit RequestQueue(std::function<MonotonicTime()> now);
  // Completes the remaining requests with kStopped.
  ~RequestQueue();

  // Runs `work` exactly once on the queue's thread.
  void Enqueue(MonotonicTime deadline, Work work);

  // Makes all subsequent requests fail with `failure`. Pass kNone to restore normal operation.
  void FailWith(group::Failure failure);

  // Stall(true) delays all requests until Stall(false) is called. A request whose deadline passes
  // in the meantime fails with kTimeout.
  void Stall(bool stalled);
  // Waits until at least `count` requests are stalled. Returns false on timeout.
  bool AwaitStalledRequests(size_t count);

  // Returns the maximum deadline of all requests so far.
  MonotonicTime max_deadline() const;
  // Returns the timeout of the most recently enqueued request.
  absl::Duration last_timeout() const;

 private:
  void Run();

  const std::function<MonotonicTime()> now_;
  mutable absl::Mutex mutex_;
  absl::CondVar wake_;
  std::multimap<MonotonicTime, Work> work_queue_ ABSL_GUARDED_BY(mutex_);  // Keyed by deadline.
  group::Failure failure_ ABSL_GUARDED_BY(mutex_) = group::Failure::kNone;
  bool stalled_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  absl::Duration last_timeout_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime max_deadline_ ABSL_GUARDED_BY(mutex_);
  std::thread thread_;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_REQUEST_QUEUE_H_
