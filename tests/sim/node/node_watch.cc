// Watch handling for the simulated node. The watch::Hub runs on its own simulated thread and
// delivers changes to the watch streams.
#include <string>
#include <utility>

#include "services/kv/read/changes.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

watch::Hub Node::MakeWatchHub() {
  return watch::Hub([](const kv::Change& change, bool) {
    return change.deleted ? FormatDelete(change.kv.key) : FormatPut(change.kv);
  });
}

kv::Revision Node::Watch(watch::Stream* stream, kv::Revision start_revision) {
  const kv::Revision current_revision = volatile_state_->storage.state->View()->revision();
  if (IsInjected(Bug::kWatchSkipsFirstRevision) && start_revision > 0) ++start_revision;
  if (IsInjected(Bug::kWatchStartsOneRevisionEarly) && start_revision > 1) --start_revision;
  volatile_state_->watch_hub.Create(stream,
                                    {.key = std::string(1, '\0'),
                                     .range_end = std::string(1, '\0'),
                                     .start_revision = start_revision},
                                    current_revision);
  WakeWatchHub();
  return current_revision;
}

void Node::Unwatch(watch::Stream* stream) {
  if (volatile_state_) volatile_state_->watch_hub.Close(stream);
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

void Node::OnApplied() {  // The injected bug forgets which request IDs were evicted.
  if (IsInjected(Bug::kForgetDedupHorizon)) ForgetDedupHorizon();
  if (volatile_state_->watch_hub.size() > 0) WakeWatchHub();
}

void Node::WakeWatchHub() {
  if (std::exchange(volatile_state_->is_watch_hub_scheduled, true)) return;
  process_.After(DrawDuration(watch_random_, options_.apply_latency), [this] {
    volatile_state_->is_watch_hub_scheduled = false;
    if (volatile_state_->watch_hub.size() == 0) return;
    const auto result = volatile_state_->watch_hub.RunOnce(*volatile_state_->storage.state->View());
    if (result == watch::Hub::RunResult::kMore) WakeWatchHub();
  });
}

}  // namespace synod::sim
