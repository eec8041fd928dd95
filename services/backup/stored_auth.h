// Converts users and roles to and from etcd's storage format.
//
//   bucket     key           value
//   auth       authEnabled   one byte
//              authRevision  big-endian u64
//   authRoles  role name     authpb.Role
//   authUsers  user name     authpb.User (both etcd and Synod hash passwords with bcrypt)
//
// Source: etcd-io/etcd, server/storage/schema/auth*.go.
//
// The functions are stateless and thread-safe.
#ifndef SYNOD_SERVICES_BACKUP_STORED_AUTH_H_
#define SYNOD_SERVICES_BACKUP_STORED_AUTH_H_

#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "services/kv/auth/auth_store.h"

namespace synod::backup {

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

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_STORED_AUTH_H_
