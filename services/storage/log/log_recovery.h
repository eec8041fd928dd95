// Recovery of an acceptor log directory. Checks that the log belongs to this node, loads the
// manifest and verifies every record of every segment.
//
// A failed read does not prove a loss, so it leaves no trace in the manifest. The next recovery
// finds the records again if the error has ended. See "Unreadable records" in
// docs/internals/storage.md.
#ifndef SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_
#define SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/storage/env.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/manifest.h"
#include "services/storage/log/segment.h"
#include "services/storage/log/slot_index.h"
#include "services/storage/log/tolerant_read.h"

namespace synod::storage {

// Batches that may hold votes, and that read errors have made unidentifiable. Their segments must
// be kept until the consensus layer has declared the log repaired.
struct UnreadBatches {
  uint64_t first_segment = 0;  // ID of the oldest affected segment.
  SequenceRanges sequences;
  paxos::Ballot promised;  // The highest possible ballot of their votes.
};

// The start of a range that recovery could not read.
struct UnreadableSector {
  uint64_t segment = 0;
  std::string path;
  uint64_t offset = 0;
};

struct RecoveredLog {
  std::unique_ptr<Manifest> manifest;             // Lists the segment files.
  std::deque<std::shared_ptr<Segment>> segments;  // In manifest order, oldest first.
  SlotIndex index;                                // Locates each slot's record in the segments.
  std::vector<std::string> damage;  // Describes the corruption found. See AcceptorLog::damage().
  uint64_t next_sequence = 1;       // Sequence number of the next batch of records.
  uint64_t next_segment_id = 1;
  std::optional<UnreadBatches> unread_batches;
  std::vector<UnreadableSector> unreadable_sectors;
};

// Recovers the log in `dir`, or creates it if there is none. A new log gets `new_incarnation` as
// its unique ID (see paxos/incarnations.h). See AcceptorLog::Open() for errors. A directory that
// belongs to another cluster or node is not modified.
absl::StatusOr<RecoveredLog> RecoverLog(Env* env, const std::string& dir,
                                        const LogIdentity& identity, uint64_t new_incarnation,
                                        OnReadError on_read_error);

// Implements AcceptorLog::Open(), which uses OnReadError::kSkip.
absl::StatusOr<std::unique_ptr<AcceptorLog>> OpenAcceptorLog(Env* env,
                                                             const AcceptorLogOptions& options,
                                                             OnReadError on_read_error);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_
