#include "services/store/kv/mvcc/value_collector.h"

#include <vector>

#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

// Writes are blocked during a step. With 32 MiB files, a step visits at most 1,024 records, and
// copies at most 16 values or about 256 KiB, because each copy may have to wait for a disk read. A
// defragmentation copies up to 128 values. The costs are added to the size of a record or value.
constexpr uint64_t kStepsPerFile = 128;
constexpr int64_t kRecordCostBytes = 256;
constexpr int64_t kCopyCostBytes = 16 << 10;
constexpr int64_t kDefragmentCopyCostBytes = 2 << 10;

// The fraction of garbage that makes a file sparse, far from the quota and at the quota.
constexpr double kMaxSparseFraction = 1.0 / 2;
constexpr double kMinSparseFraction = 1.0 / 32;
// Below this fraction, the quota is too close to wait until recent values become garbage.
constexpr double kUrgentSparseFraction = 1.0 / 4;

// The following limits are fractions of the size of a file.
constexpr uint64_t kMaxRecentDivisor = 16;   // recent values that do not prevent an evacuation
constexpr uint64_t kMinGarbageDivisor = 32;  // total garbage that justifies another scan

// An evacuation copies a smaller value once per reference, because remembering the new addresses
// would take too much memory.
constexpr uint32_t kMinSharedValueBytes = 256;

// An evacuation of the whole log takes about this many scans.
constexpr uint64_t kMaxScans = 32;

}  // namespace

void ValueCollector::Start(Mode mode) {
  mode_ = mode;
  should_finish_ = is_waiting_for_space_ = false;
  reclaimed_bytes_ = 0;
  files_.clear();
  const uint64_t tail = engine_.value_log_tail().file;
  for (const storage::ValueExtent& file : engine_.ListValueFiles()) {
    files_[file.file] = {.size = file.size, .was_sealed = file.file != tail};
  }
  scan_ = Scan();
}

void ValueCollector::Resume() {
  if (scan_) return;
  if (is_waiting_for_space_ || SparseFraction() < kMaxSparseFraction) scan_ = PlanEvacuation();
}

absl::Status ValueCollector::Step(RevisionBounds bounds, WriteSet& writes) {
  SYNOD_CHECK(in_progress() && !writes.has_history());
  compact_revision_ = bounds.compact_revision;
  scan_->step_budget = static_cast<int64_t>(options_.file_bytes / kStepsPerFile) + 1;
  if (!scan_->last_revision) {
    ASSIGN_OR_RETURN(const bool is_done, ScanNewest(writes));
    if (is_done) scan_->last_revision = bounds.revision;
  } else {
    ASSIGN_OR_RETURN(const bool is_done, ScanHistory(writes));
    if (is_done) FinishScan(writes);
  }
  // Puts with `ignore_value` have multiplied the references since they were counted.
  if (scan_ && scan_->remaining_copy_bytes < 0) Start(mode_);
  return absl::OkStatus();
}

absl::StatusOr<bool> ValueCollector::ScanNewest(WriteSet& writes) {
  std::vector<std::pair<std::string, std::string>> updated_records;
  absl::StatusOr<bool> is_done = true;
  const std::string first_key = std::exchange(scan_->next_key, {});
  RETURN_IF_ERROR(
      writes.WalkNewest(first_key, {}, [&](absl::string_view key, absl::string_view bytes) {
        if (scan_->step_budget <= 0) {
          scan_->next_key = std::string(key);
          is_done = false;
          return false;
        }
        scan_->step_budget -= kRecordCostBytes + static_cast<int64_t>(key.size() + bytes.size());
        NewestRecord newest;
        const absl::StatusOr<bool> has_changed =
            DecodeNewest(bytes, &newest) ? Visit(key, newest.version, Reference::kCurrent, writes)
                                         : CorruptRecordError("version record", key);
        if (!has_changed.ok()) is_done = has_changed.status();
        if (has_changed.value_or(false)) updated_records.emplace_back(key, EncodeNewest(newest));
        return is_done.ok();
      }));
  for (auto& [key, bytes] : updated_records) writes.RewriteNewest(key, std::move(bytes));
  return is_done;
}

