// The interface for reading the store. StateMachine::View() (state_machine.h) returns a view of the
// newest state.
//
// Thread safety: a view is immutable and may be used from any thread.
#ifndef SYNOD_SERVICES_STORE_KV_READ_VIEW_H_
#define SYNOD_SERVICES_STORE_KV_READ_VIEW_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "common/base/ids.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/read/range_cursor.h"
#include "services/store/kv/read/scrub.h"

namespace synod::sharding::v1 {
class ShardState;
}  // namespace synod::sharding::v1

namespace synod::kv {

// The result of a read. Storage failures are reported as kUnreadable.
template <class T>
struct ReadResult {
  Error error = Error::kNone;
  T response;
};

// A callback that returns true if the read has been canceled. The read then fails with kCancelled.
// The callback runs on the reading thread every few hundred keys.
using IsCancelled = absl::FunctionRef<bool()>;

struct ReadLimits {
  IsCancelled is_cancelled;
  size_t max_response_bytes =
      std::numeric_limits<size_t>::max();  // A larger response fails with kResponseTooLarge.
  std::string* lost_key = nullptr;         // If not null, receives the key whose value is lost.
  // If false, a damaged value fails the read with kCancelled, because a repair waits for peers.
  bool may_repair = true;
  bool omits_lost_values = false;  // Applies only to Hash(). See HashResponse::omitted.
};

// The damaged data that ReadView::Walk() has omitted, in ascending order.
struct SkippedKeys {
  std::vector<std::string> keys{};  // The keys whose values are lost.
  std::vector<Span> ranges{};       // Each extends from unreadable records to the end of a bucket.

  bool empty() const { return keys.empty() && ranges.empty(); }
  friend bool operator==(const SkippedKeys&, const SkippedKeys&) = default;
};

// An immutable view of the store as it was after one call to StateMachine::Apply(). A view prevents
// the engine from deleting obsolete files and history, so hold it only during a request.
class ReadView {
 public:
  virtual ~ReadView() = default;
  virtual Slot applied() const = 0;  // The last log slot that this view reflects.
  virtual Revision revision() const = 0;
  virtual Revision compact_revision() const = 0;
  virtual ClusterVersion cluster_version() const = 0;

  // Returns null if the cluster has never been sharded. Otherwise, the store may hold keys that it
  // must not serve, so the caller must check a request with shard/placement.h before reading.
  virtual const sharding::v1::ShardState* shard_state() const = 0;
  // Runs `read` on the stored versions and translates its status. See shard_reads.h.
  virtual Error ReadVersions(ReadLimits limits,
                             absl::FunctionRef<absl::Status(const Versions&)> read) const = 0;

  // Executes `request`. The key-value pairs are passed to `sink` instead of being stored in the
  // response. On error, the caller must discard both the pairs and the response. Precondition:
  // Validate(request) is kNone.
  virtual ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits,
                                          KeyValueSink sink) const = 0;
  // Like the overload above, but returns the key-value pairs in the response.
  ReadResult<RangeResponse> Range(const RangeRequest& request, ReadLimits limits) const;
  ReadResult<RangeResponse> Range(const RangeRequest& request) const {
    return Range(request, {[] { return false; }});
  }

  // Executes `cursor.request` like Range(), but leaves the pairs that `sinks.pair` does not accept
  // to ContinueRange(). The limit on bytes applies only to the memory for sorting.
  virtual ReadResult<RangeResponse> BeginRange(RangeCursor& cursor, ReadLimits limits,
                                               RangeSinks sinks) const = 0;
  // Passes the next pairs to `sink` until it returns false. Stops earlier to bound its duration.
  // Precondition: cursor.remaining_pairs > 0.
  virtual Error ContinueRange(RangeCursor& cursor,
                              absl::FunctionRef<bool(const KeyValueView&)> sink) const = 0;

  // Returns roughly how many records of deleted keys a scan of `range` steps over on this replica.
  // Does not read from the engine.
  virtual int64_t DeadKeysIn(KeyRange range, bool is_historical) const = 0;

