#include "services/replication/cluster/maintenance/defragmenter.h"

#include <utility>

namespace synod::cluster {

Defragmenter::Defragmenter(group::Group* group)
    : group_(group), worker_(group->deps().workers->New(group::WorkerKind::kMaintenance)) {}

void Defragmenter::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void Defragmenter::Stop() {
  worker_->Stop();
  // The worker may have stopped before it saw all requests.
  while (RunOnce() != absl::InfiniteDuration()) continue;
}

void Defragmenter::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                              std::function<void(absl::Status)> done) {
  absl::MutexLock lock(&mutex_);
  requests_.push_back({std::move(cancel), std::move(done)});
  worker_->Wake();
}

absl::Duration Defragmenter::RunOnce() {
  std::deque<Request> batch;
  {
    absl::MutexLock lock(&mutex_);
    if (requests_.empty()) return absl::InfiniteDuration();
    batch.swap(requests_);
  }
  // The first run that is not canceled serves the rest of the batch.
  absl::Status status = absl::CancelledError("defragmentation was canceled");
  for (const Request& request : batch) {
    if (absl::IsCancelled(status) && !*request.cancel)
      status = group_->applier().Defragment(request.cancel.get());
    request.done(status);
  }
  return absl::ZeroDuration();
}

}  // namespace synod::cluster
