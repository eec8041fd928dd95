// Who may do what: single rules, and random requests of random users against a judge that looks at
// one key after the other.
#include "services/kv/auth/access.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/random.h"
#include "tests/unit/kv/random_requests.h"
#include "tests/unit/kv/store.h"

namespace synod::kv {
namespace {

constexpr uint64_t kNow = 1'000'000;  // no rights come so far

// A store with authentication on, where root grants what a test says.
class GuardedStore {
 public:
  GuardedStore() {
    Change(AddUser{"root", "hash"});
    Change(GrantRole{"root", "root"});
    Change(EnableAuth{"secret"});
  }

  Error Change(RightsChange change) { return As("root", RightsRequest{std::move(change)}); }
  Error As(const std::string& user, const Request& request) {
    return store.Apply(request, {.asker = {user, kNow}}).error;
  }
  // Reads and the like.
  Error MayAs(const std::string& user, const Access& access) {
    return store.machine().View()->Check({user, kNow}, access, [] { return false; });
  }
  // A user with a role of the same name.
  void AddUserWith(const std::string& name, const std::vector<Permission>& permissions) {
    Change(AddUser{name, "hash"});
    Change(AddRole{name});
    Change(GrantRole{name, name});
    for (const Permission& one : permissions) Change(GrantPermission{name, one});
  }

  Store store;
};

TEST(AccessTest, WhoAsksMustHaveSignedInSinceItsPassword) {
  GuardedStore guarded;
  guarded.AddUserWith("u", {{Right::kReadWrite, "k"}});
  const PutRequest put{.key = "k"};
  const uint64_t since = guarded.store.machine().View()->rights().FindUser("u")->since;
  EXPECT_EQ(guarded.store.Apply(put).error, Error::kUserEmpty);
  EXPECT_EQ(guarded.store.Apply(put, {.asker = {"u", since - 1}}).error, Error::kAuthOldRevision);
  EXPECT_EQ(guarded.store.Apply(put, {.asker = {"u", since}}).error, Error::kNone);
  // Other users' affairs are no reason to sign in again.
  guarded.AddUserWith("v", {});
  EXPECT_EQ(guarded.store.Apply(put, {.asker = {"u", since}}).error, Error::kNone);
  guarded.Change(ChangePassword{"u", "new"});
  EXPECT_EQ(guarded.store.Apply(put, {.asker = {"u", since}}).error, Error::kAuthOldRevision);
  guarded.Change(DeleteUser{"u"});
  EXPECT_EQ(guarded.As("u", put), Error::kPermissionDenied);
  EXPECT_EQ(guarded.As("u", CompactRequest{1}), Error::kUserNotFound);
}

TEST(AccessTest, TheClusterItselfNeedsNoRights) {
  GuardedStore guarded;
  const AlarmRequest alarm{.alarm = {NodeId(1), AlarmType::kNoSpace}};
  EXPECT_EQ(guarded.store.Apply(alarm).error, Error::kUserEmpty);
  EXPECT_EQ(guarded.store.Apply(alarm, {.member = NodeId(1)}).error, Error::kNone);
  const CommandHeader leader{.ballot_round = 1, .ballot_node = NodeId(1)};
  EXPECT_EQ(guarded.store.Apply(LeaseCheckpointRequest(), leader).error, Error::kNone);
}

// What a lease has goes with it: who may not delete that must neither end nor use the lease.
TEST(AccessTest, ALeaseIsAsMuchAsItsKeys) {
  GuardedStore guarded;
  guarded.AddUserWith("u", {{Right::kReadWrite, "a", "b"}, {Right::kRead, "b"}});
  guarded.As("root", LeaseGrantRequest{1, 60});
  EXPECT_EQ(guarded.As("u", LeaseGrantRequest{2, 60}), Error::kNone);
  EXPECT_EQ(guarded.As("u", PutRequest{.key = "a1", .lease = 1}), Error::kNone);
  EXPECT_EQ(guarded.MayAs("u", AccessOf(RenewLease{1})), Error::kNone);
  guarded.As("root", PutRequest{.key = "b", .lease = 1});
  EXPECT_EQ(guarded.As("u", PutRequest{.key = "a2", .lease = 1}), Error::kPermissionDenied);
  EXPECT_EQ(guarded.As("u", LeaseRevokeRequest{1}), Error::kPermissionDenied);
  EXPECT_EQ(guarded.MayAs("u", AccessOf(RenewLease{1})), Error::kPermissionDenied);
  EXPECT_EQ(guarded.MayAs("u", AccessOf(ShowLease{1, /*keys=*/true})), Error::kNone);
  guarded.As("root", PutRequest{.key = "c", .lease = 2});
  EXPECT_EQ(guarded.MayAs("u", AccessOf(ShowLease{2, /*keys=*/true})), Error::kPermissionDenied);
  EXPECT_EQ(guarded.MayAs("u", AccessOf(ShowLease{2, /*keys=*/false})), Error::kNone);
  EXPECT_EQ(guarded.MayAs("u", AccessOf(ShowLeases())), Error::kPermissionDenied);
  // A key that is gone does not count, though a large delete leaves it in the index.
  guarded.As("root", DeleteRangeRequest{.key = "b", .range_end = FromKey()});
  EXPECT_EQ(guarded.As("u", LeaseRevokeRequest{1}), Error::kNone);
}

TEST(AccessTest, AWatchOfWhatFollowsAKeyIsNoWatchOfTheKey) {
  GuardedStore guarded;
  guarded.AddUserWith("u", {{Right::kRead, "k"}});
  guarded.AddUserWith("all", {{Right::kRead, FromKey(), FromKey()}});
  const auto may = [&](const char* user, const WatchKeys& keys) {
    return guarded.MayAs(user, AccessOf(keys)) == Error::kNone;
  };
  EXPECT_TRUE(may("u", {"k", ""}));
  EXPECT_FALSE(may("u", {"k", FromKey()}));
  EXPECT_FALSE(may("u", {"k", "l"}));
  EXPECT_FALSE(may("u", {"", ""}));
  EXPECT_TRUE(may("all", {"k", FromKey()}));
  EXPECT_TRUE(may("all", {"", FromKey()}));
}

TEST(AccessTest, UsersSeeThemselvesAndTheirRoles) {
  GuardedStore guarded;
  guarded.AddUserWith("u", {});
  guarded.AddUserWith("v", {});
  const std::pair<Access, std::string> table[] = {
      {AccessOf(ShowUser{"u"}), "u root"},   {AccessOf(ShowRole{"v"}), "v root"},
      {AccessOf(ShowMembers()), "u v root"}, {AccessOf(ShowAuth()), "nobody u v root"},
      {AccessOf(Administer()), "root"},
  };
  for (const auto& [access, expected] : table) {
    std::vector<std::string> allowed;
    for (const char* user : {"nobody", "u", "v", "root"}) {
      if (guarded.MayAs(user, access) == Error::kNone) allowed.emplace_back(user);
    }
    EXPECT_EQ(absl::StrJoin(allowed, " "), expected);
  }
}

// --- random ------------------------------------------------------------------------------------

// What a request touches, key range by key range; and whether it is root's alone.
struct Touched {
  bool root_only = false;
  std::vector<Permission> ranges;  // never kReadWrite

