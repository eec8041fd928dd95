// The records of format.h that contain versions: NewestRecord and HistoryRecord.
//
// They have two encodings. All cluster versions can read the fixed-width encoding. The compact
// encoding uses varints and is chosen only for contents that require cluster version 3.
#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/format_fields.h"

namespace synod::kv {
namespace {

constexpr size_t kTypicalRecordBytes = 80;  // excluding values, keys and the skip path

// These bits mark the compact encoding. The fixed-width encoding never sets them.
constexpr uint64_t kCompactRevisionBit = uint64_t{1} << 63;  // in a NewestRecord
constexpr uint8_t kCompactKindBit = 0x80;                    // in a HistoryRecord
constexpr uint8_t kHasWrittenKindBit = 0x40;

// In both encodings, AppendContent() appends all fields of a version except its position.
struct FixedWidthEncoding {
  static void Append(ByteBuffer& out, Position position) { AppendPosition(out, position); }
  static Position Read(ByteReader& reader) { return ReadPosition(reader); }

  static void AppendContent(ByteBuffer& out, const Version& version) {
    AppendNumber(out, version.create_revision);
    AppendNumber(out, version.version);
    AppendNumber(out, version.lease);
    if (version.lease != 0) AppendNumber(out, version.grant_id);
    AppendBytes(out, version.value);
    const bool is_out_of_line = version.value_position != Position();
    AppendFixed(out, static_cast<uint8_t>(is_out_of_line));
    if (is_out_of_line) AppendPosition(out, version.value_position);
  }

  static void ReadContent(ByteReader& reader, Version* version) {
    version->create_revision = ReadNumber(reader);
    version->version = ReadNumber(reader);
    version->lease = ReadNumber(reader);
    version->grant_id = version->lease != 0 ? ReadNumber(reader) : 0;
    version->value = reader.ReadBytes();
    version->value_position = reader.ReadFixed<uint8_t>() != 0 ? ReadPosition(reader) : Position();
  }
};

struct CompactEncoding {
  // The optional fields of a version, in order.
  static constexpr uint8_t kHasLease = 1;
  static constexpr uint8_t kHasValue = 2;
  static constexpr uint8_t kHasValueAddress = 4;
  static constexpr uint8_t kHasValuePosition = 8;

  static void AppendVarints(ByteBuffer& out, auto... numbers) {
    for (uint64_t number : {static_cast<uint64_t>(numbers)...}) {
      for (; number >= 0x80; number >>= 7) AppendFixed(out, static_cast<uint8_t>(number | 0x80));
      AppendFixed(out, static_cast<uint8_t>(number));
    }
  }

  template <class... T>
  static void ReadVarints(ByteReader& reader, T&... numbers) {
    const auto read = [&reader] {
      uint64_t number = 0;
      for (int shift = 0; shift < 64; shift += 7) {
        const auto byte = reader.ReadFixed<uint8_t>();
        number |= uint64_t{byte & 0x7fu} << shift;
        if (byte < 0x80) break;
      }
      return number;
    };
    ((numbers = static_cast<T>(read())), ...);
  }

  static void Append(ByteBuffer& out, Position position) {
    AppendVarints(out, position.revision, position.sub);
  }

  static Position Read(ByteReader& reader) {
    Position position;
    ReadVarints(reader, position.revision, position.sub);
    return position;
  }

  static void AppendContent(ByteBuffer& out, const Version& version) {
    const storage::ValueExtent& address = version.value_address;
    const int fields = (version.lease != 0 ? kHasLease : 0) |
                       (!version.value.empty() ? kHasValue : 0) |
                       (!address.empty() ? kHasValueAddress : 0) |
                       (version.value_position != Position() ? kHasValuePosition : 0);
    AppendVarints(out, fields, version.create_revision, version.version);
    if (fields & kHasLease) AppendVarints(out, version.lease, version.grant_id);
    if (fields & kHasValue) AppendBytes(out, version.value);
    if (fields & kHasValueAddress) AppendVarints(out, address.file, address.offset, address.size);
    if (fields & kHasValuePosition) Append(out, version.value_position);
  }

