#include "services/storage/log/segment_pool.h"

#include <utility>

#include "common/base/status_macros.h"
#include "common/thread/thread.h"
#include "services/storage/log/log_files.h"

namespace synod::storage {
namespace {

// The log counts as idle if it has not taken a segment for this many poll intervals. With the
// default sizes, that corresponds to a write rate below about 1 MiB/s.
constexpr int kPollsUntilIdle = 30;

// A new segment is ready when the current one is about half full.
constexpr Pacer::Options kZeroFillPacing = {.rate_multiplier = 2, .min_bytes_per_second = 8 << 20};

}  // namespace

SegmentPool::SegmentPool(Env* env, SegmentPoolOptions options)
    : env_(env), options_(std::move(options)), pacer_(kZeroFillPacing), next_id_(options_.next_id) {
  if (options_.num_spares > 0) worker_ = StartThread("segment-pool", [this] { WorkerLoop(); });
}

SegmentPool::~SegmentPool() {
  const Pacer::Bypass bypass(&pacer_);
  {
    absl::MutexLock lock(&mutex_);
    stop_requested_ = true;
    work_available_.Signal();
  }
  if (worker_.joinable()) worker_.join();
}

void SegmentPool::Reserve() {
  const Pacer::Bypass bypass(&pacer_);
  absl::MutexLock lock(&mutex_);
  if (worker_.joinable() || !ready_segments_.empty()) return;
  // If this fails, the log keeps using its current segment, and Take() tries again later.
  auto segment = PrepareNextSegment(options_.segment_bytes);
  if (segment.ok()) ready_segments_.push_back(*std::move(segment));
}

absl::StatusOr<std::shared_ptr<Segment>> SegmentPool::Take() {
  const Pacer::Bypass bypass(&pacer_);
  absl::MutexLock lock(&mutex_);
  mutex_.Await(absl::Condition(this, &SegmentPool::IsIdle));
  last_attempt_failed_ = false;
  busy_polls_left_ = kPollsUntilIdle;
  work_available_.Signal();
  if (ready_segments_.empty()) return PrepareNextSegment(options_.segment_bytes);
  std::shared_ptr<Segment> segment = std::move(ready_segments_.front());
  ready_segments_.pop_front();
  return segment;
}

absl::StatusOr<std::shared_ptr<Segment>> SegmentPool::TakeWithSize(uint64_t bytes) {
  const Pacer::Bypass bypass(&pacer_);
  absl::MutexLock lock(&mutex_);
  mutex_.Await(absl::Condition(this, &SegmentPool::IsIdle));
  for (const auto& segment : std::exchange(ready_segments_, {})) RemoveFiles(segment->id());
  // The freed segments have the wrong size, and the new segment may need their space.
  while (recyclable_ids_.size() > 1) {
    RemoveFiles(recyclable_ids_.back());
    recyclable_ids_.pop_back();
  }
  return PrepareNextSegment(bytes);
}

void SegmentPool::Recycle(const Segment& segment) {
  {
    absl::MutexLock lock(&mutex_);
    const bool is_reusable = !segment.damaged() && segment.bytes() == options_.segment_bytes;
    // The background thread deletes any surplus, because deleting a large file would delay writes.
    if (is_reusable && (worker_.joinable() || recyclable_ids_.empty())) {
      recyclable_ids_.push_back(segment.id());
      last_attempt_failed_ = false;  // A recycled segment is usable even if the disk is full.
      work_available_.Signal();
      return;
    }
  }
  RemoveFiles(segment.id());
}

bool SegmentPool::low_on_space() const {
  absl::MutexLock lock(&mutex_);
  return low_on_space_;
}

bool SegmentPool::HasWork() const {
  return stop_requested_ || NeedsSpare() || HasSurplus();
}

bool SegmentPool::NeedsSpare() const {
  return !last_attempt_failed_ && !preparing_ &&
         ready_segments_.size() < static_cast<size_t>(options_.num_spares);
}

bool SegmentPool::HasSurplus() const {
  return recyclable_ids_.size() > (busy_polls_left_ > 0 ? options_.max_recyclable : 1);
}

// Releases the mutex during file operations.
void SegmentPool::RemoveSurplusSegment() {
  const uint64_t id = recyclable_ids_.front();
  recyclable_ids_.pop_front();
  mutex_.Unlock();
  RemoveFiles(id);
  mutex_.Lock();
}

void SegmentPool::WorkerLoop() {
  absl::MutexLock lock(&mutex_);
  while (true) {
    const bool has_work =
        work_available_.Await(&mutex_, options_.poll_interval,
                              [this]() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return HasWork(); });
    if (stop_requested_) return;
    if (!has_work) {
      last_attempt_failed_ = false;
      if (busy_polls_left_ > 0) --busy_polls_left_;
    } else if (NeedsSpare()) {
      auto segment = PrepareNextSegment(options_.segment_bytes);
      last_attempt_failed_ = !segment.ok();
      if (segment.ok()) ready_segments_.push_back(*std::move(segment));
    } else {
      RemoveSurplusSegment();
    }
  }
}

