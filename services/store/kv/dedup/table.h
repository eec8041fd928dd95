// The deduplication table. If a write has a request ID or belongs to a session, it executes at most
// once, no matter how often it appears in the log. Every attempt gets the same result. This file
// updates the table, and lookup.h reads it.
//
// Each principal (user) has its own part of the table, called an account. An account holds two
// kinds of entries:
//   - Request IDs of the form "REVISION/TEXT". They are evicted in REVISION order. The highest
//     evicted REVISION is the account's horizon. The horizon matters for IDs that are not in the
//     table. If the ID's REVISION is above the horizon, the write has never executed. Otherwise,
//     the write may have executed, so it is rejected.
//   - Sessions, which are opened by a replicated command. A session holds the result of each write
//     that the client may still retry. Sessions are evicted in LRU order, each with all of its
//     results. A write whose session is unknown is rejected.
//
// Invariants:
//   1. When the table is full, entries are evicted from the largest account. Every account keeps at
//      least the N request IDs with the highest revisions, where N is
//      DedupLimits::guaranteed_entries. Accounts of deleted users are evicted first and have no
//      guarantee.
//   2. Fewer than N / 2 of an account's request IDs have the current store revision as REVISION. If
//      a write that changes no key would exceed this limit, the store revision is incremented.
//   3. The horizon therefore stays below the revision of the principal's latest write, regardless
//      of what other principals send. An ID built from the current revision remains valid for the
//      principal's next N / 2 writes.
//
// Without authentication, all clients share one principal, because a retry may arrive on another
// connection, from another address, or at another member.
//
// A DedupTable object is used for a single log slot. All of the table's state is in the storage
// engine. It uses no clock, so it is identical on all replicas and is included in snapshots.
// Neither backups nor the store hash cover it.
//
// Not thread-safe. See mvcc/versions.h for status codes. After an error, the WriteSet must be
// discarded.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_TABLE_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_TABLE_H_

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/dedup/large_responses.h"
#include "services/store/kv/dedup/lookup.h"
#include "services/store/kv/dedup/records.h"
#include "services/store/kv/dedup/session.h"
#include "services/store/kv/dedup/session_cache.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

// In-memory state that is derived from the table and kept between log slots. The indexes let an
// eviction find its victim without a scan. Each index is built when an eviction first needs it and
// mirrors every later write, so results do not depend on when a replica was started. The cache must
// be discarded if a WriteSet is.
struct DedupCache {
  SessionCache sessions;
  // The (last use, session ID) pairs of an account's sessions, keyed by account number.
  std::map<int64_t, std::set<std::pair<int64_t, int64_t>>> session_lru;
  // The entry count of each evictable account, keyed by the account's record key.
  std::optional<std::map<std::string, int64_t>> evictable_accounts;
};

class DedupTable {
 public:
  // All arguments must outlive the table.
  DedupTable(WriteSet& writes, State& state, const DedupLimits& limits, DedupCache& cache);

  // Initializes the table of a store that was restored at `revision`. A backup does not include the
  // table, so all request IDs with earlier revisions are rejected.
  static void InitAfterRestore(WriteSet& writes, Revision revision);

  // See FindRetryResult() in lookup.h.
  absl::StatusOr<std::optional<RetryResult>> Find(const AuthStore& auth, const Command& command);

  // Stores the result of a command that has just been executed. Precondition: the command is not a
  // retry, that is, Find() returned nullopt. May increment the store revision and
  // `result.revision` to maintain invariant 2.
  //
  // If a write with a request ID fails, the error is not stored, so that the client can retry after
  // fixing the cause. If a write in a session fails, the error is stored, so that a delayed attempt
  // cannot execute after the client has seen the error.
  absl::Status Record(const Command& command, Result& result);

  // Opens a session for `user`. An empty `user` means an anonymous client. Later writes must
  // present `secret` to use the session. Returns the session ID, which is never reused.
  absl::StatusOr<int64_t> OpenSession(absl::string_view user, int64_t secret);

  // Detaches a deleted user's entries from the user name, so that a new user with the same name
  // does not inherit them.
  absl::Status RemoveUser(absl::string_view user);

  // Adds the modified sessions to the WriteSet. Must be called after the slot's last command.
  absl::Status Flush();

 private:
  // A session that has been read since the last Flush().
  struct LoadedSession {
    std::string user;
    int64_t account = 0;
    SessionRecord record;
    size_t encoded_bytes = 0;  // size of the stored record
    bool modified = false;
  };

  // Returns the session of a write, or null if the write's principal has no such session. The
  // pointer is valid until the next call to Update() or Flush().
  LoadedSession* LoadSession(const CommandHeader& header);
  // Runs `change` on the account of `user`, creating the account if necessary. Then evicts entries
  // if the table is full.
  absl::Status Update(absl::string_view user, absl::FunctionRef<void(DedupAccount&)> change);
  // Writes the account and updates `totals_`. `entries_before` is the number of entries that
  // `totals_` currently counts for this account.
  void SaveAccount(const std::string& key, DedupAccount account, int64_t entries_before);
  void EraseAccount(const std::string& key);
  // Sets the last use of a session to the current log position.
  void MarkUsed(int64_t account, int64_t id, SessionRecord& session);

  void AddRequestId(DedupAccount& account, const Command& command, Result& result);
  absl::Status AddToSession(const Command& command, const Result& result);
  DedupEntry MakeEntry(int64_t account, const CommandHeader& header, const Result& result);
  void ReleaseEntry(const DedupEntry& entry);

  void EvictFromLargestAccount();
  void EvictOldestRequestIds(DedupAccount& account);
  void EvictLruSession(DedupAccount& account);

  WriteSet& writes_;
  State& state_;
  const DedupLimits& limits_;
  DedupCache& cache_;
  RecordReader reader_;
  LargeResponses large_responses_;
  DedupTotals totals_;                         // valid only within a single public method call
  std::map<int64_t, LoadedSession> sessions_;  // keyed by session ID
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_TABLE_H_
