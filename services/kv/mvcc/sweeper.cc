#include "services/kv/mvcc/sweeper.h"

#include <algorithm>
#include <memory>
#include <utility>
#include <vector>

#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// Maximum number of keys, and of values, per Sweep() call. Writes are blocked during the call.
constexpr int kSweepBatchSize = 1024;

constexpr absl::string_view kFirstKey("\0", 1);

}  // namespace

absl::StatusOr<bool> Sweeper::Sweep(const storage::EngineReader& engine, Revision floor,
                                    WriteSet& writes) {
  absl::Status status = SweepKeys(floor, writes);
  if (status.ok()) status = SweepValues(engine, floor, writes);
  if (!status.ok()) return status;
  return keys_.in_progress || values_.in_progress;
}

bool Sweeper::Begin(Revision floor, absl::string_view first, Pass& pass) {
  if (!pass.in_progress && floor > pass.floor) pass = {floor, true, std::string(first)};
  return pass.in_progress;
}

absl::Status Sweeper::SweepKeys(Revision floor, WriteSet& writes) {
  if (!Begin(floor, kFirstKey, keys_)) return absl::OkStatus();
  for (int budget = kSweepBatchSize; keys_.in_progress && budget > 0;) {
    const absl::StatusOr<bool> more = SweepBucket(floor, writes, budget);
    if (!more.ok()) return more.status();
    keys_.in_progress = *more;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Sweeper::SweepBucket(Revision floor, WriteSet& writes, int& budget) {
  Buckets::Segment bucket;
  if (!writes.buckets().FindWithDeadKeys(keys_.next, &bucket)) return false;
  struct DeadKey {
    std::string key;
    Version version;
  };
  std::vector<DeadKey> dead;
  absl::Status corruption;
  const std::string from(std::max(bucket.lower, absl::string_view(keys_.next)));
  keys_.next = std::string(bucket.upper);
  const absl::Status status =
      writes.WalkNewest(from, bucket.upper, [&](absl::string_view key, absl::string_view bytes) {
        if (budget == 0) {
          keys_.next = std::string(key);
          return false;
        }
        NewestRecord newest;
        if (!DecodeNewest(bytes, &newest)) {
          corruption = CorruptRecordError("version", key);
          return false;
        }
        const ReplacedVersion current{newest.version,
                                      DeletedAfter(bucket.deletions, newest.version)};
        if (current.dead_since() != Position() && current.dead_since().revision <= floor) {
          dead.push_back({std::string(key), newest.version});
          dead.back().version.value = {};
        }
        --budget;
        return true;
      });
  if (!status.ok()) return status;
  if (!corruption.ok()) return corruption;
  for (const DeadKey& entry : dead) writes.EraseNewest(entry.key, entry.version);
  return !keys_.next.empty();
}

absl::Status Sweeper::SweepValues(const storage::EngineReader& engine, Revision floor,
                                  WriteSet& writes) {
  // Resume where the last pass ended, to avoid scanning the tombstones of erased records.
  const std::string first = std::max(values_.next, ReplacedValueKey(Position()));
  if (!Begin(floor, first, values_)) return absl::OkStatus();
  const std::string end = ReplacedValueKey(After(floor));
  const auto it = engine.NewIterator(storage::Column::kMeta, first, end);
  it->SeekToFirst();
  for (int budget = kSweepBatchSize; it->Valid() && budget > 0; it->Next(), --budget) {
    writes.EraseReplacedValue(std::string(it->key()));
  }
  values_.in_progress = it->Valid();
  values_.next = it->Valid() ? std::string(it->key()) : end;
  return it->status();
}

}  // namespace synod::kv
