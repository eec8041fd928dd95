// The parts of etcd's bucket schema that are needed for backups.
//
//   bucket  key                                      value
//   key     revision key                             mvccpb.KeyValue
//           revision key followed by 't'             mvccpb.KeyValue (tombstone)
//   lease   lease ID, big-endian                     leasepb.Lease
//   meta    finishedCompactRev, scheduledCompactRev  revision key of the last compaction
//           storageVersion                           version string, such as 3.6.0
//   auth, authRoles, authUsers                       see stored_auth.h
//
// A revision key consists of the main revision, '_' and the sub-revision. Both numbers are
// big-endian i64, so the keys sort in the order in which the changes were made.
//
// Source: etcd-io/etcd, server/storage/schema and server/storage/mvcc/revision.go.
#ifndef SYNOD_SERVICES_BACKUP_ETCD_STORE_H_
#define SYNOD_SERVICES_BACKUP_ETCD_STORE_H_

#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/model/types.h"

namespace synod::backup {

inline constexpr char kKeyBucket[] = "key";
inline constexpr char kLeaseBucket[] = "lease";
inline constexpr char kMetaBucket[] = "meta";
inline constexpr char kAuthBucket[] = "auth";
inline constexpr char kRoleBucket[] = "authRoles";
inline constexpr char kUserBucket[] = "authUsers";
inline constexpr char kFinishedCompactionKey[] = "finishedCompactRev";
inline constexpr char kScheduledCompactionKey[] = "scheduledCompactRev";
inline constexpr char kStorageVersionKey[] = "storageVersion";
inline constexpr char kAuthEnabledKey[] = "authEnabled";

struct RevisionKey {
  kv::Revision revision = 0;
  int64_t sub_revision = 0;
  bool is_tombstone = false;
};
std::string EncodeRevisionKey(const RevisionKey& key);
// Returns false if `bytes` is not a revision key or contains a negative number.
bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key);

std::string LeaseIdKey(int64_t id);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_ETCD_STORE_H_
