#include "services/storage/log/segment_scan.h"

#include <algorithm>
#include <limits>
#include <map>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::storage {
namespace {

// The record identifiers of one batch, keyed by ordinal (the record's index in the segment). An
// identifier is a small entry in a separate file that proves that a record existed
// (docs/internals/storage.md).
using Identifiers = std::map<uint64_t, RecordIdentifier>;

struct ScannedHeader {
  uint64_t offset = 0;
  BatchHeader header;
  std::vector<bool> intact;  // Whether each record's value matches its checksum.
};

class Scanner {
 public:
  Scanner(const SegmentIdentity& segment, SequenceRange range, absl::string_view records,
          absl::string_view identifiers)
      : segment_(segment), range_(range), records_(records), identifiers_(identifiers) {}

  SegmentScan Scan(bool is_end_known) {
    FindHeaders();
    FindIdentifiers();
    if (!is_end_known) DropTornTail();
    scan_.next_sequence = is_end_known ? range_.end : ComputeNextSequence();
    scan_.end_offset = scan_.known_data_end = kSegmentHeaderBytes;
    for (uint64_t sequence = range_.first; sequence < scan_.next_sequence;) {
      sequence = ScanNext(sequence);
    }
    if (scan_.damage.empty() && !headers_.empty()) {
      const uint64_t last_offset = headers_.rbegin()->second.offset;
      scan_.last_batch = std::string(records_.substr(last_offset, scan_.end_offset - last_offset));
    }
    return std::move(scan_);
  }

 private:
  // Searches the record file for batch headers. A header has a valid checksum only at its original
  // location, so stale data in a recycled file is never mistaken for a header. Sequence numbers
  // increase with the offset.
  void FindHeaders() {
    for (uint64_t offset = kSegmentHeaderBytes; offset < records_.size();) {
      auto header = DecodeBatchHeader(segment_, offset, records_);
      if (!header || header->sequence < range_.first || header->sequence >= range_.end) {
        offset += kSectorBytes;
        continue;
      }
      ScannedHeader scanned_header{offset, *std::move(header), {}};
      for (const RecordDescriptor& record : scanned_header.header.records) {
        scanned_header.intact.push_back(
            IsValueIntact(segment_, record, records_.substr(record.offset, record.length)));
      }
      offset += RoundUpToSector(scanned_header.header.bytes);
      const uint64_t sequence = scanned_header.header.sequence;
      headers_.emplace(sequence, std::move(scanned_header));
    }
  }

  void FindIdentifiers() {
    for (uint64_t offset = 0; offset + kIdentifierBytes <= identifiers_.size();
         offset += kIdentifierBytes) {
      const uint64_t ordinal = offset / kIdentifierBytes;
      const auto identifier =
          DecodeIdentifier(segment_, ordinal, identifiers_.substr(offset, kIdentifierBytes));
      if (!identifier || identifier->sequence < range_.first || identifier->sequence >= range_.end)
        continue;
      acknowledged_end_sequence_ = std::max(acknowledged_end_sequence_, identifier->sequence + 1);
      if (!headers_.contains(identifier->sequence))
        identifiers_by_batch_[identifier->sequence].emplace(ordinal, *identifier);
    }
  }

  // Drops the last batch if it contains a corrupt value, unless an identifier proves that the batch
  // was acknowledged.
  void DropTornTail() {
    if (headers_.empty()) return;
    const auto& [sequence, header] = *headers_.rbegin();
    const bool all_intact =
        std::all_of(header.intact.begin(), header.intact.end(), [](bool intact) { return intact; });
    if (!all_intact && acknowledged_end_sequence_ <= sequence) headers_.erase(sequence);
  }

  uint64_t ComputeNextSequence() const {
    const uint64_t next = std::max(range_.first, acknowledged_end_sequence_);
    return headers_.empty() ? next : std::max(next, headers_.rbegin()->first + 1);
  }

  // Adds batch number `sequence` to the result. If that batch is missing, adds the whole gap that
  // starts with it. Returns the next sequence number to scan.
  uint64_t ScanNext(uint64_t sequence) {
    const auto header = headers_.find(sequence);
    if (header != headers_.end()) {
      AddFromHeader(header->second);
      return sequence + 1;
    }
    const auto it = identifiers_by_batch_.find(sequence);
    if (it != identifiers_by_batch_.end()) {
      AddFromIdentifiers(sequence, it->second);
      return sequence + 1;
    }
    return AddGap(sequence);
  }

