// How etcd lays its store out in buckets, as far as a backup needs it.
//
//   bucket  key                                      value
//   key     a revision key                           the version: mvccpb.KeyValue
//           a revision key and 't'                   the key that was deleted: mvccpb.KeyValue
//   lease   its id, big-endian                       leasepb.Lease
//   meta    finishedCompactRev, scheduledCompactRev  a revision key: that of the last compaction
//           storageVersion                           text such as 3.6.0
//   auth, authRoles, authUsers                       stored_auth.h
//
// A revision key is the revision (i64, big-endian), '_', and the number of the change within it
// (the same), so that changes stand in the order in which they were made.
//
// Source: etcd-io/etcd, server/storage/schema and server/storage/mvcc/revision.go.
#ifndef SYNOD_SERVICES_BACKUP_ETCD_STORE_H_
#define SYNOD_SERVICES_BACKUP_ETCD_STORE_H_

#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/types.h"

namespace synod::backup {

inline constexpr char kKeyBucket[] = "key";
inline constexpr char kLeaseBucket[] = "lease";
inline constexpr char kMetaBucket[] = "meta";
inline constexpr char kAuthBucket[] = "auth";
inline constexpr char kRoleBucket[] = "authRoles";
inline constexpr char kUserBucket[] = "authUsers";
inline constexpr char kFinishedCompaction[] = "finishedCompactRev";
inline constexpr char kScheduledCompaction[] = "scheduledCompactRev";
inline constexpr char kStorageVersion[] = "storageVersion";
inline constexpr char kAuthEnabled[] = "authEnabled";

struct RevisionKey {
  kv::Revision revision = 0;
  int64_t sub = 0;
  bool deleted = false;
};
std::string EncodeRevisionKey(const RevisionKey& key);
// False for anything but one with numbers that are not negative.
bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key);

std::string LeaseIdKey(int64_t id);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_ETCD_STORE_H_
