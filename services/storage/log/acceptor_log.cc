// The write path and bookkeeping of the acceptor log. docs/internals/storage.md describes the
// manifest, the segments and their identifier files. See log_recovery.cc for recovery.
#include "services/storage/log/acceptor_log.h"

#include <algorithm>
#include <atomic>
#include <deque>
#include <optional>
#include <set>
#include <utility>
#include <variant>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/log/log_recovery.h"
#include "services/storage/log/record_codec.h"
#include "services/storage/log/segment.h"
#include "services/storage/log/segment_pool.h"
#include "services/storage/log/slot_index.h"
#include "services/storage/media.h"

namespace synod::storage {
namespace {

constexpr uint64_t kMinSegmentBytes = 16 << 10;
constexpr uint64_t kSegmentAlignmentBytes = 4096;

constexpr size_t kManifestCopies = 2;

// A read of a bad sector can block for seconds, so only every nth call of Repair() tries one.
constexpr uint64_t kRepairsPerReread = 8;

using Segments = std::deque<std::shared_ptr<Segment>>;

// Converts a record to the form in which it is stored in a segment. Returns nullopt if the record
// carries no value.
std::optional<LogRecord> ToLogRecord(const paxos::Record& record) {
  if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    const RecordKey key{RecordKind::kAccepted, accepted->slot, accepted->ballot};
    return LogRecord{key, accepted->chosen_through, accepted->value};
  }
  if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
    const RecordKey key{RecordKind::kLearned, learned->slot, paxos::Ballot()};
    // A value is learned only when all earlier slots are known to be chosen, so the record's slot
    // is also its chosen_through.
    return LogRecord{key, learned->slot, learned->value};
  }
  return std::nullopt;
}

// Updates the acceptor state in `acceptor` (the promise and the voting status) from `record`.
void ApplyRecord(AcceptorManifest& acceptor, const paxos::Record& record) {
  if (const auto* promise = std::get_if<paxos::PromiseRecord>(&record)) {
    acceptor.promised = std::max(acceptor.promised, promise->ballot);
  } else if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    acceptor.promised = std::max(acceptor.promised, accepted->ballot);
  } else if (const auto* peers = std::get_if<paxos::PeerIncarnationsRecord>(&record)) {
    acceptor.incarnations = peers->incarnations;
  } else if (const auto* may_vote = std::get_if<paxos::MayVoteRecord>(&record)) {
    acceptor.may_vote = true;
    acceptor.incarnations = may_vote->incarnations;
  }
}

class SegmentedLog final : public AcceptorLog {
 public:
  SegmentedLog(Env* env, const AcceptorLogOptions& options, RecoveredLog recovered)
      : env_(env),
        dir_(options.dir),
        segment_bytes_(options.segment_bytes),
        large_segment_bytes_(std::max(options.segment_bytes, options.large_segment_bytes)),
        damage_(std::move(recovered.damage)),
        manifest_(std::move(recovered.manifest)),
        acceptor_(manifest_->state().acceptor),
        next_sequence_(recovered.next_sequence),
        unread_batches_(std::move(recovered.unread_batches)),
        unreadable_sectors_(std::move(recovered.unreadable_sectors)),
        pool_(env, {options.dir,
                    {options.cluster, options.node},
                    options.segment_bytes,
                    options.spare_segments,
                    recovered.next_segment_id}),
        segments_(std::move(recovered.segments)),
        index_(std::move(recovered.index)) {}

  absl::Status Start();

  uint64_t incarnation() const override { return manifest_->state().incarnation; }
  std::vector<std::string> damage() const override { return damage_; }
  LogState State() const override;
  absl::Status Append(absl::Span<const paxos::Record> records) override;
  absl::Status Sync() override;
  bool low_on_space() const override { return pool_.low_on_space(); }
  absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadValues(Slot first, Slot last,
                                                               size_t max_bytes) const override;
  absl::StatusOr<std::vector<paxos::AcceptedValue>> ReadAbove(Slot first) const override;
  absl::Status TruncateThrough(Slot slot, TruncationKind kind) override {
    return LatchError(Truncate(slot, kind));
  }
  uint64_t SizeBytes() const override;
  absl::StatusOr<uint64_t> Scrub(LogScrubCursor& cursor) const override;
  LogRepairStatus repair_status() const override;
  absl::Status Repair() override;

