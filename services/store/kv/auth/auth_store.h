// Users, roles, and their permissions, as in etcd (server/auth/store.go).
//
// Like alarms, the auth store is replicated state outside the key space. It has its own revision.
// It is stored in the engine and is therefore part of every snapshot.
//
// Thread safety: const methods may be called concurrently.
#ifndef SYNOD_SERVICES_STORE_KV_AUTH_AUTH_STORE_H_
#define SYNOD_SERVICES_STORE_KV_AUTH_AUTH_STORE_H_

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

struct User {
  std::string password_hash{};
  bool no_password = false;
  std::vector<std::string> roles{};  // sorted
  // Auth revision at which the password was last changed or, initially, the user was created. A
  // client that authenticated at an earlier revision must authenticate again.
  uint64_t credential_revision = 0;
};

// The permissions of a role, sorted by key. Permissions with the same key are in the order in which
// they were granted.
using Role = std::vector<Permission>;

class AuthStore {
 public:
  // Name of the root user, which must exist before authentication can be enabled. Also the name of
  // the root role, which has all permissions.
  static constexpr char kRoot[] = "root";

  template <class T>
  using NameMap = std::map<std::string, T, std::less<>>;

  bool enabled() const { return enabled_; }
  uint64_t revision() const { return revision_; }
  // Returns the key that signs auth tokens. The key is empty while authentication is disabled.
  // After a restore from a backup, it is also empty until an InitTokenKey change
  // (model/types.h) is applied.
  const std::string& token_key() const { return token_key_; }
  const NameMap<User>& users() const { return users_; }
  const NameMap<Role>& roles() const { return roles_; }

  // Returns null if the user does not exist.
  const User* FindUser(absl::string_view name) const;

  // Returns the keys that the roles of `user` may read or write. `type` must not be kReadWrite. The
  // result is valid until the store changes.
  KeySetUnion PermittedKeys(const User& user, PermissionType type) const;

  // Applies `change`, or returns an error and leaves the store unmodified. A newly granted
  // permission always replaces the role's existing permission on the same range, so access can
  // always be narrowed. In contrast, etcd may keep the old permission if the role has several
  // permissions that start at the same key.
  Error Apply(const AuthChange& change);

  // Raises the revision of an imported auth store, so that clients that authenticated with the
  // source cluster must authenticate again.
  void AdvanceRevision(uint64_t revision) { revision_ = std::max(revision_, revision); }

  // Prepares a copy of the store for leaving the cluster, or for a new key.
  void ClearTokenKey() { token_key_.clear(); }

  // Encode() returns the record that is stored under kAuthKey, and Load() reads that record. See
  // mvcc/versions.h for the status codes that Load() returns.
  std::string Encode() const;
  static absl::StatusOr<AuthStore> Load(const storage::EngineReader& reader);
  // Fills an empty store from a result of Encode(). Returns false if `bytes` is malformed.
  bool Decode(absl::string_view bytes);

 private:
  struct ChangeApplier;

  // The permissions of a role in a form that is fast to search.
  struct RoleKeys {
    void Add(const Permission& permission);

    KeySet readable;
    KeySet writable;
  };

  void RebuildKeys(const std::string& role);

  bool enabled_ = false;
  uint64_t revision_ = 1;
  std::string token_key_;
  NameMap<User> users_;
  NameMap<Role> roles_;
  // Every change copies the store, so the copies share these. A role without permissions may be
  // missing. An entry may be modified only if it is not shared.
  NameMap<std::shared_ptr<RoleKeys>> role_keys_;
};

bool HasRole(const User& user, absl::string_view role);

// Equivalent to etcd's isValidPermissionRange().
bool HasValidRange(const Permission& permission);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_AUTH_AUTH_STORE_H_
