// Runs the completion callbacks of client requests in batches on dedicated workers. These callbacks
// encode large responses, which must not delay consensus or the state machine.
//
// The queue needs no size limit of its own, because admission control limits the number of requests
// and each request has only one completion.
//
// Thread safety: Post() is thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_COMPLETION_POOL_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_COMPLETION_POOL_H_

#include <cstddef>
#include <deque>
#include <memory>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/replication/group/requests/outcome.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::group {

class CompletionPool final : public CompletionExecutor {
 public:
  CompletionPool(WorkerFactory& workers, size_t worker_count);
  ~CompletionPool() override { StopWorkers(); }

  void Start();
  // Stops the workers and runs the remaining completions on the calling thread.
  void Stop();

  void Post(std::vector<Completion> completions) override;

 private:
  absl::Duration RunOnce(size_t worker);  // Runs one batch. Returns how long the worker may sleep.
  void StopWorkers();

  std::vector<std::unique_ptr<Worker>> workers_;
  absl::Mutex mutex_;
  std::deque<std::vector<Completion>> batches_ ABSL_GUARDED_BY(mutex_);
  std::vector<size_t> idle_workers_ ABSL_GUARDED_BY(mutex_);  // Indexes into `workers_`.
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_REQUESTS_COMPLETION_POOL_H_