  void Add(Right right, const std::string& key, const std::string& range_end = "") {
    ranges.push_back({right, key, range_end});
  }
};

class Judge {
 public:
  explicit Judge(const ReadView& view) : view_(view) {}

  Error Decide(const std::string& user, const Touched& touched) const {
    if (user.empty()) return Error::kUserEmpty;
    const auto found = view_.rights().users().find(user);
    if (found == view_.rights().users().end()) {
      return touched.root_only ? Error::kUserNotFound : Error::kPermissionDenied;
    }
    const std::vector<std::string>& roles = found->second.roles;
    if (std::count(roles.begin(), roles.end(), "root") > 0) return Error::kNone;
    if (touched.root_only) return Error::kPermissionDenied;
    for (const Permission& range : touched.ranges) {
      for (const std::string& key : KeysIn(range)) {
        if (!Allows(roles, range.right, key)) return Error::kPermissionDenied;
      }
    }
    return Error::kNone;
  }

  Touched Of(const Request& request) const {
    Touched touched;
    if (const auto* put = std::get_if<PutRequest>(&request)) {
      Touch(*put, touched);
    } else if (const auto* erase = std::get_if<DeleteRangeRequest>(&request)) {
      Touch(*erase, touched);
    } else if (const auto* txn = std::get_if<TxnRequest>(&request)) {
      Touch(*txn, touched);
    } else if (const auto* revoke = std::get_if<LeaseRevokeRequest>(&request)) {
      TouchLease(revoke->id, touched);
    } else {
      touched.root_only = !std::holds_alternative<LeaseGrantRequest>(request);
    }
    return touched;
  }

  void Touch(const RangeRequest& range, Touched& touched) const {
    touched.Add(Right::kRead, range.key, range.range_end);
  }
  void Touch(const TxnRequest& txn, Touched& touched) const {
    for (const Compare& one : txn.compare) touched.Add(Right::kRead, one.key, one.range_end);
    for (const auto& branch : {txn.success, txn.failure}) {
      for (const Operation& one : branch) {
        std::visit([&](const auto& inner) { Touch(inner, touched); }, one);
      }
    }
  }

