#include "services/store/kv/mvcc/write_set.h"

#include <algorithm>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/store/kv/model/value_compression.h"

namespace synod::kv {

const PendingRecords::Bytes* PendingRecords::Find(absl::string_view key) const {
  const auto found = records_.find(key);
  return found == records_.end() ? nullptr : &found->second;
}

void PendingRecords::Set(absl::string_view key, Bytes bytes) {
  records_.try_emplace(key).first->second = std::move(bytes);
}

absl::Status PendingRecords::Walk(
    absl::string_view lower, absl::string_view upper,
    absl::FunctionRef<absl::Status(Versions::BytesVisitor)> walk_stored,
    Versions::BytesVisitor visit) const {
  auto pending = records_.lower_bound(lower);
  const auto end = upper.empty() ? records_.end() : records_.lower_bound(upper);
  bool stopped = false;
  // Visits the pending records up to and including `key`, or all remaining ones if `key` is null.
  // Returns false if the walk was stopped. Sets `*key_is_pending` if `key` itself has a pending
  // change.
  const auto visit_pending = [&](const absl::string_view* key, bool* key_is_pending) {
    while (pending != end && (key == nullptr || pending->first <= *key)) {
      if (key != nullptr && pending->first == *key) *key_is_pending = true;
      if (pending->second && !visit(pending->first, *pending->second)) stopped = true;
      ++pending;
      if (stopped) return false;
    }
    return true;
  };
  absl::Status status = walk_stored([&](absl::string_view key, absl::string_view bytes) {
    bool has_pending_change = false;
    if (!visit_pending(&key, &has_pending_change)) return false;
    stopped = !has_pending_change && !visit(key, bytes);
    return !stopped;
  });
  if (status.ok() && !stopped) visit_pending(nullptr, nullptr);
  return status;
}

using storage::Column;

namespace {

// When a key is deleted individually, rather than by BulkDelete(), its version is copied to the
// history. This is the limit on the bytes copied in one batch, as a multiple of
// Layout::small_delete_bytes.
constexpr size_t kBatchCopyLimitFactor = 128;

// Approximate size of one kDeleteKeys record in the history.
constexpr size_t kDeletedKeysPageBytes = 16 << 10;

void AddToBatch(storage::EngineBatch& batch, Column column, const PendingRecords& pending) {
  for (const auto& [key, bytes] : pending.records()) {
    if (bytes) {
      batch.Put(column, key, *bytes);
    } else {
      batch.Delete(column, key);
    }
  }
}

}  // namespace

absl::StatusOr<bool> WriteSet::GetNewest(absl::string_view key, std::string* bytes) const {
  if (const PendingRecords::Bytes* pending = newest_.Find(key)) {
    if (*pending) *bytes = **pending;
    return pending->has_value();
  }
  return stored_.GetNewest(key, bytes);
}

absl::Status WriteSet::WalkNewest(absl::string_view lower, absl::string_view upper,
                                  BytesVisitor visit) const {
  return newest_.Walk(
      lower, upper,
      [&](BytesVisitor visit_stored) { return stored_.WalkNewest(lower, upper, visit_stored); },
      visit);
}

absl::StatusOr<bool> WriteSet::GetMeta(absl::string_view key, std::string* bytes) const {
  const PendingRecords::Bytes* pending = meta_.Find(key);
  if (pending == nullptr) return stored_.GetMeta(key, bytes);
  if (*pending) *bytes = **pending;
  return pending->has_value();
}

absl::Status WriteSet::WalkMeta(absl::string_view lower, absl::string_view upper,
                                BytesVisitor visit) const {
  return meta_.Walk(
      lower, upper,
      [&](BytesVisitor visit_stored) { return stored_.WalkMeta(lower, upper, visit_stored); },
      visit);
}

absl::Status WriteSet::GetHistory(Position position, absl::string_view key,
                                  std::string* bytes) const {
  const std::string history_key = HistoryKey(position, key);
  const auto pending = std::ranges::lower_bound(history_, history_key, {}, &Record::key);
  if (pending == history_.end() || pending->key != history_key)
    return stored_.GetHistory(position, key, bytes);
  *bytes = pending->bytes;
  return absl::OkStatus();
}

absl::StatusOr<std::string> WriteSet::ReadValues(storage::ValueExtent extent) const {
  const storage::ValueExtent tail = engine_.value_log_tail();
  if (extent.file != tail.file || extent.offset < tail.size) return stored_.ReadValues(extent);
  return std::string(absl::ClippedSubstr(value_records_, extent.offset - tail.size, extent.size));
}

absl::Status WriteSet::WalkHistory(Position from, Position to, HistoryVisitor visit) const {
  bool stopped = false;
  RETURN_IF_ERROR(stored_.WalkHistory(
      from, to, [&](Position position, absl::string_view key, const HistoryRecord& record) {
        stopped = !visit(position, key, record);
        return !stopped;
      }));
  for (const Record& pending : history_) {
    Position position;
    absl::string_view key;
    HistoryRecord record;
    if (stopped || !DecodeHistoryKey(pending.key, &position, &key) || position >= to) break;
    if (position < from || !DecodeHistory(pending.bytes, &record)) continue;
    stopped = !visit(position, key, record);
  }
  return absl::OkStatus();
}

absl::StatusOr<std::string> WriteSet::RepairValue(const DamagedValue& value, bool) const {
  absl::StatusOr<std::string> copy =
      stored_.RepairValue(value, /*must_wait=*/value.use == ValueUse::kDecision);
  if (copy.ok() || value.use != ValueUse::kResponse) return copy;
  lost_key_ = value.id.key;
  return value.Zeros();
}

void WriteSet::set_lease_grants(std::vector<LeaseGrantId> grants) {
  lease_grants_ = std::move(grants);
  std::ranges::sort(lease_grants_);
}

absl::Status WriteSet::SplitBucketsAround(const Span& span) {
  if (!span.lower.empty()) RETURN_IF_ERROR(buckets_.SplitAt(*this, span.lower));
  return span.upper.empty() ? absl::OkStatus() : buckets_.SplitAt(*this, span.upper);
}

void WriteSet::StoreValue(Version& version) {
  if (version.value.empty() || !version.value_address.empty()) return;
  version.value_address = AppendValue(version.value);
  // The copy of a small value is always plain.
  if (version.plain_size != 0 || version.value.size() > layout_.small_value_threshold)
    version.value = {};
}

void WriteSet::ImportValue(Version& version, const ClusterVersionRules& rules) {
  std::string block;
  if (rules.compresses_values && Compress(version.value, &block)) {
    version.plain_size = static_cast<uint32_t>(version.value.size());
    version.value = block;
  }
  StoreValue(version);  // Drops the reference to `block`.
}

storage::ValueExtent WriteSet::AppendValue(absl::string_view value) {
  buffered_bytes_ += value.size();
  return storage::AppendValueRecord(engine_.value_log_tail(), value, value_records_);
}

void WriteSet::PutNewest(absl::string_view key, const Version* old_version,
                         const NewestRecord& newest) {
  buckets_.Update(key, old_version, &newest.version);
  buffered_bytes_ += key.size() + newest.version.value.size();
  const Version& version = newest.version;
  const bool had_lease = old_version != nullptr && old_version->lease != 0;
  if (had_lease &&
      (old_version->lease != version.lease || old_version->grant_id != version.grant_id)) {
    EraseMeta(LeaseIndexKey(old_version->lease, old_version->grant_id, key));
  }
  if (version.lease != 0) {
    PutMeta(LeaseIndexKey(version.lease, version.grant_id, key),
            EncodeLeaseIndexValue(version.position));
  }
  newest_.Set(key, EncodeNewest(newest));
}

void WriteSet::EraseNewest(absl::string_view key, const Version& old_version) {
  buckets_.Update(key, &old_version, nullptr);
  buffered_bytes_ += key.size();
  if (old_version.lease != 0)
    EraseMeta(LeaseIndexKey(old_version.lease, old_version.grant_id, key));
  newest_.Set(key, std::nullopt);
}

void WriteSet::DeleteCoveredRange(const Buckets::CoveredRange& covered, Position position) {
  HistoryRecord record{.kind = HistoryRecord::Kind::kDeleteRange, .upper = covered.upper};
  AppendHistory(position, covered.lower, record);
  buckets_.Delete(covered, position);
}

bool WriteSet::CanDeleteIndividually(size_t bytes) const {
  return bytes <= layout_.small_delete_bytes ||
         buffered_bytes_ + bytes <= kBatchCopyLimitFactor * layout_.small_delete_bytes;
}

absl::Status WriteSet::BulkDelete(absl::string_view lower, absl::string_view upper,
                                  Position position) {
  RETURN_IF_ERROR(buckets_.SplitAt(*this, lower));
  RETURN_IF_ERROR(buckets_.SplitAt(*this, upper));
  DeleteCoveredRange(buckets_.FindCoveredRange(lower, upper), position);
  return absl::OkStatus();
}

absl::Status WriteSet::DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys,
                                       absl::string_view upper, Position position) {
  if (!upper.empty()) RETURN_IF_ERROR(buckets_.SplitAt(*this, upper));
  if (ownership_ == nullptr) {
    grant.grant_id = 0;  // Without shards, only one grant of a lease can have live keys.
  } else {
    // Split the buckets where the ownership changes. A bucket's deletion must not extend to frozen
    // or unowned keys, including future imports.
    const KeyOwnership::Part* previous = nullptr;
    for (const std::string& key : keys) {
      const KeyOwnership::Part* part = &ownership_->PartAt(key);
      if (previous != part) RETURN_IF_ERROR(SplitBucketsAround(part->span));
      previous = part;
    }
  }
  buckets_.DeleteLeaseKeys(grant, keys, position);
  while (!keys.empty()) {
    std::string page;
    size_t count = 0;
    while (count < keys.size() && page.size() < kDeletedKeysPageBytes) {
      AppendBytes(page, keys[count++]);
    }
    const std::string page_upper = keys[count - 1] + '\0';
    AppendHistory(position, keys.front(),
                  {.kind = HistoryRecord::Kind::kDeleteKeys, .upper = page_upper, .keys = page});
    keys.remove_prefix(count);
  }
  return absl::OkStatus();
}

