// Acts when this member runs low on disk space or descriptors, early enough to leave room for log
// writes, compactions, deletes and flushes.
//
// While the other voters form a healthy quorum, the member *drops out*: it stops replicating until
// the shortage ends. Otherwise it stays or returns, and for lack of space raises etcd's NOSPACE
// alarm, which stops all puts. The quota always raises the alarm, because it limits the data.
//
// Garbage must not cause the alarm. If the database reaches the quota and the history has been
// compacted, the monitor first defragments the database. Meanwhile, the database may exceed the
// quota by a quarter.
//
// As in etcd, the operator disarms the alarm after freeing space, and the next poll raises it again
// if that was too early. The monitor itself disarms it only in order to drop out.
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
#include <optional>
#include <string>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "services/replication/interface/backend.h"
#include "services/store/kv/alarms.h"

namespace synod::cluster {

class DiskSpaceMonitor {
 public:
  // Zero disables a limit. Regardless of these limits, the alarm is raised if the disk is too full
  // for the log to allocate a new segment.
  struct Limits {
    uint64_t reserve_bytes = 0;  // Minimum free disk space.
    uint64_t quota_bytes = 0;    // Database size at which the alarm is raised.
    // Free space above the reserve that this member needs to take over from another one.
    uint64_t headroom_bytes = 0;
    // A member that has dropped out returns only after the reason to return has lasted this long.
    absl::Duration settle_time = {};
    // If true, a new monitor also gives the other members that time to connect.
    bool awaits_peers = false;
  };
  struct Probes {
    std::function<absl::StatusOr<uint64_t>()> free_bytes;
    std::function<bool()> log_low_on_space;  // See storage::AcceptorLog.
    std::function<bool()> lacks_descriptors = [] { return false; };
    // Returns whether a quorum of the other voters reports spare resources. May block.
    std::function<bool()> can_others_serve = [] { return false; };
  };
  struct Actions {
    std::function<void(bool)> report_spare_resources = [](bool) {};
    std::function<void(Shortage)> drop_out = [](Shortage) {};  // See LocalMember::DropOut().
    std::function<void()> come_back = [] {};
  };

  // `backend` and `logger` must outlive this object.
  DiskSpaceMonitor(Limits limits, Probes probes, Actions actions, Backend* backend, Logger* logger);
  ~DiskSpaceMonitor() { CancelDefragmentation(); }

  // Drops out, returns or raises the alarm as necessary. Blocks for at most a few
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

  struct Lack {
    Shortage shortage;
    std::string reason;
  };

  void Measure();  // Updates `free_bytes_`.
  // Returns the resource that the member lacks, given that it needs `min_free_bytes` of the disk.
  std::optional<Lack> FindLack(uint64_t min_free_bytes) const;
  // Returns true if the member may drop out or stay out. First disarms an alarm that it has raised
  // because the others could not serve.
  bool IsDispensable();
  void DropOut(const Lack& lack);

  void RaiseAlarmIfLow();
  // Returns whether the change has been applied.
  bool ChangeAlarm(kv::AlarmAction action);
  // Returns whether the database has reached the quota and no garbage can be reclaimed in time.
  // Starts a defragmentation if that may help.
  bool IsQuotaExhausted();
  void CancelDefragmentation();
  // These two return an empty string if there is enough space.
  std::string QuotaReason() const;
  std::string DiskReason(uint64_t min_free_bytes) const;
  bool IsAlarmActive() const;  // Checks only the local state.

  const Limits limits_;
  const Probes probes_;
  const Actions actions_;
  Backend* const backend_;
  Logger* const logger_;
  const NodeId self_;

  absl::StatusOr<uint64_t> free_bytes_;
  std::optional<Shortage> drop_out_cause_;
  MonotonicTime last_lack_time_;
  // The last time at which the others could serve without this member.
  MonotonicTime last_dispensable_time_ = MonotonicTime::InfinitePast();
  // Set while an alarm that this monitor has raised for the disk may be active.
  std::optional<MonotonicTime> earliest_disarm_time_;
  absl::Duration disarm_delay_ = limits_.settle_time;

  std::shared_ptr<Defragmentation> defragmentation_;  // The latest one, or null.
  int attempt_count_ = 0;  // Defragmentations since the database was last below the quota.
  kv::Revision defragmented_revision_ = -1;  // The compaction revision when the latest one started.
  int64_t defragmented_purges_ = 0;          // The number of purged ranges at that time.
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_MAINTENANCE_DISK_SPACE_MONITOR_H_
