#include "services/store/kv/mvcc/format.h"

#include "absl/strings/str_cat.h"
#include "common/base/byte_buffer.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/etcd/shard_map.h"

namespace synod::kv {
namespace {

// In the following functions, `out` is a std::string or a ByteBuffer.

void AppendNumber(auto& out, int64_t value) {
  AppendFixed(out, static_cast<uint64_t>(value));
}

int64_t ReadNumber(ByteReader& reader) {
  return static_cast<int64_t>(reader.ReadFixed<uint64_t>());
}

void AppendPosition(auto& out, Position position) {
  AppendNumber(out, position.revision);
  AppendFixed(out, position.sub);
}

Position ReadPosition(ByteReader& reader) {
  Position position;
  position.revision = ReadNumber(reader);
  position.sub = reader.ReadFixed<uint32_t>();
  return position;
}

constexpr absl::string_view kBucketPrefix = "kv.bucket.";  // See format.h for the record types.
constexpr absl::string_view kLeasePrefix = "kv.lease.";
constexpr absl::string_view kLeaseIndexPrefix = "kv.attached.";
constexpr size_t kPositionBytes = 12;
constexpr uint32_t kHasGrantIdBit = uint32_t{1} << 31;  // in the key count of a Deletion

constexpr size_t kTypicalRecordBytes = 80;  // excluding values, keys and the skip path

// Every write stores a NewestRecord and a HistoryRecord, so these two use varints.
void AppendVarints(ByteBuffer& out, auto... numbers) {
  constexpr size_t kMaxVarintBytes = 10;
  char bytes[kMaxVarintBytes * sizeof...(numbers)];
  char* end = bytes;
  for (uint64_t number : {static_cast<uint64_t>(numbers)...}) {
    for (; number >= 0x80; number >>= 7) *end++ = static_cast<char>(number | 0x80);
    *end++ = static_cast<char>(number);
  }
  out.append(bytes, static_cast<size_t>(end - bytes));
}

[[gnu::always_inline]] inline uint64_t ReadVarint(ByteReader& reader) {
  uint64_t number = 0;
  for (int shift = 0; shift < 64; shift += 7) {
    const auto byte = reader.ReadFixed<uint8_t>();
    number |= uint64_t{byte & 0x7fu} << shift;
    if (byte < 0x80) break;
  }
  return number;
}

template <class... T>
void ReadVarints(ByteReader& reader, T&... numbers) {
  ByteReader copy = reader;  // Stays in registers, because the numbers cannot alias it.
  ((numbers = static_cast<T>(ReadVarint(copy))), ...);
  reader = copy;
}

// The optional fields of a version, in order.
constexpr uint8_t kHasLease = 1;
constexpr uint8_t kHasValue = 2;
constexpr uint8_t kHasValueAddress = 4;
constexpr uint8_t kHasPlainSize = 8;

// The content of a version consists of all fields except its position.
void AppendContent(ByteBuffer& out, const Version& version) {
  const storage::ValueExtent& address = version.value_address;
  const int fields =
      (version.lease != 0 ? kHasLease : 0) | (!version.value.empty() ? kHasValue : 0) |
      (!address.empty() ? kHasValueAddress : 0) | (version.plain_size != 0 ? kHasPlainSize : 0);
  AppendVarints(out, fields, version.create_revision, version.version);
  if (fields & kHasLease) AppendVarints(out, version.lease, version.grant_id);
  if (fields & kHasValue) AppendBytes(out, version.value);
  if (fields & kHasValueAddress) AppendVarints(out, address.file, address.offset, address.size);
  if (fields & kHasPlainSize) AppendVarints(out, version.plain_size);
}

bool ReadContent(ByteReader& reader, Version* version) {
  storage::ValueExtent& address = version->value_address;
  const auto fields = reader.ReadFixed<uint8_t>();
  ReadVarints(reader, version->create_revision, version->version);
  if (fields & kHasLease) ReadVarints(reader, version->lease, version->grant_id);
  if (fields & kHasValue) version->value = reader.ReadBytes();
  if (fields & kHasValueAddress) ReadVarints(reader, address.file, address.offset, address.size);
  if (fields & kHasPlainSize) ReadVarints(reader, version->plain_size);
  return reader.ok() && fields <= (kHasLease | kHasValue | kHasValueAddress | kHasPlainSize);
}

// Appends the fields of a kPut or kDelete record that refer to older versions.
void AppendPredecessors(ByteBuffer& out, const HistoryRecord& record) {
  AppendVarints(out, record.skip_pointer.revision, record.skip_pointer.sub);
  if (!record.replaced) return;
  const auto& [version, deleted_at] = *record.replaced;
  AppendVarints(out, version.position.revision, version.position.sub);
  AppendVarints(out, deleted_at.revision, deleted_at.sub);
  AppendContent(out, version);
}

bool ReadPredecessors(ByteReader& reader, HistoryRecord* record) {
  ReadVarints(reader, record->skip_pointer.revision, record->skip_pointer.sub);
  if (reader.done()) return true;
  auto& [version, deleted_at] = record->replaced.emplace();
  ReadVarints(reader, version.position.revision, version.position.sub);
  ReadVarints(reader, deleted_at.revision, deleted_at.sub);
  return ReadContent(reader, &version) && reader.done();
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

std::string EncodeBucket(uint32_t total_keys, uint32_t live_keys, const Deletions* deletions) {
  std::string out;
  AppendFixed(out, total_keys);
  AppendFixed(out, live_keys);
  if (deletions == nullptr) return out;
  for (const Deletion& deletion : *deletions) {
    AppendPosition(out, deletion.position);
    AppendFixed(out, deletion.key_count | (deletion.grant_id != 0 ? kHasGrantIdBit : 0));
    AppendNumber(out, deletion.lease);
    if (deletion.grant_id != 0) AppendNumber(out, deletion.grant_id);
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
    const auto count = reader.ReadFixed<uint32_t>();
    record->deletions.push_back({position, count & ~kHasGrantIdBit, ReadNumber(reader)});
    if (count & kHasGrantIdBit) record->deletions.back().grant_id = ReadNumber(reader);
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
  if (lease.map_version != 0 || !lease.owner.empty()) AppendNumber(out, lease.map_version);
  if (!lease.owner.empty()) AppendBytes(out, lease.owner);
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
  lease->map_version = reader.done() ? 0 : ReadNumber(reader);
  lease->owner = reader.done() ? "" : std::string(reader.ReadBytes());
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

std::string LeaseIndexEnd(LeaseGrantId grant) {
  return etcd::PrefixEnd(LeaseIndexKey(grant.lease, grant.grant_id));
}

LeaseGrantId GrantOfLeaseIndexKey(absl::string_view index_key) {
  const absl::string_view ids = index_key.substr(kLeaseIndexPrefix.size());
  return {static_cast<int64_t>(ReadBigEndian<uint64_t>(ids)),
          static_cast<int64_t>(ReadBigEndian<uint64_t>(ids.substr(sizeof(int64_t))))};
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
  AppendFixed(out, state.log_digest.latest);
  AppendFixed(out, state.log_digest.interval_start);
  return out;
}

bool DecodeState(absl::string_view bytes, State* state) {
  ByteReader reader(bytes);
  state->applied = Slot(reader.ReadFixed<uint64_t>());
  state->batch_number = reader.ReadFixed<uint64_t>();
  state->revision = ReadNumber(reader);
  state->compact_revision = ReadNumber(reader);
  state->last_empty_revision = ReadNumber(reader);
  state->log_digest = {reader.ReadFixed<uint64_t>(), reader.ReadFixed<uint64_t>()};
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

std::string EncodeNewest(const NewestRecord& newest) {
  const Version& version = newest.version;
  ByteBuffer out(kTypicalRecordBytes + version.value.size() + newest.skip_path.size());
  AppendNumber(out, version.position.revision);
  AppendVarints(out, version.position.sub);
  AppendContent(out, version);
  out.append(newest.skip_path.data(), newest.skip_path.size());
  return out.Release();
}

bool DecodeNewest(absl::string_view bytes, NewestRecord* newest) {
  ByteReader reader(bytes);
  Version& version = newest->version;
  version = {.position = {ReadNumber(reader)}};
  ReadVarints(reader, version.position.sub);
  if (!ReadContent(reader, &version)) return false;
  newest->skip_path = reader.remaining();
  return true;
}

std::string EncodeHistory(const HistoryRecord& record) {
  SYNOD_CHECK(record.written.has_value() == (record.kind == HistoryRecord::Kind::kPut));
  ByteBuffer out(kTypicalRecordBytes + record.upper.size());
  AppendFixed(out, static_cast<uint8_t>(record.kind));
  if (record.kind == HistoryRecord::Kind::kDeleteRange) {
    out.append(record.upper.data(), record.upper.size());
  } else if (record.kind == HistoryRecord::Kind::kDeleteKeys) {
    AppendBytes(out, record.upper);
    out.append(record.keys.data(), record.keys.size());
  } else {
    if (record.written) AppendContent(out, *record.written);
    AppendPredecessors(out, record);
  }
  return out.Release();
}

bool DecodeHistory(absl::string_view bytes, HistoryRecord* record) {
  ByteReader reader(bytes);
  *record = {.kind = static_cast<HistoryRecord::Kind>(reader.ReadFixed<uint8_t>())};
  switch (record->kind) {
    case HistoryRecord::Kind::kDeleteRange:
      record->upper = reader.remaining();
      return reader.ok();
    case HistoryRecord::Kind::kDeleteKeys:
      record->upper = reader.ReadBytes();
      record->keys = reader.remaining();
      return reader.ok();
    case HistoryRecord::Kind::kPut:
      return ReadContent(reader, &record->written.emplace()) && ReadPredecessors(reader, record);
    case HistoryRecord::Kind::kDelete:
      return ReadPredecessors(reader, record);
  }
  return false;
}

}  // namespace synod::kv