 private:
  // Returns the first write or sync error, or OK if there has been none. The error is permanent
  // because the on-disk state is unknown afterward.
  absl::Status LatchedError() const {
    absl::MutexLock lock(&mutex_);
    return failure_;
  }
  absl::Status LatchError(absl::Status status) {
    if (status.ok()) return status;
    absl::MutexLock lock(&mutex_);
    failure_.Update(MakePermanent(std::move(status)));
    return failure_;
  }

  absl::Status SyncPending();
  absl::Status StoreAcceptorState();
  absl::Status WriteOneBatch(absl::Span<const LogRecord> records);
  absl::Status Rotate(size_t first_value_bytes = 0);
  absl::Status Truncate(Slot slot, TruncationKind kind);
  ManifestState NextManifest() const;

  absl::Status MarkRepaired();
  absl::Status CheckStillUnreadable();
  absl::Status RepairMetadata();
  void RecordMetadataRepair(const absl::Status& damage);
  void RecordSegmentDamage(uint64_t id, absl::string_view description) const;

  // A record's descriptor and its segment. The shared_ptr keeps the segment alive even if the log
  // is truncated during the read.
  using PinnedRecord = std::pair<RecordDescriptor, std::shared_ptr<const Segment>>;
  std::vector<PinnedRecord> PinRecords(const std::vector<RecordLocation>& locations) const
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Appends the records' values to `values`, stopping at the first unreadable record.
  static absl::Status ReadPinnedRecords(const std::vector<PinnedRecord>& records,
                                        std::vector<paxos::AcceptedValue>& values);

  Env* const env_;
  const std::string dir_;
  const uint64_t segment_bytes_;
  const uint64_t large_segment_bytes_;
  const std::vector<std::string> damage_;  // Describes the corruption found during recovery.

  // Owned by the log writer thread.
  const std::unique_ptr<Manifest> manifest_;
  AcceptorManifest acceptor_;                 // The next Sync() stores this in the manifest.
  bool has_pending_repaired_record_ = false;  // Appended but not yet synced.
  std::vector<LogRecord> pending_records_;
  uint64_t next_sequence_;  // Sequence number of the next batch.
  // Whether the last Sync() left records unwritten for lack of space or descriptors.
  bool awaiting_space_ = false;
  std::optional<UnreadBatches> unread_batches_;
  std::vector<UnreadableSector> unreadable_sectors_;  // Only those of `segments_`.
  uint64_t repair_count_ = 0;
  SegmentPool pool_;

  // Only the log writer thread modifies these fields. It must hold the mutex to do so, but may read
  // them without locking.
  mutable absl::Mutex mutex_;
  Segments segments_;  // Oldest first. Batches are appended to the last segment.
  SlotIndex index_ ABSL_GUARDED_BY(mutex_);
  absl::Status failure_ ABSL_GUARDED_BY(mutex_);

  // Any thread that reads the log may record damage.
  mutable std::set<uint64_t> damaged_segments_ ABSL_GUARDED_BY(mutex_);
  mutable LogRepairStatus repair_totals_ ABSL_GUARDED_BY(mutex_);
  mutable std::atomic<bool> is_metadata_suspect_ = false;
};

// If the last segment is corrupt, starts a new segment before the log is used. Doing so records in
// the manifest how many batches the corrupt segment contains. If one of them is lost later,
// recovery detects the loss.
absl::Status SegmentedLog::Start() {
  if (!manifest_->damage_at_open().ok()) RecordMetadataRepair(manifest_->damage_at_open());
  for (const auto& segment : segments_) {
    if (!segment->damaged()) continue;
    RecordSegmentDamage(segment->id(), damage_.empty()
                                           ? "a segment was unreadable at an earlier startup"
                                           : damage_.front());
  }
  if (segments_.empty() || segments_.back()->damaged()) return Rotate();
  pool_.Reserve();
  return absl::OkStatus();
}

