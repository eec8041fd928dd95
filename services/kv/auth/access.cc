#include "services/kv/auth/access.h"

#include <algorithm>
#include <utility>

#include "services/kv/leases.h"
#include "services/kv/mvcc/versions.h"

namespace synod::kv {
namespace {

constexpr size_t kLeasesPerPage = 1024;

// Adds up what a request and all that it contains need. One function for each kind; what has none
// is root's.
class Needs {
 public:
  void operator()(const RangeRequest& request) { Keys(Right::kRead, request); }
  void operator()(const Compare& compare) { Keys(Right::kRead, compare); }
  void operator()(const WatchKeys& watch) {
    // "\0" is the smallest key, as for etcd.
    Keys(Right::kRead,
         WatchKeys{watch.key.empty() ? std::string(1, '\0') : watch.key, watch.range_end});
  }

  // The lease will take the key along when it ends: who cannot end it must not bind a key to it.
  void operator()(const PutRequest& put) {
    const Span key = SpanOf({put.key, {}});
    Keys(Right::kWrite, key);
    if (put.prev_kv) Keys(Right::kRead, key);
    if (put.lease != 0) Lease(Right::kWrite, put.lease);
  }

  void operator()(const DeleteRangeRequest& request) {
    Keys(Right::kWrite, request);
    if (request.prev_kv) Keys(Right::kRead, request);
  }

  // Of both branches: which one runs tells what the compares have found.
  void operator()(const TxnRequest& txn) {
    ForUsers();
    for (const Compare& compare : txn.compare) (*this)(compare);
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const Operation& operation : *branch) std::visit(*this, operation);
    }
  }

  void operator()(const OpenSessionRequest&) { ForUsers(); }
  void operator()(const LeaseGrantRequest&) { ForUsers(); }
  void operator()(const LeaseRevokeRequest& revoke) {
    Lease(Right::kWrite, revoke.id, revoke.grant);
  }
  void operator()(const RenewLease& renew) { Lease(Right::kWrite, renew.id); }
  void operator()(const ShowLease& show) {
    ForUsers();
    if (show.keys) Lease(Right::kRead, show.id);
  }
  void operator()(const ShowLeases&) { Lease(Right::kRead, 0); }

  void operator()(const ShowUser& show) {
    ForUsers();
    access_.user = show.name;
  }
  void operator()(const ShowRole& show) {
    ForUsers();
    access_.role = show.name;
  }
  void operator()(const ShowMembers&) { ForUsers(); }
  void operator()(const ShowAuth&) { access_.to = Access::To::kEverybody; }

  template <class Other>
  void operator()(const Other&) {
    only_root_ = true;
  }

  Access Take() && { return only_root_ ? Access() : std::move(access_); }

 private:
  void ForUsers() { access_.to = Access::To::kUsers; }

  template <class Range>
  void Keys(Right right, const Range& range) {
    Keys(right, SpanOf({range.key, range.range_end}));
  }
  void Keys(Right right, Span span) {
    ForUsers();
    access_.keys.push_back({right, std::move(span)});
  }

  void Lease(Right right, int64_t id, int64_t grant = 0) {
    ForUsers();
    const bool known = std::any_of(
        access_.leases.begin(), access_.leases.end(),
        [&](const Access::LeaseKeys& one) { return one.right == right && one.lease == id; });
    if (!known) access_.leases.push_back({right, id, grant});
  }

  Access access_;
  bool only_root_ = false;
};

template <class T>
Access NeedsOf(const T& request) {
  Needs needs;
  needs(request);
  return std::move(needs).Take();
}

const KeySet& KeysOf(const User& user, Right right) {
  return right == Right::kRead ? user.readable : user.writable;
}

absl::StatusOr<bool> MayTouch(const User& user, const Access::LeaseKeys& keys,
                              const Versions& versions) {
  const KeySet& allowed = KeysOf(user, keys.right);
  if (keys.lease != 0) return ContainsLeaseKeys(allowed, versions, keys.lease, keys.grant);
  for (int64_t after = 0;;) {
    const auto leases = ListLeases(versions, after, kLeasesPerPage);
    if (!leases.ok()) return leases.status();
    for (const Lease& lease : *leases) {
      const absl::StatusOr<bool> contains =
          ContainsLeaseKeys(allowed, versions, lease.id, lease.grant);
      if (!contains.ok() || !*contains) return contains;
    }
    if (leases->size() < kLeasesPerPage) return true;
    after = leases->back().id;
  }
}

}  // namespace

Access AccessOf(const Request& request) {
  return std::visit([](const auto& one) { return NeedsOf(one); }, request);
}

Access AccessOf(const RangeRequest& request) {
  return NeedsOf(request);
}

Access AccessOf(const TxnRequest& request) {
  return NeedsOf(request);
}

Access AccessOf(const Question& question) {
  return std::visit([](const auto& one) { return NeedsOf(one); }, question);
}

absl::StatusOr<Error> CheckAccess(const Rights& rights, const Asker& asker, const Access& access,
                                  const Versions& versions) {
  if (access.to == Access::To::kEverybody) return Error::kNone;
  if (asker.user.empty()) return Error::kUserEmpty;
  const User* user = rights.FindUser(asker.user);
  if (user == nullptr) {
    return access.to == Access::To::kRoot ? Error::kUserNotFound : Error::kPermissionDenied;
  }
  if (asker.revision < user->since) return Error::kAuthOldRevision;
  if (HasRole(*user, Rights::kRoot)) return Error::kNone;
  if (access.to == Access::To::kRoot) return Error::kPermissionDenied;
  const bool is_other = access.user && *access.user != asker.user;
  if (is_other || (access.role && !HasRole(*user, *access.role))) return Error::kPermissionDenied;
  for (const Access::Keys& keys : access.keys) {
    if (!KeysOf(*user, keys.right).Covers(keys.span)) return Error::kPermissionDenied;
  }
  for (const Access::LeaseKeys& keys : access.leases) {
    const absl::StatusOr<bool> may = MayTouch(*user, keys, versions);
    if (!may.ok()) return may.status();
    if (!*may) return Error::kPermissionDenied;
  }
  return Error::kNone;
}

}  // namespace synod::kv
