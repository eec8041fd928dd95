// Tests changes to users, roles and permissions, including the cases that etcd rejects.
#include "services/store/kv/auth/auth_store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>

#include "services/store/kv/mvcc/format.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;

class AuthStoreTest : public ::testing::Test {
 protected:
  // Applies `change` as the root user.
  Error ChangeAuth(AuthChange change) {
    const uint64_t auth_revision = auth().revision();
    return store.Apply(AuthRequest{std::move(change)}, {.principal = {"root", auth_revision}})
        .error;
  }
  const AuthStore& auth() {
    view = store.machine().View();
    return view->auth();
  }
  void EnableAuthentication() {
    ASSERT_EQ(ChangeAuth(AddUser{"root", "hash"}), Error::kNone);
    ASSERT_EQ(ChangeAuth(GrantRole{"root", "root"}), Error::kNone);
    ASSERT_EQ(ChangeAuth(EnableAuth{"secret"}), Error::kNone);
  }

  Store store;
  std::shared_ptr<const ReadView> view;
};

TEST_F(AuthStoreTest, EnableRequiresRootUserWithRootRole) {
  EXPECT_EQ(auth().revision(), 1u);
  EXPECT_EQ(ChangeAuth(EnableAuth{"secret"}), Error::kRootUserNotFound);
  EXPECT_EQ(ChangeAuth(AddUser{"root", "hash"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(EnableAuth{"secret"}), Error::kRootRoleNotGranted);
  EXPECT_EQ(ChangeAuth(GrantRole{"root", "root"}), Error::kNone)
      << "the root role exists without being added";
  EXPECT_EQ(auth().revision(), 3u);
  EXPECT_EQ(ChangeAuth(EnableAuth{"secret"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(EnableAuth{"another"}), Error::kNone) << "already enabled";
  EXPECT_TRUE(auth().enabled());
  EXPECT_EQ(auth().token_key(), "secret");
  EXPECT_EQ(auth().revision(), 3u);

  EXPECT_EQ(ChangeAuth(DeleteUser{"root"}), Error::kInvalidAuthManagement);
  EXPECT_EQ(ChangeAuth(RevokeRole{"root", "root"}), Error::kInvalidAuthManagement);
  EXPECT_EQ(ChangeAuth(DeleteRole{"root"}), Error::kInvalidAuthManagement);

  EXPECT_EQ(ChangeAuth(DisableAuth()), Error::kNone);
  EXPECT_EQ(ChangeAuth(DisableAuth()), Error::kNone);
  EXPECT_FALSE(auth().enabled());
  EXPECT_EQ(auth().token_key(), "");
  EXPECT_EQ(auth().revision(), 4u);
  EXPECT_EQ(ChangeAuth(DeleteUser{"root"}), Error::kNone);
}

TEST_F(AuthStoreTest, AddsUsersChangesPasswordsAndDeletesUsers) {
  EXPECT_EQ(ChangeAuth(AddUser{""}), Error::kUserEmpty);
  EXPECT_EQ(ChangeAuth(AddUser{"a", "one"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(AddUser{"a", "two"}), Error::kUserExists);
  EXPECT_EQ(auth().FindUser("a")->password_hash, "one");
  EXPECT_EQ(auth().FindUser("a")->credential_revision, 2u);
  EXPECT_EQ(ChangeAuth(ChangePassword{"a", "two"}), Error::kNone);
  EXPECT_EQ(auth().FindUser("a")->password_hash, "two");
  EXPECT_EQ(auth().FindUser("a")->credential_revision, 3u);
  EXPECT_EQ(ChangeAuth(ChangePassword{"b", "two"}), Error::kUserNotFound);

  EXPECT_EQ(ChangeAuth(AddUser{"certificate", "one", /*no_password=*/true}), Error::kNone);
  EXPECT_EQ(ChangeAuth(ChangePassword{"certificate", "two"}), Error::kNone);
  EXPECT_EQ(auth().FindUser("certificate")->password_hash, "");

  EXPECT_EQ(ChangeAuth(DeleteUser{"a"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(DeleteUser{"a"}), Error::kUserNotFound);
  EXPECT_EQ(auth().FindUser("a"), nullptr);
  EXPECT_EQ(auth().revision(), 6u);
}

TEST_F(AuthStoreTest, KeepsRolesSortedAndRevokesDeletedRoles) {
  EXPECT_EQ(ChangeAuth(AddRole{""}), Error::kRoleEmpty);
  for (const char* role : {"z", "m", "a"}) EXPECT_EQ(ChangeAuth(AddRole{role}), Error::kNone);
  EXPECT_EQ(ChangeAuth(AddRole{"m"}), Error::kRoleExists);
  EXPECT_EQ(ChangeAuth(GrantRole{"u", "m"}), Error::kUserNotFound);
  EXPECT_EQ(ChangeAuth(AddUser{"u"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(GrantRole{"u", "x"}), Error::kRoleNotFound);
  for (const char* role : {"z", "a", "m"})
    EXPECT_EQ(ChangeAuth(GrantRole{"u", role}), Error::kNone);
  const uint64_t revision_before = auth().revision();
  EXPECT_EQ(ChangeAuth(GrantRole{"u", "m"}), Error::kNone) << "already granted";
  EXPECT_EQ(auth().revision(), revision_before);
  EXPECT_THAT(auth().FindUser("u")->roles, ElementsAre("a", "m", "z"));

  EXPECT_EQ(ChangeAuth(RevokeRole{"u", "a"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(RevokeRole{"u", "a"}), Error::kRoleNotGranted);
  EXPECT_EQ(ChangeAuth(RevokeRole{"v", "a"}), Error::kUserNotFound);
  EXPECT_EQ(ChangeAuth(DeleteRole{"m"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(DeleteRole{"m"}), Error::kRoleNotFound);
  EXPECT_THAT(auth().FindUser("u")->roles, ElementsAre("z"));
}

TEST_F(AuthStoreTest, KeepsPermissionsSortedAndReplacesPermissionOnSameRange) {
  const auto grant = [&](PermissionType type, const char* key, const std::string& range_end) {
    return ChangeAuth(GrantPermission{"r", {type, key, range_end}});
  };
  EXPECT_EQ(grant(PermissionType::kRead, "k", ""), Error::kRoleNotFound);
  EXPECT_EQ(grant(PermissionType::kRead, "", ""), Error::kInvalidAuthManagement);
  EXPECT_EQ(grant(PermissionType::kRead, "k", "a"), Error::kInvalidAuthManagement)
      << "the range is empty";
  EXPECT_EQ(ChangeAuth(AddRole{"r"}), Error::kNone);
  EXPECT_EQ(grant(PermissionType::kRead, "k", ""), Error::kNone);
  EXPECT_EQ(grant(PermissionType::kReadWrite, "k", "z"), Error::kNone);
  EXPECT_EQ(grant(PermissionType::kWrite, "a", NulKey()), Error::kNone);
  EXPECT_EQ(grant(PermissionType::kRead, "k", "z"), Error::kNone)
      << "this grant should replace the read-write permission on the same range";
  const Permission write_a_to_end{PermissionType::kWrite, "a", NulKey()};
  const Permission read_k_to_z{PermissionType::kRead, "k", "z"};
  EXPECT_THAT(auth().roles().at("r"),
              ElementsAre(write_a_to_end, Permission{PermissionType::kRead, "k"}, read_k_to_z));

  EXPECT_EQ(ChangeAuth(RevokePermission{"x", "k"}), Error::kRoleNotFound);
  EXPECT_EQ(ChangeAuth(RevokePermission{"r", "k", "y"}), Error::kPermissionNotGranted);
  EXPECT_EQ(ChangeAuth(RevokePermission{"r", "k"}), Error::kNone);
  EXPECT_THAT(auth().roles().at("r"), ElementsAre(write_a_to_end, read_k_to_z));
}

// When Apply() runs a batch of commands, each command sees the auth changes made by the earlier
// ones. A read view that was created before the batch does not see those changes.
TEST_F(AuthStoreTest, ChangesTakeEffectForNextCommand) {
  EnableAuthentication();
  const auto old_view = store.machine().View();
  const CommandHeader user{.principal = {"u", 100}};  // Auth revision 100 is never too old here.
  const CommandHeader root{.principal = {"root", 100}};
  const std::string put = EncodeCommand(PutRequest{.key = "k"}, user);
  const std::string commands[] = {
      put,
      EncodeCommand(AuthRequest{AddUser{"u"}}, root),
      EncodeCommand(AuthRequest{AddRole{"r"}}, root),
      EncodeCommand(AuthRequest{GrantRole{"u", "r"}}, root),
      put,
      EncodeCommand(AuthRequest{GrantPermission{"r", {PermissionType::kWrite, "k"}}}, root),
      put,
      EncodeCommand(AuthRequest{DeleteRole{"r"}}, root),
      put};
  std::vector<Error> errors;
  for (const Result& result : store.ApplyEncoded({std::begin(commands), std::end(commands)})) {
    errors.push_back(result.error);
  }
  using enum Error;
  EXPECT_THAT(errors, ElementsAre(kPermissionDenied, kNone, kNone, kNone, kPermissionDenied, kNone,
                                  kNone, kNone, kPermissionDenied));
  EXPECT_EQ(old_view->auth().FindUser("u"), nullptr);
}

TEST_F(AuthStoreTest, SurvivesRestart) {
  EnableAuthentication();
  ChangeAuth(AddRole{"r"});
  ChangeAuth(GrantPermission{"r", {PermissionType::kReadWrite, "a", "c"}});
  ChangeAuth(AddUser{"u", "hash"});
  ChangeAuth(GrantRole{"u", "r"});
  const std::string bytes = auth().Encode();
  view.reset();
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Reopen();
  EXPECT_EQ(auth().Encode(), bytes);
  EXPECT_EQ(store.Apply(PutRequest{.key = "b"}, {.principal = {"u", 100}}).error, Error::kNone);
  EXPECT_EQ(store.Apply(PutRequest{.key = "c"}, {.principal = {"u", 100}}).error,
            Error::kPermissionDenied);
  EXPECT_EQ(store.machine().Precheck(PutRequest{.key = "b"}, {}), Error::kUserEmpty);
}

TEST_F(AuthStoreTest, LimitsEncodedSize) {
  const std::string name(4 << 20, 'n');
  for (const char* suffix : {"a", "b", "c"})
    EXPECT_EQ(ChangeAuth(AddRole{name + suffix}), Error::kNone);
  EXPECT_EQ(ChangeAuth(AddRole{name}), Error::kAuthStoreTooLarge);
  EXPECT_EQ(auth().roles().size(), 3u);
  EXPECT_EQ(ChangeAuth(DeleteRole{name + "a"}), Error::kNone);
  EXPECT_EQ(ChangeAuth(AddRole{name}), Error::kNone);
}

TEST_F(AuthStoreTest, ProposerLimitsOnlyGrowth) {
  const auto apply = [&](const AuthRequest& request, int64_t max_bytes) {
    return store
        .Apply(request,
               {.allowance = CommandLimits{.max_auth_bytes = max_bytes}.AllowanceFor(request)})
        .error;
  };
  EXPECT_EQ(apply({AddRole{std::string(2000, 'a')}}, 4096), Error::kNone);
  EXPECT_EQ(apply({AddRole{std::string(17 << 20, 'b')}}, 32 << 20), Error::kNone);
  EXPECT_EQ(apply({AddRole{"c"}}, 1024), Error::kAuthStoreTooLarge);
  EXPECT_EQ(apply({DeleteRole{std::string(2000, 'a')}}, 1024), Error::kNone);
}

TEST_F(AuthStoreTest, RestoredStoreAboveLimitAcceptsTokenKey) {
  AuthStore restored;
  restored.Apply(AddRole{std::string(17 << 20, 'a')});
  const auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kMeta, kAuthKey, restored.Encode());
  ASSERT_TRUE(store.engine().Write(*batch).ok() && store.engine().Flush().ok());
  store.Reopen();
  EXPECT_EQ(ChangeAuth(AddRole{"b"}), Error::kAuthStoreTooLarge);
  EXPECT_EQ(ChangeAuth(InitTokenKey{"key"}), Error::kNone);
}

TEST_F(AuthStoreTest, DetectsCorruptRecord) {
  EnableAuthentication();
  ChangeAuth(AddRole{"r"});
  ChangeAuth(GrantPermission{"r", {PermissionType::kRead, "a", "c"}});
  const std::string bytes = auth().Encode();
  const auto load = [&](const std::string& record) {
    const auto batch = store.engine().NewBatch();
    batch->Put(storage::Column::kMeta, kAuthKey, record);
    EXPECT_TRUE(store.engine().Write(*batch).ok());
    return AuthStore::Load(store.engine());
  };
  ASSERT_TRUE(load(bytes).ok());
  EXPECT_EQ(load(bytes)->Encode(), bytes);
  for (size_t size = 0; size < bytes.size(); size += 3) {
    const auto loaded = load(bytes.substr(0, size));
    // A record that is truncated right before the list of users is still well-formed.
    EXPECT_TRUE(!loaded.ok() || loaded->users().empty()) << size;
  }
  EXPECT_EQ(load(bytes + "x").status().code(), absl::StatusCode::kDataLoss);
}

TEST_F(AuthStoreTest, RejectsRecordWithUnknownPermissionType) {
  AuthStore written;
  ASSERT_EQ(written.Apply(AddRole{"role"}), Error::kNone);
  ASSERT_EQ(written.Apply(GrantPermission{"role", {PermissionType::kReadWrite, "a", "c"}}),
            Error::kNone);
  std::string record = written.Encode();
  // The type follows the role's name and the number of its permissions.
  char& type = record[record.find("role") + 4 + sizeof(uint32_t)];
  ASSERT_EQ(type, static_cast<char>(PermissionType::kReadWrite));
  ++type;
  const auto batch = store.engine().NewBatch();
  batch->Put(storage::Column::kMeta, kAuthKey, record);
  ASSERT_EQ(store.engine().Write(*batch), absl::OkStatus());
  EXPECT_EQ(AuthStore::Load(store.engine()).status().code(), absl::StatusCode::kDataLoss);
}

TEST(AuthStoreCopyTest, GrantDoesNotReachEarlierCopy) {
  AuthStore earlier;
  for (const AuthChange& change : std::vector<AuthChange>{
           AddUser{"u"}, AddRole{"r"}, GrantRole{"u", "r"}, GrantPermission{"r", {.key = "a"}}})
    ASSERT_EQ(earlier.Apply(change), Error::kNone);
  AuthStore later = earlier;
  for (const char* key : {"b", "c"})
    ASSERT_EQ(later.Apply(GrantPermission{"r", {.key = key}}), Error::kNone);

  const auto readable_count = [](const AuthStore& auth) {
    return auth.PermittedKeys(*auth.FindUser("u"), PermissionType::kRead)
        .Clip({})
        .Within({}, 9)
        .size();
  };
  EXPECT_EQ(readable_count(earlier), 1u);
  EXPECT_EQ(readable_count(later), 3u);
}

}  // namespace
}  // namespace synod::kv
