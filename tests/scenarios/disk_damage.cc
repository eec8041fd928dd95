#include "tests/scenarios/disk_damage.h"

#include <algorithm>
#include <cstdint>
#include <optional>

#include "services/storage/log/log_files.h"

namespace synod::scenarios {
namespace {

// A record and the batch that contains it.
struct RecordLocation {
  storage::SegmentIdentity segment;
  uint64_t batch_offset = 0;
  storage::BatchHead batch;
  storage::RecordDescriptor record;
};

// Returns the newest record for `slot` in the segment. Batches are written sequentially, so the
// last match is the newest.
std::optional<RecordLocation> FindIn(absl::string_view bytes,
                                     const storage::SegmentIdentity& segment, Slot slot) {
  std::optional<RecordLocation> found;
  for (uint64_t at = storage::kSegmentHeaderBytes; at < bytes.size(); at += storage::kSectorBytes) {
    const auto batch = storage::DecodeBatchHead(segment, at, bytes);
    if (!batch) continue;
    for (const storage::RecordDescriptor& record : batch->records) {
      if (record.key.slot == slot) found = RecordLocation{segment, at, *batch, record};
    }
  }
  return found;
}

std::optional<RecordLocation> Find(const LogLocation& log, Slot slot) {
  std::optional<RecordLocation> newest;
  for (const std::string& path : log.disk.Paths()) {
    const auto id = storage::SegmentOfFile(path.substr(log.dir.size() + 1));
    if (!id || path != storage::RecordsPath(log.dir, *id)) continue;
    const auto found = FindIn(log.disk.Contents(path), {log.cluster, log.node, *id}, slot);
    if (found) newest = found;
  }
  return newest;
}

void Zero(std::string& bytes, uint64_t offset, uint64_t size) {
  std::fill_n(bytes.begin() + static_cast<std::ptrdiff_t>(offset), size, '\0');
}

}  // namespace

bool CorruptValue(const LogLocation& log, Slot slot) {
  const auto found = Find(log, slot);
  if (!found) return false;
  log.disk.Contents(storage::RecordsPath(log.dir, found->segment.id))[found->record.offset] ^= 1;
  return true;
}

bool EraseRecord(const LogLocation& log, Slot slot, bool keep_identifiers) {
  const auto found = Find(log, slot);
  if (!found) return false;
  Zero(log.disk.Contents(storage::RecordsPath(log.dir, found->segment.id)), found->batch_offset,
       found->batch.bytes);
  if (keep_identifiers) return true;
  std::string& identifiers =
      log.disk.Contents(storage::IdentifiersPath(log.dir, found->segment.id));
  for (uint64_t at = 0; at + storage::kIdentifierBytes <= identifiers.size();
       at += storage::kIdentifierBytes) {
    const auto identifier = storage::DecodeIdentifier(
        found->segment, at / storage::kIdentifierBytes,
        absl::string_view(identifiers).substr(at, storage::kIdentifierBytes));
    if (identifier && identifier->sequence == found->batch.sequence) {
      Zero(identifiers, at, storage::kIdentifierBytes);
    }
  }
  return true;
}

void CorruptPromises(const LogLocation& log) {
  for (const char copy : {'a', 'b'}) {
    std::string& bytes = log.disk.Contents(storage::ManifestPath(log.dir, copy));
    bytes[bytes.find_first_not_of('\0')] ^= 1;
  }
}

}  // namespace synod::scenarios