// Releases the mutex during file operations. `preparing_` prevents concurrent calls.
absl::StatusOr<std::shared_ptr<Segment>> SegmentPool::PrepareNextSegment(uint64_t bytes) {
  const uint64_t id = next_id_++;
  std::optional<uint64_t> recycled_id;
  if (!recyclable_ids_.empty() && bytes == options_.segment_bytes) {
    recycled_id = recyclable_ids_.front();
    recyclable_ids_.pop_front();
  }
  preparing_ = true;
  mutex_.Unlock();
  auto segment = Prepare(id, bytes, recycled_id);
  if (!segment.ok()) {
    RemoveFiles(id);
    if (recycled_id) RemoveFiles(*recycled_id);
  }
  mutex_.Lock();
  preparing_ = false;
  work_available_.Signal();
  low_on_space_ = absl::IsResourceExhausted(segment.status());
  return segment;
}

absl::StatusOr<std::shared_ptr<Segment>> SegmentPool::Prepare(uint64_t id, uint64_t bytes,
                                                              std::optional<uint64_t> recycled_id) {
  const SegmentIdentity identity{options_.identity.cluster, options_.identity.node, id};
  const std::string& dir = options_.dir;
  std::optional<std::string> old_records_path;
  std::optional<std::string> old_identifiers_path;
  if (recycled_id) {
    old_records_path = RecordsPath(dir, *recycled_id);
    old_identifiers_path = IdentifiersPath(dir, *recycled_id);
  }
  ASSIGN_OR_RETURN(auto records, PrepareFile(RecordsPath(dir, id), bytes, old_records_path));
  ASSIGN_OR_RETURN(auto identifiers, PrepareFile(IdentifiersPath(dir, id),
                                                 IdentifierFileBytes(bytes), old_identifiers_path));
  // Allocating both files before this slow step reserves their space on most filesystems.
  // The identifiers skip it, because they are synced only when the segment is full.
  if (!recycled_id) RETURN_IF_ERROR(records->InitializeBlocks(&pacer_));
  const std::string header = EncodeSegmentHeader(identity, bytes);
  RETURN_IF_ERROR(records->WriteAt(0, header));
  RETURN_IF_ERROR(records->Sync());
  RETURN_IF_ERROR(identifiers->Sync());
  RETURN_IF_ERROR(env_->SyncDir(dir));
  return std::make_shared<Segment>(dir, identity, bytes, std::move(records),
                                   std::move(identifiers));
}

absl::StatusOr<std::unique_ptr<File>> SegmentPool::PrepareFile(
    const std::string& path, uint64_t bytes, const std::optional<std::string>& recycled_path) {
  if (!recycled_path) return env_->Allocate(path, bytes);
  RETURN_IF_ERROR(env_->Rename(*recycled_path, path));
  return env_->Open(path);
}

void SegmentPool::RemoveFiles(uint64_t id) {
  env_->Remove(RecordsPath(options_.dir, id)).IgnoreError();
  env_->Remove(IdentifiersPath(options_.dir, id)).IgnoreError();
}

}  // namespace synod::storage
