// A reference model of the sessions in the deduplication table (services/store/kv/dedup/table.h).
// It covers only what the simulator's balancers use. All clients are anonymous, every response is
// small enough to be stored, and the table never reaches DedupLimits::max_entries.
//
// The model identifies a session by its secret, which must be unique. It does not predict the IDs
// that the store assigns to sessions.
//
// This class is a thread-compatible value type.
#ifndef SYNOD_TESTS_SUPPORT_MODEL_SESSION_MODEL_H_
#define SYNOD_TESTS_SUPPORT_MODEL_SESSION_MODEL_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "common/etcd/session_write.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

class SessionModel {
 public:
  explicit SessionModel(const DedupLimits& limits)
      : max_sessions_(limits.max_sessions_per_principal) {}

  // Must be called before the commands of each log slot.
  void BeginLogSlot() { ++log_slot_; }

  // Opens a session. If there are too many, first evicts the session that was last used in the
  // earliest log slot. Among several such sessions, the oldest is evicted.
  void Open(int64_t secret);

  // Returns the stored result if the write has already been executed, or an error if the write must
  // be rejected. Returns nullopt if the write should be executed. `revision` is the current
  // revision of the store.
  std::optional<Result> Find(const etcd::SessionWrite& write, Revision revision) const;

  // Records the result of a write, even if it is an error. Precondition: Find() returned nullopt.
  void Record(const etcd::SessionWrite& write, Result result);

 private:
  struct ExecutedWrite {
    int64_t sequence = 0;
    Result result = {};
  };
  struct Session {
    int64_t secret = 0;
    uint64_t last_use = 0;  // Log slot of the opening or of the last executed write.
    int64_t first_incomplete_sequence = 0;
    std::map<size_t, ExecutedWrite> latest_writes = {};  // Keyed by SessionWrite::slot().
  };

  int64_t max_sessions_;
  uint64_t log_slot_ = 0;
  std::vector<Session> sessions_;  // In the order in which they were opened.
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_SUPPORT_MODEL_SESSION_MODEL_H_
