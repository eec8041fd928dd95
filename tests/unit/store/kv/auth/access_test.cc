// Tests authorization. Most tests check a single rule. The randomized test sends random requests as
// random users and compares each decision against a simple reference authorizer. The reference
// checks one key at a time.
#include "services/store/kv/auth/access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/random.h"
#include "services/store/kv/lease_reads.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

// Higher than any auth revision in these tests, so credentials with this revision are never stale.
constexpr uint64_t kFutureAuthRevision = 1'000'000;

// A store with authentication enabled. Auth changes are applied as root.
class AuthEnabledStore {
 public:
  AuthEnabledStore() {
    ChangeAuth(AddUser{"root", "hash"});
    ChangeAuth(GrantRole{"root", "root"});
    ChangeAuth(EnableAuth{"secret"});
  }

  Error ChangeAuth(AuthChange change) { return ApplyAs("root", AuthRequest{std::move(change)}); }
  Error ApplyAs(const std::string& user, const Request& request) {
    return store.Apply(request, {.principal = {user, kFutureAuthRevision}}).error;
  }
  // Authorizes a request that bypasses the log, such as a read.
  Error AuthorizeAs(const std::string& user, const RequiredAccess& access) {
    return store.machine().View()->Authorize({user, kFutureAuthRevision}, access,
                                             [] { return false; });
  }
  // Adds a user and a role that are both called `name`. Grants `permissions` to the role and the
  // role to the user.
  void AddUserWithPermissions(const std::string& name, const std::vector<Permission>& permissions) {
    ChangeAuth(AddUser{name, "hash"});
    ChangeAuth(AddRole{name});
    ChangeAuth(GrantRole{name, name});
    for (const Permission& permission : permissions) ChangeAuth(GrantPermission{name, permission});
  }

  Store store;
};

TEST(AccessTest, RequiresReauthenticationAfterPasswordChange) {
  AuthEnabledStore fixture;
  fixture.AddUserWithPermissions("u", {{PermissionType::kReadWrite, "k"}});
  const PutRequest put{.key = "k"};
  const uint64_t credential_revision =
      fixture.store.machine().View()->auth().FindUser("u")->credential_revision;
  EXPECT_EQ(fixture.store.Apply(put).error, Error::kUserEmpty);
  EXPECT_EQ(fixture.store.Apply(put, {.principal = {"u", credential_revision - 1}}).error,
            Error::kAuthOldRevision);
  EXPECT_EQ(fixture.store.Apply(put, {.principal = {"u", credential_revision}}).error,
            Error::kNone);
  // Changes to other users do not require reauthentication.
  fixture.AddUserWithPermissions("v", {});
  EXPECT_EQ(fixture.store.Apply(put, {.principal = {"u", credential_revision}}).error,
            Error::kNone);
  fixture.ChangeAuth(ChangePassword{"u", "new"});
  EXPECT_EQ(fixture.store.Apply(put, {.principal = {"u", credential_revision}}).error,
            Error::kAuthOldRevision);
  fixture.ChangeAuth(DeleteUser{"u"});
  EXPECT_EQ(fixture.ApplyAs("u", put), Error::kPermissionDenied);
  EXPECT_EQ(fixture.ApplyAs("u", CompactRequest{1}), Error::kUserNotFound);
}

TEST(AccessTest, InternalCommandsBypassAuthorization) {
  AuthEnabledStore fixture;
  const AlarmRequest alarm{.alarm = {NodeId(1), AlarmType::kNoSpace}};
  EXPECT_EQ(fixture.store.Apply(alarm).error, Error::kUserEmpty);
  EXPECT_EQ(fixture.store.Apply(alarm, {.member = NodeId(1)}).error, Error::kNone);
  const CommandHeader leader{.ballot_round = 1, .ballot_node = NodeId(1)};
  EXPECT_EQ(fixture.store.Apply(LeaseCheckpointRequest(), leader).error, Error::kNone);
}

