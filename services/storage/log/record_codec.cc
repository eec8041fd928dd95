#include "services/storage/log/record_codec.h"

#include <initializer_list>
#include <limits>

#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "common/base/xxh3.h"
#include "services/storage/log/identity.h"
#include "services/storage/sealed.h"

namespace synod::storage {
namespace {

constexpr absl::string_view kSegmentMagic = "SYNODSG2";
constexpr uint32_t kBatchMagic = 0x424e5953;  // "SYNB"
constexpr size_t kChecksumBytes = 8;

// Derives a checksum seed from `parts`, so that each purpose and location has a distinct seed.
uint64_t MakeSeed(std::initializer_list<uint64_t> parts) {
  return XXH3_64bits(parts.begin(), parts.size() * sizeof(uint64_t));
}

enum SeedPurpose : uint64_t { kHeaderSeed = 1, kBatchSeed, kValueSeed, kIdentifierSeed };

uint64_t LocationSeed(SeedPurpose purpose, const SegmentIdentity& segment, uint64_t location) {
  return MakeSeed({purpose, segment.cluster.value(), segment.node.value(), segment.id, location});
}

uint64_t ValueChecksum(const SegmentIdentity& segment, const RecordDescriptor& record,
                       absl::string_view value) {
  const RecordKey& key = record.key;
  const uint64_t seed =
      MakeSeed({kValueSeed, segment.cluster.value(), segment.node.value(), segment.id,
                record.offset, record.length, static_cast<uint64_t>(key.kind), kStoredGroupNumber,
                key.slot.value(), key.ballot.round, key.ballot.node.value()});
  return Xxh3(value, seed);
}

void AppendDescriptor(std::string& out, const RecordDescriptor& record) {
  AppendFixed(out, static_cast<uint64_t>(record.key.kind));
  AppendFixed(out, kStoredGroupNumber);
  AppendFixed(out, record.key.slot.value());
  AppendFixed(out, record.key.ballot.round);
  AppendFixed(out, record.key.ballot.node.value());
  AppendFixed(out, record.chosen_through.value());
  AppendFixed(out, record.offset);
  AppendFixed(out, record.length);
  AppendFixed(out, record.checksum);
}

// Returns nullopt if the descriptor's Paxos group number is not the expected constant.
std::optional<RecordDescriptor> ReadDescriptor(ByteReader& reader) {
  RecordDescriptor record;
  record.key.kind = static_cast<RecordKind>(reader.ReadFixed<uint64_t>());
  if (reader.ReadFixed<uint64_t>() != kStoredGroupNumber) return std::nullopt;
  record.key.slot = Slot(reader.ReadFixed<uint64_t>());
  record.key.ballot.round = reader.ReadFixed<uint64_t>();
  record.key.ballot.node = NodeId(reader.ReadFixed<uint64_t>());
  record.chosen_through = Slot(reader.ReadFixed<uint64_t>());
  record.offset = reader.ReadFixed<uint32_t>();
  record.length = reader.ReadFixed<uint32_t>();
  record.checksum = reader.ReadFixed<uint64_t>();
  return record;
}

// The header starts with a checksum that covers the rest of the header and the descriptors.
uint64_t HeaderChecksum(const SegmentIdentity& segment, uint64_t offset, absl::string_view batch,
                        size_t num_records) {
  const size_t end = kBatchHeaderBytes + num_records * kDescriptorBytes;
  return Xxh3(batch.substr(kChecksumBytes, end - kChecksumBytes),
              LocationSeed(kBatchSeed, segment, offset));
}

}  // namespace

std::string EncodeSegmentHeader(const SegmentIdentity& segment, uint64_t segment_bytes) {
  std::string encoded_size;
  AppendFixed(encoded_size, segment_bytes);
  std::string header = Seal(kSegmentMagic, encoded_size, LocationSeed(kHeaderSeed, segment, 0));
  header.resize(kSectorBytes);
  return header;
}

absl::StatusOr<uint64_t> DecodeSegmentHeader(const std::string& path,
                                             const SegmentIdentity& segment,
                                             absl::string_view bytes) {
  ASSIGN_OR_RETURN(const absl::string_view encoded_size,
                   Unseal(path, kSegmentMagic, bytes, LocationSeed(kHeaderSeed, segment, 0)));
  return ByteReader(encoded_size).ReadFixed<uint64_t>();
}

EncodedBatch EncodeBatchHeader(const SegmentIdentity& segment, uint64_t offset, uint64_t sequence,
                               absl::Span<const LogRecord> records) {
  const size_t values_offset = kBatchHeaderBytes + records.size() * kDescriptorBytes;
  size_t size = values_offset;
  for (const LogRecord& record : records) size += record.value.bytes().size();
  SYNOD_CHECK(offset + size <= std::numeric_limits<uint32_t>::max());

  EncodedBatch batch;
  batch.header.sequence = sequence;
  batch.header.bytes = static_cast<uint32_t>(size);
  batch.header.records.reserve(records.size());
  uint64_t value_offset = offset + values_offset;
  for (const LogRecord& record : records) {
    const absl::string_view value = record.value.bytes();
    RecordDescriptor descriptor{record.key, record.chosen_through,
                                static_cast<uint32_t>(value_offset),
                                static_cast<uint32_t>(value.size()), 0};
    descriptor.checksum = ValueChecksum(segment, descriptor, value);
    batch.header.records.push_back(descriptor);
    value_offset += value.size();
  }

  std::string& out = batch.bytes;
  out.reserve(values_offset);
  AppendFixed<uint64_t>(out, 0);  // Placeholder for the checksum.
  AppendFixed(out, kBatchMagic);
  AppendFixed(out, static_cast<uint32_t>(records.size()));
  AppendFixed(out, sequence);
  AppendFixed(out, batch.header.bytes);
  AppendFixed<uint32_t>(out, 0);  // Unused field.
  for (const RecordDescriptor& descriptor : batch.header.records) AppendDescriptor(out, descriptor);
  std::string checksum;
  AppendFixed(checksum, HeaderChecksum(segment, offset, out, records.size()));
  out.replace(0, kChecksumBytes, checksum);
  return batch;
}

EncodedBatch EncodeBatch(const SegmentIdentity& segment, uint64_t offset, uint64_t sequence,
                         absl::Span<const LogRecord> records) {
  EncodedBatch batch = EncodeBatchHeader(segment, offset, sequence, records);
  const size_t padded_size = RoundUpToSector(batch.header.bytes);
  std::string& out = batch.bytes;
  out.reserve(padded_size);
  for (const LogRecord& record : records) {
    const absl::string_view value = record.value.bytes();
    out.append(value.data(), value.size());
  }
  out.resize(padded_size);
  return batch;
}

std::optional<BatchHeader> DecodeBatchHeader(const SegmentIdentity& segment, uint64_t offset,
                                             absl::string_view segment_data) {
  if (offset >= segment_data.size()) return std::nullopt;
  return DecodeBatchHeaderAt(segment, offset, segment_data.substr(offset));
}

std::optional<BatchHeader> DecodeBatchHeaderAt(const SegmentIdentity& segment, uint64_t offset,
                                               absl::string_view batch) {
  ByteReader reader(batch);
  const auto checksum = reader.ReadFixed<uint64_t>();
  if (reader.ReadFixed<uint32_t>() != kBatchMagic) return std::nullopt;
  const auto count = reader.ReadFixed<uint32_t>();
  BatchHeader header;
  header.sequence = reader.ReadFixed<uint64_t>();
  header.bytes = reader.ReadFixed<uint32_t>();
  reader.ReadFixed<uint32_t>();
  if (!reader.ok() || header.bytes > batch.size() ||
      kBatchHeaderBytes + uint64_t{count} * kDescriptorBytes > header.bytes ||
      checksum != HeaderChecksum(segment, offset, batch, count)) {
    return std::nullopt;
  }
  header.records.reserve(count);
  for (uint32_t i = 0; i < count; ++i) {
    const std::optional<RecordDescriptor> record = ReadDescriptor(reader);
    if (!record || record->offset < offset ||
        uint64_t{record->offset} + record->length > offset + header.bytes) {
      return std::nullopt;
    }
    header.records.push_back(*record);
  }
  return header;
}

bool IsValueIntact(const SegmentIdentity& segment, const RecordDescriptor& record,
                   absl::string_view value) {
  return value.size() == record.length &&
         record.checksum == ValueChecksum(segment, record, value) && paxos::Value::IsIntact(value);
}

std::string EncodeIdentifier(const SegmentIdentity& segment, uint64_t ordinal,
                             const RecordIdentifier& identifier) {
  std::string out;
  AppendFixed(out, identifier.sequence);
  AppendFixed<uint64_t>(out, identifier.batch_offset);
  AppendDescriptor(out, identifier.record);
  AppendFixed(out, Xxh3(out, LocationSeed(kIdentifierSeed, segment, ordinal)));
  return out;
}

std::optional<RecordIdentifier> DecodeIdentifier(const SegmentIdentity& segment, uint64_t ordinal,
                                                 absl::string_view bytes) {
  if (bytes.size() != kIdentifierBytes) return std::nullopt;
  ByteReader reader(bytes);
  RecordIdentifier identifier;
  identifier.sequence = reader.ReadFixed<uint64_t>();
  // Fast path for entries that were never written.
  if (identifier.sequence == 0) return std::nullopt;
  identifier.batch_offset = static_cast<uint32_t>(reader.ReadFixed<uint64_t>());
  const std::optional<RecordDescriptor> record = ReadDescriptor(reader);
  if (!record) return std::nullopt;
  identifier.record = *record;
  const absl::string_view body = bytes.substr(0, kIdentifierBytes - kChecksumBytes);
  if (reader.ReadFixed<uint64_t>() != Xxh3(body, LocationSeed(kIdentifierSeed, segment, ordinal))) {
    return std::nullopt;
  }
  return identifier;
}

}  // namespace synod::storage
