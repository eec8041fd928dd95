// Recovery of an acceptor log directory. Checks that the log belongs to this node, loads the
// manifest and verifies every record of every segment.
#ifndef SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_
#define SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/manifest.h"
#include "services/storage/log/segment.h"
#include "services/storage/log/slot_index.h"

namespace synod::storage {

struct RecoveredLog {
  std::unique_ptr<Manifest> manifest;             // Lists the segment files.
  std::deque<std::shared_ptr<Segment>> segments;  // In manifest order, oldest first.
  SlotIndex index;                                // Locates each slot's record in the segments.
  std::vector<std::string> damage;  // Describes the corruption found. See AcceptorLog::damage().
  uint64_t next_sequence = 1;       // Sequence number of the next batch of records.
  uint64_t next_segment_id = 1;
};

// Recovers the log in `dir`, or creates it if there is none. A new log gets `new_incarnation` as
// its unique ID (see paxos/incarnations.h). See AcceptorLog::Open() for errors. A directory that
// belongs to another cluster or node is not modified.
absl::StatusOr<RecoveredLog> RecoverLog(Env* env, const std::string& dir,
                                        const LogIdentity& identity, uint64_t new_incarnation);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_LOG_RECOVERY_H_
