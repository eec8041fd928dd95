#include "services/storage/log/log_recovery.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/segment_scan.h"
#include "services/storage/log/tolerant_read.h"

namespace synod::storage {
namespace {

// If read errors hide the end of the last segment, the next segment skips this many sequence
// numbers, which is more than a segment can use. The gap marks the former as *open-ended*: it may
// hold more batches than were known when it was closed.
constexpr uint64_t kOpenEndGap = uint64_t{1} << 32;
static_assert(kOpenEndGap > kMaxSegmentBytes / kSectorBytes);

struct RecoveredSegment {
  std::shared_ptr<Segment> segment;
  SegmentScan scan;
  std::vector<std::string> damage;  // One description per corrupt region.
  std::vector<UnreadableSector> unreadable_sectors;
  bool is_end_recorded = false;  // Whether the manifest gives the exact number of batches.
};

// The readable contents of one of a segment's two files. The records file holds the batches of
// records. The identifiers file holds a copy of each record's metadata (docs/internals/storage.md).
struct LoadedFile {
  std::string path;
  std::unique_ptr<File> file;  // Null if the file is missing.
  std::string bytes;           // Unreadable bytes are replaced with zeros.
  std::vector<UnreadableRange> unreadable_ranges;
  absl::Status read_error;
  std::vector<std::string> damage;  // One message for each problem found.
};

absl::StatusOr<LoadedFile> ReadFile(Env* env, std::string path, OnReadError on_read_error) {
  LoadedFile loaded_file;
  loaded_file.path = std::move(path);
  auto file = env->Open(loaded_file.path);
  if (absl::IsNotFound(file.status())) {
    loaded_file.damage.push_back(absl::StrCat(loaded_file.path, ": the file is missing"));
    return loaded_file;
  }
  if (!file.ok()) return file.status();
  loaded_file.file = *std::move(file);
  ASSIGN_OR_RETURN(uint64_t size, loaded_file.file->Size());
  size = std::min(size, kMaxSegmentBytes);
  if (on_read_error == OnReadError::kFail) {
    ASSIGN_OR_RETURN(loaded_file.bytes, loaded_file.file->ReadAt(0, size));
    return loaded_file;
  }
  ASSIGN_OR_RETURN(TolerantReadResult read, ReadTolerantly(*loaded_file.file, 0, size));
  loaded_file.bytes = std::move(read.bytes);
  loaded_file.unreadable_ranges = std::move(read.unreadable_ranges);
  loaded_file.read_error = read.error;
  for (const UnreadableRange& range : loaded_file.unreadable_ranges) {
    loaded_file.damage.push_back(absl::StrCat(loaded_file.path, ": offset ", range.first, ": ",
                                              range.end - range.first, " bytes cannot be read (",
                                              read.error.message(), ")"));
  }
  return loaded_file;
}

// Reports damage if the file's size has changed since the file was created.
void CheckSize(LoadedFile& loaded_file, uint64_t size) {
  if (loaded_file.file == nullptr || loaded_file.bytes.size() == size) return;
  loaded_file.damage.push_back(absl::StrCat(loaded_file.path, ": the file has ",
                                            loaded_file.bytes.size(), " bytes instead of ", size));
}

std::string FormatDamage(const std::string& path, const SegmentDamage& damage) {
  std::string line = absl::StrCat(path, ": offset ", damage.offset, ": ");
  if (damage.key) absl::StrAppend(&line, Describe(*damage.key));
  if (damage.additional_records > 0)
    absl::StrAppend(&line, ", and ", damage.additional_records, " more records in the same batch");
  if (damage.key) absl::StrAppend(&line, ": acknowledged record is unreadable: ");
  return absl::StrCat(line, damage.reason);
}

// Recovers the segment that holds the batches [first_sequence, end_sequence). `end_sequence` is
// nullopt for the last segment of the log. If batches may be missing from the end of the last or
// an open-ended segment, the result's `scan.batches` ends with a placeholder entry for them.
// `lost_batches` lists the batches that an earlier recovery reported as lost.
//
// Missing, truncated and overwritten files, and skipped sectors, are reported as damage in the
// result. Every other failure is returned as an error.
absl::StatusOr<RecoveredSegment> RecoverSegment(Env* env, const std::string& dir,
                                                const SegmentIdentity& identity,
                                                uint64_t first_sequence,
                                                std::optional<uint64_t> end_sequence,
                                                const SequenceRanges& lost_batches,
                                                OnReadError on_read_error) {
  ASSIGN_OR_RETURN(auto records, ReadFile(env, RecordsPath(dir, identity.id), on_read_error));
  ASSIGN_OR_RETURN(auto identifiers,
                   ReadFile(env, IdentifiersPath(dir, identity.id), on_read_error));
  const auto stored_segment_bytes = DecodeSegmentHeader(records.path, identity, records.bytes);
  if (absl::IsFailedPrecondition(stored_segment_bytes.status()))
    return stored_segment_bytes.status();
  const bool is_header_unreadable =
      !records.unreadable_ranges.empty() && records.unreadable_ranges.front().first == 0;
  if (records.file != nullptr && !stored_segment_bytes.ok() && !is_header_unreadable) {
    records.damage.push_back(absl::StrCat(records.path, ": offset 0: corrupt segment header"));
  }
  if (stored_segment_bytes.ok()) {
    CheckSize(records, *stored_segment_bytes);
    CheckSize(identifiers, IdentifierFileBytes(*stored_segment_bytes));
  }

  RecoveredSegment result;
  const bool is_open_ended = end_sequence && *end_sequence - first_sequence >= kOpenEndGap;
  result.is_end_recorded = end_sequence && !is_open_ended;
  result.scan =
      ScanSegment(identity, first_sequence, result.is_end_recorded ? end_sequence : std::nullopt,
                  records.bytes, identifiers.bytes);
  for (const LoadedFile* loaded_file : {&records, &identifiers}) {
    result.damage.insert(result.damage.end(), loaded_file->damage.begin(),
                         loaded_file->damage.end());
    for (const UnreadableRange& range : loaded_file->unreadable_ranges)
      result.unreadable_sectors.push_back({identity.id, loaded_file->path, range.first});
  }
  // The scan cannot tell the zeros that replace unreadable bytes from corruption.
  const absl::Status& read_error =
      records.read_error.ok() ? identifiers.read_error : records.read_error;
  const std::string cause =
      read_error.ok() ? "" : absl::StrCat(" (after ", read_error.message(), ")");
  for (const SegmentDamage& damage : result.scan.damage) {
    result.damage.push_back(FormatDamage(records.path, damage) + cause);
  }

  // The scan assumes that anything after the last known batch is a torn write that was never
  // acknowledged. However, corruption can destroy all traces of an acknowledged batch. If that may
  // have happened, report the next batch as lost.
  const uint64_t first_unknown_sequence = result.scan.next_sequence;
  const bool is_tail_unreadable = !records.unreadable_ranges.empty() &&
                                  records.unreadable_ranges.back().end > result.scan.known_data_end;
  // A damaged segment is not synced, so its last batch is safe only if the manifest records it.
  const bool is_open_end_uncertain =
      is_open_ended &&
      (first_unknown_sequence < *end_sequence - kOpenEndGap || !result.damage.empty());
  const bool tail_may_be_lost =
      !stored_segment_bytes.ok() || records.bytes.size() != *stored_segment_bytes ||
      is_tail_unreadable || !identifiers.damage.empty() || is_open_end_uncertain ||
      lost_batches.Contains({first_unknown_sequence, first_unknown_sequence + 1});
  const bool has_lost_tail = !result.is_end_recorded && tail_may_be_lost;
  if (has_lost_tail) {
    uint64_t& end = result.scan.next_sequence;
    if (is_open_ended) {
      end = *end_sequence;
    } else if (!result.unreadable_sectors.empty()) {
      end += kOpenEndGap;
    } else {
      end = lost_batches.NextAbsent(end + 1);
    }
    result.scan.batches.push_back({{first_unknown_sequence, result.scan.next_sequence}, false, {}});
    // An intact open-ended segment gets here only because an earlier read error counted as a loss.
    if (!is_open_ended || is_open_end_uncertain) {
      result.damage.push_back(
          absl::StrCat(records.path, ": offset ", result.scan.known_data_end,
                       ": acknowledged batches may be missing after this offset", cause));
    }
  }

  result.segment =
      std::make_shared<Segment>(dir, identity, stored_segment_bytes.value_or(records.bytes.size()),
                                std::move(records.file), std::move(identifiers.file));
  result.segment->Restore(result.scan, has_lost_tail || !result.damage.empty());
  return result;
}

constexpr size_t kMaxDamageLines = 100;  // Maximum number of corrupt regions to describe.

// Creates a log in a directory that has no identity file. The identity file is written before the
// first segment, so any existing segment means that the file was lost. In that case, this function
// fails.
absl::Status CreateLog(Env* env, const std::string& dir, const LogIdentity& identity,
                       uint64_t new_incarnation) {
  RETURN_IF_ERROR(env->CreateDirs(dir));
  ASSIGN_OR_RETURN(const auto names, env->List(dir));
  const auto segment = std::find_if(names.begin(), names.end(), [](const std::string& name) {
    return ParseSegmentId(name).has_value();
  });
  if (segment != names.end()) {
    return absl::DataLossError(absl::StrCat(
        dir,
        ": found log segments but no `identity` file; restore the file, or remove the "
        "member from the cluster and add it again with a new ID and an empty data directory"));
  }
  RETURN_IF_ERROR(Manifest::Create(env, dir, identity, new_incarnation));
  return WriteIdentity(env, dir, identity);
}

// Removes the files of segments that the manifest does not list. These segments were either
// preallocated or waiting to be recycled, so they hold no live data.
absl::Status RemoveOrphanFiles(Env* env, const std::string& dir, const ManifestState& manifest) {
  ASSIGN_OR_RETURN(const auto names, env->List(dir));
  for (const std::string& name : names) {
    const auto id = ParseSegmentId(name);
    const auto has_same_id = [&](const SegmentManifest& segment) { return segment.id == id; };
    if (!id || std::any_of(manifest.segments.begin(), manifest.segments.end(), has_same_id))
      continue;
    RETURN_IF_ERROR(env->Remove(absl::StrCat(dir, "/", name)));
  }
  return absl::OkStatus();
}

// Reads the segments listed in `log.manifest` and fills in the rest of `log`. The replayer indexes
// the readable records, identifies lost votes, and detects lost batches whose contents are unknown.
// A newly detected lost batch is recorded in the manifest. Such a batch may have held votes at any
// ballot up to the promised one, so `lost_through` (the highest ballot at which an unidentified
// vote may be missing) is raised to the promised ballot. The batches that are missing from a
// segment with read errors go to `log.unread_batches` instead.
//
// Fails with DataLoss if a record's ballot exceeds the promised ballot, which means that the
// manifest is older than the segments.
class LogReplayer {
 public:
  LogReplayer(Env* env, const std::string& dir, const LogIdentity& identity,
              OnReadError on_read_error, RecoveredLog& log)
      : env_(env),
        dir_(dir),
        identity_(identity),
        on_read_error_(on_read_error),
        log_(log),
        manifest_(log.manifest->state()) {}