  void AddFromHeader(const ScannedHeader& scanned_header) {
    ScannedBatch& batch = scan_.batches.emplace_back();
    const uint64_t sequence = scanned_header.header.sequence;
    batch.sequences = {sequence, sequence + 1};
    batch.complete = true;
    std::vector<RecordDescriptor> lost_records;
    for (size_t i = 0; i < scanned_header.header.records.size(); ++i) {
      const RecordDescriptor& record = scanned_header.header.records[i];
      batch.records.push_back({record, scanned_header.intact[i]});
      if (!scanned_header.intact[i]) lost_records.push_back(record);
      scan_.identifiers +=
          EncodeIdentifier(segment_, next_ordinal_++,
                           {sequence, static_cast<uint32_t>(scanned_header.offset), record});
    }
    if (!lost_records.empty()) {
      ReportDamage(lost_records.front().offset, lost_records,
                   "the value does not match its checksum");
    }
    scan_.end_offset = scan_.known_data_end =
        scanned_header.offset + RoundUpToSector(scanned_header.header.bytes);
  }

  void AddFromIdentifiers(uint64_t sequence, const Identifiers& identifiers) {
    ScannedBatch& batch = scan_.batches.emplace_back();
    batch.sequences = {sequence, sequence + 1};
    std::vector<RecordDescriptor> lost_records;
    for (const auto& [ordinal, identifier] : identifiers) {
      batch.records.push_back({identifier.record, false});
      lost_records.push_back(identifier.record);
      const uint64_t end = uint64_t{identifier.record.offset} + identifier.record.length;
      scan_.known_data_end = std::max(scan_.known_data_end, RoundUpToSector(end));
    }
    // Each record has one descriptor, and the first value immediately follows the descriptors. That
    // value's offset therefore reveals how many records the batch has. If the first identifier is
    // lost, `first` describes a later value. The offset is then too large, so the batch is
    // correctly marked incomplete.
    const RecordIdentifier& first = identifiers.begin()->second;
    batch.complete = first.record.offset == first.batch_offset + kBatchHeaderBytes +
                                                lost_records.size() * kDescriptorBytes;
    ReportDamage(
        first.batch_offset, lost_records,
        batch.complete ? "corrupt batch header" : "corrupt batch header and record identifiers");
  }

  uint64_t AddGap(uint64_t first) {
    uint64_t end = scan_.next_sequence;
    if (const auto header = headers_.upper_bound(first); header != headers_.end()) {
      end = std::min(end, header->first);
    }
    if (const auto it = identifiers_by_batch_.upper_bound(first);
        it != identifiers_by_batch_.end()) {
      end = std::min(end, it->first);
    }
    scan_.batches.push_back({{first, end}, false, {}});
    ReportDamage(scan_.known_data_end, {},
                 absl::StrCat("batches ", first, " to ", end - 1, " are missing"));
    return end;
  }

  void ReportDamage(uint64_t offset, const std::vector<RecordDescriptor>& lost_records,
                    std::string reason) {
    SegmentDamage damage;
    damage.offset = offset;
    if (!lost_records.empty()) {
      damage.key = lost_records.front().key;
      damage.additional_records = lost_records.size() - 1;
    }
    damage.reason = std::move(reason);
    scan_.damage.push_back(std::move(damage));
  }

  const SegmentIdentity& segment_;
  const SequenceRange range_;
  const absl::string_view records_;
  const absl::string_view identifiers_;
  std::map<uint64_t, ScannedHeader> headers_;             // Keyed by sequence number.
  std::map<uint64_t, Identifiers> identifiers_by_batch_;  // Only for batches with no valid header.
  // The identifier file proves that all batches below this sequence number were acknowledged.
  uint64_t acknowledged_end_sequence_ = 0;
  uint64_t next_ordinal_ = 0;
  SegmentScan scan_;
};

}  // namespace

SegmentScan ScanSegment(const SegmentIdentity& segment, uint64_t first_sequence,
                        std::optional<uint64_t> end_sequence, absl::string_view records,
                        absl::string_view identifiers) {
  const SequenceRange range{first_sequence,
                            end_sequence.value_or(std::numeric_limits<uint64_t>::max())};
  return Scanner(segment, range, records, identifiers).Scan(end_sequence.has_value());
}

}  // namespace synod::storage
