// The effects of one Apply before they are written: later commands of the same Apply read through
// it, then everything goes to the engine in one atomic batch.
//
// Memory is bounded by the Apply, not by the store. Not thread-safe.
#ifndef SYNOD_SERVICES_KV_MVCC_WRITE_SET_H_
#define SYNOD_SERVICES_KV_MVCC_WRITE_SET_H_

#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/types/span.h"
#include "services/kv/mvcc/pending_records.h"
#include "services/kv/mvcc/version_cache.h"
#include "services/kv/mvcc/versions.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class WriteSet final : public Versions {
 public:
  // `stored` reads `engine`; `buckets` change with what is written here. All outlive this. Values
  // of more than `large_value` bytes lie apart.
  WriteSet(storage::Engine& engine, const Versions& stored, Buckets& buckets, size_t large_value)
      : engine_(engine), stored_(stored), buckets_(buckets), large_value_(large_value) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override;
  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override;
  absl::Status GetValue(Position position, absl::string_view key,
                        std::string* value) const override;
  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override;
  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override;
  const Buckets& buckets() const override { return buckets_; }

  // A command begins; Undo forgets what it has changed.
  void Begin();
  void Undo();

  // `before`: the version that is replaced or erased; null when there is none. The index of the
  // keys of a lease (leases.h) follows.
  void PutNewest(absl::string_view key, const Version* before, const NewestRecord& newest);
  void EraseNewest(absl::string_view key, const Version& before);

  // Takes the live keys of whole buckets, and appends that to the history.
  void DeleteCovered(const Buckets::CoveredRange& covered, Position position);

  // Whether keys with so many bytes may be deleted one by one, which copies them. If not,
  // DeleteTogether takes the live keys of [lower, upper) as whole buckets.
  bool MayCopy(size_t bytes) const;
  absl::Status BulkDelete(absl::string_view lower, absl::string_view upper, Position position);

  // Deletes `keys` without reading or rewriting their versions, and appends that to the history.
  // Precondition: `keys` are all the live keys of `lease` below `upper`, ascending. An empty
  // `upper` means no bound.
  absl::Status DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys,
                               absl::string_view upper, Position position);

  // Precondition: position and key are above all appended before.
  void AppendHistory(Position position, absl::string_view key, const HistoryRecord& record);

  // Records of kMeta that have a writer of their own.
  void PutMeta(absl::string_view key, std::string bytes) { meta_.Set(key, std::move(bytes)); }
  void EraseMeta(absl::string_view key) { meta_.Set(key, std::nullopt); }

  // The value that a key of ReplacedValueKey names has no reader any more.
  void EraseReplacedValue(std::string replaced_value_key);

  // About how much has been written here.
  size_t bytes() const { return bytes_; }

  // Whether no key is written or erased here.
  bool empty() const { return newest_.empty() && erased_replaced_values_.empty(); }

  // Everything, and `state`, in one batch. `bucket_keys`: see Buckets::Write.
  absl::StatusOr<std::unique_ptr<storage::EngineBatch>> MakeBatch(const State& state,
                                                                  uint32_t bucket_keys);
  // After MakeBatch, and before the engine has the batch. No key can be read here afterwards.
  void MoveTo(VersionCache& cache, uint64_t batch);

 private:
  struct Record {
    std::string key;
    std::string bytes;
  };
  using Records = std::vector<Record>;  // ascending

  static const Record* Find(const Records& records, const std::string& key);

  storage::Engine& engine_;
  const Versions& stored_;
  Buckets& buckets_;
  const size_t large_value_;
  size_t bytes_ = 0;
  PendingRecords newest_;
  PendingRecords meta_;
  Records history_;
  Records values_;
  std::vector<std::string> replaced_values_;         // as ReplacedValueKey makes them
  std::vector<std::string> erased_replaced_values_;  // likewise: with their values
  std::vector<std::string> erased_values_;           // keys of kValues

  // Where the records of the present command begin.
  size_t history_before_ = 0;
  size_t values_before_ = 0;
  size_t replaced_values_before_ = 0;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_WRITE_SET_H_