  absl::Status Run() {
    log_.index.TruncateThrough(manifest_.acceptor.truncated_through);
    // Account for the losses that earlier recoveries found. The scan may not find them again,
    // because the segments that contained the lost batches may have been freed. A vote is "suspect"
    // if it is not known to be chosen, since a lost record may have superseded it.
    log_.index.MarkSuspectVotesLost(manifest_.acceptor.lost_through);
    for (size_t i = 0; i < manifest_.segments.size(); ++i) RETURN_IF_ERROR(ReplaySegment(i));
    if (num_damage_lines_ > kMaxDamageLines) {
      log_.damage.push_back(
          absl::StrCat("and ", num_damage_lines_ - kMaxDamageLines, " more corrupt regions"));
    }
    RETURN_IF_ERROR(PersistLosses());
    return RewriteTails();
  }

 private:
  absl::Status ReplaySegment(size_t segment_index) {
    const SegmentManifest& entry = manifest_.segments[segment_index];
    std::optional<uint64_t> end_sequence;
    if (segment_index + 1 < manifest_.segments.size())
      end_sequence = manifest_.segments[segment_index + 1].first_sequence;
    ASSIGN_OR_RETURN(
        auto recovered,
        RecoverSegment(env_, dir_, {identity_.cluster, identity_.node, entry.id},
                       entry.first_sequence, end_sequence, manifest_.lost_batches, on_read_error_));
    for (const ScannedBatch& batch : recovered.scan.batches) {
      // Record the loss first, because the surviving records of this batch may be newer than the
      // lost ones.
      if (!batch.complete)
        RecordLoss(entry.id, batch.sequences, !recovered.unreadable_sectors.empty());
      RETURN_IF_ERROR(ReplayBatch(entry.id, batch));
    }
    for (std::string& line : recovered.damage) {
      if (++num_damage_lines_ <= kMaxDamageLines) log_.damage.push_back(std::move(line));
    }
    log_.unreadable_sectors.insert(log_.unreadable_sectors.end(),
                                   recovered.unreadable_sectors.begin(),
                                   recovered.unreadable_sectors.end());
    log_.segments.push_back(recovered.segment);
    log_.next_sequence = recovered.scan.next_sequence;
    log_.next_segment_id = std::max(log_.next_segment_id, entry.id + 1);
    if (!recovered.is_end_recorded) open_segments_.push_back(std::move(recovered));
    return absl::OkStatus();
  }