// Revoking a lease deletes its keys, so a user needs write permission on all of those keys to use
// or revoke the lease.
TEST(AccessTest, LeaseAccessRequiresAccessToAttachedKeys) {
  AuthEnabledStore fixture;
  fixture.AddUserWithPermissions(
      "u", {{PermissionType::kReadWrite, "a", "b"}, {PermissionType::kRead, "b"}});
  fixture.ApplyAs("root", LeaseGrantRequest{1, 60});
  EXPECT_EQ(fixture.ApplyAs("u", LeaseGrantRequest{2, 60}), Error::kNone);
  EXPECT_EQ(fixture.ApplyAs("u", PutRequest{.key = "a1", .lease = 1}), Error::kNone);
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(RenewLeaseAction{1})), Error::kNone);
  fixture.ApplyAs("root", PutRequest{.key = "b", .lease = 1});
  EXPECT_EQ(fixture.ApplyAs("u", PutRequest{.key = "a2", .lease = 1}), Error::kPermissionDenied);
  EXPECT_EQ(fixture.ApplyAs("u", LeaseRevokeRequest{1}), Error::kPermissionDenied);
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(RenewLeaseAction{1})),
            Error::kPermissionDenied);
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(GetLeaseAction{1, /*keys=*/true})),
            Error::kNone);
  fixture.ApplyAs("root", PutRequest{.key = "c", .lease = 2});
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(GetLeaseAction{2, /*keys=*/true})),
            Error::kPermissionDenied);
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(GetLeaseAction{2, /*keys=*/false})),
            Error::kNone);
  EXPECT_EQ(fixture.AuthorizeAs("u", RequiredAccessFor(ListLeasesAction())),
            Error::kPermissionDenied);
  // Deleted keys are ignored, even though a bulk delete leaves them in the lease index.
  fixture.ApplyAs("root", DeleteRangeRequest{.key = "b", .range_end = NulKey()});
  EXPECT_EQ(fixture.ApplyAs("u", LeaseRevokeRequest{1}), Error::kNone);
}

TEST(AccessTest, RangeWatchRequiresRangePermission) {
  AuthEnabledStore fixture;
  fixture.AddUserWithPermissions("u", {{PermissionType::kRead, "k"}});
  fixture.AddUserWithPermissions("all", {{PermissionType::kRead, NulKey(), NulKey()}});
  const auto may_watch = [&](const char* user, const WatchAction& keys) {
    return fixture.AuthorizeAs(user, RequiredAccessFor(keys)) == Error::kNone;
  };
  EXPECT_TRUE(may_watch("u", {"k", ""}));
  EXPECT_FALSE(may_watch("u", {"k", NulKey()}));
  EXPECT_FALSE(may_watch("u", {"k", "l"}));
  EXPECT_FALSE(may_watch("u", {"", ""}));
  EXPECT_TRUE(may_watch("all", {"k", NulKey()}));
  EXPECT_TRUE(may_watch("all", {"", NulKey()}));
}

TEST(AccessTest, NonRootUsersCanGetOnlyTheirOwnUserAndRoles) {
  AuthEnabledStore fixture;
  fixture.AddUserWithPermissions("u", {});
  fixture.AddUserWithPermissions("v", {});
  const std::pair<RequiredAccess, std::string> cases[] = {
      {RequiredAccessFor(GetUserAction{"u"}), "u root"},
      {RequiredAccessFor(GetRoleAction{"v"}), "v root"},
      {RequiredAccessFor(ListMembersAction()), "u v root"},
      {RequiredAccessFor(AuthStatusAction()), "nobody u v root"},
      {RequiredAccessFor(AdminAction()), "root"},
  };
  for (const auto& [access, expected] : cases) {
    std::vector<std::string> allowed_users;
    for (const char* user : {"nobody", "u", "v", "root"}) {
      if (fixture.AuthorizeAs(user, access) == Error::kNone) allowed_users.emplace_back(user);
    }
    EXPECT_EQ(absl::StrJoin(allowed_users, " "), expected);
  }
}

// Randomized tests.

// The key ranges that a request accesses, and whether the request requires the root role.
struct AccessedKeys {
  bool requires_root = false;
  std::vector<Permission> ranges;  // The type of each range is kRead or kWrite, never kReadWrite.

