// Maps recent revisions to the commands that created them, so that a damaged value can be read from
// the log. Kept only in memory.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_GROUP_PIPELINE_RECENT_PUTS_H_
#define SYNOD_SERVICES_GROUP_PIPELINE_RECENT_PUTS_H_

#include <algorithm>
#include <cstddef>
#include <deque>
#include <optional>

#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/kv/model/types.h"
#include "services/paxos/value.h"

namespace synod::group {

class RecentPuts {
 public:
  // Smaller commands are not worth an entry, because the state has a second copy of a small value.
  static constexpr size_t kMinCommandBytes = 128;

  struct Entry {
    kv::Revision revision = 0;
    Slot slot;
    paxos::CommandId command;
  };

  // Revisions must increase.
  void Add(absl::Span<const Entry> entries) {
    absl::MutexLock lock(&mutex_);
    entries_.insert(entries_.end(), entries.begin(), entries.end());
    while (entries_.size() > kMaxEntries) entries_.pop_front();
  }

  std::optional<Entry> Find(kv::Revision revision) const {
    absl::MutexLock lock(&mutex_);
    const auto entry = std::ranges::lower_bound(entries_, revision, {}, &Entry::revision);
    if (entry == entries_.end() || entry->revision != revision) return std::nullopt;
    return *entry;
  }

 private:
  static constexpr size_t kMaxEntries = 1 << 17;  // 4 MiB

  mutable absl::Mutex mutex_;
  std::deque<Entry> entries_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_PIPELINE_RECENT_PUTS_H_
