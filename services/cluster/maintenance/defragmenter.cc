#include "services/cluster/maintenance/defragmenter.h"

#include <utility>

namespace synod::cluster {
namespace {

constexpr size_t kMaxQueuedDefragmentations = 64;

}  // namespace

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
  {
    absl::MutexLock lock(&mutex_);
    if (requests_.size() < kMaxQueuedDefragmentations) {
      requests_.push_back({std::move(cancel), std::move(done)});
      return worker_->Wake();
    }
  }
  done(absl::FailedPreconditionError("too many defragmentations are queued on this member"));
}

absl::Duration Defragmenter::RunOnce() {
  Request request;
  {
    absl::MutexLock lock(&mutex_);
    if (requests_.empty()) return absl::InfiniteDuration();
    request = std::move(requests_.front());
    requests_.pop_front();
  }
  request.done(group_->applier().Defragment(request.cancel.get()));
  return absl::ZeroDuration();
}

}  // namespace synod::cluster
