#include "services/store/kv/mvcc/sweeper.h"

#include <algorithm>
#include <vector>

#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/mvcc/buckets.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

// One Sweep() call examines at most this many keys, because writes are blocked during the call.
constexpr int kSweepBatchSize = 1024;

constexpr absl::string_view kFirstKey("\0", 1);

}  // namespace

absl::StatusOr<bool> Sweeper::Sweep(RevisionBounds bounds, WriteSet& writes) {
  SYNOD_CHECK(writes.empty());
  RETURN_IF_ERROR(SweepKeys(bounds.compact_revision, writes));
  const bool is_collection_due = defragment_revision_ || is_collection_requested_ ||
                                 collected_revision_ < key_pass_.compact_revision;
  // The collector starts after the keys have been swept, because dead keys can refer to values.
  if (is_collection_due && !key_pass_.in_progress && !value_collector_.in_progress()) {
    is_collection_requested_ = false;
    collected_revision_ = key_pass_.compact_revision;
    const bool should_defragment =
        defragment_revision_ && *defragment_revision_ <= collected_revision_;
    if (should_defragment) defragment_revision_.reset();
    value_collector_.Start(should_defragment ? ValueCollector::Mode::kDefragment
                                             : ValueCollector::Mode::kSparseFiles);
  }
  // A new pass finds the files that have become garbage since, and deletes them without copying.
  if (collected_revision_ < bounds.compact_revision &&
      value_collector_.mode() == ValueCollector::Mode::kSparseFiles) {
    value_collector_.FinishEarly();
  }
  value_collector_.Resume();
  if (value_collector_.in_progress()) RETURN_IF_ERROR(value_collector_.Step(bounds, writes));
  return key_pass_.in_progress || value_collector_.in_progress() || defragment_revision_ ||
         is_collection_requested_ || collected_revision_ < bounds.compact_revision;
}

void Sweeper::CancelDefragmentation() {
  defragment_revision_.reset();
  if (is_defragmenting()) value_collector_.Start(ValueCollector::Mode::kSparseFiles);
}

bool Sweeper::is_defragmenting() const {
  return defragment_revision_ || (value_collector_.in_progress() &&
                                  value_collector_.mode() == ValueCollector::Mode::kDefragment);
}

absl::Status Sweeper::SweepKeys(Revision compact_revision, WriteSet& writes) {
  if (!key_pass_.in_progress && compact_revision > key_pass_.compact_revision) {
    key_pass_ = {compact_revision, true, std::string(kFirstKey)};
    writes.ReleaseEmptyBuckets();  // Otherwise, they would accumulate.
  }
  for (int remaining_records = kSweepBatchSize; key_pass_.in_progress && remaining_records > 0;) {
    ASSIGN_OR_RETURN(key_pass_.in_progress,
                     SweepBucket(compact_revision, writes, remaining_records));
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Sweeper::SweepBucket(Revision compact_revision, WriteSet& writes,
                                          int& remaining_records) {
  Buckets::Segment bucket;  // A contiguous range of keys (see buckets.h).
  if (!writes.buckets().FindBucketWithDeadKeys(key_pass_.next_key, &bucket)) return false;
  struct DeadKey {
    std::string key;
    Version version;
  };
  std::vector<DeadKey> dead_keys;
  absl::Status decode_status;
  const std::string start_key(std::max(bucket.lower, absl::string_view(key_pass_.next_key)));
  key_pass_.next_key = std::string(bucket.upper);
  RETURN_IF_ERROR(writes.WalkNewest(
      start_key, bucket.upper, [&](absl::string_view key, absl::string_view bytes) {
        if (remaining_records == 0) {
          key_pass_.next_key = std::string(key);
          return false;
        }
        NewestRecord newest;
        if (!DecodeNewest(bytes, &newest)) {
          decode_status = CorruptRecordError("version record", key);
          return false;
        }
        const VersionLifetime lifetime{newest.version,
                                       FindDeletionPosition(bucket.deletions, newest.version)};
        if (lifetime.dead_since() != Position() &&
            lifetime.dead_since().revision <= compact_revision) {
          dead_keys.push_back({std::string(key), newest.version});
          dead_keys.back().version.value = {};
        }
        --remaining_records;
        return true;
      }));
  if (!decode_status.ok()) return decode_status;
  for (const DeadKey& entry : dead_keys) writes.EraseNewest(entry.key, entry.version);
  return !key_pass_.next_key.empty();
}

}  // namespace synod::kv
