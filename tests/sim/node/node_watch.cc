// The part of Node that watchers talk to: the hub on a worker of its own.
#include <string>
#include <utility>

#include "services/kv/changes.h"
#include "tests/sim/clients/change_text.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

watch::Hub Node::MakeHub() {
  return watch::Hub([](const kv::Change& change, bool) {
    return change.deleted ? TextOfDelete(change.kv.key) : TextOfPut(change.kv);
  });
}

kv::Revision Node::Watch(watch::Stream* stream, kv::Revision start) {
  const kv::Revision now = life_->storage.state->View()->revision();
  if (Injected(Bug::kWatchTooLate) && start > 0) ++start;
  if (Injected(Bug::kWatchTwice) && start > 1) --start;
  life_->hub.Create(
      stream, {.key = std::string(1, '\0'), .range_end = std::string(1, '\0'), .start = start},
      now);
  WakeHub();
  return now;
}

void Node::Unwatch(watch::Stream* stream) {
  if (life_) life_->hub.Close(stream);
}

void Node::ResumeWatch(watch::Stream* stream) {
  life_->hub.Resume(stream);
  WakeHub();
}

void Node::AskWatchProgress(watch::Stream* stream) {
  if (Injected(Bug::kProgressTooFar)) {
    return stream->TellProgress(nullptr, life_->storage.state->View()->revision());
  }
  life_->hub.AskProgress(stream);
  WakeHub();
}

void Node::OnApplied() {
  if (Injected(Bug::kForgetDedupHorizon)) ForgetDedupHorizon();
  if (life_->hub.size() > 0) WakeHub();
}

void Node::WakeHub() {
  if (std::exchange(life_->hub_awake, true)) return;
  process_.After(DrawDuration(watch_random_, options_.apply_latency), [this] {
    life_->hub_awake = false;
    if (life_->hub.size() == 0) return;
    const auto next = life_->hub.Turn(*life_->storage.state->View());
    if (next == watch::Hub::Next::kMore) WakeHub();
  });
}

}  // namespace synod::sim