LogState SegmentedLog::State() const {
  LogState state;
  const AcceptorManifest& durable_acceptor = manifest_->state().acceptor;
  state.promised = durable_acceptor.promised;
  state.may_vote = durable_acceptor.may_vote;
  state.incarnations = durable_acceptor.incarnations;
  if (!durable_acceptor.repaired) state.lost_through = durable_acceptor.lost_through;
  if (unread_batches_) state.lost_through = unread_batches_->promised;
  absl::MutexLock lock(&mutex_);
  state.chosen_hint = index_.chosen_hint();
  state.truncated_through = index_.truncated_through();
  state.unknown_votes = index_.unknown_votes();
  state.reopened_slots = index_.reopened_slots();
  state.overruled_ballot = index_.overruled_ballot();
  state.overruled_slot = index_.overruled_slot();
  return state;
}

absl::Status SegmentedLog::Append(absl::Span<const paxos::Record> records) {
  RETURN_IF_ERROR(LatchedError());
  if (awaiting_space_) {
    return absl::ResourceExhaustedError(
        "acceptor log: no free segment; cannot append until a sync succeeds");
  }
  for (const paxos::Record& record : records) {
    auto log_record = ToLogRecord(record);
    if (log_record && log_record->value.bytes().size() > MaxValueBytes(large_segment_bytes_)) {
      return absl::InvalidArgumentError(
          absl::StrCat("acceptor log: value size ", log_record->value.bytes().size(),
                       " bytes is too large for segment size ", large_segment_bytes_, " bytes"));
    }
    ApplyRecord(acceptor_, record);
    if (std::holds_alternative<paxos::RepairedRecord>(record)) has_pending_repaired_record_ = true;
    if (log_record) pending_records_.push_back(*std::move(log_record));
  }
  return absl::OkStatus();
}

absl::Status SegmentedLog::Sync() {
  awaiting_space_ = false;
  absl::Status status = SyncPending();
  return awaiting_space_ ? status : LatchError(std::move(status));
}

absl::Status SegmentedLog::SyncPending() {
  RETURN_IF_ERROR(LatchedError());
  // Persist promises first. No record on disk may have a ballot above the durable promise.
  RETURN_IF_ERROR(StoreAcceptorState());
  size_t num_written = 0;
  absl::Status status;
  while (status.ok() && num_written < pending_records_.size()) {
    const auto remaining_records = absl::MakeConstSpan(pending_records_).subspan(num_written);
    const size_t batch_size = segments_.back()->CountRecordsThatFit(remaining_records);
    status = batch_size == 0 ? Rotate(remaining_records.front().value.bytes().size())
                             : WriteOneBatch(remaining_records.first(batch_size));
    if (status.ok()) num_written += batch_size;
  }
  pending_records_.erase(pending_records_.begin(),
                         pending_records_.begin() + static_cast<ptrdiff_t>(num_written));
  if (!status.ok()) return status;
  // Persist the `repaired` flag last. The flag says that votes lost to corruption no longer matter,
  // which is true only once the learned values that replace them are durable.
  return std::exchange(has_pending_repaired_record_, false) ? MarkRepaired() : absl::OkStatus();
}

// The unread batches have now been replaced, so they may count as lost and their segments may go.
absl::Status SegmentedLog::MarkRepaired() {
  acceptor_.repaired = true;
  if (!unread_batches_) return StoreAcceptorState();
  acceptor_.lost_through = unread_batches_->promised;
  ManifestState next_manifest = NextManifest();
  for (const SequenceRange& range : unread_batches_->sequences.ranges())
    next_manifest.lost_batches.Add(range);
  unread_batches_.reset();
  return manifest_->Store(std::move(next_manifest));
}

// Writes `acceptor_` to the manifest if it has changed, for example because a higher ballot was
// promised. Such changes are rare.
absl::Status SegmentedLog::StoreAcceptorState() {
  if (acceptor_ == manifest_->state().acceptor) return absl::OkStatus();
  return manifest_->Store(NextManifest());
}

// Returns a copy of the current manifest, updated with any unsaved changes in `acceptor_`.
ManifestState SegmentedLog::NextManifest() const {
  ManifestState next_manifest = manifest_->state();
  next_manifest.acceptor = acceptor_;
  return next_manifest;
}

absl::Status SegmentedLog::WriteOneBatch(absl::Span<const LogRecord> records) {
  Segment& segment = *segments_.back();
  ASSIGN_OR_RETURN(const auto descriptors, segment.WriteBatch(next_sequence_, records));
  ++next_sequence_;
  for (const LogRecord& record : records) pool_.OnLogWrite(record.value.bytes().size());
  absl::MutexLock lock(&mutex_);
  for (const RecordDescriptor& record : descriptors) index_.Add(segment.id(), record);
  return absl::OkStatus();
}

