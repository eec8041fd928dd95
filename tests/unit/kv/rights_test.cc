// Users, roles and permissions: what each change does, and what etcd refuses.
#include "services/kv/auth/rights.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "services/kv/mvcc/format.h"
#include "tests/unit/kv/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;

class RightsTest : public ::testing::Test {
 protected:
  // As root, once there is one.
  Error Change(RightsChange change) {
    const uint64_t now = rights().revision();
    return store.Apply(RightsRequest{std::move(change)}, {.asker = {"root", now}}).error;
  }
  const Rights& rights() {
    view = store.machine().View();
    return view->rights();
  }
  void Enable() {
    ASSERT_EQ(Change(AddUser{"root", "hash"}), Error::kNone);
    ASSERT_EQ(Change(GrantRole{"root", "root"}), Error::kNone);
    ASSERT_EQ(Change(EnableAuth{"secret"}), Error::kNone);
  }

  Store store;
  std::shared_ptr<const ReadView> view;
};

TEST_F(RightsTest, AuthenticationNeedsRootWithItsRole) {
  EXPECT_EQ(rights().revision(), 1u);
  EXPECT_EQ(Change(EnableAuth{"secret"}), Error::kRootUserNotFound);
  EXPECT_EQ(Change(AddUser{"root", "hash"}), Error::kNone);
  EXPECT_EQ(Change(EnableAuth{"secret"}), Error::kRootRoleNotGranted);
  EXPECT_EQ(Change(GrantRole{"root", "root"}), Error::kNone) << "though nobody added the role";
  EXPECT_EQ(rights().revision(), 3u);
  EXPECT_EQ(Change(EnableAuth{"secret"}), Error::kNone);
  EXPECT_EQ(Change(EnableAuth{"another"}), Error::kNone) << "it is on already";
  EXPECT_TRUE(rights().enabled());
  EXPECT_EQ(rights().token_key(), "secret");
  EXPECT_EQ(rights().revision(), 3u);

  EXPECT_EQ(Change(DeleteUser{"root"}), Error::kInvalidAuthManagement);
  EXPECT_EQ(Change(RevokeRole{"root", "root"}), Error::kInvalidAuthManagement);
  EXPECT_EQ(Change(DeleteRole{"root"}), Error::kInvalidAuthManagement);

  EXPECT_EQ(Change(DisableAuth()), Error::kNone);
  EXPECT_EQ(Change(DisableAuth()), Error::kNone);
  EXPECT_FALSE(rights().enabled());
  EXPECT_EQ(rights().token_key(), "");
  EXPECT_EQ(rights().revision(), 4u);
  EXPECT_EQ(Change(DeleteUser{"root"}), Error::kNone);
}

TEST_F(RightsTest, UsersComeGoAndChangeTheirPasswords) {
  EXPECT_EQ(Change(AddUser{""}), Error::kUserEmpty);
  EXPECT_EQ(Change(AddUser{"a", "one"}), Error::kNone);
  EXPECT_EQ(Change(AddUser{"a", "two"}), Error::kUserExists);
  EXPECT_EQ(rights().FindUser("a")->password_hash, "one");
  EXPECT_EQ(rights().FindUser("a")->since, 2u);
  EXPECT_EQ(Change(ChangePassword{"a", "two"}), Error::kNone);
  EXPECT_EQ(rights().FindUser("a")->password_hash, "two");
  EXPECT_EQ(rights().FindUser("a")->since, 3u);
  EXPECT_EQ(Change(ChangePassword{"b", "two"}), Error::kUserNotFound);

  EXPECT_EQ(Change(AddUser{"certificate", "one", /*no_password=*/true}), Error::kNone);
  EXPECT_EQ(Change(ChangePassword{"certificate", "two"}), Error::kNone);
  EXPECT_EQ(rights().FindUser("certificate")->password_hash, "");

  EXPECT_EQ(Change(DeleteUser{"a"}), Error::kNone);
  EXPECT_EQ(Change(DeleteUser{"a"}), Error::kUserNotFound);
  EXPECT_EQ(rights().FindUser("a"), nullptr);
  EXPECT_EQ(rights().revision(), 6u);
}

TEST_F(RightsTest, RolesAreGrantedInOrderAndTakenWithTheRole) {
  EXPECT_EQ(Change(AddRole{""}), Error::kRoleEmpty);
  for (const char* role : {"z", "m", "a"}) EXPECT_EQ(Change(AddRole{role}), Error::kNone);
  EXPECT_EQ(Change(AddRole{"m"}), Error::kRoleExists);
  EXPECT_EQ(Change(GrantRole{"u", "m"}), Error::kUserNotFound);
  EXPECT_EQ(Change(AddUser{"u"}), Error::kNone);
  EXPECT_EQ(Change(GrantRole{"u", "x"}), Error::kRoleNotFound);
  for (const char* role : {"z", "a", "m"}) EXPECT_EQ(Change(GrantRole{"u", role}), Error::kNone);
  const uint64_t before = rights().revision();
  EXPECT_EQ(Change(GrantRole{"u", "m"}), Error::kNone) << "it has it";
  EXPECT_EQ(rights().revision(), before);
  EXPECT_THAT(rights().FindUser("u")->roles, ElementsAre("a", "m", "z"));

  EXPECT_EQ(Change(RevokeRole{"u", "a"}), Error::kNone);
  EXPECT_EQ(Change(RevokeRole{"u", "a"}), Error::kRoleNotGranted);
  EXPECT_EQ(Change(RevokeRole{"v", "a"}), Error::kUserNotFound);
  EXPECT_EQ(Change(DeleteRole{"m"}), Error::kNone);
  EXPECT_EQ(Change(DeleteRole{"m"}), Error::kRoleNotFound);
  EXPECT_THAT(rights().FindUser("u")->roles, ElementsAre("z"));
}