  static void ReadContent(ByteReader& reader, Version* version) {
    storage::ValueExtent& address = version->value_address;
    int fields = 0;
    ReadVarints(reader, fields, version->create_revision, version->version);
    if (fields & kHasLease) ReadVarints(reader, version->lease, version->grant_id);
    if (fields & kHasValue) version->value = reader.ReadBytes();
    if (fields & kHasValueAddress) ReadVarints(reader, address.file, address.offset, address.size);
    if (fields & kHasValuePosition) version->value_position = Read(reader);
  }
};

// Appends the fields of a kPut or kDelete record that refer to older versions.
template <class Encoding>
void AppendPredecessors(ByteBuffer& out, const HistoryRecord& record) {
  Encoding::Append(out, record.skip_pointer);
  if (!record.replaced) return;
  Encoding::Append(out, record.replaced->version.position);
  Encoding::Append(out, record.replaced->bulk_deleted_at);
  Encoding::AppendContent(out, record.replaced->version);
}

template <class Encoding>
bool ReadPredecessors(ByteReader& reader, HistoryRecord* record) {
  record->skip_pointer = Encoding::Read(reader);
  if (reader.ok() && !reader.done()) {
    VersionLifetime& replaced = record->replaced.emplace();
    replaced.version.position = Encoding::Read(reader);
    replaced.bulk_deleted_at = Encoding::Read(reader);
    Encoding::ReadContent(reader, &replaced.version);
  }
  return reader.done();
}

}  // namespace

std::string EncodeNewest(const NewestRecord& newest) {
  const Version& version = newest.version;
  ByteBuffer out(kTypicalRecordBytes + version.value.size() + newest.skip_path.size());
  if (version.value_address.empty()) {
    AppendPosition(out, version.position);
    FixedWidthEncoding::AppendContent(out, version);
  } else {
    AppendFixed(out, static_cast<uint64_t>(version.position.revision) | kCompactRevisionBit);
    CompactEncoding::AppendVarints(out, version.position.sub);
    CompactEncoding::AppendContent(out, version);
  }
  out.append(newest.skip_path.data(), newest.skip_path.size());
  return out.Release();
}

bool DecodeNewest(absl::string_view bytes, NewestRecord* newest) {
  ByteReader reader(bytes);
  const auto revision = reader.ReadFixed<uint64_t>();
  Version& version = newest->version;
  version = {.position = {static_cast<Revision>(revision & ~kCompactRevisionBit)}};
  if (revision & kCompactRevisionBit) {
    CompactEncoding::ReadVarints(reader, version.position.sub);
    CompactEncoding::ReadContent(reader, &version);
  } else {
    version.position.sub = reader.ReadFixed<uint32_t>();
    FixedWidthEncoding::ReadContent(reader, &version);
  }
  newest->skip_path = reader.remaining();
  return reader.ok();
}

std::string EncodeHistory(const HistoryRecord& record) {
  ByteBuffer out(kTypicalRecordBytes + record.upper.size() +
                 (record.replaced ? record.replaced->version.value.size() : 0));
  const bool is_compact =
      record.written || (record.replaced && !record.replaced->version.value_address.empty());
  const int bits = (is_compact ? kCompactKindBit : 0) | (record.written ? kHasWrittenKindBit : 0);
  AppendFixed(out, static_cast<uint8_t>(static_cast<int>(record.kind) | bits));
  if (record.kind == HistoryRecord::Kind::kDeleteRange) {
    out.append(record.upper.data(), record.upper.size());
  } else if (record.kind == HistoryRecord::Kind::kDeleteKeys) {
    AppendBytes(out, record.upper);
    out.append(record.keys.data(), record.keys.size());
  } else if (is_compact) {
    if (record.written) CompactEncoding::AppendContent(out, *record.written);
    AppendPredecessors<CompactEncoding>(out, record);
  } else {
    AppendPredecessors<FixedWidthEncoding>(out, record);
  }
  return out.Release();
}

bool DecodeHistory(absl::string_view bytes, HistoryRecord* record) {
  ByteReader reader(bytes);
  const auto first_byte = reader.ReadFixed<uint8_t>();
  *record = {.kind = static_cast<HistoryRecord::Kind>(first_byte &
                                                      ~(kCompactKindBit | kHasWrittenKindBit))};
  switch (record->kind) {
    case HistoryRecord::Kind::kDeleteRange:
      record->upper = reader.remaining();
      return reader.ok();
    case HistoryRecord::Kind::kDeleteKeys:
      record->upper = reader.ReadBytes();
      record->keys = reader.remaining();
      return reader.ok();
    case HistoryRecord::Kind::kPut:
    case HistoryRecord::Kind::kDelete:
      if (first_byte & kHasWrittenKindBit) {
        CompactEncoding::ReadContent(reader, &record->written.emplace());
      }
      return first_byte & kCompactKindBit ? ReadPredecessors<CompactEncoding>(reader, record)
                                          : ReadPredecessors<FixedWidthEncoding>(reader, record);
  }
  return false;
}

}  // namespace synod::kv
