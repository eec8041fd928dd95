// The deduplication table. A write that is identified by a request ID or by a session executes at
// most once, no matter how often it appears in the log, and every attempt gets the same result.
// This file contains the write side. See lookup.h for the read side.
//
// Each principal (user) has its own part of the table, called an account, with two kinds of
// entries:
//   - Request IDs of the form "REVISION/NAME". They are evicted in REVISION order. The highest
//     evicted REVISION is the account's horizon. An unknown ID above the horizon has never
//     executed. An unknown ID at or below the horizon may have executed and is rejected.
//   - Sessions, which are opened by a log command. A session holds the result of each write that
//     its owner may still retry. Sessions are evicted as a whole, in LRU order. A write
//     in an unknown session is rejected.
//
// Invariants:
//   1. When the table is full, entries are evicted from the largest account. Every account keeps
//      the DedupLimits::guaranteed_entries request IDs with the highest revisions. Accounts of
//      deleted users are evicted first and have no guarantee.
//   2. Fewer than half of an account's guaranteed entries have the current revision in their IDs.
//      If writes that change no key would exceed this limit, the revision is incremented anyway.
//   3. The horizon therefore stays below the revision of the principal's latest write, regardless
//      of what other principals send. An ID with the current revision is accepted until the
//      same principal has made another guaranteed_entries / 2 writes.
//
// Without authentication, all clients share one principal, because a retry may arrive on another
// connection, from another address, or at another member.
//
// The table keeps no state in memory and uses no clock, so it is identical on all replicas and is
// included in snapshots.
//
// Not thread-safe. See mvcc/versions.h for status codes. After an error, the WriteSet must be
// discarded.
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
#include "services/kv/model/types.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/write_set.h"

namespace synod::kv {

class DedupTable {
 public:
  // All arguments must outlive the table.
  DedupTable(WriteSet& writes, State& state, const DedupLimits& limits);

  // Initializes the table of a store that was restored at `revision`. A backup does not include the
  // table, so all request IDs with earlier revisions are rejected.
  static void InitAfterRestore(WriteSet& writes, Revision revision);

  // Stores the result of a command that has just been executed for the first time, i.e.
  // FindRetryResult() returned nullopt for it. May increment the store revision and
  // `result.revision` to maintain invariant 2.
  //
  // If a write with a request ID fails, the error is not stored, so that the client can retry after
  // fixing the cause. If a write in a session fails, the error is stored, so that a delayed attempt
  // cannot execute after the client has seen the error.
  absl::Status Record(const Command& command, Result& result);

  // Opens a session for `user`, which is empty for an anonymous client. Returns the session ID,
  // which is never reused.
  absl::StatusOr<int64_t> OpenSession(absl::string_view user, int64_t secret);

  // Detaches the entries of a deleted user, so that a new user of that name does not inherit them.
  absl::Status RemoveUser(absl::string_view user);

 private:
  // Runs `change` on the account of `user`, creating the account if necessary. Then evicts entries
  // if the table is full.
  absl::Status Update(absl::string_view user, absl::FunctionRef<void(DedupAccount&)> change);
  // Writes the account and updates the totals. `entries_before` is the number of entries that the
  // totals currently include for this account.
  void SaveAccount(const std::string& key, DedupAccount account, int64_t entries_before);

  void AddRequestId(DedupAccount& account, const Command& command, Result& result);
  void AddToSession(DedupAccount& account, const Command& command, const Result& result);
  std::string MakeEntry(const DedupAccount& account, const Command& command, const Result& result);
  void ReleaseEntry(absl::string_view key, absl::string_view entry);

  void EvictFromLargestAccount();
  void EvictOldestRequestIds(DedupAccount& account);
  void EvictLruSession(DedupAccount& account);

  WriteSet& writes_;
  State& state_;
  const DedupLimits& limits_;
  RecordReader reader_;
  LargeResponses large_responses_;
  DedupTotals totals_;  // valid during one operation
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_TABLE_H_