  // The ranges that exceed the limit on bytes are returned as deferred reads.
  // Precondition: Validate() returns kNone and IsReadOnly(request) is true.
  // TxnAt() returns the result that the transaction had at `revision`, which must be positive.
  virtual ReadResult<TxnResponse> TxnAt(Revision revision, const TxnRequest& request,
                                        ReadLimits limits) const = 0;
  ReadResult<TxnResponse> Txn(const TxnRequest& request, ReadLimits limits) const {
    return TxnAt(revision(), request, limits);
  }
  ReadResult<TxnResponse> Txn(const TxnRequest& request) const {
    return Txn(request, {[] { return false; }});
  }

  // Computes a hash that covers the keys at `revision` and every change from the compaction
  // revision up to `revision`. A `revision` <= 0 means the newest revision. Replicas with the same
  // compaction revision return the same hash for the same `revision`, regardless of what they have
  // applied since. The hash is not compatible with etcd's. This method reads the whole store but
  // uses constant memory. It returns kCompacted if `revision` has been compacted. Shards must
  // also have the same HashResponse::map_version.
  virtual ReadResult<HashResponse> Hash(Revision revision, ReadLimits limits) const = 0;

  // Visits the keys of `span` that are live at `revision`, with their values and in ascending
  // order, until `visit` returns false. Uses constant memory. Skips damaged data, and adds it to
  // `*skipped`.
  virtual Error Walk(const Span& span, Revision revision, VersionVisitor visit,
                     IsCancelled is_cancelled, SkippedKeys* skipped) const = 0;

  // See probe_write.h. If the error is kUnreadable, the response is the affected key or empty.
  virtual ReadResult<std::string> ProbeWrite(const Request& request,
                                             IsCancelled is_cancelled) const = 0;

  // See read/scrub.h.
  virtual absl::StatusOr<uint64_t> ScrubValues(ScrubCursor& cursor) const = 0;
  virtual absl::StatusOr<std::string> ReadVersion(const VersionId& id, bool repair) const = 0;

  // Runs WalkChanges() (changes.h) up to revision(). History below compact_revision() may remain
  // readable for a while. Once that history has been dropped, this method returns kCompacted.
  virtual ReadResult<ChangeCursor> Changes(const ChangeCursor& from,
                                           ChangeReader& reader) const = 0;

  // Returns the last view with an earlier compaction revision, or null once that has been released
  // (see StateMachine::Options::compaction_grace). The result must not outlive this view.
  virtual std::shared_ptr<const ReadView> BeforeCompaction() const { return nullptr; }

  // Returns the alarms of `type`, or all alarms for kNone, sorted by member ID.
  virtual ReadResult<AlarmResponse> Alarms(AlarmType type) const = 0;

  // Returns the backup that was reported last, or an empty record if there is none.
  virtual ReadResult<BackupRecord> LastBackup() const = 0;

  // Returns the users and roles.
  virtual const AuthStore& auth() const = 0;
  // See FindLoginExpiry() in auth/logins.h.
  virtual ReadResult<int64_t> LoginExpiry(absl::string_view user, int64_t signed_expiry) const = 0;
  // Returns kNone if `principal` has the required access, or the authorization error otherwise.
  // Assumes that authentication is enabled. Reads from the engine only if it has to check the keys
  // attached to a lease. `is_cancelled` is called before each seek.
  virtual Error Authorize(const Principal& principal, const RequiredAccess& access,
                          IsCancelled is_cancelled) const = 0;

  // Looks up `command` in the deduplication table (dedup/lookup.h). Returns the stored result or a
  // deduplication error, or nullopt if the write has not executed yet. Precondition:
  // command.header.is_deduplicated().
  virtual ReadResult<std::optional<Result>> FindRetryResult(const Command& command) const = 0;

  // Returns up to `limit` leases with IDs above `after_id`. IDs are ordered as unsigned numbers and
  // are never 0.
  virtual ReadResult<std::vector<Lease>> Leases(int64_t after_id, size_t limit) const = 0;
  virtual ReadResult<std::optional<Lease>> FindLease(int64_t id) const = 0;
  // Returns the keys attached to the lease, in ascending order. Omits the keys of other shards.
  virtual ReadResult<std::vector<std::string>> KeysOfLease(int64_t id, ReadLimits limits) const = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_VIEW_H_