void WriteSet::AppendHistory(Position position, absl::string_view key,
                             const HistoryRecord& record) {
  history_.push_back({HistoryKey(position, key), EncodeHistory(record)});
  SYNOD_CHECK(history_.size() == 1 || history_.rbegin()[1].key < history_.back().key)
      << "GetHistory() needs sorted records; revision=" << position.revision;
  buffered_bytes_ += history_.back().key.size() + history_.back().bytes.size();
}

absl::StatusOr<std::unique_ptr<storage::EngineBatch>> WriteSet::MakeBatch(
    const State& state, uint32_t max_bucket_keys) {
  std::unique_ptr<storage::EngineBatch> batch = engine_.NewBatch();
  batch->Put(Column::kMeta, kStateKey, EncodeState(state));
  AddToBatch(*batch, Column::kMeta, meta_);
  for (const Record& record : history_) batch->Put(Column::kHistory, record.key, record.bytes);
  batch->AppendValues(value_records_);
  for (const uint64_t file : deleted_value_files_) batch->DeleteValueFile(file);
  AddToBatch(*batch, Column::kCurrent, newest_);
  RETURN_IF_ERROR(buckets_.Write(*this, max_bucket_keys, *batch));
  return batch;
}

void WriteSet::UpdateCache(VersionCache& cache, uint64_t batch) const {
  for (const auto& [key, bytes] : newest_.records()) {
    if (bytes) {
      cache.Insert(key, batch, *bytes);
    } else {
      cache.Erase(key);
    }
  }
}

}  // namespace synod::kv