 private:
  void Touch(const PutRequest& put, Touched& touched) const {
    touched.Add(Right::kWrite, put.key);
    if (put.prev_kv) touched.Add(Right::kRead, put.key);
    if (put.lease != 0) TouchLease(put.lease, touched);
  }
  void Touch(const DeleteRangeRequest& erase, Touched& touched) const {
    touched.Add(Right::kWrite, erase.key, erase.range_end);
    if (erase.prev_kv) touched.Add(Right::kRead, erase.key, erase.range_end);
  }
  void TouchLease(int64_t id, Touched& touched) const {
    const auto keys = view_.KeysOfLease(id, {[] { return false; }});
    for (const std::string& key : keys.response) touched.Add(Right::kWrite, key);
  }

  static bool IsIn(const std::string& key, const Permission& range) {
    if (range.range_end.empty()) return key == range.key;
    return key >= range.key && (range.range_end == FromKey() || key < range.range_end);
  }

  // Between two neighbours among the bounds of all permissions nothing changes, so one key for each
  // stretch will do: the first.
  std::vector<std::string> KeysIn(const Permission& range) const {
    std::vector<std::string> keys = {range.key};
    for (const auto& [name, role] : view_.rights().roles()) {
      for (const Permission& one : role) {
        for (const std::string& bound : {one.key, one.key + '\0', one.range_end}) {
          if (!bound.empty() && IsIn(bound, range)) keys.push_back(bound);
        }
      }
    }
    return keys;
  }

  bool Allows(const std::vector<std::string>& roles, Right right, const std::string& key) const {
    for (const std::string& name : roles) {
      for (const Permission& one : view_.rights().roles().at(name)) {
        if ((one.right == right || one.right == Right::kReadWrite) && IsIn(key, one)) return true;
      }
    }
    return false;
  }

  const ReadView& view_;
};

class RandomRights {
 public:
  explicit RandomRights(Random random) : random_(random) {}

  std::string User() {
    const char* const users[] = {"", "nobody", "root", "u0", "u1", "u2"};
    return users[random_.Below(std::size(users))];
  }
  RightsChange Change() {
    const std::string role = absl::StrCat("r", random_.Below(3));
    const std::string user = absl::StrCat("u", random_.Below(3));
    if (random_.Chance(0.6)) return GrantPermission{role, DrawPermission()};
    if (random_.Chance(0.3)) return RevokePermission{role, Key(), RangeEnd()};
    if (random_.Chance(0.5)) return GrantRole{user, role};
    if (random_.Chance(0.3)) return RevokeRole{user, role};
    if (random_.Chance(0.3)) return DeleteRole{role};
    return AddRole{role};
  }

 private:
  Permission DrawPermission() { return {static_cast<Right>(random_.Below(3)), Key(), RangeEnd()}; }
  std::string Key() {
    if (random_.Chance(0.1)) return FromKey();
    std::string key(1, static_cast<char>('a' + random_.Below(6)));
    if (random_.Chance(0.3)) key += static_cast<char>('a' + random_.Below(3));
    return key;
  }
  std::string RangeEnd() {
    if (random_.Chance(0.3)) return "";
    return random_.Chance(0.2) ? FromKey() : Key();
  }

  Random random_;
};

bool IsOfRights(Error error) {
  return error == Error::kUserEmpty || error == Error::kUserNotFound ||
         error == Error::kPermissionDenied || error == Error::kAuthOldRevision;
}

TEST(AccessTest, RandomRequestsAreJudgedAsKeyByKey) {
  int allowed = 0;
  int denied = 0;
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    Random random(seed);
    RandomRights rights(random.Fork());
    RandomRequests requests(random.Fork());
    GuardedStore guarded;
    for (const char* user : {"u0", "u1", "u2"}) guarded.Change(AddUser{user});
    for (int step = 0; step < 150; ++step) {
      if (random.Chance(0.4)) guarded.Change(rights.Change());
      const auto view = guarded.store.machine().View();
      const Judge judge(*view);
      const std::string user = rights.User();
      SCOPED_TRACE(absl::StrCat("seed ", seed, " step ", step, " user ", user));

      Request request = requests.Command(view->revision());
      if (std::holds_alternative<AlarmRequest>(request)) request = AlarmRequest();  // no type
      const Error expected = judge.Decide(user, judge.Of(request));
      const Error error = guarded.As(user, request);
      EXPECT_EQ(IsOfRights(error) ? error : Error::kNone, expected) << request.index();
      ++(expected == Error::kNone ? allowed : denied);

      Touched touched;
      const RangeRequest range = requests.Range(view->revision());
      judge.Touch(range, touched);
      EXPECT_EQ(view->Check({user, kNow}, AccessOf(range), [] { return false; }),
                judge.Decide(user, touched));
      const TxnRequest txn = requests.ReadOnlyTxn(view->revision());
      judge.Touch(txn, touched = {});
      EXPECT_EQ(view->Check({user, kNow}, AccessOf(txn), [] { return false; }),
                judge.Decide(user, touched));
    }
  }
  // Else the rights drawn are no test.
  EXPECT_GT(allowed, 1000);
  EXPECT_GT(denied, 1000);
}

}  // namespace
}  // namespace synod::kv
