// Users and roles as etcd stores them, both ways.
//
//   bucket     key          value
//   auth       authEnabled  one byte
//              authRevision big-endian u64
//   authRoles  its name     authpb.Role
//   authUsers  its name     authpb.User: the password's hash is bcrypt's here and there
//
// Source: etcd-io/etcd, server/storage/schema/auth*.go.
// Thread-safety: functions of their arguments.
#ifndef SYNOD_SERVICES_BACKUP_STORED_AUTH_H_
#define SYNOD_SERVICES_BACKUP_STORED_AUTH_H_

#include <map>
#include <string>

#include "absl/status/statusor.h"
#include "services/kv/auth/auth_store.h"

namespace synod::backup {

struct StoredAuth {
  using Records = std::map<std::string, std::string>;  // what a bucket has
  Records auth;
  Records roles;
  Records users;
};

StoredAuth ToStored(const kv::AuthStore& auth_store);

// The result has no token key: the new cluster chooses a random one (kv::InitTokenKey).
// DataLoss when etcd would not have written this.
absl::StatusOr<kv::AuthStore> FromStored(const StoredAuth& stored);

}  // namespace synod::backup

#endif  // SYNOD_SERVICES_BACKUP_STORED_AUTH_H_
