#include "services/api/watch/change_waits.h"

#include <cstddef>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/api/error_table.h"

namespace synod::api {
namespace {

constexpr size_t kMostWaits = 64 << 10;

}  // namespace

class ChangeWaits::Wait final : public watch::Stream {
 public:
  Wait(uint64_t id, Told told, std::vector<uint64_t>* changed)
      : told_(std::move(told)), id_(id), changed_ids_(*changed) {}

  void Tell(const absl::Status& status) { told_(status, std::move(events_)); }

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (changed_) return false;
    for (const watch::Event* event : events) absl::StrAppend(&events_, watcher.BytesOf(*event));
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
  std::string events_;
  bool changed_ = false;
};

ChangeWaits::ChangeWaits(watch::Hub* hub) : hub_(*hub) {}

ChangeWaits::~ChangeWaits() = default;

void ChangeWaits::Begin(uint64_t id, std::vector<watch::WatchRequest> any_of, kv::Revision now,
                        Told told) {
  const bool room = waits_.size() < kMostWaits;
  auto& wait = waits_[id];
  wait = std::make_unique<Wait>(id, std::move(told), &changed_);
  for (watch::WatchRequest& request : any_of) {
    if (room && hub_.Create(wait.get(), std::move(request), now).id >= 0) continue;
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
