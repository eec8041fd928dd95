// Scans the bytes of a segment. The scan finds every acknowledged record, even a damaged one, as
// long as the record's slot and ballot can still be read. The scan also reports where acknowledged
// records have been lost without a trace. The scan is a pure function, so it can be tested against
// every kind of corruption.
//
// To distinguish a torn write at the end of the log from corruption, the scan follows Alagappan et
// al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018, section 3.3. See
// docs/internals/storage.md for the cases. A batch is written only after the previous batch has
// been synced. A batch's identifiers (small per-record markers in a separate file; see
// record_codec.h) are written only after that batch has been synced. An unreadable batch therefore
// counts as acknowledged if the scan finds one of its identifiers or the header of a later batch.
// Otherwise, the batch counts as a write that was torn by a crash.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SEGMENT_SCAN_H_
#define SYNOD_SERVICES_STORAGE_LOG_SEGMENT_SCAN_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "services/storage/log/record_codec.h"
#include "services/storage/log/sequence_ranges.h"

namespace synod::storage {

struct ScannedRecord {
  RecordDescriptor descriptor;
  bool intact = false;  // Whether the value is readable.
};

// A batch found by the scan. It is either intact or known to have been acknowledged. The list of
// its records comes from the batch header. If the header is unreadable, the list is rebuilt from
// the identifiers and may be incomplete. Consecutive batches with unknown contents are represented
// by a single ScannedBatch that has no records.
struct ScannedBatch {
  SequenceRange sequences;  // Sequence numbers of the batch or batches.
  bool complete = false;    // Whether all of the batch's records are known.
  std::vector<ScannedRecord> records;
};

// Acknowledged data that cannot be read.
struct SegmentDamage {
  uint64_t offset = 0;            // Offset in the record file.
  std::optional<RecordKey> key;   // The first affected record, if known.
  size_t additional_records = 0;  // Number of other affected records.
  std::string reason;
};

struct SegmentScan {
  std::vector<ScannedBatch> batches;  // In ascending order, without gaps.
  std::vector<SegmentDamage> damage;  // Empty if the segment is intact and can be appended to.

  uint64_t next_sequence = 0;   // One past the last acknowledged or intact batch.
  uint64_t known_data_end = 0;  // All known batch data lies below this offset.

  // The following fields are valid only for an intact segment.
  uint64_t end_offset = 0;  // Sector-aligned end offset of the last batch.
  std::string last_batch;   // Bytes of the last batch, or empty if there is none.
  std::string identifiers;  // The expected contents of the identifier file.
};

// Scans the batches [first_sequence, end_sequence). `end_sequence` is nullopt for the last segment
// of the log. Batches outside the range were never acknowledged and are ignored.
SegmentScan ScanSegment(const SegmentIdentity& segment, uint64_t first_sequence,
                        std::optional<uint64_t> end_sequence, absl::string_view records,
                        absl::string_view identifiers);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SEGMENT_SCAN_H_
