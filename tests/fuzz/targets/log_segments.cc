// Fuzzes the scan of a log segment's two files. The reported records must be in order and within
// the segment, and an undamaged segment must scan identically with its rebuilt identifiers.
#include <algorithm>
#include <optional>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/storage/log/segment/segment_scan.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

using storage::SegmentScan;

constexpr uint64_t kFirstSequence = 5;

storage::SegmentIdentity Identity() {
  return {ClusterId(1), NodeId(1), 1};
}

void Check(const SegmentScan& scan, absl::string_view records) {
  uint64_t next = kFirstSequence;
  for (const storage::ScannedBatch& batch : scan.batches) {
    SYNOD_CHECK(batch.sequences.first == next && batch.sequences.end > next) << next;
    next = batch.sequences.end;
    for (const storage::ScannedRecord& record : batch.records) {
      const uint64_t end = uint64_t{record.descriptor.offset} + record.descriptor.length;
      SYNOD_CHECK(!record.intact || end <= records.size()) << end;
    }
  }
  SYNOD_CHECK(next == scan.next_sequence);
}

// Input format: one byte that selects whether the segment is closed, the 16-bit size of the
// identifiers, the identifiers, and the batches.
void Run(absl::string_view input) {
  ByteReader reader(input);
  const bool closed = reader.Fixed<uint8_t>() % 2 == 1;
  const size_t wanted = reader.Fixed<uint16_t>();
  const size_t split = std::min(wanted, reader.remaining().size());
  const absl::string_view identifiers = reader.remaining().substr(0, split);
  std::string records(storage::kSegmentHeaderBytes, '\0');
  records += std::string(reader.remaining().substr(split));
  const std::optional<uint64_t> end = closed ? std::optional(kFirstSequence + 2) : std::nullopt;
  const SegmentScan scan =
      storage::ScanSegment(Identity(), kFirstSequence, end, records, identifiers);
  Check(scan, records);
  if (!scan.damage.empty()) return;
  const SegmentScan again =
      storage::ScanSegment(Identity(), kFirstSequence, end, records, scan.identifiers);
  SYNOD_CHECK(again.damage.empty() && again.identifiers == scan.identifiers);
  storage::DecodeSegmentHeader("segment", Identity(), input).IgnoreError();
}

std::string Input(bool closed, const std::string& identifiers, const std::string& batches) {
  std::string input(1, static_cast<char>(closed));
  AppendFixed(input, static_cast<uint16_t>(identifiers.size()));
  return input + identifiers + batches;
}

std::vector<std::string> Seeds() {
  std::string identifiers;
  std::string batches;
  for (uint64_t i = 0; i < 2; ++i) {
    const paxos::Value value = paxos::Value::OfCommands({{{NodeId(1), i}, "command"}});
    const storage::RecordKey key{
        storage::RecordKind::kAccepted, GroupId(1), Slot(i + 1), {2, NodeId(1)}};
    const uint64_t offset = storage::kSegmentHeaderBytes + batches.size();
    const storage::EncodedBatch batch = storage::EncodeBatch(
        Identity(), offset, kFirstSequence + i, {{key, Slot(i), value}, {key, Slot(i), value}});
    for (const storage::RecordDescriptor& record : batch.head.records) {
      const uint64_t ordinal = identifiers.size() / storage::kIdentifierBytes;
      identifiers += storage::EncodeIdentifier(
          Identity(), ordinal, {kFirstSequence + i, static_cast<uint32_t>(offset), record});
    }
    batches += batch.bytes;
  }
  return {
      Input(true, identifiers, batches),
      Input(false, identifiers, ""),
      Input(false, "", batches),
      storage::EncodeSegmentHeader(Identity(), 1 << 20),
  };
}

}  // namespace

const Target kLogSegments{"log_segments", Run, Seeds};

}  // namespace synod::fuzz
