// The durability model of FaultEnv, the fault-injecting file system for tests. It tracks the files
// that a process sees, the files that are certain to survive a power loss, and the operations that
// are visible but not yet durable.
//
// A write or a directory change is visible as soon as it is issued. It then goes through three
// stages:
//   1. In flight. Any crash discards a random suffix of the operations in flight, including syncs.
//      Only an asynchronous disk has this stage.
//   2. Settled. The operation survives the death of the process. A power loss discards a random
//      suffix of the settled directory changes. Each sector of a settled write is independently
//      kept, lost or torn.
//   3. Durable. The operation reaches this stage when a sync that covers it has settled.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SUPPORT_DISK_DISK_STATE_H_
#define SYNOD_TESTS_SUPPORT_DISK_DISK_STATE_H_

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "tests/support/disk/disk_image.h"

namespace synod::storage {

// The effects of injected faults. Callers can count these events to measure test coverage.
enum class DiskEvent {
  kWriteTorn,
  kSectorLost,
  kDirectoryEntryLost,
  kWriteFailed,
  kSyncFailed,
  kDiskFull,
};

struct DiskOptions {
  // If true, operations stay in flight until Settle(). The simulator needs this mode, because its
  // disk operations return immediately but take virtual time to complete.
  bool asynchronous = false;
  // If true, a crash never tears a write to the only intact copy of an acceptor log's manifest.
  bool protect_last_manifest_copy = false;
  // Called for every event, if set. The callback must not access the disk.
  std::function<void(DiskEvent)> on_event{};
};

class DiskState {
 public:
  // The probabilities that settled operations survive a power loss.
  struct SurvivalProbabilities {
    double directory_change = 0.5;  // Applies only if all earlier changes have survived.
    double sector = 0.5;            // A surviving sector may still be torn.
  };

  explicit DiskState(DiskOptions options) : options_(std::move(options)) {}

  // Callers may modify the images directly to inject corruption.
  DiskImage& visible() { return visible_; }
  const DiskImage& visible() const { return visible_; }
  DiskImage& durable() { return durable_; }
  const DiskImage& durable() const { return durable_; }

  // Passes `event` to DiskOptions::on_event.
  void Report(DiskEvent event) const {
    if (options_.on_event) options_.on_event(event);
  }

  // Makes the operation visible and puts it in flight. A synchronous disk settles it at once.
  void Issue(DiskOperation operation);

  // Settles all operations in flight.
  void Settle();

  // Records that a sync of `file` failed. Later syncs do not cover the earlier writes to the file,
  // except in sectors that are written again.
  void FailSync(FileNumber file);

  // Turns all later operations of `kind` into no-ops. `kind` must be kSync or kSyncDir.
  void IgnoreSyncs(DiskOperation::Kind kind) { ignored_syncs_.insert(kind); }

  // These methods simulate the death of the process and a power loss. The comment at the top of
  // this file describes what survives each kind of crash.
  void KillProcess(Random& random);
  void LosePower(Random& random, const SurvivalProbabilities& probabilities);

  // Discards all operations and makes `image` both visible and durable.
  void Reset(DiskImage image);

  // Durably removes the files at or below `root`.
  void RemoveUnder(const std::string& root);

  // These methods return true if a write to the file or the sector is not durable yet.
  bool HasPendingWrite(FileNumber file) const;
  bool HasPendingWrite(const FileSector& sector) const;

  // Returns true if either of the file's last two writes touched `sector`.
  bool HasRecentWrite(const FileSector& sector) const;

 private:
  struct Extent {
    uint64_t begin = 0;
    uint64_t end = 0;
  };

  // Undoes the effect of FailSync() for the sectors that `write` modifies, so that the next sync
  // makes those sectors durable.
  void MarkDirty(const DiskOperation& write);
  void SettleOperation(DiskOperation operation);
  void SettleRandomPrefix(Random& random);
  void PersistRandomSectors(const DiskOperation& write, double probability, Random& random);
  bool IsProtectedFromTearing(FileNumber file) const;

  const DiskOptions options_;
  std::set<DiskOperation::Kind> ignored_syncs_;
  bool any_sync_failed_ = false;  // Lets MarkDirty() skip its search in the common case.
  DiskImage visible_;
  DiskImage durable_;
  std::vector<DiskOperation> in_flight_;
  std::vector<DiskOperation> settled_;  // Contains no syncs and no durable operations.
  std::map<FileNumber, std::array<Extent, 2>> recent_writes_;  // Newest first.
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_DISK_STATE_H_