  absl::Status ReplayBatch(uint64_t segment, const ScannedBatch& batch) {
    for (const ScannedRecord& record : batch.records) {
      RETURN_IF_ERROR(CheckPromise(record.descriptor.key));
      if (record.intact) {
        log_.index.Add(segment, record.descriptor);
      } else {
        log_.index.MarkLost(record.descriptor);
      }
    }
    return absl::OkStatus();
  }

  void RecordLoss(uint64_t segment, const SequenceRange& range, bool has_read_errors) {
    const AcceptorManifest& acceptor = manifest_.acceptor;
    const bool already_recorded = manifest_.lost_batches.Contains(range);
    log_.index.MarkSuspectVotesLost(already_recorded ? acceptor.lost_through : acceptor.promised);
    if (already_recorded) return;
    // A log without a promise holds no votes, so no repair would ever release its segments.
    if (!has_read_errors || !acceptor.promised) {
      new_losses_.push_back(range);
      return;
    }
    if (!log_.unread_batches) log_.unread_batches = UnreadBatches{segment, {}, acceptor.promised};
    log_.unread_batches->sequences.Add(range);
  }

  // A record is written only after a promise for its ballot is durable.
  absl::Status CheckPromise(const RecordKey& key) const {
    if (key.ballot <= manifest_.acceptor.promised) return absl::OkStatus();
    return absl::DataLossError(absl::StrCat(
        dir_, ": manifest is older than the log (missing the promise for slot ", key.slot.value(),
        "), so this node must not vote again; remove the member from the cluster and add it "
        "again with a new ID and an empty data directory"));
  }

