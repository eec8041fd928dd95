#include "services/store/kv/dedup/records.h"

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/etcd/shard_map.h"

namespace synod::kv {
namespace {

constexpr size_t kKeyNumberBytes = 8;

}  // namespace

std::string NumberedKey(absl::string_view prefix, int64_t number) {
  std::string key(prefix);
  AppendBigEndian(key, static_cast<uint64_t>(number));
  return key;
}

int64_t NumberInKey(absl::string_view prefix, absl::string_view key) {
  uint64_t number = 0;
  for (const char byte : key.substr(prefix.size(), kKeyNumberBytes)) {
    number = number << 8 | static_cast<uint8_t>(byte);
  }
  return static_cast<int64_t>(number);
}

std::string DeletedAccountKey(int64_t account) {  // See table.h for the term "account".
  return NumberedKey(absl::StrCat(kAccountPrefix, "deleted."), account);
}

std::string AccountKey(absl::string_view user) {
  return absl::StrCat(kAccountPrefix, "user.", user);
}

std::string RequestIdPrefix(int64_t account) {
  return NumberedKey("kv.dedup.id.", account);
}

std::string RequestIdKey(int64_t account, const RequestId& id) {
  return absl::StrCat(NumberedKey(RequestIdPrefix(account), id.revision), id.name);
}

std::string SessionPrefix(int64_t account) {
  return NumberedKey("kv.dedup.session.", account);
}

std::string SessionKey(int64_t account, int64_t session) {
  return NumberedKey(SessionPrefix(account), session);
}

std::optional<std::string> RecordReader::GetBytes(absl::string_view key) {
  std::string bytes;
  const absl::StatusOr<bool> found = versions_.GetMeta(key, &bytes);
  status_.Update(found.status());
  if (!found.value_or(false)) return std::nullopt;
  return bytes;
}

void RecordReader::Walk(absl::string_view prefix, absl::string_view start_key,
                        Versions::BytesVisitor visit) {
  status_.Update(
      versions_.WalkMeta(start_key.empty() ? prefix : start_key, etcd::PrefixEnd(prefix), visit));
}

void RecordReader::MarkCorrupt(absl::string_view key) {
  status_.Update(CorruptRecordError("deduplication record", key));
}

}  // namespace synod::kv
