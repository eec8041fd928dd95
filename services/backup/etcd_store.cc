#include "services/backup/etcd_store.h"

namespace synod::backup {
namespace {

constexpr size_t kNumberBytes = 8;
constexpr size_t kRevisionKeyBytes = 2 * kNumberBytes + 1;  // Revision, '_', sub-revision.
constexpr char kSeparator = '_';
constexpr char kTombstone = 't';  // etcd appends this to the revision key of a deletion.

void AppendBigEndianInt64(std::string& out, int64_t number) {
  for (int shift = 56; shift >= 0; shift -= 8) out += static_cast<char>(number >> shift);
}

int64_t ReadBigEndianInt64(absl::string_view bytes) {
  uint64_t number = 0;
  for (size_t i = 0; i < kNumberBytes; ++i) number = number << 8 | static_cast<uint8_t>(bytes[i]);
  return static_cast<int64_t>(number);
}

}  // namespace

std::string EncodeRevisionKey(const RevisionKey& key) {
  std::string out;
  AppendBigEndianInt64(out, key.revision);
  out += kSeparator;
  AppendBigEndianInt64(out, key.sub_revision);
  if (key.is_tombstone) out += kTombstone;
  return out;
}

bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key) {
  key->is_tombstone = bytes.size() == kRevisionKeyBytes + 1 && bytes.back() == kTombstone;
  if (bytes.size() != kRevisionKeyBytes && !key->is_tombstone) return false;
  if (bytes[kNumberBytes] != kSeparator) return false;
  key->revision = ReadBigEndianInt64(bytes);
  key->sub_revision = ReadBigEndianInt64(bytes.substr(kNumberBytes + 1));
  return key->revision >= 0 && key->sub_revision >= 0;
}

std::string LeaseIdKey(int64_t id) {
  std::string out;
  AppendBigEndianInt64(out, id);
  return out;
}

}  // namespace synod::backup
