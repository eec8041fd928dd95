#include "services/tools/conversion/old_records.h"

#include <cstdint>

#include "common/base/bytes.h"

namespace synod::conversion {
namespace {

// These bits select the compact encoding.
constexpr uint64_t kCompactRevisionBit = uint64_t{1} << 63;
constexpr uint8_t kCompactKindBit = 0x80;
constexpr uint8_t kHasWrittenKindBit = 0x40;

// The optional fields of a compact version, in order.
constexpr int kHasLease = 1;
constexpr int kHasValue = 2;
constexpr int kHasValueAddress = 4;
constexpr int kHasValuePosition = 8;

// Reads the fields of one record in either encoding.
class VersionReader {
 public:
  VersionReader(ByteReader& reader, bool is_compact) : reader_(reader), is_compact_(is_compact) {}

  template <class Unsigned = uint64_t>
  Unsigned ReadUnsigned() {
    if (!is_compact_) return reader_.ReadFixed<Unsigned>();
    uint64_t number = 0;
    for (int shift = 0; shift < 64; shift += 7) {
      const auto byte = reader_.ReadFixed<uint8_t>();
      number |= uint64_t{byte & 0x7fU} << shift;
      if (byte < 0x80) break;
    }
    return static_cast<Unsigned>(number);
  }

  kv::Position ReadPosition() { return {ReadSigned(), ReadUnsigned<uint32_t>()}; }

  // Reads all fields of a version except its position. Returns the value position.
  kv::Position ReadContent(kv::Version& version) {
    const int fields = is_compact_ ? reader_.ReadFixed<uint8_t>() : kHasLease | kHasValue;
    version.create_revision = ReadSigned();
    version.version = ReadSigned();
    if ((fields & kHasLease) != 0) version.lease = ReadSigned();
    if (version.lease != 0) version.grant_id = ReadSigned();
    if ((fields & kHasValue) != 0) version.value = reader_.ReadBytes();
    if ((fields & kHasValueAddress) != 0)
      version.value_address = {ReadUnsigned(), ReadUnsigned<uint32_t>(), ReadUnsigned<uint32_t>()};
    const bool has_value_position =
        is_compact_ ? (fields & kHasValuePosition) != 0 : reader_.ReadFixed<uint8_t>() != 0;
    return has_value_position ? ReadPosition() : kv::Position();
  }

 private:
  int64_t ReadSigned() { return static_cast<int64_t>(ReadUnsigned()); }

  ByteReader& reader_;
  const bool is_compact_;
};

}  // namespace

bool DecodeOldNewest(absl::string_view bytes, OldNewestRecord& newest) {
  ByteReader reader(bytes);
  const auto revision = reader.ReadFixed<uint64_t>();
  VersionReader fields(reader, (revision & kCompactRevisionBit) != 0);
  newest.record.version = {.position = {static_cast<kv::Revision>(revision & ~kCompactRevisionBit),
                                        fields.ReadUnsigned<uint32_t>()}};
  newest.value_position = fields.ReadContent(newest.record.version);
  newest.record.skip_path = reader.remaining();
  return reader.ok();
}

bool DecodeOldHistory(absl::string_view bytes, OldHistoryRecord& history) {
  using Kind = kv::HistoryRecord::Kind;
  history = {};
  kv::HistoryRecord& record = history.record;
  ByteReader reader(bytes);
  const auto first_byte = reader.ReadFixed<uint8_t>();
  record.kind = static_cast<Kind>(first_byte & ~(kCompactKindBit | kHasWrittenKindBit));
  // The records of bulk deletions have not changed.
  if (record.kind != Kind::kPut && record.kind != Kind::kDelete)
    return kv::DecodeHistory(bytes, &record);

  VersionReader fields(reader, (first_byte & kCompactKindBit) != 0);
  if ((first_byte & kHasWrittenKindBit) != 0) {
    if (record.kind != Kind::kPut) return false;
    history.written_value_position = fields.ReadContent(record.written.emplace());
  }
  record.skip_pointer = fields.ReadPosition();
  if (reader.ok() && !reader.done()) {
    kv::VersionLifetime& replaced = record.replaced.emplace();
    replaced.version.position = fields.ReadPosition();
    replaced.bulk_deleted_at = fields.ReadPosition();
    history.replaced_value_position = fields.ReadContent(replaced.version);
  }
  return reader.done();
}

bool DecodeOldState(absl::string_view bytes, kv::State& state, kv::Revision& lost_revision) {
  ByteReader reader(bytes);
  const auto read_revision = [&] {
    return static_cast<kv::Revision>(reader.ReadFixed<uint64_t>());
  };
  state.applied = Slot(reader.ReadFixed<uint64_t>());
  state.batch_number = reader.ReadFixed<uint64_t>();
  state.revision = read_revision();
  state.compact_revision = read_revision();
  state.last_empty_revision = read_revision();
  lost_revision = reader.done() ? 0 : read_revision();
  return reader.ok();
}

}  // namespace synod::conversion
