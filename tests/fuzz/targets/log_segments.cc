// Fuzzes ScanSegment(), which reads the two files of a log segment: the records file and the
// identifiers file (a second copy of each record's metadata). The scanned records must be in order
// and lie within the segment. A scan also rebuilds the identifiers. If the segment is undamaged, a
// second scan with the rebuilt identifiers must give the same result.
#include <algorithm>
#include <optional>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/storage/log/segment_scan.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace log_segments {

using storage::SegmentScan;

constexpr uint64_t kFirstSequence = 5;

storage::SegmentIdentity Identity() {
  return {ClusterId(1), NodeId(1), 1};
}

void CheckScan(const SegmentScan& scan, absl::string_view records) {
  uint64_t expected_sequence = kFirstSequence;
  for (const storage::ScannedBatch& batch : scan.batches) {
    SYNOD_CHECK(batch.sequences.first == expected_sequence &&
                batch.sequences.end > expected_sequence)
        << expected_sequence;
    expected_sequence = batch.sequences.end;
    for (const storage::ScannedRecord& record : batch.records) {
      const uint64_t end = uint64_t{record.descriptor.offset} + record.descriptor.length;
      SYNOD_CHECK(!record.intact || end <= records.size()) << end;
    }
  }
  SYNOD_CHECK(expected_sequence == scan.next_sequence);
}

// The first input byte selects whether the segment is closed (no longer being appended to). The
// next two bytes give the size of the identifiers file. The contents of that file come next. The
// remaining bytes form the body of the records file.
void Run(absl::string_view input) {
  ByteReader reader(input);
  const bool closed = reader.ReadFixed<uint8_t>() % 2 == 1;
  const size_t requested_bytes = reader.ReadFixed<uint16_t>();
  const size_t identifier_bytes = std::min(requested_bytes, reader.remaining().size());
  const absl::string_view identifiers = reader.remaining().substr(0, identifier_bytes);
  std::string records(storage::kSegmentHeaderBytes, '\0');
  records += std::string(reader.remaining().substr(identifier_bytes));
  const std::optional<uint64_t> end_sequence =
      closed ? std::optional(kFirstSequence + 2) : std::nullopt;
  const SegmentScan scan =
      storage::ScanSegment(Identity(), kFirstSequence, end_sequence, records, identifiers);
  CheckScan(scan, records);
  if (!scan.damage.empty()) return;
  const SegmentScan second_scan =
      storage::ScanSegment(Identity(), kFirstSequence, end_sequence, records, scan.identifiers);
  SYNOD_CHECK(second_scan.damage.empty() && second_scan.identifiers == scan.identifiers);
  storage::DecodeSegmentHeader("segment", Identity(), input).IgnoreError();
}

std::string MakeInput(bool closed, const std::string& identifiers, const std::string& batches) {
  std::string input(1, static_cast<char>(closed));
  AppendFixed(input, static_cast<uint16_t>(identifiers.size()));
  return input + identifiers + batches;
}

std::vector<std::string> Seeds() {
  std::string identifiers;
  std::string batches;
  for (uint64_t i = 0; i < 2; ++i) {
    const paxos::Value value = paxos::Value::FromCommands({{{NodeId(1), i}, "command"}});
    const storage::RecordKey key{storage::RecordKind::kAccepted, Slot(i + 1), {2, NodeId(1)}};
    const uint64_t offset = storage::kSegmentHeaderBytes + batches.size();
    const storage::EncodedBatch batch = storage::EncodeBatch(
        Identity(), offset, kFirstSequence + i, {{key, Slot(i), value}, {key, Slot(i), value}});
    for (const storage::RecordDescriptor& record : batch.header.records) {
      const uint64_t ordinal = identifiers.size() / storage::kIdentifierBytes;
      identifiers += storage::EncodeIdentifier(
          Identity(), ordinal, {kFirstSequence + i, static_cast<uint32_t>(offset), record});
    }
    batches += batch.bytes;
  }
  return {
      MakeInput(true, identifiers, batches),
      MakeInput(false, identifiers, ""),
      MakeInput(false, "", batches),
      storage::EncodeSegmentHeader(Identity(), 1 << 20),
  };
}

}  // namespace log_segments

const Target kLogSegments{"log_segments", log_segments::Run, log_segments::Seeds};

}  // namespace synod::fuzz