TEST_F(RightsTest, PermissionsAreSortedByKeyAndReplaced) {
  const auto grant = [&](Right right, const char* key, const std::string& range_end) {
    return Change(GrantPermission{"r", {right, key, range_end}});
  };
  EXPECT_EQ(grant(Right::kRead, "k", ""), Error::kRoleNotFound);
  EXPECT_EQ(grant(Right::kRead, "", ""), Error::kInvalidAuthManagement);
  EXPECT_EQ(grant(Right::kRead, "k", "a"), Error::kInvalidAuthManagement) << "an empty range";
  EXPECT_EQ(Change(AddRole{"r"}), Error::kNone);
  EXPECT_EQ(grant(Right::kRead, "k", ""), Error::kNone);
  EXPECT_EQ(grant(Right::kReadWrite, "k", "z"), Error::kNone);
  EXPECT_EQ(grant(Right::kWrite, "a", FromKey()), Error::kNone);
  EXPECT_EQ(grant(Right::kRead, "k", "z"), Error::kNone) << "narrowed";
  const Permission from_a{Right::kWrite, "a", FromKey()};
  const Permission to_z{Right::kRead, "k", "z"};
  EXPECT_THAT(rights().roles().at("r"), ElementsAre(from_a, Permission{Right::kRead, "k"}, to_z));

  EXPECT_EQ(Change(RevokePermission{"x", "k"}), Error::kRoleNotFound);
  EXPECT_EQ(Change(RevokePermission{"r", "k", "y"}), Error::kPermissionNotGranted);
  EXPECT_EQ(Change(RevokePermission{"r", "k"}), Error::kNone);
  EXPECT_THAT(rights().roles().at("r"), ElementsAre(from_a, to_z));
}

// The commands of one Apply see what those before them have changed; earlier views do not.
TEST_F(RightsTest, ChangesCountFromTheNextCommandOn) {
  Enable();
  const auto before = store.machine().View();
  const CommandHeader user{.asker = {"u", 100}};
  const CommandHeader root{.asker = {"root", 100}};
  const std::string put = EncodeCommand(PutRequest{.key = "k"}, user);
  const std::string commands[] = {
      put,
      EncodeCommand(RightsRequest{AddUser{"u"}}, root),
      EncodeCommand(RightsRequest{AddRole{"r"}}, root),
      EncodeCommand(RightsRequest{GrantRole{"u", "r"}}, root),
      put,
      EncodeCommand(RightsRequest{GrantPermission{"r", {Right::kWrite, "k"}}}, root),
      put,
      EncodeCommand(RightsRequest{DeleteRole{"r"}}, root),
      put};
  std::vector<Error> errors;
  for (const Result& result : store.ApplyBytes({std::begin(commands), std::end(commands)})) {
    errors.push_back(result.error);
  }
  using enum Error;
  EXPECT_THAT(errors, ElementsAre(kPermissionDenied, kNone, kNone, kNone, kPermissionDenied, kNone,
                                  kNone, kNone, kPermissionDenied));
  EXPECT_EQ(before->rights().FindUser("u"), nullptr);
}

TEST_F(RightsTest, SurviveARestart) {
  Enable();
  Change(AddRole{"r"});
  Change(GrantPermission{"r", {Right::kReadWrite, "a", "c"}});
  Change(AddUser{"u", "hash"});
  Change(GrantRole{"u", "r"});
  const std::string bytes = rights().Encode();
  view.reset();
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Reopen();
  EXPECT_EQ(rights().Encode(), bytes);
  EXPECT_EQ(store.Apply(PutRequest{.key = "b"}, {.asker = {"u", 100}}).error, Error::kNone);
  EXPECT_EQ(store.Apply(PutRequest{.key = "c"}, {.asker = {"u", 100}}).error,
            Error::kPermissionDenied);
  EXPECT_EQ(store.machine().Refuses(PutRequest{.key = "b"}, {}), Error::kUserEmpty);
}

TEST_F(RightsTest, HaveABound) {
  const std::string name(1 << 20, 'n');
  for (const char* last : {"a", "b", "c"}) EXPECT_EQ(Change(AddRole{name + last}), Error::kNone);
  EXPECT_EQ(Change(AddRole{name}), Error::kTooManyRights);
  EXPECT_EQ(rights().roles().size(), 3u);
  EXPECT_EQ(Change(DeleteRole{name + "a"}), Error::kNone);
  EXPECT_EQ(Change(AddRole{name}), Error::kNone);
}

TEST_F(RightsTest, DamagedRecordsAreSeen) {
  Enable();
  Change(AddRole{"r"});
  Change(GrantPermission{"r", {Right::kRead, "a", "c"}});
  const std::string bytes = rights().Encode();
  const auto load = [&](const std::string& record) {
    const auto batch = store.engine().NewBatch();
    batch->Put(storage::Column::kMeta, kRightsKey, record);
    EXPECT_TRUE(store.engine().Write(*batch).ok());
    return Rights::Load(store.engine());
  };
  ASSERT_TRUE(load(bytes).ok());
  EXPECT_EQ(load(bytes)->Encode(), bytes);
  for (size_t size = 0; size < bytes.size(); size += 3) {
    const auto loaded = load(bytes.substr(0, size));
    // Without its users it is whole.
    EXPECT_TRUE(!loaded.ok() || loaded->users().empty()) << size;
  }
  EXPECT_EQ(load(bytes + "x").status().code(), absl::StatusCode::kDataLoss);
}

}  // namespace
}  // namespace synod::kv
