// Erases what nobody can read any more, piece by piece: the keys that were deleted before the
// compaction floor, and the large values that were replaced before it.
//
// Invisible: no read at or above the floor, no result and no hash tells how far it has come. So
// replicas may be at different points, and a restart may begin anew.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_MVCC_SWEEPER_H_
#define SYNOD_SERVICES_KV_MVCC_SWEEPER_H_

#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/write_set.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class Sweeper {
 public:
  // Adds the next erasures to `writes`. `engine` is what these will change. False when nothing is
  // left to erase below this floor.
  absl::StatusOr<bool> Sweep(const storage::EngineReader& engine, Revision floor, WriteSet& writes);

 private:
  absl::Status SweepKeys(Revision floor, WriteSet& writes);
  // Looks at some keys of one bucket. False when there is nothing left in this round.
  absl::StatusOr<bool> SweepBucket(Revision floor, WriteSet& writes, int& budget);
  absl::Status SweepValues(const storage::EngineReader& engine, Revision floor, WriteSet& writes);

  // Each goes through all that there is, again after each rise of the floor.
  struct Pass {
    Revision floor = -1;  // when it began
    bool in_progress = false;
    std::string next;  // key to look at
  };
  // True when there is something to do.
  static bool Begin(Revision floor, absl::string_view first, Pass& pass);

  Pass keys_;
  Pass values_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_SWEEPER_H_
