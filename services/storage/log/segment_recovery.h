// Recovery of one acceptor log segment, whose files may be corrupt or missing.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SEGMENT_RECOVERY_H_
#define SYNOD_SERVICES_STORAGE_LOG_SEGMENT_RECOVERY_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/storage/env.h"
#include "services/storage/log/segment.h"
#include "services/storage/log/segment_scan.h"

namespace synod::storage {

struct RecoveredSegment {
  std::shared_ptr<Segment> segment;
  SegmentScan scan;
  std::vector<std::string> damage;  // One description per corrupt region.
};

// Recovers the segment that holds the batches [first_sequence, end_sequence). `end_sequence` is
// nullopt for the last segment of the log. If batches may be missing from the end of the last
// segment, the result's `scan.batches` ends with a placeholder entry for them. `lost_batches` lists
// the batches that an earlier recovery reported as lost.
//
// Missing, truncated, unreadable and overwritten files are reported as damage in the result. An
// error is returned only for problems that the operator can fix, such as missing permissions or
// file descriptor exhaustion.
absl::StatusOr<RecoveredSegment> RecoverSegment(Env* env, const std::string& dir,
                                                const SegmentIdentity& identity,
                                                uint64_t first_sequence,
                                                std::optional<uint64_t> end_sequence,
                                                const SequenceRanges& lost_batches);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SEGMENT_RECOVERY_H_