absl::StatusOr<bool> ValueCollector::ScanHistory(WriteSet& writes) {
  const Position from = std::max(scan_->next_position, Position{compact_revision_, 0});
  const Position to = ReadBoundAfter(*scan_->last_revision);
  if (from >= to) return true;
  const auto it = engine_.NewIterator(
      storage::Column::kHistory,
      HistoryKey(from, from == scan_->next_position ? scan_->next_key : ""), HistoryKey(to));
  for (it->SeekToFirst(); it->Valid(); it->Next()) {
    Position position;
    absl::string_view key;
    HistoryRecord record;
    if (!DecodeHistoryKey(it->key(), &position, &key) || !DecodeHistory(it->value(), &record)) {
      return CorruptRecordError("history record", it->key());
    }
    if (scan_->step_budget <= 0) {
      scan_->next_position = position;
      scan_->next_key = std::string(key);
      return false;
    }
    scan_->step_budget -= kRecordCostBytes + static_cast<int64_t>(key.size() + it->value().size());
    ASSIGN_OR_RETURN(const bool has_changed, VisitHistory(position, key, record, writes));
    if (has_changed) writes.AppendHistory(position, key, record);
  }
  if (!it->status().ok()) return it->status();
  return true;
}

absl::StatusOr<bool> ValueCollector::VisitHistory(Position position, absl::string_view key,
                                                  HistoryRecord& record, WriteSet& writes) {
  const Revision revision = position.revision;
  bool has_changed = false;
  if (mode_ == Mode::kDefragment && record.replaced) {
    // A retained record can hold a replaced version that is no longer readable.
    const Position deleted_at = record.replaced->bulk_deleted_at;
    has_changed = (deleted_at == Position() ? revision : deleted_at.revision) <= compact_revision_;
    if (has_changed) record.replaced.reset();
  }
  if (revision == compact_revision_) return has_changed;
  const bool is_kept = record.written && record.replaced &&
                       record.written->value_address == record.replaced->version.value_address;
  if (record.written) {
    record.written->position = position;  // Identifies the value if it needs a repair.
    const Reference reference = is_kept ? Reference::kKept : Reference::kWritten;
    ASSIGN_OR_RETURN(const bool has_moved, Visit(key, *record.written, reference, writes));
    has_changed |= has_moved;
  }
  if (record.replaced) {
    const Reference reference = is_kept ? Reference::kKept : Reference::kReplaced;
    ASSIGN_OR_RETURN(const bool has_moved, Visit(key, record.replaced->version, reference, writes));
    has_changed |= has_moved;
  }
  return has_changed;
}

absl::StatusOr<bool> ValueCollector::Visit(absl::string_view key, Version& version,
                                           Reference reference, WriteSet& writes) {
  const storage::ValueExtent address = version.value_address;
  const auto found = files_.find(address.file);
  if (found == files_.end()) return false;
  FileUsage& file = found->second;
  const bool is_small = address.size < kMinSharedValueBytes;
  if (!scan_->is_evacuation) {
    file.size = std::max(file.size, address.end());  // The tail may have grown.
    if (is_small || reference == Reference::kCurrent || reference == Reference::kReplaced) {
      file.referenced_bytes += address.size;
    }
    if (reference != Reference::kCurrent) file.recent_bytes += address.size;
    if (reference == Reference::kWritten) file.written_bytes += address.size;
  }
  if (!file.is_evacuating) return false;
  const std::pair old_location(address.file, address.offset);
  if (const auto moved = scan_->moved_values.find(old_location);
      moved != scan_->moved_values.end()) {
    version.value_address = moved->second;
    return true;
  }
  ValueReader values(writes, ValueUse::kRead, ValueForm::kStored);
  Version with_value = version;
  const absl::Status status = values.Fetch(key, &with_value);
  if (IsLostValue(status) || IsShortage(status)) {
    // Leave the file to the next pass. Failing would stop the node.
    file.is_unreadable = true;
    return false;
  }
  if (!status.ok()) return status;
  version.value_address = writes.AppendValue(with_value.value);
  if (!is_small &&
      (reference != Reference::kCurrent || version.mod_revision() > compact_revision_)) {
    scan_->moved_values.emplace(old_location, version.value_address);
  }
  scan_->step_budget -=
      address.size + (mode_ == Mode::kDefragment ? kDefragmentCopyCostBytes : kCopyCostBytes);
  scan_->remaining_copy_bytes -= address.size;
  return true;
}

