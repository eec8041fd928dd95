// Encoding of log segments. A segment consists of a file of record batches and a file of record
// identifiers (see RecordIdentifier). All functions are pure. See docs/internals/storage.md for the
// layout.
//
// Every checksum is XXH3-64, seeded with the location of the data (cluster, node, segment and
// offset). The seed for a value also includes the record's kind, slot and ballot. Data therefore
// fails verification if it is in the wrong file, is at the wrong offset, or is left over in a
// recycled segment.
//
// Batch headers and identifiers contain a Paxos group number. Synod runs a single group, so any
// value other than kStoredGroupNumber (identity.h) is treated as corruption.
#ifndef SYNOD_SERVICES_STORAGE_LOG_RECORD_CODEC_H_
#define SYNOD_SERVICES_STORAGE_LOG_RECORD_CODEC_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/paxos/value.h"

namespace synod::storage {

inline constexpr uint64_t kMaxSegmentBytes = 1 << 30;  // Offsets within a segment are 32 bits.
inline constexpr size_t kSectorBytes = 512;            // Alignment of batches.
inline constexpr size_t kSegmentHeaderBytes = 4096;    // Offset of the first batch.
inline constexpr size_t kBatchHeaderBytes = 32;
inline constexpr size_t kDescriptorBytes = 64;
inline constexpr size_t kIdentifierBytes = 88;

// The values that seed a segment's checksums. Segment IDs are never reused within a log.
struct SegmentIdentity {
  ClusterId cluster;
  NodeId node;
  uint64_t id = 0;
};

enum class RecordKind : uint8_t { kAccepted = 1, kLearned = 2 };

// The key of a record. An accepted record holds a vote. A learned record holds a value that is
// known to be chosen, and has no ballot.
struct RecordKey {
  RecordKind kind = RecordKind::kAccepted;
  Slot slot;
  paxos::Ballot ballot;

  friend bool operator==(const RecordKey&, const RecordKey&) = default;
};

struct LogRecord {
  RecordKey key;
  Slot chosen_through;
  paxos::Value value;
};

// A record's metadata and the location of its value in the segment. As in LogRecord,
// `chosen_through` means that all slots up to it were known to be chosen when the record was
// written.
struct RecordDescriptor {
  RecordKey key;
  Slot chosen_through;
  uint32_t offset = 0;
  uint32_t length = 0;
  uint64_t checksum = 0;  // Checksum of the value.

  friend bool operator==(const RecordDescriptor&, const RecordDescriptor&) = default;
};

struct BatchHeader {
  uint64_t sequence = 0;  // Batches are numbered consecutively across all segments.
  uint32_t bytes = 0;     // Size of the header, descriptors and values, excluding padding.
  std::vector<RecordDescriptor> records;
};

// A second copy of a record's descriptor. It is stored in a separate file so that the record can be
// identified if its batch is corrupt. The copy is written only after the record has been synced.
struct RecordIdentifier {
  uint64_t sequence = 0;
  uint32_t batch_offset = 0;
  RecordDescriptor record;

  friend bool operator==(const RecordIdentifier&, const RecordIdentifier&) = default;
};

constexpr uint64_t RoundUpToSector(uint64_t bytes) {
  return (bytes + kSectorBytes - 1) / kSectorBytes * kSectorBytes;
}

// Returns the segment header, padded to kSectorBytes.
std::string EncodeSegmentHeader(const SegmentIdentity& segment, uint64_t segment_bytes);

// Decodes the header at the start of `bytes` and returns the segment size. See Unseal() in sealed.h
// for errors.
absl::StatusOr<uint64_t> DecodeSegmentHeader(const std::string& path,
                                             const SegmentIdentity& segment,
                                             absl::string_view bytes);

struct EncodedBatch {
  std::string bytes;  // Padded to a sector boundary.
  BatchHeader header;
};

// Precondition: `offset` plus the size of the batch is less than 4 GiB.
EncodedBatch EncodeBatch(const SegmentIdentity& segment, uint64_t offset, uint64_t sequence,
                         absl::Span<const LogRecord> records);

// Like EncodeBatch(), but `bytes` ends after the descriptors. The caller writes the values and the
// padding, which avoids copying the values.
EncodedBatch EncodeBatchHeader(const SegmentIdentity& segment, uint64_t offset, uint64_t sequence,
                               absl::Span<const LogRecord> records);

// Decodes the header and descriptors of the batch at `offset`. Returns nullopt if no intact header
// starts there. The checksums of the values are not verified, but each value is guaranteed to lie
// within the segment.
std::optional<BatchHeader> DecodeBatchHeader(const SegmentIdentity& segment, uint64_t offset,
                                             absl::string_view segment_data);

// Like DecodeBatchHeader(), but `batch` holds only the data from `offset` on.
std::optional<BatchHeader> DecodeBatchHeaderAt(const SegmentIdentity& segment, uint64_t offset,
                                               absl::string_view batch);

// Returns whether `value` matches the length and checksum in `record`, and the checksums of its
// commands. The latter expose a value that was damaged in memory just before it was written.
bool IsValueIntact(const SegmentIdentity& segment, const RecordDescriptor& record,
                   absl::string_view value);

// `ordinal` is the record's zero-based index in the segment and determines the identifier's offset.
std::string EncodeIdentifier(const SegmentIdentity& segment, uint64_t ordinal,
                             const RecordIdentifier& identifier);
std::optional<RecordIdentifier> DecodeIdentifier(const SegmentIdentity& segment, uint64_t ordinal,
                                                 absl::string_view bytes);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_RECORD_CODEC_H_
