#include "tests/scenarios/cluster/disk_damage.h"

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
  storage::BatchHeader batch;
  storage::RecordDescriptor record;
};

// Returns the newest record for `slot` in the segment. Batches are written sequentially, so the
// last match is the newest.
std::optional<RecordLocation> FindRecordInSegment(absl::string_view bytes,
                                                  const storage::SegmentIdentity& segment,
                                                  Slot slot) {
  std::optional<RecordLocation> location;
  for (uint64_t offset = storage::kSegmentHeaderBytes; offset < bytes.size();
       offset += storage::kSectorBytes) {
    const auto batch = storage::DecodeBatchHeader(segment, offset, bytes);
    if (!batch) continue;
    for (const storage::RecordDescriptor& record : batch->records) {
      if (record.key.slot == slot) location = RecordLocation{segment, offset, *batch, record};
    }
  }
  return location;
}

std::optional<RecordLocation> FindNewestRecord(const LogLocation& log, Slot slot) {
  std::optional<RecordLocation> newest;
  for (const std::string& path : log.disk.Paths()) {
    const auto id = storage::ParseSegmentId(path.substr(log.dir.size() + 1));
    if (!id || path != storage::RecordsPath(log.dir, *id)) continue;
    const auto location =
        FindRecordInSegment(log.disk.Contents(path), {log.cluster, log.node, *id}, slot);
    if (location) newest = location;
  }
  return newest;
}

void ZeroRange(std::string& bytes, uint64_t offset, uint64_t size) {
  std::fill_n(bytes.begin() + static_cast<std::ptrdiff_t>(offset), size, '\0');
}

}  // namespace

bool CorruptValue(const LogLocation& log, Slot slot) {
  const auto location = FindNewestRecord(log, slot);
  if (!location) return false;
  log.disk.Contents(storage::RecordsPath(log.dir, location->segment.id))[location->record.offset] ^=
      1;
  return true;
}

bool EraseRecord(const LogLocation& log, Slot slot, bool keep_identifiers) {
  const auto location = FindNewestRecord(log, slot);
  if (!location) return false;
  ZeroRange(log.disk.Contents(storage::RecordsPath(log.dir, location->segment.id)),
            location->batch_offset, location->batch.bytes);
  if (keep_identifiers) return true;  // Identifiers are backup copies of the records' metadata.
  std::string& identifiers =
      log.disk.Contents(storage::IdentifiersPath(log.dir, location->segment.id));
  for (uint64_t offset = 0; offset + storage::kIdentifierBytes <= identifiers.size();
       offset += storage::kIdentifierBytes) {
    const auto identifier = storage::DecodeIdentifier(
        location->segment, offset / storage::kIdentifierBytes,
        absl::string_view(identifiers).substr(offset, storage::kIdentifierBytes));
    if (identifier && identifier->sequence == location->batch.sequence) {
      ZeroRange(identifiers, offset, storage::kIdentifierBytes);
    }
  }
  return true;
}

void CorruptPromises(const LogLocation& log) {
  for (const char copy : {'a', 'b'}) {  // Promises are stored in both copies of the manifest.
    std::string& bytes = log.disk.Contents(storage::ManifestPath(log.dir, copy));
    bytes[bytes.find_first_not_of('\0')] ^= 1;
  }
}

}  // namespace synod::scenarios
