#include "services/kv/mvcc/sweeper.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// Maximum number of keys, and separately of values, that one Sweep() call examines. Writes are
// blocked during the call.
constexpr int kSweepBatchSize = 1024;

constexpr absl::string_view kFirstKey("\0", 1);

}  // namespace

absl::StatusOr<bool> Sweeper::Sweep(const storage::EngineReader& engine, Revision compact_revision,
                                    WriteSet& writes) {
  absl::Status status = SweepKeys(compact_revision, writes);
  if (status.ok()) status = SweepValues(engine, compact_revision, writes);
  if (!status.ok()) return status;
  return key_pass_.in_progress || value_pass_.in_progress;
}

bool Sweeper::MaybeStartPass(Revision compact_revision, absl::string_view first_key, Pass& pass) {
  if (!pass.in_progress && compact_revision > pass.compact_revision)
    pass = {compact_revision, true, std::string(first_key)};
  return pass.in_progress;
}

absl::Status Sweeper::SweepKeys(Revision compact_revision, WriteSet& writes) {
  if (!MaybeStartPass(compact_revision, kFirstKey, key_pass_)) return absl::OkStatus();
  for (int budget = kSweepBatchSize; key_pass_.in_progress && budget > 0;) {
    const absl::StatusOr<bool> has_more = SweepBucket(compact_revision, writes, budget);
    if (!has_more.ok()) return has_more.status();
    key_pass_.in_progress = *has_more;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Sweeper::SweepBucket(Revision compact_revision, WriteSet& writes,
                                          int& budget) {
  Buckets::Segment bucket;
  if (!writes.buckets().FindBucketWithDeadKeys(key_pass_.next_key, &bucket)) return false;
  struct DeadKey {
    std::string key;
    Version version;
  };
  std::vector<DeadKey> dead_keys;
  absl::Status corruption;
  const std::string start_key(std::max(bucket.lower, absl::string_view(key_pass_.next_key)));
  key_pass_.next_key = std::string(bucket.upper);
  const absl::Status status = writes.WalkNewest(
      start_key, bucket.upper, [&](absl::string_view key, absl::string_view bytes) {
        if (budget == 0) {
          key_pass_.next_key = std::string(key);
          return false;
        }
        NewestRecord newest;
        if (!DecodeNewest(bytes, &newest)) {
          corruption = CorruptRecordError("version", key);
          return false;
        }
        const ReplacedVersion current{newest.version,
                                      FindDeletionPosition(bucket.deletions, newest.version)};
        if (current.dead_since() != Position() &&
            current.dead_since().revision <= compact_revision) {
          dead_keys.push_back({std::string(key), newest.version});
          dead_keys.back().version.value = {};
        }
        --budget;
        return true;
      });
  if (!status.ok()) return status;
  if (!corruption.ok()) return corruption;
  for (const DeadKey& entry : dead_keys) writes.EraseNewest(entry.key, entry.version);
  return !key_pass_.next_key.empty();
}

absl::Status Sweeper::SweepValues(const storage::EngineReader& engine, Revision compact_revision,
                                  WriteSet& writes) {
  // Resume where the last pass ended, to avoid scanning the tombstones of erased records.
  const std::string first_key = std::max(value_pass_.next_key, ReplacedValueKey(Position()));
  if (!MaybeStartPass(compact_revision, first_key, value_pass_)) return absl::OkStatus();
  const std::string end = ReplacedValueKey(ReadBoundAfter(compact_revision));
  const auto it = engine.NewIterator(storage::Column::kMeta, first_key, end);
  it->SeekToFirst();
  for (int budget = kSweepBatchSize; it->Valid() && budget > 0; it->Next(), --budget) {
    writes.EraseReplacedValue(std::string(it->key()));
  }
  value_pass_.in_progress = it->Valid();
  value_pass_.next_key = it->Valid() ? std::string(it->key()) : end;
  return it->status();
}

}  // namespace synod::kv
