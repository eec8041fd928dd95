#include "services/store/kv/auth/access.h"

#include <utility>

#include "absl/container/flat_hash_set.h"
#include "common/base/status_macros.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

constexpr size_t kLeasesPerPage = 1024;

// Accumulates the access required by a request and its nested operations. A request type without
// its own overload requires the root role.
class AccessCollector {
 public:
  void operator()(const RangeRequest& request) { RequireKeys(PermissionType::kRead, request); }
  void operator()(const Compare& compare) { RequireKeys(PermissionType::kRead, compare); }
  void operator()(const WatchAction& watch) {
    // As in etcd, an empty key stands for the smallest key, which is "\0".
    RequireKeys(PermissionType::kRead,
                WatchAction{watch.key.empty() ? std::string(1, '\0') : watch.key, watch.range_end});
  }

  // Attaching a key to a lease requires the same permission as revoking the lease: write access to
  // all of the lease's keys.
  void operator()(const PutRequest& put) {
    const Span key = SpanOf({put.key, {}});
    RequireKeys(PermissionType::kWrite, key);
    if (put.prev_kv) RequireKeys(PermissionType::kRead, key);
    if (put.lease != 0) RequireLeaseKeys(PermissionType::kWrite, put.lease);
  }

  void operator()(const DeleteRangeRequest& request) {
    RequireKeys(PermissionType::kWrite, request);
    if (request.prev_kv) RequireKeys(PermissionType::kRead, request);
  }

  // Check both branches, regardless of which one will run. Otherwise, a permission error would
  // reveal the result of the comparisons.
  void operator()(const TxnRequest& txn) {
    RequireAuthentication();
    for (const Compare& compare : txn.compare) (*this)(compare);
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const Operation& operation : *branch) std::visit(*this, operation);
    }
  }

  void operator()(const OpenSessionRequest&) { RequireAuthentication(); }
  void operator()(const LeaseGrantRequest&) { RequireAuthentication(); }
  void operator()(const LeaseRevokeRequest& revoke) {
    RequireLeaseKeys(PermissionType::kWrite, revoke.id, revoke.grant_id);
  }
  void operator()(const RenewLeaseAction& renew) {
    RequireLeaseKeys(PermissionType::kWrite, renew.id);
  }
  void operator()(const GetLeaseAction& action) {
    RequireAuthentication();
    if (action.include_keys) RequireLeaseKeys(PermissionType::kRead, action.id);
  }
  void operator()(const ListLeasesAction&) { RequireLeaseKeys(PermissionType::kRead, 0); }

  void operator()(const GetUserAction& action) {
    RequireAuthentication();
    access_.user = action.name;
  }
  void operator()(const GetRoleAction& action) {
    RequireAuthentication();
    access_.role = action.name;
  }
  void operator()(const ListMembersAction&) { RequireAuthentication(); }
  void operator()(const AuthStatusAction&) { access_.level = RequiredAccess::Level::kPublic; }

  template <class Other>
  void operator()(const Other&) {
    requires_root_ = true;
  }

  RequiredAccess Take() && { return requires_root_ ? RequiredAccess() : std::move(access_); }

 private:
  void RequireAuthentication() { access_.level = RequiredAccess::Level::kAuthenticated; }

  template <class Range>
  void RequireKeys(PermissionType type, const Range& range) {
    RequireKeys(type, SpanOf({range.key, range.range_end}));
  }
  void RequireKeys(PermissionType type, Span span) {
    RequireAuthentication();
    access_.keys.push_back({type, std::move(span)});
  }

  void RequireLeaseKeys(PermissionType type, int64_t id, int64_t grant_id = 0) {
    RequireAuthentication();
    if (required_leases_.emplace(type, id).second) access_.leases.push_back({type, id, grant_id});
  }

  RequiredAccess access_;
  absl::flat_hash_set<std::pair<PermissionType, int64_t>> required_leases_;
  bool requires_root_ = false;
};

template <class T>
RequiredAccess CollectAccess(const T& request) {
  AccessCollector collector;
  collector(request);
  return std::move(collector).Take();
}

absl::StatusOr<bool> CanAccessLeaseKeys(const KeySet& permitted_keys,
                                        const RequiredAccess::LeaseKeys& keys,
                                        const Versions& versions) {
  if (keys.lease != 0)  // Lease ID 0 stands for all leases.
    return ContainsAllLeaseKeys(permitted_keys, versions, keys.lease, keys.grant_id);
  for (int64_t after_id = 0;;) {
    ASSIGN_OR_RETURN(const auto leases, ListLeases(versions, after_id, kLeasesPerPage));
    for (const Lease& lease : leases) {
      const absl::StatusOr<bool> all_keys_permitted =
          ContainsAllLeaseKeys(permitted_keys, versions, lease.id, lease.grant_id);
      if (!all_keys_permitted.ok() || !*all_keys_permitted) return all_keys_permitted;
    }
    if (leases.size() < kLeasesPerPage) return true;
    after_id = leases.back().id;
  }
}

}  // namespace

RequiredAccess RequiredAccessFor(const Request& request) {
  return std::visit([](const auto& alternative) { return CollectAccess(alternative); }, request);
}

RequiredAccess RequiredAccessFor(const RangeRequest& request) {
  return CollectAccess(request);
}

RequiredAccess RequiredAccessFor(const TxnRequest& request) {
  return CollectAccess(request);
}

RequiredAccess RequiredAccessFor(const ApiAction& action) {
  return std::visit([](const auto& alternative) { return CollectAccess(alternative); }, action);
}

absl::StatusOr<Error> CheckAccess(const AuthStore& auth, const Principal& principal,
                                  const RequiredAccess& access, const Versions& versions) {
  if (access.level == RequiredAccess::Level::kPublic) return Error::kNone;
  if (principal.user.empty()) return Error::kUserEmpty;
  const User* user = auth.FindUser(principal.user);
  if (user == nullptr) {
    return access.level == RequiredAccess::Level::kRoot ? Error::kUserNotFound
                                                        : Error::kPermissionDenied;
  }
  if (principal.revision < user->credential_revision) return Error::kAuthOldRevision;
  if (HasRole(*user, AuthStore::kRoot)) return Error::kNone;
  if (access.level == RequiredAccess::Level::kRoot) return Error::kPermissionDenied;
  const bool is_other_user = access.user && *access.user != principal.user;
  if (is_other_user || (access.role && !HasRole(*user, *access.role)))
    return Error::kPermissionDenied;
  for (const RequiredAccess::Keys& keys : access.keys) {
    if (!auth.PermittedKeys(*user, keys.type).Covers(keys.span)) return Error::kPermissionDenied;
  }
  for (const RequiredAccess::LeaseKeys& keys : access.leases) {
    ASSIGN_OR_RETURN(
        const bool permitted,
        CanAccessLeaseKeys(auth.PermittedKeys(*user, keys.type).Clip({}), keys, versions));
    if (!permitted) return Error::kPermissionDenied;
  }
  return Error::kNone;
}

}  // namespace synod::kv
