// Buffers the writes of one call to StateMachine::Apply(), so that they can be committed to the
// engine in one atomic batch. Each command sees the buffered writes of the earlier commands. See
// format.h for the records and columns, and buckets.h for buckets and bulk deletes.
//
// Memory use depends on the commands being applied, not on the size of the store. Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_WRITE_SET_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_WRITE_SET_H_

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/container/btree_map.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/version_cache.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// Buffers changes to one engine column during StateMachine::Apply(). Later commands in the same
// batch see the buffered changes overlaid on the records in the engine.
//
// Not thread-safe.
class PendingRecords {
 public:
  using Bytes = std::optional<std::string>;  // nullopt if the record is erased
  using Map = absl::btree_map<std::string, Bytes>;

  // Returns null if `key` has no pending change.
  const Bytes* Find(absl::string_view key) const;
  void Set(absl::string_view key, Bytes bytes);

  // Merges the pending changes with the engine's records and visits the records in [lower, upper),
  // in order, until `visit` returns false. `walk_stored` must visit the engine's records in the
  // same range. Set() must not be called during the walk.
  absl::Status Walk(absl::string_view lower, absl::string_view upper,
                    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
                    Versions::BytesVisitor visit) const;

  bool empty() const { return records_.empty(); }
  const Map& records() const { return records_; }

 private:
  Map records_;
};

class WriteSet final : public Versions {
 public:
  // See StateMachine::Options.
  struct Layout {
    size_t small_delete_bytes = 0;
    size_t small_value_threshold = 0;
  };

  // `stored` must read from `engine`. `buckets` is updated in place. `engine`, `stored` and
  // `buckets` must outlive this object. Once a value has been stored, the tail of the value log
  // must not change until the batch is written.
  WriteSet(storage::Engine& engine, const Versions& stored, Buckets& buckets, Layout layout)
      : engine_(engine), stored_(stored), buckets_(buckets), layout_(layout) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override;
  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override;
  absl::StatusOr<std::string> ReadValues(storage::ValueExtent extent) const override;
  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override;
  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override;
  const Buckets& buckets() const override { return buckets_; }

  // `ownership` must remain valid until it is replaced.
  const KeyOwnership* ownership() const override { return ownership_; }
  void set_ownership(const KeyOwnership* ownership) { ownership_ = ownership; }
  absl::Span<const LeaseGrantId> lease_grants() const override { return lease_grants_; }
  void set_lease_grants(std::vector<LeaseGrantId> grants);

  // If a value that only the response needs is lost, returns zeros of the same size, so that the
  // command is charged and deduplicated as on the other replicas. The caller must then discard the
  // response, and call TakeLostKey() before the next command.
  absl::StatusOr<std::string> RepairValue(const DamagedValue& value, bool) const override;
  bool has_lost_key() const { return !lost_key_.empty(); }
  std::string TakeLostKey() { return std::exchange(lost_key_, {}); }

  // Allocates room for values with a total size of `bytes`, so that they are copied only once.
  void ReserveValueBytes(size_t bytes) { value_records_.reserve(bytes); }

  // Appends the value of a new version to the value log, and updates `version` to refer to it.
  // The value must be compressed if the version has a plain size. Does nothing if `version`
  // already refers to a stored value.
  void StoreValue(Version& version);
  // Like StoreValue(), for a plain value that no proposer has had a chance to compress.
  void ImportValue(Version& version, const ClusterVersionRules& rules);

  // These methods let garbage collection move a value. AppendValue() adds a value to the value log.
  // RewriteNewest() replaces a record with one that differs only in the address of its value.
  storage::ValueExtent AppendValue(absl::string_view value);
  void RewriteNewest(absl::string_view key, std::string bytes) {
    newest_.Set(key, std::move(bytes));
  }
  void DeleteValueFile(uint64_t file) { deleted_value_files_.push_back(file); }

  // `old_version` is the version being replaced or erased, or null if there is none. Both methods
  // also update the index of lease keys (leases.h).
  void PutNewest(absl::string_view key, const Version* old_version, const NewestRecord& newest);
  void EraseNewest(absl::string_view key, const Version& old_version);

  void ReleaseEmptyBuckets() { buckets_.ReleaseEmptyBuckets(); }

  // Deletes the live keys of the buckets in `covered` and appends a history record.
  void DeleteCoveredRange(const Buckets::CoveredRange& covered, Position position);

  // Deleting a key individually copies its version to the history. Returns true if `bytes`, the
  // total size of the versions to copy, is small or keeps this write set within its size limit.
  // Otherwise the caller must use BulkDelete().
  bool CanDeleteIndividually(size_t bytes) const;
  // Splits the buckets at `lower` and `upper`, and then bulk-deletes the buckets in between.
  absl::Status BulkDelete(absl::string_view lower, absl::string_view upper, Position position);

  // Deletes `keys` without reading or rewriting their versions, and appends history records.
  // Precondition: `keys` is sorted and contains all of the grant's live, writable keys below
  // `upper`. An empty `upper` means no bound.
  absl::Status DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys,
                               absl::string_view upper, Position position);

  // Also replaces a stored record with the same position and key.
  // Precondition: records are appended in strictly increasing order of (position, key).
  void AppendHistory(Position position, absl::string_view key, const HistoryRecord& record);

  // These methods write and erase records in the kMeta column. The caller encodes the records.
  void PutMeta(absl::string_view key, std::string bytes) { meta_.Set(key, std::move(bytes)); }
  void EraseMeta(absl::string_view key) { meta_.Set(key, std::nullopt); }

  // Returns the approximate number of bytes buffered.
  size_t bytes() const { return buffered_bytes_; }

  bool has_history() const { return !history_.empty(); }

  // Returns true if no key, history record or value has been written or erased.
  bool empty() const { return newest_.empty() && history_.empty() && deleted_value_files_.empty(); }

  // Returns a batch that writes `state` and all buffered changes. Also splits buckets that have
  // more than `max_bucket_keys` keys. The batch must not outlive this object.
  absl::StatusOr<std::unique_ptr<storage::EngineBatch>> MakeBatch(const State& state,
                                                                  uint32_t max_bucket_keys);
  // Adds the newest versions to `cache`. `batch` is the batch number (State::batch_number). Must be
  // called before the batch is written.
  void UpdateCache(VersionCache& cache, uint64_t batch) const;

 private:
  struct Record {
    std::string key;
    std::string bytes;
  };

  absl::Status SplitBucketsAround(const Span& span);

  storage::Engine& engine_;
  const Versions& stored_;
  Buckets& buckets_;
  const Layout layout_;
  const KeyOwnership* ownership_ = nullptr;
  std::vector<LeaseGrantId> lease_grants_;
  size_t buffered_bytes_ = 0;
  mutable std::string lost_key_;
  PendingRecords newest_;  // records for the kCurrent column
  PendingRecords meta_;
  std::vector<Record> history_;  // sorted by key
  std::string value_records_;    // to be appended to the value log
  std::vector<uint64_t> deleted_value_files_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_WRITE_SET_H_
