#include "services/api/status/status_feed.h"

#include <utility>

namespace synod::api {

StatusFeed::StatusFeed(cluster::Backend* backend, PollCallback poll)
    : backend_(backend), poll_(std::move(poll)) {
  backend_->SetStatusChangeCallback([this] {
    absl::MutexLock lock(&mutex_);
    changed_ = true;
    wake_.Signal();
  });
  thread_ = std::thread([this] { Run(); });
}

StatusFeed::~StatusFeed() {
  backend_->SetStatusChangeCallback(nullptr);
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    wake_.Signal();
  }
  thread_.join();
}

void StatusFeed::Run() {
  for (bool changed = false;;) {
    const absl::Duration poll_delay = poll_(changed);
    absl::MutexLock lock(&mutex_);
    if (!changed_ && !stopping_) wake_.WaitWithTimeout(&mutex_, poll_delay);
    if (stopping_) return;
    changed = std::exchange(changed_, false);
  }
}

}  // namespace synod::api
