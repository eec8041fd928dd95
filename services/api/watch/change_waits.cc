#include "services/api/watch/change_waits.h"

#include <cstddef>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/grpc/slow_clients.h"
#include "services/api/error_table.h"

namespace synod::api {

class ChangeWaits::Wait final : public watch::Stream {
 public:
  Wait(uint64_t id, const ClientId& client, Told told, ChangeWaits* waits)
      : told_(std::move(told)),
        id_(id),
        changed_ids_(waits->changed_),
        memory_(waits->event_memory_, client, kCountedAnswerBytes) {}

  ClientId share() const override { return memory_.client(); }

  void Tell(const absl::Status& status) { told_(status, std::move(events_)); }

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (changed_) return false;
    size_t bytes = 0;
    for (const watch::Event* event : events) bytes += watcher.BytesOf(*event).size();
    if (memory_.Resize(bytes)) {
      for (const watch::Event* event : events) absl::StrAppend(&events_, watcher.BytesOf(*event));
    }
    Change();
    return true;
  }
  void TellProgress(const watch::Watcher*, kv::Revision) override {}
  void TellCompacted(const watch::Watcher&, kv::Revision) override { Change(); }
  void TellTooLarge(const watch::Watcher&, kv::Revision) override { Change(); }

 private:
  void Change() {
    if (!std::exchange(changed_, true)) changed_ids_.push_back(id_);
  }

  const Told told_;
  const uint64_t id_;
  std::vector<uint64_t>& changed_ids_;
  MemoryShare memory_;
  std::string events_;
  bool changed_ = false;
};

ChangeWaits::ChangeWaits(watch::Hub* hub, MemoryBudget* event_memory)
    : hub_(*hub), event_memory_(event_memory) {}

ChangeWaits::~ChangeWaits() = default;

void ChangeWaits::Begin(uint64_t id, Request request, kv::Revision now, Told told) {
  auto& wait = waits_[id];
  wait = std::make_unique<Wait>(id, request.client, std::move(told), this);
  for (watch::WatchRequest& watch : request.any_of) {
    if (hub_.Create(wait.get(), std::move(watch), now).id >= 0) continue;
    return End(id, ToStatus(group::Failure::kOverloaded));
  }
}

void ChangeWaits::End(uint64_t id, const absl::Status& status) {
  const auto found = waits_.find(id);
  if (found == waits_.end()) return;
  const std::unique_ptr<Wait> wait = std::move(found->second);
  waits_.erase(found);
  hub_.Close(wait.get());
  wait->Tell(status);
}

void ChangeWaits::EndAll(const absl::Status& status) {
  while (!waits_.empty()) End(waits_.begin()->first, status);
}

void ChangeWaits::TellChanged() {
  for (const uint64_t id : std::exchange(changed_, {})) End(id, absl::OkStatus());
}

}  // namespace synod::api