// Starts a new segment. The old segment, including its identifier file, is made durable first. The
// new segment is added to the manifest before any batch is written to it.
absl::Status SegmentedLog::Rotate(size_t first_value_bytes) {
  if (!segments_.empty()) RETURN_IF_ERROR(segments_.back()->FinishWriting());
  auto segment = first_value_bytes <= MaxValueBytes(segment_bytes_)
                     ? pool_.Take()
                     : pool_.TakeWithSize(large_segment_bytes_);
  if (!segment.ok()) {
    awaiting_space_ = IsShortage(segment.status());
    return segment.status();
  }
  ManifestState next_manifest = NextManifest();
  next_manifest.segments.push_back({(*segment)->id(), next_sequence_});
  RETURN_IF_ERROR(manifest_->Store(std::move(next_manifest)));
  {
    absl::MutexLock lock(&mutex_);
    segments_.push_back(*std::move(segment));
  }
  pool_.Reserve();
  return absl::OkStatus();
}

absl::Status SegmentedLog::Truncate(Slot slot, TruncationKind kind) {
  RETURN_IF_ERROR(LatchedError());
  Segments obsolete_segments;
  {
    absl::MutexLock lock(&mutex_);
    index_.TruncateThrough(slot);
    // Free segments oldest first. Never free the last segment, which is still being written.
    for (size_t i = 0; i + 1 < segments_.size(); ++i) {
      if (segments_[i]->highest_slot() > index_.truncated_through()) break;
      if (unread_batches_ && segments_[i]->id() >= unread_batches_->first_segment) break;
      obsolete_segments.push_back(segments_[i]);
    }
    if (kind == TruncationKind::kDurable || !obsolete_segments.empty()) {
      acceptor_.truncated_through = index_.truncated_through();
    }
  }
  // If a lazy truncation frees no segment, the records still exist, so nothing needs to be
  // persisted.
  if (obsolete_segments.empty())
    return kind == TruncationKind::kDurable ? StoreAcceptorState() : absl::OkStatus();
  ManifestState next_manifest = NextManifest();
  next_manifest.segments.erase(
      next_manifest.segments.begin(),
      next_manifest.segments.begin() + static_cast<ptrdiff_t>(obsolete_segments.size()));
  next_manifest.lost_batches.EraseBelow(next_manifest.segments.front().first_sequence);
  RETURN_IF_ERROR(manifest_->Store(std::move(next_manifest)));
  {
    absl::MutexLock lock(&mutex_);
    for (const auto& segment : obsolete_segments) {
      if (damaged_segments_.erase(segment->id()) == 0) continue;
      segment->MarkDamaged();  // Keeps the pool from reusing the files.
      ++repair_totals_.repaired_total;
    }
    segments_.erase(segments_.begin(),
                    segments_.begin() + static_cast<ptrdiff_t>(obsolete_segments.size()));
  }
  std::erase_if(unreadable_sectors_, [&](const UnreadableSector& sector) {
    return sector.segment <= obsolete_segments.back()->id();
  });
  for (const auto& segment : obsolete_segments) pool_.Recycle(*segment);
  pool_.Reserve();
  return absl::OkStatus();
}

absl::StatusOr<std::vector<paxos::AcceptedValue>> SegmentedLog::ReadValues(Slot first, Slot last,
                                                                           size_t max_bytes) const {
  const auto unavailable_error = [&](absl::string_view reason) {
    return absl::OutOfRangeError(absl::StrCat("acceptor log: slot ", first.value(), " ", reason));
  };
  std::vector<PinnedRecord> records;
  {
    absl::MutexLock lock(&mutex_);
    if (!failure_.ok()) return failure_;
    if (first <= index_.truncated_through()) return unavailable_error("has been truncated");
    if (index_.IsLost(first)) return unavailable_error("was lost to corruption");
    records = PinRecords(index_.FindConsecutive(first, last, max_bytes));
    if (records.empty()) return unavailable_error("is not in the log");
  }
  std::vector<paxos::AcceptedValue> values;
  const absl::Status status = ReadPinnedRecords(records, values);
  if (IsCorruptOrUnreadable(status))
    RecordSegmentDamage(records[values.size()].second->id(), status.message());
  if (status.ok() || !values.empty()) return values;
  // The record was corrupted after Open(), or its segment was recycled during this read.
  return unavailable_error(status.message());
}