  void Add(PermissionType type, const std::string& key, const std::string& range_end = "") {
    ranges.push_back({type, key, range_end});
  }
};

class ReferenceAuthorizer {
 public:
  explicit ReferenceAuthorizer(const ReadView& view) : view_(view) {}

  Error Authorize(const std::string& user, const AccessedKeys& accessed) const {
    if (user.empty()) return Error::kUserEmpty;
    const auto found = view_.auth().users().find(user);
    if (found == view_.auth().users().end()) {
      return accessed.requires_root ? Error::kUserNotFound : Error::kPermissionDenied;
    }
    const std::vector<std::string>& roles = found->second.roles;
    if (std::count(roles.begin(), roles.end(), "root") > 0) return Error::kNone;
    if (accessed.requires_root) return Error::kPermissionDenied;
    for (const Permission& range : accessed.ranges) {
      for (const std::string& key : RepresentativeKeys(range)) {
        if (!IsAllowed(roles, range.type, key)) return Error::kPermissionDenied;
      }
    }
    return Error::kNone;
  }

  AccessedKeys KeysAccessedBy(const Request& request) const {
    AccessedKeys accessed;
    if (const auto* put = std::get_if<PutRequest>(&request)) {
      Collect(*put, accessed);
    } else if (const auto* delete_range = std::get_if<DeleteRangeRequest>(&request)) {
      Collect(*delete_range, accessed);
    } else if (const auto* txn = std::get_if<TxnRequest>(&request)) {
      Collect(*txn, accessed);
    } else if (const auto* revoke = std::get_if<LeaseRevokeRequest>(&request)) {
      CollectLease(revoke->id, accessed);
    } else {
      accessed.requires_root = !std::holds_alternative<LeaseGrantRequest>(request);
    }
    return accessed;
  }

  void Collect(const RangeRequest& range, AccessedKeys& accessed) const {
    accessed.Add(PermissionType::kRead, range.key, range.range_end);
  }
  void Collect(const TxnRequest& txn, AccessedKeys& accessed) const {
    for (const Compare& compare : txn.compare)
      accessed.Add(PermissionType::kRead, compare.key, compare.range_end);
    for (const auto& branch : {txn.success, txn.failure}) {
      for (const Operation& operation : branch) {
        std::visit([&](const auto& inner) { Collect(inner, accessed); }, operation);
      }
    }
  }

 private:
  void Collect(const PutRequest& put, AccessedKeys& accessed) const {
    accessed.Add(PermissionType::kWrite, put.key);
    if (put.prev_kv) accessed.Add(PermissionType::kRead, put.key);
    if (put.lease != 0) CollectLease(put.lease, accessed);
  }
  void Collect(const DeleteRangeRequest& delete_range, AccessedKeys& accessed) const {
    accessed.Add(PermissionType::kWrite, delete_range.key, delete_range.range_end);
    if (delete_range.prev_kv)
      accessed.Add(PermissionType::kRead, delete_range.key, delete_range.range_end);
  }
  void CollectLease(int64_t id, AccessedKeys& accessed) const {
    const auto keys = KeysOfLease(view_, id, {[] { return false; }});
    for (const std::string& key : keys.value()) accessed.Add(PermissionType::kWrite, key);
  }

  static bool IsInRange(const std::string& key, const Permission& range) {
    if (range.range_end.empty()) return key == range.key;
    return key >= range.key && (range.range_end == NulKey() || key < range.range_end);
  }

  // Returns the keys that must be checked to authorize all of `range`. Access rights change only at
  // the start or end of a permission's key range, so it is enough to check those boundaries and the
  // first key of `range`.
  std::vector<std::string> RepresentativeKeys(const Permission& range) const {
    std::vector<std::string> keys = {range.key};
    for (const auto& [name, role] : view_.auth().roles()) {
      for (const Permission& permission : role) {
        for (const std::string& bound :
             {permission.key, permission.key + '\0', permission.range_end}) {
          if (!bound.empty() && IsInRange(bound, range)) keys.push_back(bound);
        }
      }
    }
    return keys;
  }

