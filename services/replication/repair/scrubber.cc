#include "services/replication/repair/scrubber.h"

#include <algorithm>

#include "common/base/check.h"
#include "services/storage/media.h"
#include "services/store/kv/repair_reads.h"

namespace synod::repair {
namespace {

// The scrubber is busy for about 1.5% of the time, which limits its use of both CPU and disk.
constexpr int kScrubPauseFactor = 64;
constexpr absl::Duration kMaxScrubPause = absl::Seconds(30);
// The maximum delay of the first pass, and of the pass after a failed one.
constexpr absl::Duration kFirstPassDelay = absl::Minutes(1);

constexpr uint32_t kValueScanBytes = 2 << 20;

// Verifies the first records of `extent` and returns their total size, or 0 if one is damaged.
uint32_t VerifyRecords(const storage::Engine& engine, storage::ValueExtent extent) {
  const auto read = [&](uint32_t size) {
    return engine.ReadValues({extent.file, extent.offset, size}).value_or("");
  };
  std::string bytes = read(std::min(extent.size, kValueScanBytes));
  uint32_t offset = 0;
  while (offset + storage::kValueHeaderBytes <= bytes.size()) {
    const uint64_t size = storage::ValueRecordSize(absl::string_view(bytes).substr(offset));
    if (offset + size > extent.size) return 0;
    const storage::ValueExtent record{extent.file, extent.offset + offset,
                                      static_cast<uint32_t>(size)};
    if (offset + size > bytes.size()) {
      // The next step starts with this record. A first record is larger than a step and is read
      // whole.
      if (offset > 0) break;
      bytes = read(record.size);
    }
    if (!storage::ParseValueRecord(record, absl::string_view(bytes).substr(offset)).ok()) return 0;
    offset += record.size;
  }
  return offset;
}

}  // namespace

absl::StatusOr<uint64_t> ScrubPass::Step(const group::State& state,
                                         const storage::AcceptorLog* log) {
  SYNOD_CHECK(!is_done());
  log_cursor_.is_done |= log == nullptr;
  absl::StatusOr<uint64_t> bytes = 0;
  if (!remaining_tables_.empty()) {
    bytes = state.engine->VerifyTable(remaining_tables_.back());
    remaining_tables_.pop_back();
  } else if (!remaining_values_.empty()) {
    bytes = ScanValueFile(*state.engine);
  } else if (!cursor_.is_done) {
    bytes = kv::ScrubValues(*state.machine->View(), cursor_);
    cursor_.is_done |= !bytes.ok();
  } else if (log != nullptr) {
    bytes = log->Scrub(log_cursor_);
  }
  if (bytes.ok() && is_done()) {
    if (const absl::Status status = state.engine->VerifyMetadata(); !status.ok()) bytes = status;
  }
  has_failed_ |= !bytes.ok();
  return bytes;
}

uint64_t ScrubPass::ScanValueFile(const storage::Engine& engine) {
  storage::ValueExtent& extent = remaining_values_.back();
  const uint32_t bytes = VerifyRecords(engine, extent);
  // A failure is damage unless garbage collection has deleted the file. A repair needs the value's
  // key and revision, so the pass switches to the slower scan of the keys, which covers all files.
  if (bytes == 0 && extent.size > 0 &&
      std::ranges::count(engine.ListValueFiles(), extent.file, &storage::ValueExtent::file) > 0) {
    remaining_values_.clear();
    cursor_ = {};
    return 0;
  }
  SYNOD_CHECK(bytes <= extent.size);  // VerifyRecords() rejects a record that exceeds the extent.
  extent.offset += bytes;
  extent.size -= bytes;
  if (bytes == 0 || extent.empty()) remaining_values_.pop_back();
  return bytes;
}

Scrubber::Scrubber(absl::Duration interval, const Clock* clock)
    : interval_(interval),
      clock_(*clock),
      next_step_time_(interval > absl::ZeroDuration()
                          ? clock->Monotonic() + std::min(interval, kFirstPassDelay)
                          : MonotonicTime::InfiniteFuture()) {}

Scrubber::Progress Scrubber::Step(const group::State& state, const storage::AcceptorLog* log) {
  const MonotonicTime start = clock_.Monotonic();
  if (!pass_) pass_.emplace(state);
  // The page cache would hide damage on the disk.
  const storage::UncachedReads uncached;
  const absl::StatusOr<uint64_t> bytes = pass_->Step(state, log);
  const Progress progress{bytes.value_or(0), bytes.status(), pass_->has_passed()};
  const MonotonicTime now = clock_.Monotonic();
  next_step_time_ = now + std::min({kScrubPauseFactor * (now - start), kMaxScrubPause, interval_});
  if (pass_->is_done()) {
    next_step_time_ += progress.has_passed ? interval_ : std::min(interval_, kFirstPassDelay);
    pass_.reset();
  }
  return progress;
}

}  // namespace synod::repair