absl::StatusOr<std::vector<paxos::AcceptedValue>> SegmentedLog::ReadAbove(Slot first) const {
  std::vector<PinnedRecord> records;
  {
    absl::MutexLock lock(&mutex_);
    if (!failure_.ok()) return failure_;
    records = PinRecords(index_.FindAfterSlot(first));
  }
  std::vector<paxos::AcceptedValue> values;
  RETURN_IF_ERROR(ReadPinnedRecords(records, values));
  return values;
}

std::vector<SegmentedLog::PinnedRecord> SegmentedLog::PinRecords(
    const std::vector<RecordLocation>& locations) const {
  std::vector<PinnedRecord> pinned_records;
  pinned_records.reserve(locations.size());
  for (const RecordLocation& location : locations) {
    const auto segment = std::lower_bound(segments_.begin(), segments_.end(), location.segment,
                                          [](const std::shared_ptr<Segment>& segment_ptr,
                                             uint64_t id) { return segment_ptr->id() < id; });
    pinned_records.emplace_back(location.record, *segment);
  }
  return pinned_records;
}

absl::Status SegmentedLog::ReadPinnedRecords(const std::vector<PinnedRecord>& records,
                                             std::vector<paxos::AcceptedValue>& values) {
  values.reserve(records.size());
  for (const auto& [record, segment] : records) {
    ASSIGN_OR_RETURN(auto value, segment->ReadValue(record));
    values.push_back({record.key.slot, record.key.ballot, std::move(value)});
  }
  return absl::OkStatus();
}

uint64_t SegmentedLog::SizeBytes() const {
  absl::MutexLock lock(&mutex_);
  uint64_t bytes = 0;
  for (const auto& segment : segments_) {
    bytes += segment->bytes() + IdentifierFileBytes(segment->bytes());
  }
  return bytes;
}

absl::StatusOr<uint64_t> SegmentedLog::Scrub(LogScrubCursor& cursor) const {
  const bool is_first_step = cursor.last_segment == 0;
  std::shared_ptr<const Segment> segment;
  {
    absl::MutexLock lock(&mutex_);
    if (is_first_step) cursor.last_segment = segments_.back()->id();
    for (const auto& candidate : segments_) {
      if (candidate->id() < cursor.segment || damaged_segments_.contains(candidate->id())) continue;
      if (candidate->id() <= cursor.last_segment) segment = candidate;
      break;
    }
  }
  for (size_t file = 0; is_first_step && file < kManifestCopies; ++file) {
    const absl::Status status = manifest_->VerifyCopy(env_, dir_, file);
    if (status.ok()) continue;
    if (!absl::IsDataLoss(status)) return status;
    is_metadata_suspect_ = true;  // The read may have overlapped a write, so Repair() repeats it.
  }
  cursor.is_done = segment == nullptr;
  if (cursor.is_done) return uint64_t{0};
  if (cursor.segment != segment->id()) cursor.ordinal = 0;
  cursor.segment = segment->id();
  const uint64_t num_records = segment->num_records();
  absl::StatusOr<uint64_t> bytes = segment->Verify(env_, cursor.ordinal);
  if (!bytes.ok() || cursor.ordinal >= num_records) {
    ++cursor.segment;
    cursor.ordinal = 0;
  }
  if (!IsCorruptOrUnreadable(bytes.status())) return bytes;
  RecordSegmentDamage(segment->id(), bytes.status().message());
  return uint64_t{0};
}

void SegmentedLog::RecordSegmentDamage(uint64_t id, absl::string_view description) const {
  absl::MutexLock lock(&mutex_);
  // Ignore a segment that was recycled during the read, which only appears to be damaged.
  if (id < segments_.front()->id() || !damaged_segments_.insert(id).second) return;
  ++repair_totals_.found_total;
  repair_totals_.last_damage = std::string(description);
}

void SegmentedLog::RecordMetadataRepair(const absl::Status& damage) {
  absl::MutexLock lock(&mutex_);
  ++repair_totals_.found_total;
  ++repair_totals_.repaired_total;
  repair_totals_.last_damage = std::string(damage.message());
}

