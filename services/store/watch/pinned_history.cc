#include "services/store/watch/pinned_history.h"

#include <algorithm>
#include <cstddef>
#include <utility>

namespace synod::watch {

void PinnedHistory::Reset(kv::Revision compact_revision) {
  pins_.clear();
  compact_revision_ = compact_revision;
}

void PinnedHistory::Update(const std::shared_ptr<const kv::ReadView>& view, MonotonicTime expiry) {
  // Bounds the views that a client can pin by compacting in a loop.
  constexpr size_t kMaxPins = 256;
  // An older view must not outlive the current one, which keeps the engine open.
  struct Views {
    std::shared_ptr<const kv::ReadView> current;
    std::shared_ptr<const kv::ReadView> older;
  };

  const auto first_new = static_cast<std::ptrdiff_t>(pins_.size());
  for (const kv::ReadView* newer = view.get(); newer->compact_revision() > compact_revision_;) {
    const auto views = std::make_shared<Views>(Views{view, newer->BeforeCompaction()});
    if (views->older == nullptr) break;
    const kv::Revision last_revision =
        std::min(newer->compact_revision(), views->older->revision());
    newer = views->older.get();
    pins_.insert(pins_.begin() + first_new, Pin{{views, newer}, last_revision, expiry});
  }
  compact_revision_ = view->compact_revision();
  while (pins_.size() > kMaxPins) pins_.pop_front();
}

void PinnedHistory::Release(MonotonicTime now,
                            absl::FunctionRef<kv::Revision(kv::Revision)> min_next_revision) {
  std::erase_if(pins_, [now](const Pin& pin) { return pin.expiry <= now; });
  if (pins_.empty()) return;
  const kv::Revision needed = min_next_revision(pins_.front().view->compact_revision());
  std::erase_if(pins_, [needed](const Pin& pin) { return pin.last_revision < needed; });
}

std::shared_ptr<const kv::ReadView> PinnedHistory::Find(kv::Revision revision) const {
  const auto pin = std::ranges::find_if(
      pins_, [revision](const Pin& candidate) { return revision <= candidate.last_revision; });
  return pin == pins_.end() ? nullptr : pin->view;
}

}  // namespace synod::watch
