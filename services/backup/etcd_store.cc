#include "services/backup/etcd_store.h"

#include "common/base/bytes.h"

namespace synod::backup {
namespace {

constexpr size_t kNumberBytes = 8;
constexpr size_t kRevisionKeyBytes = 2 * kNumberBytes + 1;  // Revision, '_', sub-revision.
constexpr char kSeparator = '_';
constexpr char kTombstone = 't';  // etcd appends this to the revision key of a deletion.

}  // namespace

std::string EncodeRevisionKey(const RevisionKey& key) {
  std::string out;
  AppendBigEndian(out, static_cast<uint64_t>(key.revision));
  out += kSeparator;
  AppendBigEndian(out, static_cast<uint64_t>(key.sub_revision));
  if (key.is_tombstone) out += kTombstone;
  return out;
}

bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key) {
  key->is_tombstone = bytes.size() == kRevisionKeyBytes + 1 && bytes.back() == kTombstone;
  if (bytes.size() != kRevisionKeyBytes && !key->is_tombstone) return false;
  if (bytes[kNumberBytes] != kSeparator) return false;
  key->revision = static_cast<int64_t>(ReadBigEndian<uint64_t>(bytes));
  key->sub_revision = static_cast<int64_t>(ReadBigEndian<uint64_t>(bytes.substr(kNumberBytes + 1)));
  return key->revision >= 0 && key->sub_revision >= 0;
}

std::string LeaseIdKey(int64_t id) {
  std::string out;
  AppendBigEndian(out, static_cast<uint64_t>(id));
  return out;
}

}  // namespace synod::backup