  bool IsAllowed(const std::vector<std::string>& roles, PermissionType type,
                 const std::string& key) const {
    for (const std::string& name : roles) {
      for (const Permission& permission : view_.auth().roles().at(name)) {
        if ((permission.type == type || permission.type == PermissionType::kReadWrite) &&
            IsInRange(key, permission))
          return true;
      }
    }
    return false;
  }

  const ReadView& view_;
};

class RandomAuthChanges {
 public:
  explicit RandomAuthChanges(Random random) : random_(random) {}

  std::string RandomUser() {
    const char* const users[] = {"", "nobody", "root", "u0", "u1", "u2"};
    return users[random_.Below(std::size(users))];
  }
  AuthChange NextChange() {
    const std::string role = absl::StrCat("r", random_.Below(3));
    const std::string user = absl::StrCat("u", random_.Below(3));
    if (random_.Chance(0.6)) return GrantPermission{role, RandomPermission()};
    if (random_.Chance(0.3)) return RevokePermission{role, RandomKey(), RandomRangeEnd()};
    if (random_.Chance(0.5)) return GrantRole{user, role};
    if (random_.Chance(0.3)) return RevokeRole{user, role};
    if (random_.Chance(0.3)) return DeleteRole{role};
    return AddRole{role};
  }

 private:
  Permission RandomPermission() {
    return {static_cast<PermissionType>(random_.Below(3)), RandomKey(), RandomRangeEnd()};
  }
  std::string RandomKey() {
    if (random_.Chance(0.1)) return NulKey();
    std::string key(1, static_cast<char>('a' + random_.Below(6)));
    if (random_.Chance(0.3)) key += static_cast<char>('a' + random_.Below(3));
    return key;
  }
  std::string RandomRangeEnd() {
    if (random_.Chance(0.3)) return "";
    return random_.Chance(0.2) ? NulKey() : RandomKey();
  }

  Random random_;
};

bool IsAuthError(Error error) {
  return error == Error::kUserEmpty || error == Error::kUserNotFound ||
         error == Error::kPermissionDenied || error == Error::kAuthOldRevision;
}

TEST(AccessTest, RandomRequestsMatchReferenceAuthorizer) {
  int allowed_count = 0;
  int denied_count = 0;
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    Random random(seed);
    RandomAuthChanges auth_changes(random.Fork());
    RandomRequests requests(random.Fork());
    AuthEnabledStore fixture;
    for (const char* user : {"u0", "u1", "u2"}) fixture.ChangeAuth(AddUser{user});
    for (int step = 0; step < 150; ++step) {
      if (random.Chance(0.4)) fixture.ChangeAuth(auth_changes.NextChange());
      const auto view = fixture.store.machine().View();
      const ReferenceAuthorizer reference(*view);
      const std::string user = auth_changes.RandomUser();
      SCOPED_TRACE(absl::StrCat("seed ", seed, " step ", step, " user ", user));

      Request request = requests.Command(view->revision());
      // An active alarm would block later requests, so use an alarm request that has no effect.
      if (std::holds_alternative<AlarmRequest>(request)) request = AlarmRequest();
      const Error expected = reference.Authorize(user, reference.KeysAccessedBy(request));
      const Error error = fixture.ApplyAs(user, request);
      EXPECT_EQ(IsAuthError(error) ? error : Error::kNone, expected) << request.index();
      ++(expected == Error::kNone ? allowed_count : denied_count);

      AccessedKeys accessed;
      const RangeRequest range = requests.Range(view->revision());
      reference.Collect(range, accessed);
      EXPECT_EQ(view->Authorize({user, kFutureAuthRevision}, RequiredAccessFor(range),
                                [] { return false; }),
                reference.Authorize(user, accessed));
      const TxnRequest txn = requests.ReadOnlyTxn(view->revision());
      reference.Collect(txn, accessed = {});
      EXPECT_EQ(view->Authorize({user, kFutureAuthRevision}, RequiredAccessFor(txn),
                                [] { return false; }),
                reference.Authorize(user, accessed));
    }
  }
  // The test is meaningful only if many requests were allowed and many were denied.
  EXPECT_GT(allowed_count, 1000);
  EXPECT_GT(denied_count, 1000);
}

}  // namespace
}  // namespace synod::kv