void ValueCollector::FinishScan(WriteSet& writes) {
  for (auto& [number, file] : files_) {
    file.is_evacuating &= !file.is_unreadable;
    if (scan_->is_evacuation) continue;
    // With references from the history, `referenced_bytes` is only an estimate.
    file.is_fully_live =
        file.size == (file.recent_bytes == 0 ? file.referenced_bytes : file.written_bytes);
  }
  std::erase_if(files_, [&](const auto& entry) {
    const auto& [number, file] = entry;
    const bool is_unused = file.was_sealed && file.referenced_bytes == 0 && file.recent_bytes == 0;
    if (!file.is_evacuating && !is_unused) return false;
    writes.DeleteValueFile(number);
    reclaimed_bytes_ += file.garbage_bytes();
    return true;
  });
  // Whatever has been appended to the former tail since it was scanned is still referenced.
  for (const storage::ValueExtent& extent : engine_.ListValueFiles()) {
    const auto found = files_.find(extent.file);
    if (found == files_.end()) continue;
    const uint64_t new_bytes = extent.size - found->second.size;
    found->second.size = extent.size;
    found->second.referenced_bytes += new_bytes;
    found->second.recent_bytes += new_bytes;
  }
  // Only a sealed file can be evacuated. Sealing is safe here, because this step has appended no
  // values. If the tail has recent values, sealing it lets a later pass evacuate it.
  if (const auto tail = files_.find(engine_.value_log_tail().file);
      !scan_->is_evacuation && tail != files_.end() &&
      ShouldEvacuate(tail->second, SparseFraction()) &&
      IsWorthScanning(tail->second.garbage_bytes())) {
    engine_.SealValueLogTail();
  }
  scan_ = should_finish_ ? std::nullopt : PlanEvacuation();
  garbage_bytes_ = 0;
  for (const auto& [number, file] : files_) garbage_bytes_ += file.garbage_bytes();
}

std::optional<ValueCollector::Scan> ValueCollector::PlanEvacuation() {
  std::vector<FileUsage*> candidates;
  uint64_t log_bytes = 0;
  const double sparse_fraction = SparseFraction();
  const bool may_postpone = mode_ == Mode::kSparseFiles && sparse_fraction >= kUrgentSparseFraction;
  for (auto& [number, file] : files_) {
    log_bytes += file.size;
    const bool is_recent = may_postpone && file.recent_bytes > file.size / kMaxRecentDivisor;
    if (ShouldEvacuate(file, sparse_fraction) && !is_recent && !file.is_unreadable &&
        number != engine_.value_log_tail().file) {
      candidates.push_back(&file);
    }
  }
  std::ranges::stable_sort(candidates, {}, &FileUsage::referenced_bytes);

  // The copies count toward the quota until the scan ends. They may occupy the disk much longer,
  // because a view or a checkpoint keeps the evacuated files.
  const uint64_t target_bytes =
      options_.file_bytes + log_bytes / kMaxScans +
      (sparse_fraction < kUrgentSparseFraction ? 0 : reclaimed_bytes_ / 2);
  const uint64_t spare_bytes = options_.spare_disk_bytes();
  FileUsage total;
  size_t count = 0;
  is_waiting_for_space_ = false;
  for (; count < candidates.size() && total.referenced_bytes < target_bytes; ++count) {
    is_waiting_for_space_ =
        total.referenced_bytes + candidates[count]->referenced_bytes > spare_bytes;
    if (is_waiting_for_space_) break;
    total.size += candidates[count]->size;
    total.referenced_bytes += candidates[count]->referenced_bytes;
  }
  if (count == 0 || !IsWorthScanning(total.garbage_bytes())) return std::nullopt;
  is_waiting_for_space_ = false;
  for (size_t i = 0; i < count; ++i) candidates[i]->is_evacuating = true;
  const uint64_t max_copy_bytes = std::min(total.size + total.referenced_bytes, spare_bytes);
  return Scan{.is_evacuation = true, .remaining_copy_bytes = static_cast<int64_t>(max_copy_bytes)};
}

// With this fraction, the remaining garbage is at most as large as the room below the quota.
double ValueCollector::SparseFraction() const {
  if (options_.quota_bytes == 0) return kMaxSparseFraction;
  const auto size = static_cast<double>(engine_.SizeBytes() + 1);
  const double room = static_cast<double>(options_.quota_bytes) - size;
  return std::clamp(room / size, kMinSparseFraction, kMaxSparseFraction);
}

bool ValueCollector::ShouldEvacuate(const FileUsage& file, double sparse_fraction) const {
  if (mode_ == Mode::kDefragment) return !file.is_fully_live;
  return static_cast<double>(file.garbage_bytes()) >=
         sparse_fraction * static_cast<double>(file.size);
}

bool ValueCollector::IsWorthScanning(uint64_t garbage_bytes) const {
  return mode_ == Mode::kDefragment || garbage_bytes > options_.file_bytes / kMinGarbageDivisor;
}

}  // namespace synod::kv
