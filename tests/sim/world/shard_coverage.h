// The coverage points (coverage.h) of sharded runs.
#ifndef SYNOD_TESTS_SIM_WORLD_SHARD_COVERAGE_H_
#define SYNOD_TESTS_SIM_WORLD_SHARD_COVERAGE_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

namespace synod::sim {

// These faults are counted separately for each phase of a move, and only if they affect the root or
// one of the two shards of the range.
enum class MoveFault {
  kCoordinatorCrashed,
  kCoordinatorIsolated,
  kOwnerLeaderCrashed,
  kOtherLeaderCrashed,
  kShardCrashed,
  kShardSplit,
  kShardIsolated,
  kCallLost,
  kCallDelayed,
  kCallDuplicated,
  kCallFromOldMap,
  kCallFromOldLeader,
  kStaleMap,
  kNoSpace,
  kSnapshotInstalled,
};
inline constexpr size_t kNumMoveFaults = static_cast<size_t>(MoveFault::kSnapshotInstalled) + 1;
inline constexpr size_t kNumMovePhases = 4;

enum class ShardPoint {
  kShardAdded,
  kShardRemoved,
  kLastShardRemoved,
  kMovedFromRoot,
  kMovedToRoot,
  kMovedBetweenShards,
  kCopyAborted,
  kFreezeAborted,
  kFreezeTimedOut,
  kPurgeFinished,
  kRangeDiscarded,
  kPartialRevisionImported,
  kLeasedKeyMoved,
  kEndedLeaseMoved,
  kLeasedKeyDeleted,
  kPutRacedWithLeaseEnd,
  kLeaseIdReused,
  kWriteRejected,
  kRetryAtPreviousOwner,
  kOldRequestIdRejected,
  kReadFromPreviousOwner,
  kSpanningCallRejected,
  kRevisionsAligned,
  kWriteOutOfOrder,
  kWatcherRedirected,
  kWatchProgress,
};
inline constexpr size_t kNumShardPoints = static_cast<size_t>(ShardPoint::kWatchProgress) + 1;

class ShardCoverage {
 public:
  void Hit(ShardPoint point) { ++counts_[static_cast<size_t>(point)]; }
  // `phase` is 0 for copying, 1 for frozen, 2 for moved, and 3 for purging.
  void Hit(MoveFault fault, size_t phase) {
    ++counts_[kNumShardPoints + static_cast<size_t>(fault) * kNumMovePhases + phase];
  }
  void Add(const ShardCoverage& other);

  // See Coverage.
  std::string FormatTable() const;
  std::string FormatMissingPoints() const;

 private:
  std::array<uint64_t, kNumShardPoints + kNumMoveFaults * kNumMovePhases> counts_{};
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_SHARD_COVERAGE_H_
