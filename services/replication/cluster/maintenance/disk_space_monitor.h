// Monitors disk space and raises etcd's NOSPACE alarm for this member when space runs low. The
// alarm is raised early enough to leave room for log writes, compactions, deletes and flushes.
//
// Garbage must not cause the alarm. If the database reaches the quota and the history has been
// compacted, the monitor first defragments the database. Meanwhile, the database may exceed the
// quota by a quarter.
//
// The monitor never disarms the alarm. As in etcd, the operator does so after freeing space. An
// alarm that is disarmed too early is raised again by the next poll.
//
// This is not a leader task, because only a member itself can measure its disk.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DISK_SPACE_MONITOR_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DISK_SPACE_MONITOR_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/interface/backend.h"

namespace synod::cluster {

class DiskSpaceMonitor {
 public:
  // Zero disables a limit. Regardless of these limits, the alarm is raised if the disk is too full
  // for the log to allocate a new segment.
  struct Limits {
    uint64_t reserve_bytes = 0;  // Minimum free disk space.
    uint64_t quota_bytes = 0;    // Database size at which the alarm is raised.
  };
  struct Probes {
    std::function<absl::StatusOr<uint64_t>()> free_bytes;
    std::function<bool()> log_low_on_space;  // See storage::AcceptorLog.
  };

  // `backend` and `logger` must outlive this object.
  DiskSpaceMonitor(Limits limits, Probes probes, Backend* backend, Logger* logger);
  ~DiskSpaceMonitor() { CancelDefragmentation(); }

  // Raises the alarm if space is low and the alarm is not already active. Blocks for at most a few
  // seconds. If the cluster does not respond, the next poll tries again. Poll frequently, because
  // writes keep filling the disk between polls.
  void Poll();

 private:
  // Shared with the callback of Backend::Defragment().
  struct Defragmentation {
    std::atomic<bool> cancel = false;
    std::atomic<bool> is_done = false;
    absl::Status status;  // Valid once `is_done` is set.
  };

  // Returns whether the database has reached the quota and no garbage can be reclaimed in time.
  // Starts a defragmentation if that may help.
  bool IsQuotaExhausted();
  void CancelDefragmentation();
  // Returns an empty string if there is enough space.
  std::string LowSpaceReason(bool should_check_quota);
  bool IsAlarmActive() const;  // Checks only the local state.

  const Limits limits_;
  const Probes probes_;
  Backend* const backend_;
  Logger* const logger_;
  const NodeId self_;
  std::shared_ptr<Defragmentation> defragmentation_;  // The latest one, or null.
  int attempt_count_ = 0;  // Defragmentations since the database was last below the quota.
  kv::Revision defragmented_revision_ = -1;  // The compaction revision when the latest one started.
  int64_t defragmented_purges_ = 0;          // The number of purged ranges at that time.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DISK_SPACE_MONITOR_H_
