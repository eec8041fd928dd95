// Retains the log beyond its size limit for the members that are catching up, so that they do not
// need another snapshot after the first. See "Catching up" in docs/internals/protocol.md.
//
// If a member's link is faster than the write rate, the writes during a transfer are smaller than
// the snapshot. The log may therefore grow to twice the sum of its limit and the database size,
// provided that the disk has room. Beyond that, it is truncated as if the member were offline.
//
// Thread safety: all methods are thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_RETENTION_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_RETENTION_H_

#include <cstdint>
#include <limits>
#include <map>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"

namespace synod::group {

class LogRetention {
 public:
  // How long the log is retained for a silent member. This covers a restart.
  static constexpr absl::Duration kHoldTimeout = absl::Minutes(1);

  LogRetention(uint64_t max_log_bytes, Slot truncated_through)
      : max_log_bytes_(max_log_bytes), truncated_through_(truncated_through) {}

  // Reports the size of the database and the largest log that the disk has room for.
  void SetSpace(uint64_t database_bytes, uint64_t room_bytes);

  // Retains the slots from `first_needed` on for `member`. Slot() releases them.
  void Hold(NodeId member, Slot first_needed, MonotonicTime now);

  // Advances truncated_through() as far toward `slot` as the holds allow, and returns it. The
  // caller truncates the log, whose current size is `log_bytes`.
  Slot AdvanceToward(Slot slot, uint64_t log_bytes, MonotonicTime now);
  Slot truncated_through() const;

  // Returns the members that are still catching up after a lack of disk space overrode their holds.
  std::vector<NodeId> MembersLackingSpace(MonotonicTime now) const;

 private:
  struct Entry {
    Slot first_needed;
    MonotonicTime expiry;
    bool lacks_space = false;
  };

  const uint64_t max_log_bytes_;
  mutable absl::Mutex mutex_;
  Slot truncated_through_ ABSL_GUARDED_BY(mutex_);
  uint64_t database_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  uint64_t room_bytes_ ABSL_GUARDED_BY(mutex_) = std::numeric_limits<uint64_t>::max();
  std::map<NodeId, Entry> holds_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_PIPELINE_LOG_RETENTION_H_
