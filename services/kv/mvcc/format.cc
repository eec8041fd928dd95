#include "services/kv/mvcc/format.h"

#include "absl/strings/str_cat.h"
#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"
#include "services/kv/mvcc/format_fields.h"

namespace synod::kv {
namespace {

constexpr absl::string_view kBucketPrefix = "kv.bucket.";  // See format.h for the record types.
constexpr absl::string_view kReplacedPrefix = "kv.replaced.";
constexpr absl::string_view kLeasePrefix = "kv.lease.";
constexpr absl::string_view kLeaseIndexPrefix = "kv.attached.";
constexpr size_t kPositionBytes = 12;

template <std::unsigned_integral T>
void AppendBigEndian(auto& out, T value) {
  // Reverses the bytes of `value`, because AppendFixed() writes little-endian numbers.
  AppendFixed(out, static_cast<T>(__builtin_bswap64(value) >> (64 - 8 * sizeof value)));
}

template <std::unsigned_integral T>
T ReadBigEndian(absl::string_view bytes) {
  T value = 0;
  for (size_t i = 0; i < sizeof value; ++i) {
    value = static_cast<T>(value << 8) | static_cast<uint8_t>(bytes[i]);
  }
  return value;
}

}  // namespace

KeyValueView ViewOf(absl::string_view key, const Version& version) {
  return {.key = key,
          .value = version.value,
          .create_revision = version.create_revision,
          .mod_revision = version.mod_revision(),
          .version = version.version,
          .lease = version.lease};
}

KeyValue ToKeyValue(const KeyValueView& view) {
  return {.key = std::string(view.key),
          .value = std::string(view.value),
          .create_revision = view.create_revision,
          .mod_revision = view.mod_revision,
          .version = view.version,
          .lease = view.lease};
}

std::string HistoryKey(Position position, absl::string_view key) {
  ByteBuffer out(kPositionBytes + key.size());
  AppendBigEndian(out, static_cast<uint64_t>(position.revision));
  AppendBigEndian(out, position.sub);
  out.append(key.data(), key.size());
  return out.Release();
}

bool DecodeHistoryKey(absl::string_view bytes, Position* position, absl::string_view* key) {
  if (bytes.size() < kPositionBytes) return false;
  position->revision = static_cast<Revision>(ReadBigEndian<uint64_t>(bytes));
  position->sub = ReadBigEndian<uint32_t>(bytes.substr(8));
  *key = bytes.substr(kPositionBytes);
  return true;
}

std::string ReplacedValueKey(Position replaced_at, absl::string_view value_key) {
  return absl::StrCat(kReplacedPrefix, HistoryKey(replaced_at, value_key));
}

absl::string_view ValueKeyOf(absl::string_view replaced_value_key) {
  return replaced_value_key.substr(kReplacedPrefix.size() + kPositionBytes);
}

std::string EncodeBucket(uint32_t total_keys, uint32_t live_keys, const Deletions* deletions) {
  std::string out;
  AppendFixed(out, total_keys);
  AppendFixed(out, live_keys);
  if (deletions == nullptr) return out;
  for (const Deletion& deletion : *deletions) {
    AppendPosition(out, deletion.position);
    AppendFixed(out, deletion.key_count);
    AppendNumber(out, deletion.lease);
  }
  return out;
}

bool DecodeBucket(absl::string_view bytes, BucketRecord* record) {
  ByteReader reader(bytes);
  *record = {.total_keys = reader.ReadFixed<uint32_t>(),
             .live_keys = reader.ReadFixed<uint32_t>(),
             .deletions = {}};
  while (reader.ok() && !reader.done()) {
    const Position position = ReadPosition(reader);
    record->deletions.push_back({position, reader.ReadFixed<uint32_t>(), ReadNumber(reader)});
  }
  return reader.ok();
}

std::string BucketKey(absl::string_view lower) {
  return absl::StrCat(kBucketPrefix, lower);
}

absl::string_view LowerBoundOfBucket(absl::string_view key) {
  return key.substr(kBucketPrefix.size());
}

std::string BucketKeysEnd() {
  std::string end(kBucketPrefix);
  ++end.back();
  return end;
}

std::string EncodeLease(const LeaseRecord& lease) {
  std::string out;
  AppendNumber(out, lease.grant_id);
  AppendNumber(out, lease.ttl);
  AppendNumber(out, lease.deadline_ms);
  AppendBytes(out, lease.first_key);
  return out;
}

bool DecodeLease(absl::string_view key, absl::string_view bytes, LeaseRecord* lease) {
  if (key.size() != kLeasePrefix.size() + sizeof lease->id) return false;
  lease->id = static_cast<int64_t>(ReadBigEndian<uint64_t>(key.substr(kLeasePrefix.size())));
  ByteReader reader(bytes);
  lease->grant_id = ReadNumber(reader);
  lease->ttl = ReadNumber(reader);
  lease->deadline_ms = ReadNumber(reader);
  lease->first_key = std::string(reader.ReadBytes());
  return reader.done();
}

std::string LeaseKey(int64_t id) {
  std::string key(kLeasePrefix);
  AppendBigEndian(key, static_cast<uint64_t>(id));
  return key;
}

std::string LeaseKeysEnd() {
  std::string end(kLeasePrefix);
  ++end.back();
  return end;
}

std::string LeaseIndexKey(int64_t lease, int64_t grant_id, absl::string_view key) {
  std::string out(kLeaseIndexPrefix);
  AppendBigEndian(out, static_cast<uint64_t>(lease));
  AppendBigEndian(out, static_cast<uint64_t>(grant_id));
  out.append(key.data(), key.size());
  return out;
}

std::string EncodeLeaseIndexValue(Position position) {
  std::string out;
  AppendPosition(out, position);
  return out;
}

bool DecodeLeaseIndexValue(absl::string_view bytes, Position* position) {
  ByteReader reader(bytes);
  *position = ReadPosition(reader);
  return reader.done();
}

absl::string_view UserKeyOfLeaseIndexKey(absl::string_view index_key) {
  return index_key.substr(kLeaseIndexPrefix.size() + 2 * sizeof(int64_t));
}

std::string EncodeLeaseState(const LeaseState& state) {
  std::string out;
  AppendFixed(out, state.ballot.round);
  AppendFixed(out, state.ballot.node.value());
  AppendNumber(out, state.last_grant_id);
  AppendNumber(out, state.time_ms);
  return out;
}

bool DecodeLeaseState(absl::string_view bytes, LeaseState* state) {
  ByteReader reader(bytes);
  state->ballot.round = reader.ReadFixed<uint64_t>();
  state->ballot.node = NodeId(reader.ReadFixed<uint64_t>());
  state->last_grant_id = ReadNumber(reader);
  state->time_ms = ReadNumber(reader);
  return reader.done();
}

std::string EncodeState(const State& state) {
  std::string out;
  AppendFixed(out, state.applied.value());
  AppendFixed(out, state.batch_number);
  AppendNumber(out, state.revision);
  AppendNumber(out, state.compact_revision);
  AppendNumber(out, state.last_empty_revision);
  return out;
}

bool DecodeState(absl::string_view bytes, State* state) {
  ByteReader reader(bytes);
  state->applied = Slot(reader.ReadFixed<uint64_t>());
  state->batch_number = reader.ReadFixed<uint64_t>();
  state->revision = ReadNumber(reader);
  state->compact_revision = ReadNumber(reader);
  state->last_empty_revision = ReadNumber(reader);
  return reader.done();
}

std::string EncodeBackupRecord(const BackupRecord& backup) {
  std::string out;
  AppendNumber(out, backup.unix_time_ms);
  AppendNumber(out, backup.revision);
  return out;
}

bool DecodeBackupRecord(absl::string_view bytes, BackupRecord* backup) {
  ByteReader reader(bytes);
  backup->unix_time_ms = ReadNumber(reader);
  backup->revision = ReadNumber(reader);
  return reader.done();
}

std::string EncodeFormat(ClusterVersion version) {
  std::string out;
  AppendFixed(out, RulesOf(version).state_format);
  return out;
}

bool DecodeFormat(absl::string_view bytes, uint32_t* format) {
  ByteReader reader(bytes);
  *format = reader.ReadFixed<uint32_t>();
  return reader.done();
}

}  // namespace synod::kv
