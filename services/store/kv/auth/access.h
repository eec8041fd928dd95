// The permissions that each request requires while authentication is enabled. This file collects
// etcd's rules (server/etcdserver/apply/auth.go, v3_server.go) for the whole API in one place.
//
// A request that has no rule here requires the root role.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_AUTH_ACCESS_H_
#define SYNOD_SERVICES_STORE_KV_AUTH_ACCESS_H_

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/status/statusor.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

class Versions;  // Reads the stored keys (see mvcc/versions.h).

// The requirements that a principal (the caller of a request) must meet. A user with the root role
// meets all of them.
struct RequiredAccess {
  enum class Level : uint8_t { kRoot, kAuthenticated, kPublic };

  // Permission on every key in the span, whether or not the key exists.
  struct Keys {
    PermissionType type = PermissionType::kRead;  // kRead or kWrite
    Span span{};
  };
  // Permission on every key attached to a lease. A grant ID distinguishes leases that reuse an ID.
  struct LeaseKeys {
    PermissionType type = PermissionType::kRead;
    int64_t lease = 0;     // 0 means all leases
    int64_t grant_id = 0;  // if nonzero, the check is skipped unless Lease::grant_id matches
  };

  Level level = Level::kRoot;
  // Permissions required at level kAuthenticated.
  std::vector<Keys> keys{};
  std::vector<LeaseKeys> leases{};
  // If `user` is set, the caller must be that user. If `role` is set, the caller must have that
  // role.
  std::optional<std::string> user{};
  std::optional<std::string> role{};
};

// The following types describe the API calls that are not represented by Request, RangeRequest or
// TxnRequest.
struct WatchAction {
  std::string key{};  // empty means the smallest key
  std::string range_end{};
};
struct RenewLeaseAction {
  int64_t id = 0;
};
struct GetLeaseAction {
  int64_t id = 0;
  bool include_keys = false;
};
struct ListLeasesAction {};
struct GetUserAction {
  std::string name{};
};
struct GetRoleAction {
  std::string name{};
};
struct ListMembersAction {};  // member list, member status, and alarm list
struct AuthStatusAction {};   // the AuthStatus and Authenticate RPCs
struct AdminAction {};  // everything else: membership, defragmentation, hashes, snapshots, etc.

using ApiAction =
    std::variant<WatchAction, RenewLeaseAction, GetLeaseAction, ListLeasesAction, GetUserAction,
                 GetRoleAction, ListMembersAction, AuthStatusAction, AdminAction>;

RequiredAccess RequiredAccessFor(const Request& request);
RequiredAccess RequiredAccessFor(const RangeRequest& request);
RequiredAccess RequiredAccessFor(const TxnRequest& request);
RequiredAccess RequiredAccessFor(const ApiAction& action);

// Returns kNone if `principal` has the required access, or the authorization error otherwise.
// `auth` and `versions` must both reflect the state of the store that the request will see.
absl::StatusOr<Error> CheckAccess(const AuthStore& auth, const Principal& principal,
                                  const RequiredAccess& access, const Versions& versions);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_AUTH_ACCESS_H_
