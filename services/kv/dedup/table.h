// The deduplication table: a write that is identified by a request ID or by a session executes at
// most once, however often it appears in the log, and every attempt gets the same result. This file
// has the write side; lookup.h has the read side.
//
// Each principal has an account with entries of two kinds:
//   - Request IDs, "REVISION/NAME". They are evicted in the order of REVISION. The highest evicted
//     REVISION is the account's horizon. An unknown ID above the horizon has never executed. An
//     unknown ID at or below it may have, and is rejected.
//   - Sessions, which are opened through the log. A session holds the results from the first
//     sequence number that its owner still needs, and is evicted as a whole, least recently used
//     first. A write in an unknown session is rejected.
//
// Invariants:
//   1. When the table is full, the largest account loses entries. Every account keeps the
//      DedupLimits::guaranteed_entries request IDs with the highest revisions. Accounts of deleted
//      users go first and have no guarantee.
//   2. Fewer than half of the guaranteed entries of an account have the current revision in their
//      IDs. If writes that change no key would break this, the store advances by an empty revision.
//   3. Therefore the horizon stays below the revision of the principal's latest write, whatever
//      other principals send. An ID built from a current response is accepted until the same
//      principal has made another guaranteed_entries / 2 writes.
//
// Without authentication, all clients are one principal, because a retry may arrive on another
// connection, from another address, and at another member.
//
// The table keeps no state in memory and uses no clock, so replicas agree and snapshots contain it.
//
// Not thread-safe. Status codes: versions.h. After an error the WriteSet must be discarded.
#ifndef SYNOD_SERVICES_KV_DEDUP_TABLE_H_
#define SYNOD_SERVICES_KV_DEDUP_TABLE_H_

#include <cstdint>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/kv/command/command.h"
#include "services/kv/dedup/large_responses.h"
#include "services/kv/dedup/records.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/write_set.h"
#include "services/kv/types.h"

namespace synod::kv {

class DedupTable {
 public:
  // All arguments must outlive the table.
  DedupTable(WriteSet& writes, State& state, const DedupLimits& limits);

  // Initializes the table of a store that was restored at `revision`. Backups have no entries, so
  // all request IDs with earlier revisions are rejected.
  static void InitRestored(WriteSet& writes, Revision revision);

  // Stores the result of a command for which FindRetryResult returned nullopt. May advance the
  // revision of the state and of `result` (invariant 2).
  //
  // Under a request ID, a rejection is not stored, so that the client can retry after fixing the
  // cause. In a session it is, so that a delayed attempt cannot execute after the client has seen
  // the rejection.
  absl::Status Record(const Command& command, Result& result);

  // Opens a session for `user` (empty: anonymous) and returns its ID, which is never reused.
  absl::StatusOr<int64_t> OpenSession(absl::string_view user, int64_t secret);

  // Detaches the entries of a deleted user, so that a new user of that name does not inherit them.
  absl::Status RemoveUser(absl::string_view user);

 private:
  // Runs `change` on the account of `user`, which is created if necessary, and then evicts.
  absl::Status Update(absl::string_view user, absl::FunctionRef<void(DedupAccount&)> change);
  // Also brings the totals up to date. `entries_before` is what they count for this account.
  void SaveAccount(const std::string& key, DedupAccount account, int64_t entries_before);

  void AddRequestId(DedupAccount& account, const Command& command, Result& result);
  void AddToSession(DedupAccount& account, const Command& command, const Result& result);
  std::string MakeEntry(const DedupAccount& account, const Command& command, const Result& result);
  void ReleaseEntry(absl::string_view key, absl::string_view entry);

  void EvictFromLargestAccount();
  void EvictOldestRequestIds(DedupAccount& account);
  void EvictLeastRecentSession(DedupAccount& account);

  WriteSet& writes_;
  State& state_;
  const DedupLimits& limits_;
  RecordReader reader_;
  LargeResponses large_responses_;
  DedupTotals totals_;  // valid during one operation
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_TABLE_H_
