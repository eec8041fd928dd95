// The interface for reading the store. StateMachine::View() (state_machine.h) returns a view of the
// newest state.
//
// The methods serve gets, transactions and watches. All other reads are free functions that take a
// view. They are grouped by topic in change_feed.h, lease_reads.h, metadata_reads.h,
// probe_write.h, repair_reads.h and shard_reads.h.
//
// Thread safety: a view is immutable and may be used from any thread.
#ifndef SYNOD_SERVICES_STORE_KV_READ_VIEW_H_
#define SYNOD_SERVICES_STORE_KV_READ_VIEW_H_

#include <cstddef>
#include <cstdint>
#include <expected>
#include <limits>
#include <memory>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "common/base/ids.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/read/changes.h"
#include "services/store/kv/read/range_cursor.h"

namespace synod::sharding::v1 {
class ShardState;
}  // namespace synod::sharding::v1

namespace synod::kv {

// Returns the error of a read that has failed with `status`.
Error ClassifyReadError(const absl::Status& status);
// Converts a storage error back to a status, which is DataLoss only if the data may be damaged.
absl::Status ToReadStatus(Error error);

// The result of a read. The error is never kNone. Storage failures are reported as kUnreadable or
// kReadFailed.
template <class T>
using ReadResult = std::expected<T, Error>;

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
};

// An immutable view of the store as it was after one call to StateMachine::Apply(). A view prevents
// the engine from deleting obsolete files and history, so hold it only during a request.
class ReadView {
 public:
  virtual ~ReadView() = default;

  Slot applied() const { return contents_.applied; }  // The last log slot that this view reflects.
  Revision revision() const { return contents_.bounds.revision; }
  Revision compact_revision() const { return contents_.bounds.compact_revision; }
  ClusterVersion cluster_version() const { return contents_.cluster_version; }
  const AuthStore& auth() const { return *contents_.auth; }  // The users and roles.
  const Alarms& alarms() const { return *contents_.alarms; }

  // Returns null if the cluster has never been sharded. Otherwise, the store may hold keys that it
  // must not serve, so the caller must check a request with shard/placement.h before reading.
  const sharding::v1::ShardState* shard_state() const { return contents_.shard_state; }

  // Returns kNone if `principal` has the required access, or the authorization error otherwise.
  // Assumes that authentication is enabled. Reads from the engine only if it has to check the keys
  // attached to a lease. `is_cancelled` is called before each seek.
  virtual Error Authorize(const Principal& principal, const RequiredAccess& access,
                          IsCancelled is_cancelled) const = 0;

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

  // Runs WalkChanges() (changes.h) up to revision(). History below compact_revision() may remain
  // readable for a while. Once that history has been dropped, this method returns kCompacted.
  ReadResult<ChangeCursor> Changes(const ChangeCursor& from, ChangeReader& reader) const;

  // Returns the last view with an earlier compaction revision, or null once that has been released
  // (see StateMachine::Options::compaction_grace). The result must not outlive this view.
  virtual std::shared_ptr<const ReadView> BeforeCompaction() const { return nullptr; }

  // The remaining methods are the building blocks of the free functions.

  // Runs `read` on the stored versions and translates its status. The versions honor `limits`,
  // except for the limit on bytes. A read whose duration is unbounded must use this method.
  virtual Error ReadVersions(ReadLimits limits,
                             absl::FunctionRef<absl::Status(const Versions&)> read) const = 0;
  // Returns the stored versions for a short read, which cannot be canceled.
  const Versions& versions() const { return *contents_.versions; }
  RevisionBounds bounds() const { return contents_.bounds; }
  // Returns false if the record with the applied slot and the revisions is missing or corrupt.
  bool is_readable() const { return contents_.open_error == Error::kNone; }
  Error open_error() const { return contents_.open_error; }  // The error of every read, if any.

  // Translates the status of a failed read, and reports DataLoss to the DamageHandler.
  Error ToReadError(const absl::Status& status) const;
  template <class T>
  ReadResult<T> ToReadResult(absl::StatusOr<T> response) const {
    if (!response.ok()) return std::unexpected(ToReadError(response.status()));
    return *std::move(response);
  }

 protected:
  // The subclass must keep the targets of the pointers alive.
  struct Contents {
    Slot applied{};
    RevisionBounds bounds{};
    ClusterVersion cluster_version{};
    Error open_error = Error::kUnreadable;
    const AuthStore* auth = nullptr;
    const Alarms* alarms = nullptr;
    const sharding::v1::ShardState* shard_state = nullptr;
    const EngineVersions* versions = nullptr;
  };

  ReadView() = default;
  ReadView(const ReadView&) = default;

  // Only a constructor may call this method.
  void set_contents(const Contents& contents) { contents_ = contents; }

 private:
  Contents contents_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_VIEW_H_
