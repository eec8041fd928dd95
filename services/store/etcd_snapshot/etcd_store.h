// The parts of etcd's bucket schema that are needed for backups.
//
//   bucket     key                                      value
//   key        revision key                             mvccpb.KeyValue
//              revision key followed by 't'             mvccpb.KeyValue (tombstone)
//   lease      lease ID, big-endian                     leasepb.Lease
//   meta       finishedCompactRev, scheduledCompactRev  revision key of the last compaction
//              storageVersion                           version string, such as 3.6.0
//   auth       authEnabled                              one byte
//              authRevision                             big-endian u64
//   authRoles  role name                                authpb.Role
//   authUsers  user name                                authpb.User (bcrypt hash, as in Synod)
//
// A revision key consists of the main revision, '_' and the sub-revision. Both numbers are
// big-endian i64, so the keys sort in the order in which the changes were made.
//
// Source: etcd-io/etcd, server/storage/schema and server/storage/mvcc/revision.go.
//
// The functions are stateless and thread-safe.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_ETCD_STORE_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_ETCD_STORE_H_

#include <cstdint>
#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/model/types.h"

namespace synod::etcd_snapshot {

inline constexpr char kKeyBucket[] = "key";
inline constexpr char kLeaseBucket[] = "lease";
inline constexpr char kMetaBucket[] = "meta";
inline constexpr char kAuthBucket[] = "auth";
inline constexpr char kRoleBucket[] = "authRoles";
inline constexpr char kUserBucket[] = "authUsers";
inline constexpr char kFinishedCompactionKey[] = "finishedCompactRev";
inline constexpr char kScheduledCompactionKey[] = "scheduledCompactRev";
inline constexpr char kStorageVersionKey[] = "storageVersion";
inline constexpr char kClusterUuidKey[] = "synodClusterUuid";  // etcd ignores this key.
inline constexpr char kShardMapKey[] = "synodShardMap";        // Likewise.
inline constexpr char kAuthEnabledKey[] = "authEnabled";
inline constexpr char kAuthRevisionKey[] = "authRevision";

struct RevisionKey {
  kv::Revision revision = 0;
  int64_t sub_revision = 0;
  bool is_tombstone = false;
};
inline constexpr size_t kRevisionKeyBytes = 17;  // Revision, '_', sub-revision; no tombstone.
std::string EncodeRevisionKey(const RevisionKey& key);
// Returns false if `bytes` is not a revision key or contains a negative number.
bool DecodeRevisionKey(absl::string_view bytes, RevisionKey* key);

std::string LeaseIdKey(int64_t id);

struct StoredAuth {
  using Records = std::map<std::string, std::string>;  // The contents of one bucket.
  Records auth;
  Records roles;
  Records users;
};

StoredAuth ToStoredAuth(const kv::AuthStore& auth_store);

// Converts etcd's records to an AuthStore. The result has no key for signing tokens, because the
// restored cluster generates a new one (see kv::InitTokenKey). Returns DataLoss if the records are
// invalid.
absl::StatusOr<kv::AuthStore> FromStoredAuth(const StoredAuth& stored);

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_ETCD_STORE_H_
