// Value types that describe changes to users, roles, and key permissions.
//
// The semantics are those of etcd (server/auth/store.go). AuthStore (auth_store.h) applies the
// changes. Names are arbitrary byte strings.
#ifndef SYNOD_SERVICES_KV_MODEL_AUTH_CHANGE_H_
#define SYNOD_SERVICES_KV_MODEL_AUTH_CHANGE_H_

#include <cstdint>
#include <string>
#include <variant>

namespace synod::kv {

enum class PermissionType : uint8_t { kRead, kWrite, kReadWrite };  // same values as in etcd

// A permission on one key or a key range. `key` and `range_end` are as in RangeRequest.
struct Permission {
  PermissionType type = PermissionType::kRead;
  std::string key{};
  std::string range_end{};

  friend bool operator==(const Permission&, const Permission&) = default;
};

// Enables authentication for all subsequent requests. `token_key` is the key used to sign auth
// tokens (api/auth/tokens.h). A new random key is generated each time, so tokens do not survive
// disabling and re-enabling authentication.
struct EnableAuth {
  std::string token_key{};
};

struct DisableAuth {};

// Sets the key for signing tokens if authentication is enabled but no key is stored. This is the
// case after a restore from a backup. An existing key is never replaced, so if several members
// propose a key concurrently, the first proposal wins.
struct InitTokenKey {
  std::string token_key{};
};

// Only the hash of a password is replicated and stored.
struct AddUser {
  std::string name{};
  std::string password_hash{};
  bool no_password = false;  // the user authenticates with a client certificate
};

struct DeleteUser {
  std::string name{};
};

struct ChangePassword {
  std::string user{};
  std::string password_hash{};
};

struct GrantRole {
  std::string user{};
  std::string role{};
};

struct RevokeRole {
  std::string user{};
  std::string role{};
};

struct AddRole {
  std::string name{};
};

struct DeleteRole {
  std::string name{};
};

struct GrantPermission {
  std::string role{};
  Permission permission{};
};

// Revokes the role's permission on the range, regardless of its PermissionType.
struct RevokePermission {
  std::string role{};
  std::string key{};
  std::string range_end{};
};

using AuthChange =
    std::variant<EnableAuth, DisableAuth, AddUser, DeleteUser, ChangePassword, GrantRole,
                 RevokeRole, AddRole, DeleteRole, GrantPermission, RevokePermission, InitTokenKey>;

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MODEL_AUTH_CHANGE_H_
