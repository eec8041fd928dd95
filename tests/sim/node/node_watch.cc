// Watch handling for the simulated node. The hub runs on its own simulated worker.
#include <string>
#include <utility>

#include "services/kv/read/changes.h"
#include "tests/sim/checks/change_text.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

watch::Hub Node::MakeHub() {
  return watch::Hub([](const kv::Change& change, bool) {
    return change.deleted ? FormatDelete(change.kv.key) : FormatPut(change.kv);
  });
}

kv::Revision Node::Watch(watch::Stream* stream, kv::Revision start_revision) {
  const kv::Revision current_revision = boot_->storage.state->View()->revision();
  if (IsInjected(Bug::kWatchTooLate) && start_revision > 0) ++start_revision;
  if (IsInjected(Bug::kWatchTwice) && start_revision > 1) --start_revision;
  boot_->hub.Create(stream,
                    {.key = std::string(1, '\0'),
                     .range_end = std::string(1, '\0'),
                     .start_revision = start_revision},
                    current_revision);
  WakeHub();
  return current_revision;
}

void Node::Unwatch(watch::Stream* stream) {
  if (boot_) boot_->hub.Close(stream);
}

void Node::ResumeWatch(watch::Stream* stream) {
  boot_->hub.Resume(stream);
  WakeHub();
}

void Node::RequestWatchProgress(watch::Stream* stream) {
  if (IsInjected(Bug::kProgressTooFar)) {
    return stream->OnProgress(nullptr, boot_->storage.state->View()->revision());
  }
  boot_->hub.RequestProgress(stream);
  WakeHub();
}

void Node::OnApplied() {
  if (IsInjected(Bug::kForgetDedupHorizon)) ForgetDedupHorizon();
  if (boot_->hub.size() > 0) WakeHub();
}

void Node::WakeHub() {
  if (std::exchange(boot_->hub_scheduled, true)) return;
  process_.After(DrawDuration(watch_random_, options_.apply_latency), [this] {
    boot_->hub_scheduled = false;
    if (boot_->hub.size() == 0) return;
    const auto result = boot_->hub.RunOnce(*boot_->storage.state->View());
    if (result == watch::Hub::RunResult::kMore) WakeHub();
  });
}

}  // namespace synod::sim
