#include "services/cluster/repair/merge_source.h"

#include <utility>

#include "services/cluster/repair/record_collector.h"

namespace synod::cluster {
namespace {

constexpr size_t kMaxRecentViews = 2;
constexpr absl::Duration kRecentViewInterval = absl::Seconds(1);
constexpr absl::Duration kViewPinTime = absl::Seconds(30);

}  // namespace

void MergeSource::Tick(bool expects_merge) {
  const MonotonicTime now = clock_.Monotonic();
  const std::shared_ptr<group::State> state = state_.Get();
  absl::MutexLock lock(&mutex_);
  // A snapshot that has replaced the state waits for the views of the old state.
  const bool is_replaced = std::exchange(active_state_, state).lock() != state;
  if (is_replaced || now >= pinned_until_) pinned_.clear();
  if (is_replaced || !expects_merge) recent_.clear();
  if (!expects_merge || now < next_view_time_) return;
  next_view_time_ = now + kRecentViewInterval;
  if (recent_.size() == kMaxRecentViews) recent_.pop_back();
  recent_.push_front(state_.NewestView());
}

kv::RecordPage MergeSource::Read(const kv::RecordCursor& cursor) {
  Views views;
  {
    absl::MutexLock lock(&mutex_);
    if (std::exchange(pinned_for_, cursor.applied) != cursor.applied || pinned_.empty()) {
      pinned_ = recent_;
      pinned_.push_front(state_.NewestView());
    }
    pinned_until_ = clock_.Monotonic() + kViewPinTime;
    views = pinned_;
  }
  views.push_back(state_.NewestView());
  for (const auto& view : views) {
    kv::RecordPage page = view->ReadRecords(cursor, kRecordPageBytes);
    if (page.next_key > cursor.next_key) return page;
  }
  return {};
}

}  // namespace synod::cluster
