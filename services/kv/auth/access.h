// What a request needs of the one who asks, while authentication is on: etcd's rules
// (server/etcdserver/apply/auth.go, v3_server.go), in one place for everything that can be asked.
//
// What no rule here allows needs the role root.
//
// Thread-safety: functions of their arguments.
#ifndef SYNOD_SERVICES_KV_AUTH_ACCESS_H_
#define SYNOD_SERVICES_KV_AUTH_ACCESS_H_

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/command/command.h"
#include "services/kv/key_range.h"
#include "services/kv/types.h"

namespace synod::kv {

class Versions;

// A user with the role root needs nothing of it.
struct RequiredAccess {
  enum class Level : uint8_t { kRoot, kAuthenticated, kPublic };

  // Every key of the range, whether it is there or not.
  struct Keys {
    PermissionType type = PermissionType::kRead;  // or kWrite
    Span span{};
  };
  // Every key that the lease has.
  struct LeaseKeys {
    PermissionType type = PermissionType::kRead;
    int64_t lease = 0;  // 0: of all leases
    int64_t grant = 0;  // if nonzero, another grant of `lease` needs no permission
  };

  Level level = Level::kRoot;
  // Of kUsers: all of these ...
  std::vector<Keys> keys{};
  std::vector<LeaseKeys> leases{};
  // ... and to be this user, and to have this role, if they are named.
  std::optional<std::string> user{};
  std::optional<std::string> role{};
};

// What is asked beside reads and writes of keys.
struct WatchKeys {
  std::string key{};  // empty: from the first one on
  std::string range_end{};
};
struct RenewLease {
  int64_t id = 0;
};
struct ShowLease {
  int64_t id = 0;
  bool keys = false;
};
struct ShowLeases {};
struct ShowUser {
  std::string name{};
};
struct ShowRole {
  std::string name{};
};
struct ShowMembers {};     // and how each of them is, and its alarms
struct ShowAuthStatus {};  // whether it is on; and signing in
struct AdminAction {};     // everything else: members, defragmentation, hashes, snapshots, ...

using ApiAction = std::variant<WatchKeys, RenewLease, ShowLease, ShowLeases, ShowUser, ShowRole,
                               ShowMembers, ShowAuthStatus, AdminAction>;

RequiredAccess RequiredAccessFor(const Request& request);
RequiredAccess RequiredAccessFor(const RangeRequest& request);
RequiredAccess RequiredAccessFor(const TxnRequest& request);
RequiredAccess RequiredAccessFor(const ApiAction& action);

// kNone, or why not. `versions` are of the state that the request is for, and so are `rights`.
absl::StatusOr<Error> CheckAccess(const AuthStore& auth, const Principal& principal,
                                  const RequiredAccess& access, const Versions& versions);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_AUTH_ACCESS_H_
