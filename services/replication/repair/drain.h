// Decides how long a damaged member waits for its clients before it exits for a rebuild. Reads get
// a fixed time, which only clients without a balancer need. No other member can continue a backup,
// so backups are awaited while they advance.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_REPAIR_DRAIN_H_
#define SYNOD_SERVICES_REPLICATION_REPAIR_DRAIN_H_

#include <algorithm>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"

namespace synod::repair {

// The calls that an exit would interrupt.
struct Readers {
  bool has_reads = false;
  bool has_backups = false;
  uint64_t backup_bytes = 0;  // Sent by all backups since startup.
};

class Drain {
 public:
  static constexpr absl::Duration kMaxReadTime = absl::Minutes(1);
  // Flow control reveals the progress of a slow client only in steps of up to several MiB.
  static constexpr absl::Duration kMaxBackupPause = absl::Minutes(10);
  static constexpr absl::Duration kMaxBackupTime = absl::Hours(12);

  void Begin(const Readers& readers, MonotonicTime now) {
    start_time_ = progress_time_ = now;
    backup_bytes_ = readers.backup_bytes;
  }

  // Returns true if the member may exit. Must be called periodically after Begin().
  bool IsComplete(const Readers& readers, MonotonicTime now) {
    if (backup_bytes_ != readers.backup_bytes) progress_time_ = now;
    backup_bytes_ = readers.backup_bytes;
    if (readers.has_reads && now - start_time_ < kMaxReadTime) return false;
    // The end of a finished backup may still be in the socket, especially if the backup was slow.
    const absl::Duration pause = readers.has_backups
                                     ? kMaxBackupPause
                                     : std::min(progress_time_ - start_time_, kMaxBackupPause);
    return now - progress_time_ >= pause || now - start_time_ >= kMaxBackupTime;
  }

 private:
  MonotonicTime start_time_;
  MonotonicTime progress_time_;
  uint64_t backup_bytes_ = 0;
};

}  // namespace synod::repair

#endif  // SYNOD_SERVICES_REPLICATION_REPAIR_DRAIN_H_