  // Records newly detected losses in the manifest. Known losses are not recorded again, because
  // that would clear the `repaired` flag on every restart.
  absl::Status PersistLosses() {
    if (!new_losses_.empty()) {
      ManifestState next = manifest_;
      for (const SequenceRange& range : new_losses_) next.lost_batches.Add(range);
      next.acceptor.lost_through = next.acceptor.promised;
      next.acceptor.repaired = false;
      RETURN_IF_ERROR(log_.manifest->Store(std::move(next)));
    }
    // Treat slots that have no record as lost. This applies even if the segment with the lost
    // batches has been freed. Those batches may have held records for slots that are not truncated
    // yet.
    if (log_.unread_batches) {
      log_.index.MarkGapsLost(log_.unread_batches->promised);
    } else if (manifest_.acceptor.lost_through || !manifest_.lost_batches.ranges().empty()) {
      log_.index.MarkGapsLost(manifest_.acceptor.lost_through);
    }
    return absl::OkStatus();
  }

  // Rewrites and syncs the last batch, because that batch may exist only in the page cache. A
  // corrupt segment is not rewritten. If its last batch is lost later, recovery detects the loss
  // from the gap in the sequence numbers.
  absl::Status RewriteTails() {
    for (const RecoveredSegment& open : open_segments_) {
      if (!open.segment->damaged()) RETURN_IF_ERROR(open.segment->RewriteTail(open.scan));
    }
    return absl::OkStatus();
  }

  Env* const env_;
  const std::string& dir_;
  const LogIdentity& identity_;
  const OnReadError on_read_error_;
  RecoveredLog& log_;
  const ManifestState& manifest_;
  std::vector<SequenceRange> new_losses_;
  size_t num_damage_lines_ = 0;
  std::vector<RecoveredSegment> open_segments_;  // The last segment and the open-ended ones.
};

}  // namespace

absl::StatusOr<RecoveredLog> RecoverLog(Env* env, const std::string& dir,
                                        const LogIdentity& identity, uint64_t new_incarnation,
                                        OnReadError on_read_error) {
  absl::Status identity_status = CheckIdentity(env, dir, identity);  // Must precede any write.
  if (absl::IsNotFound(identity_status))
    identity_status = CreateLog(env, dir, identity, new_incarnation);
  if (!identity_status.ok()) return identity_status;
  RecoveredLog log;
  ASSIGN_OR_RETURN(log.manifest, Manifest::Open(env, dir, identity, on_read_error));
  RETURN_IF_ERROR(LogReplayer(env, dir, identity, on_read_error, log).Run());
  RETURN_IF_ERROR(RemoveOrphanFiles(env, dir, log.manifest->state()));
  return log;
}

}  // namespace synod::storage
