// Watch handling for the simulated node. The watch::Hub runs on its own simulated thread and
// delivers changes to the watch streams.
#include <string>
#include <utility>

#include "services/store/kv/read/changes.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

watch::Hub Node::MakeWatchHub() {
  return watch::Hub(FormatChange);
}

void Node::AwaitRevision(kv::Revision min_revision, std::function<void(bool)> done) {
  const auto has_caught_up = [this, min_revision] {
    return volatile_state_->storage.state->View()->revision() >= min_revision;
  };
  if (has_caught_up()) return done(true);
  replica_group().AwaitReadable(clock_.Monotonic() + request_timeout_,
                                [has_caught_up, done = std::move(done)](group::Failure failure) {
                                  done(failure == group::Failure::kNone && has_caught_up());
                                });
}

Node::CreatedWatcher Node::Watch(watch::Stream* stream, watch::WatchRequest request) {
  const kv::Revision current_revision = volatile_state_->storage.state->View()->revision();
  kv::Revision& start_revision = request.start_revision;
  if (IsInjected(Bug::kWatchSkipsFirstRevision) && start_revision > 0) ++start_revision;
  if (IsInjected(Bug::kWatchStartsOneRevisionEarly) && start_revision > 1) --start_revision;
  if (IsInjected(Bug::kResumeOneRevisionLate) && request.is_resumed) ++start_revision;
  const watch::Hub::CreateResult result =
      volatile_state_->watch_hub.Create(stream, std::move(request), current_revision);
  WakeWatchHub();
  return {result.id, current_revision};
}

void Node::Unwatch(watch::Stream* stream) {
  if (!volatile_state_) return;
  volatile_state_->watch_hub.Close(stream);
  volatile_state_->has_watch_failed = false;
}

void Node::ResumeWatch(watch::Stream* stream) {
  volatile_state_->watch_hub.Resume(stream);
  WakeWatchHub();
}

void Node::RequestWatchProgress(watch::Stream* stream) {
  if (IsInjected(Bug::kProgressAheadOfEvents)) {
    return stream->OnProgress(nullptr, volatile_state_->storage.state->View()->revision());
  }
  volatile_state_->watch_hub.RequestProgress(stream);
  WakeWatchHub();
}

void Node::RequestWatchCheckpoint(watch::Stream* stream) {
  volatile_state_->watch_hub.RequestCheckpoint(stream);
  WakeWatchHub();
}

void Node::OnApplied() {  // The injected bug forgets which request IDs were evicted.
  if (IsInjected(Bug::kForgetDedupHorizon)) ForgetDedupHorizon();
  if (volatile_state_->watch_hub.size() > 0) WakeWatchHub();
}

void Node::WakeWatchHub() {
  if (std::exchange(volatile_state_->is_watch_hub_scheduled, true)) return;
  process_.After(DrawDuration(watch_random_, options_.apply_latency), [this] {
    volatile_state_->is_watch_hub_scheduled = false;
    if (volatile_state_->watch_hub.size() == 0 || volatile_state_->has_watch_failed) return;
    const auto result = volatile_state_->watch_hub.RunOnce(*volatile_state_->storage.state->View());
    volatile_state_->has_watch_failed = result == watch::Hub::RunResult::kUnreadable;
    if (result == watch::Hub::RunResult::kMore) WakeWatchHub();
  });
}

}  // namespace synod::sim