LogRepairStatus SegmentedLog::repair_status() const {
  absl::MutexLock lock(&mutex_);
  LogRepairStatus status = repair_totals_;
  status.needs_repair = is_metadata_suspect_ || !damaged_segments_.empty();
  Slot highest_slot;
  for (size_t i = 0; i + 1 < segments_.size(); ++i) {
    highest_slot = std::max(highest_slot, segments_[i]->highest_slot());
    if (damaged_segments_.contains(segments_[i]->id())) status.damaged_through = highest_slot;
  }
  return status;
}

absl::Status SegmentedLog::RepairMetadata() {
  const UncachedReads uncached;
  for (size_t file = 0; file < kManifestCopies; ++file) {
    const absl::Status damage = manifest_->VerifyCopy(env_, dir_, file);
    if (!absl::IsDataLoss(damage)) continue;
    const absl::Status status = manifest_->RewriteCopy(env_, dir_, file);
    if (IsShortage(status)) {
      is_metadata_suspect_ = true;
      continue;
    }
    RETURN_IF_ERROR(status);
    RecordMetadataRepair(damage);
  }
  return absl::OkStatus();
}

// If the error has affected a majority, no peer can supply the missing records. Only a new recovery
// can return them to the consensus layer.
absl::Status SegmentedLog::CheckStillUnreadable() {
  if (unreadable_sectors_.empty() || ++repair_count_ % kRepairsPerReread != 0)
    return absl::OkStatus();
  if (!unread_batches_ && State().unknown_votes.empty()) return absl::OkStatus();
  const UnreadableSector& sector =
      unreadable_sectors_[repair_count_ / kRepairsPerReread % unreadable_sectors_.size()];
  const auto file = env_->OpenForReading(sector.path);
  if (!file.ok() || !(*file)->ReadAt(sector.offset, kSectorBytes).ok()) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(
      sector.path, " is readable again after an I/O error; restart the node to load its records"));
}

absl::Status SegmentedLog::Repair() {
  RETURN_IF_ERROR(LatchedError());
  RETURN_IF_ERROR(LatchError(CheckStillUnreadable()));
  if (is_metadata_suspect_.exchange(false)) RETURN_IF_ERROR(LatchError(RepairMetadata()));
  bool must_rotate;
  {
    absl::MutexLock lock(&mutex_);
    must_rotate = damaged_segments_.contains(segments_.back()->id());
  }
  if (must_rotate && !awaiting_space_) {
    const absl::Status status = Rotate();
    // Ignore a full disk, which Rotate() reports in `awaiting_space_`. The next call retries.
    if (!awaiting_space_) RETURN_IF_ERROR(LatchError(status));
    awaiting_space_ = false;
  }
  // Frees the segments whose slots were all truncated earlier.
  return TruncateThrough(Slot(), TruncationKind::kLazy);
}

}  // namespace

absl::StatusOr<std::unique_ptr<AcceptorLog>> AcceptorLog::Open(Env* env,
                                                               AcceptorLogOptions options) {
  return OpenAcceptorLog(env, options, OnReadError::kSkip);
}

absl::StatusOr<std::unique_ptr<AcceptorLog>> OpenAcceptorLog(Env* env,
                                                             const AcceptorLogOptions& options,
                                                             OnReadError on_read_error) {
  if (options.segment_bytes < kMinSegmentBytes || options.segment_bytes > kMaxSegmentBytes ||
      options.segment_bytes % kSegmentAlignmentBytes != 0 || options.spare_segments < 0) {
    return absl::InvalidArgumentError(absl::StrCat(
        "acceptor log: invalid options (segment_bytes=", options.segment_bytes,
        ", spare_segments=", options.spare_segments, "); segment_bytes must be a multiple of ",
        kSegmentAlignmentBytes, " between ", kMinSegmentBytes, " and ", kMaxSegmentBytes,
        ", and spare_segments must not be negative"));
  }
  ASSIGN_OR_RETURN(auto recovered, RecoverLog(env, options.dir, {options.cluster, options.node},
                                              options.new_incarnation, on_read_error));
  auto log = std::make_unique<SegmentedLog>(env, options, std::move(recovered));
  RETURN_IF_ERROR(log->Start());
  return log;
}

}  // namespace synod::storage
