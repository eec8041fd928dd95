// Changes of who may do what: users, the roles that they have, and the keys that these open.
// Values.
//
// Meanings are etcd's (server/auth/store.go); auth_store.h makes the changes. Names are any bytes.
#ifndef SYNOD_SERVICES_KV_AUTH_AUTH_CHANGE_H_
#define SYNOD_SERVICES_KV_AUTH_AUTH_CHANGE_H_

#include <cstdint>
#include <string>
#include <variant>

namespace synod::kv {

enum class PermissionType : uint8_t { kRead, kWrite, kReadWrite };  // etcd's numbers

// To one key, or to a range as a RangeRequest names it.
struct Permission {
  PermissionType type = PermissionType::kRead;
  std::string key{};
  std::string range_end{};

  friend bool operator==(const Permission&, const Permission&) = default;
};

// From then on every request is checked. The key signs tokens (api/auth/tokens.h): random, so that
// none of an earlier time counts.
struct EnableAuth {
  std::string token_key{};
};

struct DisableAuth {};

// Sets the key that signs tokens if authentication is enabled without one, as it is after a
// restore. Otherwise it has no effect, so the first of several concurrent proposals wins.
struct InitTokenKey {
  std::string token_key{};
};

// A password travels and rests as its hash only.
struct AddUser {
  std::string name{};
  std::string password_hash{};
  bool no_password = false;  // signs in by certificate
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

// Of whatever kind.
struct RevokePermission {
  std::string role{};
  std::string key{};
  std::string range_end{};
};

using AuthChange =
    std::variant<EnableAuth, DisableAuth, AddUser, DeleteUser, ChangePassword, GrantRole,
                 RevokeRole, AddRole, DeleteRole, GrantPermission, RevokePermission, InitTokenKey>;

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_AUTH_AUTH_CHANGE_H_
