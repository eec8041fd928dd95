#include "services/storage/log/segment_recovery.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/tolerant_read.h"

namespace synod::storage {
namespace {

// The readable contents of one of a segment's two files. The records file holds the batches of
// records. The identifiers file holds a copy of each record's metadata (docs/storage.md).
struct LoadedFile {
  std::string path;
  std::unique_ptr<File> file;   // Null if the file is missing.
  std::string bytes;            // Unreadable bytes are replaced with zeros.
  uint64_t unreadable_end = 0;  // End offset of the last unreadable range, or 0 if there is none.
  std::vector<std::string> damage;  // One message for each problem found.
};

absl::StatusOr<LoadedFile> ReadFile(Env* env, std::string path) {
  LoadedFile loaded_file;
  loaded_file.path = std::move(path);
  auto file = env->Open(loaded_file.path);
  if (absl::IsNotFound(file.status())) {
    loaded_file.damage.push_back(absl::StrCat(loaded_file.path, ": the file is missing"));
    return loaded_file;
  }
  if (!file.ok()) return file.status();
  const auto size = (*file)->Size();
  if (!size.ok()) return size.status();
  TolerantReadResult read = ReadTolerantly(**file, 0, std::min(*size, kMaxSegmentBytes));
  loaded_file.file = *std::move(file);
  loaded_file.bytes = std::move(read.bytes);
  for (const UnreadableRange& range : read.unreadable_ranges) {
    loaded_file.unreadable_end = range.end;
    loaded_file.damage.push_back(absl::StrCat(loaded_file.path, ": offset ", range.first, ": ",
                                              range.end - range.first, " bytes cannot be read"));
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

}  // namespace

absl::StatusOr<RecoveredSegment> RecoverSegment(Env* env, const std::string& dir,
                                                const SegmentIdentity& identity,
                                                uint64_t first_sequence,
                                                std::optional<uint64_t> end_sequence,
                                                const SequenceRanges& lost_batches) {
  auto records = ReadFile(env, RecordsPath(dir, identity.id));
  if (!records.ok()) return records.status();
  auto identifiers = ReadFile(env, IdentifiersPath(dir, identity.id));
  if (!identifiers.ok()) return identifiers.status();
  const auto stored_segment_bytes = DecodeSegmentHeader(records->path, identity, records->bytes);
  if (absl::IsFailedPrecondition(stored_segment_bytes.status()))
    return stored_segment_bytes.status();
  if (records->file != nullptr && !stored_segment_bytes.ok()) {
    records->damage.push_back(absl::StrCat(records->path, ": offset 0: corrupt segment header"));
  }
  if (stored_segment_bytes.ok()) {
    CheckSize(*records, *stored_segment_bytes);
    CheckSize(*identifiers, IdentifierFileBytes(*stored_segment_bytes));
  }

  RecoveredSegment result;
  result.scan =
      ScanSegment(identity, first_sequence, end_sequence, records->bytes, identifiers->bytes);
  for (const LoadedFile* loaded_file : {&*records, &*identifiers}) {
    result.damage.insert(result.damage.end(), loaded_file->damage.begin(),
                         loaded_file->damage.end());
  }
  for (const SegmentDamage& damage : result.scan.damage) {
    result.damage.push_back(FormatDamage(records->path, damage));
  }

  // The scan assumes that anything after the last known batch is a torn write that was never
  // acknowledged. However, corruption can destroy all traces of an acknowledged batch. If that may
  // have happened, report the next batch as lost.
  const uint64_t first_unknown_sequence = result.scan.next_sequence;
  const bool tail_may_be_lost =
      !stored_segment_bytes.ok() || records->bytes.size() != *stored_segment_bytes ||
      records->unreadable_end > result.scan.known_data_end || !identifiers->damage.empty() ||
      lost_batches.Contains({first_unknown_sequence, first_unknown_sequence + 1});
  if (!end_sequence && tail_may_be_lost) {
    do {
      ++result.scan.next_sequence;
    } while (lost_batches.Contains({result.scan.next_sequence, result.scan.next_sequence + 1}));
    result.scan.batches.push_back({{first_unknown_sequence, result.scan.next_sequence}, false, {}});
    result.damage.push_back(
        absl::StrCat(records->path, ": offset ", result.scan.known_data_end,
                     ": acknowledged batches may be missing after this offset"));
  }

  result.segment =
      std::make_shared<Segment>(dir, identity, stored_segment_bytes.value_or(records->bytes.size()),
                                std::move(records->file), std::move(identifiers->file));
  result.segment->Restore(result.scan, !result.damage.empty());
  return result;
}

}  // namespace synod::storage
