// Executes the puts and deletes of one command. They are all assigned the next revision. The store
// advances to that revision only if the command changes at least one key.
//
// Not thread-safe. See versions.h for the errors that the methods can return.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_MUTATION_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_MUTATION_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/types/span.h"
#include "services/store/kv/model/request_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

class Mutation {
 public:
  // `bounds` holds the revision and the compaction revision of the store before the command.
  Mutation(WriteSet& writes, RevisionBounds bounds) : writes_(writes), bounds_(bounds) {}

  // Put() may be called only after CheckPut() (txn.h) has succeeded. Previous pairs that exceed
  // `budget` are returned as a DeferredRead.
  absl::StatusOr<PutResponse> Put(const PutRequest& request, RequestBudget& budget);
  absl::StatusOr<DeleteRangeResponse> DeleteRange(const DeleteRangeRequest& request,
                                                  RequestBudget& budget);

  // Deletes `keys`. The list must be sorted in ascending order and must contain exactly the live,
  // writable keys of `grant` that are less than `upper`. An empty `upper` means no bound.
  absl::Status DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys,
                               absl::string_view upper);

  const Versions& versions() const { return writes_; }

  // Returns the current revision, including this command's changes. Later operations of the command
  // read at this revision. It is also the revision in the response header.
  Revision revision() const { return bounds_.revision + (change_count_ > 0 ? 1 : 0); }

  // Returns a read that later gives the result that `request` has at this point of the command.
  DeferredRead Defer(RangeRequest request) const;

  // Return the number of keys that Put() and DeleteRange() have changed so far.
  uint32_t put_count() const { return put_count_; }
  uint32_t delete_count() const { return delete_count_; }

 private:
  // Reads a pair for the response. Returns nullopt if that exceeds `budget`.
  static absl::StatusOr<std::optional<KeyValue>> ReadPair(absl::string_view key, Version version,
                                                          ValueReader& values,
                                                          RequestBudget& budget);

  // Updates the record of `lease` when `key` is attached to it, and returns the lease's grant ID.
  // The lease must exist.
  absl::StatusOr<int64_t> AttachToLease(int64_t lease, const std::string& key);

  // The buckets (see buckets.h) at the two ends of a deleted range may be only partly inside the
  // range. This method deletes the live keys in `span`, which covers such a part, and returns how
  // many it deleted. `span` overlaps at most two buckets. `position` identifies the change (see
  // format.h).
  absl::StatusOr<int64_t> DeleteRangeEdge(const Span& span, Position position);
  absl::Status Delete(absl::string_view key, Position position);

  // Makes `new_version` the newest version of `key`. `current` is the existing record, or null if
  // there is none. Does not count as a change of this command.
  absl::Status Write(absl::string_view key, const NewestRecord* current,
                     const Version& new_version);

  Position next_position() const { return {bounds_.revision + 1, change_count_}; }

  WriteSet& writes_;
  const RevisionBounds bounds_;
  KeySet empty_keys_;  // ranges that this command has deleted
  uint32_t put_count_ = 0;
  uint32_t delete_count_ = 0;
  uint32_t change_count_ = 0;  // a range delete counts as one change, however many keys it removes
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_MUTATION_H_
