#include "services/cluster/maintenance/defragmenter.h"

#include <utility>

namespace synod::cluster {

Defragmenter::Defragmenter(group::Group* group)
    : group_(group), worker_(group->deps().workers->New(group::WorkerKind::kMaintenance)) {}

void Defragmenter::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void Defragmenter::Stop() {
  worker_->Stop();
  RunOnce();  // The worker may have stopped before it saw the request.
}

void Defragmenter::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                              std::function<void(absl::Status)> done) {
  {
    absl::MutexLock lock(&mutex_);
    if (!request_) {
      request_ = Request{std::move(cancel), std::move(done)};
      return worker_->Wake();
    }
  }
  done(absl::FailedPreconditionError("defragmentation is already in progress on this member"));
}

absl::Duration Defragmenter::RunOnce() {
  Request request;
  {
    absl::MutexLock lock(&mutex_);
    if (!request_) return absl::InfiniteDuration();
    request = std::move(*request_);
  }
  const absl::Status status = group_->applier().Defragment(request.cancel.get());
  {
    absl::MutexLock lock(&mutex_);
    request_.reset();
  }
  request.done(status);
  return absl::InfiniteDuration();
}

}  // namespace synod::cluster
