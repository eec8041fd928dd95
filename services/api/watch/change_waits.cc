#include "services/api/watch/change_waits.h"

#include <cstddef>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/slow_clients.h"
#include "services/api/wire/error_table.h"

namespace synod::api {

class ChangeWaitRegistry::Wait final : public watch::Stream {  // One RPC's wait for a key change.
 public:
  Wait(uint64_t id, const ClientId& client, Callback callback, ChangeWaitRegistry* registry)
      : callback_(std::move(callback)),
        id_(id),
        triggered_wait_ids_(registry->triggered_wait_ids_),
        memory_(registry->event_memory_, client, kMinChargedResponseBytes) {}

  ClientId memory_owner() const override { return memory_.client(); }

  void Notify(const absl::Status& status) { callback_(status, std::move(events_)); }

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (triggered_) return false;
    size_t bytes = 0;
    for (const watch::Event* event : events) bytes += watcher.BytesOf(*event).size();
    if (memory_.Resize(bytes)) {
      for (const watch::Event* event : events) absl::StrAppend(&events_, watcher.BytesOf(*event));
    }
    MarkTriggered();
    return true;
  }
  void OnProgress(const watch::Watcher*, kv::Revision) override {}
  void OnCompacted(const watch::Watcher&, kv::Revision) override { MarkTriggered(); }
  void OnMoved(const watch::Watcher&, const watch::WatcherPlacement&) override { MarkTriggered(); }
  bool DeliverLargeRevision(const watch::Watcher&, kv::Revision) override {
    MarkTriggered();
    return true;
  }

 private:
  void MarkTriggered() {
    if (!std::exchange(triggered_, true)) triggered_wait_ids_.push_back(id_);
  }

  const Callback callback_;
  const uint64_t id_;
  std::vector<uint64_t>& triggered_wait_ids_;
  MemoryShare memory_;
  std::string events_;
  bool triggered_ = false;
};

ChangeWaitRegistry::ChangeWaitRegistry(watch::Hub* hub, MemoryBudget* event_memory)
    : hub_(*hub), event_memory_(event_memory) {}

ChangeWaitRegistry::~ChangeWaitRegistry() = default;

void ChangeWaitRegistry::Begin(uint64_t id, Request request, const kv::ReadView& view,
                               Callback callback) {
  auto& wait = waits_[id];
  wait = std::make_unique<Wait>(id, request.client, std::move(callback), this);
  for (watch::WatchRequest& watch : request.watch_requests) {
    const watch::Hub::Rejection rejection =
        hub_.Create(wait.get(), std::move(watch), view.revision(), view.shard_state(),
                    view.compact_revision())
            .rejection;
    if (rejection == watch::Hub::Rejection::kWrongShard) return End(id, absl::OkStatus());
    if (rejection != watch::Hub::Rejection::kNone)
      return End(id, ToStatus(group::Failure::kOverloaded));
  }
}

void ChangeWaitRegistry::End(uint64_t id, const absl::Status& status) {
  const auto found = waits_.find(id);
  if (found == waits_.end()) return;
  const std::unique_ptr<Wait> wait = std::move(found->second);
  waits_.erase(found);
  hub_.Close(wait.get());
  wait->Notify(status);
}

void ChangeWaitRegistry::EndAll(const absl::Status& status) {
  while (!waits_.empty()) End(waits_.begin()->first, status);
}

void ChangeWaitRegistry::CompleteTriggeredWaits() {
  for (const uint64_t id : std::exchange(triggered_wait_ids_, {})) End(id, absl::OkStatus());
}

}  // namespace synod::api
