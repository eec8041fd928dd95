// Tests which calls appear in the audit log, and with which caller and outcome.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "common/log/logger.h"
#include "etcd/auth.pb.h"
#include "services/api/call/call_audit.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::StartsWith;

class AuditTest : public AuthFixture {
 protected:
  explicit AuditTest(absl::string_view trusted_proxies = "127.0.0.0/8") {
    options_.trusted_proxies = *AddressRanges::Parse(trusted_proxies);
    options_.logger = &logger_.emplace(LogOptions(), &clock_, [this](absl::string_view line) {
      constexpr absl::string_view kPrefix = "audit action=";
      if (const size_t start = line.find(kPrefix); start != absl::string_view::npos) {
        records_.emplace_back(absl::StripAsciiWhitespace(line.substr(start + kPrefix.size())));
      }
    });
    ServeWithAuth();
  }
  ~AuditTest() override { server_.reset(); }

  void CallJson(const std::string& user, Method method, const std::string& json,
                const test::Headers& headers = {}) {
    RawClient client = Connect(user);
    client.AwaitStatus(client.StartJson(method, json, headers));
  }

  // Stops the server, which waits for all calls to finish, and flushes the log.
  std::vector<std::string> StopAndGetRecords() {
    server_.reset();
    logger_.reset();
    return records_;
  }

  std::vector<std::string> records_;
  std::optional<Logger> logger_;
};

TEST_F(AuditTest, RecordsLoginsAndInvalidTokensWithoutSecrets) {
  CallJson("", Method::kAuthenticate, R"({"name": "u", "password": "pass"})");
  CallJson("", Method::kAuthenticate, R"({"name": "u\nforged", "password": "wrong"})");
  CallJson("", Method::kRange, R"({"key": "YQ=="})", {{"token", "forged"}});
  EXPECT_THAT(
      StopAndGetRecords(),
      ElementsAre(
          "Authenticate outcome=success user=u client=127.0.0.1 target_user=u",
          R"(Authenticate outcome=denied client=127.0.0.1 target_user="u\nforged" )"
          R"(error="etcdserver: authentication failed, invalid user ID or password")",
          R"(Range outcome=denied client=127.0.0.1 error="etcdserver: invalid auth token")"));
}

TEST_F(AuditTest, RecordsChangesButNotQueriesOrData) {
  logger_->member_names().Update({{NodeId(10), "n2"}});
  const std::string new_user = R"({"name": "v", "password": "secret"})";
  CallJson("admin", Method::kUserAdd, new_user, {{"synod-client", "[fd00::7]/1"}});
  CallJson("admin", Method::kUserAdd, new_user, {{"synod-client", "not an address/1"}});
  CallJson("u", Method::kMemberRemove, R"({"ID": 10})");
  CallJson("admin", Method::kMemberAdd, R"({"peerURLs": ["http://name:secret@a:1"]})");
  CallJson("admin", Method::kUserList, "{}");
  CallJson("admin", Method::kAlarm, R"({"action": "GET"})");
  CallJson("admin", Method::kPut, R"({"key": "YQ=="})");
  CallJson("admin", Method::kAuthDisable, "{}");
  EXPECT_THAT(
      StopAndGetRecords(),
      ElementsAre(
          "UserAdd outcome=success user=admin client=127.0.0.1 forwarded_for=[fd00::7] "
          "target_user=v",
          StartsWith("UserAdd outcome=failure user=admin client=127.0.0.1 target_user=v error="),
          StartsWith("MemberRemove outcome=denied user=u client=127.0.0.1 member=n2 member_id=a "),
          StartsWith("MemberAdd outcome=failure user=admin client=127.0.0.1 learner=false "),
          "AuthDisable outcome=success user=admin client=127.0.0.1"));
}

TEST_F(AuditTest, RecordsEveryAdministrativeCallOfAnonymousClientAsDenied) {
  std::vector<::testing::Matcher<std::string>> expected;
  RawClient client = Connect();
  using enum etcd::Method;
  for (const etcd::Method method : {kAuthenticate,  kAuthEnable,          kAuthDisable,
                                    kUserAdd,       kUserDelete,          kUserChangePassword,
                                    kUserGrantRole, kUserRevokeRole,      kRoleAdd,
                                    kRoleDelete,    kRoleGrantPermission, kRoleRevokePermission,
                                    kMemberAdd,     kMemberRemove,        kMemberUpdate,
                                    kMemberPromote, kMoveLeader,          kAlarm,
                                    kCompact,       kDefragment,          kSnapshot,
                                    kRecordBackup,  kFinalizeUpgrade,     kAddShard,
                                    kRemoveShard,   kStartMove,           kAbortMove,
                                    kSwitch}) {
    const etcd::MethodInfo& info = etcd::GetMethodInfo(method);
    client.AwaitStatus(client.Start(info.method, WithGrpcPrefix("")));
    expected.push_back(StartsWith(
        absl::StrCat(info.path.substr(info.path.rfind('/') + 1), " outcome=denied client=")));
  }
  EXPECT_THAT(StopAndGetRecords(), ::testing::ElementsAreArray(expected));
}

TEST_F(AuditTest, RecordsChangeThatCompletesAfterClientCancels) {
  etcdserverpb::AuthRoleAddRequest request;
  request.set_name("r");
  node_.Stall(true);
  RawClient client = Connect("admin");
  const int32_t call = client.Start(Method::kRoleAdd, GrpcFrame(request));
  // The response to a later call proves that the server has processed all earlier frames.
  const auto round_trip = [&client] {
    EXPECT_EQ(client.AwaitStatus(client.Start(Method::kHealthCheck, WithGrpcPrefix(""))), "OK");
  };
  round_trip();
  EXPECT_TRUE(node_.AwaitStalledRequests(1));
  client.peer().Reset(call, NGHTTP2_CANCEL);
  round_trip();
  node_.Stall(false);
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre("RoleAdd outcome=success user=admin client=127.0.0.1 role=r"));
}

TEST_F(AuditTest, TimeoutHasUnknownOutcomeOnlyIfChangeWasProposed) {
  node_.FailWith(group::Failure::kTimeout);
  CallJson("admin", Method::kRoleAdd, R"({"name": "r"})");
  CallJson("u", Method::kRoleAdd, R"({"name": "r"})");
  EXPECT_THAT(StopAndGetRecords(), ElementsAre(StartsWith("RoleAdd outcome=unknown user=admin "),
                                               StartsWith("RoleAdd outcome=failure user=u ")));
}

TEST_F(AuditTest, RecordsStartAndEndOfSnapshot) {
  RawClient client = Connect("admin");
  EXPECT_EQ(client.AwaitStatus(client.Start(Method::kSnapshot, WithGrpcPrefix(""))), "OK");
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre("Snapshot outcome=started user=admin client=127.0.0.1",
                          "Snapshot outcome=success user=admin client=127.0.0.1"));
}

class DirectClientAuditTest : public AuditTest {
 protected:
  DirectClientAuditTest() : AuditTest("10.0.0.0/8") {}
};

TEST_F(DirectClientAuditTest, IgnoresForgedAddress) {
  CallJson("admin", Method::kAuthDisable, "{}", {{"synod-client", "10.1.2.3/1"}});
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre("AuthDisable outcome=success user=admin client=127.0.0.1"));
}

class RangeDeleteAuditTest : public DirectClientAuditTest {
 protected:
  RangeDeleteAuditTest() {
    for (const char* key : {"a1", "a2", "b1"}) node_.Apply(kv::PutRequest{key, "v"});
  }

  static etcdserverpb::DeleteRangeRequest Delete(const std::string& key, const std::string& end) {
    etcdserverpb::DeleteRangeRequest request;
    request.set_key(key);
    request.set_range_end(end);
    return request;
  }

  static std::string Record(absl::string_view action_and_outcome, absl::string_view details) {
    return absl::StrCat(action_and_outcome, " user=u client=127.0.0.1 ", details);
  }

  void Send(Method method, const google::protobuf::Message& request,
            const test::Headers& headers = {}) {
    client_.AwaitStatus(client_.Start(method, GrpcFrame(request), true, headers));
  }

  RawClient client_ = Connect("u");
};

TEST_F(RangeDeleteAuditTest, RecordsRangeButNotSingleKey) {
  CallJson("u", Method::kDeleteRange, R"({"key": "YQ==", "range_end": "Yg=="})",
           {{"synod-client", "10.1.2.3/1"}});
  Send(Method::kDeleteRange, Delete("b1", ""));
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre(Record("DeleteRange outcome=success",
                                 "claimed_for=10.1.2.3 key=a range_end=b deleted=2 revision=5")));
}

TEST_F(RangeDeleteAuditTest, RecordsOnlyExecutedBranchesOfNestedTransactions) {
  etcdserverpb::TxnRequest txn;
  *txn.add_failure()->mutable_request_delete_range() = Delete("x", "y");
  txn.add_success()->mutable_request_put()->set_key("p");
  *txn.add_success()->mutable_request_delete_range() = Delete("b", "c");
  etcdserverpb::TxnRequest& nested = *txn.add_success()->mutable_request_txn();
  nested.add_compare()->set_key("a1");  // Fails, because the version is not 0.
  *nested.add_success()->mutable_request_delete_range() = Delete("y", "z");
  *nested.add_failure()->mutable_request_delete_range() = Delete("a", "b");
  Send(Method::kTxn, txn);
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre(Record("Txn outcome=success", "key=b range_end=c deleted=1 revision=5"),
                          Record("Txn outcome=success", "key=a range_end=b deleted=2 revision=5")));
}

TEST_F(RangeDeleteAuditTest, RecordsCanceledCallAndMarksItsRetryAsDuplicate) {
  const test::Headers id = {{"synod-request-id", "4/x"}};
  const etcdserverpb::DeleteRangeRequest empty;
  node_.Stall(true);
  const int32_t call = client_.Start(Method::kDeleteRange, GrpcFrame(Delete("a", "b")), true, id);
  Send(Method::kHealthCheck, empty);  // Proves that the server has processed all earlier frames.
  EXPECT_TRUE(node_.AwaitStalledRequests(1));
  client_.peer().Reset(call, NGHTTP2_CANCEL);
  Send(Method::kHealthCheck, empty);
  node_.Stall(false);
  Send(Method::kDeleteRange, Delete("a", "b"), id);
  const std::string details = "key=a range_end=b deleted=2 revision=5";
  EXPECT_THAT(StopAndGetRecords(), ElementsAre(Record("DeleteRange outcome=success", details),
                                               Record("DeleteRange outcome=duplicate", details)));
}

TEST_F(RangeDeleteAuditTest, RecordsResultThatArrivesAfterClientDeadline) {
  etcdserverpb::TxnRequest txn;
  *txn.add_success()->mutable_request_delete_range() = Delete("a", "b");
  node_.Stall(true);
  const int32_t call = client_.Start(Method::kTxn, GrpcFrame(txn), true, {{"grpc-timeout", "1S"}});
  Send(Method::kHealthCheck, etcdserverpb::TxnRequest());
  EXPECT_TRUE(node_.AwaitStalledRequests(1));
  // Waits for a later call with the same timeout to expire.
  Send(Method::kDeleteRange, Delete("b1", ""), {{"grpc-timeout", "1S"}});
  node_.Stall(false);
  client_.AwaitStatus(call);
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre(Record("Txn outcome=success", "key=a range_end=b deleted=2 revision=5")));
}

TEST_F(RangeDeleteAuditTest, RecordsResultThatArrivesAfterCallHasFailed) {
  node_.FailWith(group::Failure::kTimeout);
  Send(Method::kDeleteRange, Delete("a", "b"));
  node_.ApplyLate();
  etcdserverpb::TxnRequest txn;
  *txn.add_success()->mutable_request_delete_range() = Delete("b", "c");
  *txn.add_failure()->mutable_request_delete_range() = Delete("x", "y");
  Send(Method::kTxn, txn);
  server_.reset();
  node_.ApplyLate();
  EXPECT_THAT(
      StopAndGetRecords(),
      ElementsAre(StartsWith("DeleteRange outcome=unknown"),
                  Record("DeleteRange outcome=success", "key=a range_end=b deleted=2 revision=5"),
                  StartsWith("Txn outcome=unknown"), StartsWith("Txn outcome=unknown"),
                  Record("Txn outcome=success", "key=b range_end=c deleted=1 revision=6")));
}

TEST_F(RangeDeleteAuditTest, DoesNotRecordLateRejectionAsSuccess) {
  node_.FailWith(group::Failure::kTimeout);
  Send(Method::kDeleteRange, Delete("a", "b"));
  ApplyAuthChange(kv::RevokeRole{"u", "all"});
  node_.ApplyLate();
  EXPECT_THAT(StopAndGetRecords(), ElementsAre(StartsWith("DeleteRange outcome=unknown")));
}

TEST_F(RangeDeleteAuditTest, NeverSuppressesDeleteOfThousandKeys) {
  const auto put_and_delete = [this](int count) {
    kv::TxnRequest puts;
    for (int i = 0; i < count; ++i) {
      puts.success.emplace_back(kv::PutRequest{absl::StrCat("x", i), ""});
      if (i % 100 == 99 || i == count - 1) node_.Apply(std::exchange(puts, {}));
    }
    Send(Method::kDeleteRange, Delete("x", "y"));
  };
  // All of these sizes share one limit.
  for (int i = 0; i < 110; ++i) put_and_delete(512);
  put_and_delete(999);
  put_and_delete(1000);
  const std::vector<std::string> records = StopAndGetRecords();
  EXPECT_THAT(records, Not(Contains(HasSubstr("deleted=999"))));
  EXPECT_THAT(records, Contains(HasSubstr("deleted=1000")));
}

TEST_F(RangeDeleteAuditTest, RecordsTimeoutAndDenialButNoOtherFailure) {
  for (const auto failure : {group::Failure::kNoLeader, group::Failure::kTimeout}) {
    node_.FailWith(failure);
    Send(Method::kDeleteRange, Delete("a", "b"));
  }
  node_.FailWith(group::Failure::kNone);
  ApplyAuthChange(kv::RevokeRole{"u", "all"});
  Send(Method::kDeleteRange, Delete("a", "b"));
  const std::string details = "key=a range_end=b error=";
  EXPECT_THAT(StopAndGetRecords(),
              ElementsAre(StartsWith(Record("DeleteRange outcome=unknown", details)),
                          StartsWith(Record("DeleteRange outcome=denied", details))));
}

TEST_F(RangeDeleteAuditTest, FloodOfEmptyRangesIsLimitedAndHidesNoRealDelete) {
  for (int i = 0; i < 10; ++i) {
    etcdserverpb::TxnRequest txn;
    for (int j = 0; j < 100; ++j)
      *txn.add_success()->mutable_request_delete_range() = Delete(absl::StrCat("x", i, j), "y");
    if (i == 9) *txn.add_success()->mutable_request_delete_range() = Delete("b", "c");
    Send(Method::kTxn, txn);
  }
  const std::vector<std::string> records = StopAndGetRecords();
  EXPECT_LT(records.size(), 150u);
  EXPECT_THAT(records,
              Contains(Record("Txn outcome=success", "key=b range_end=c deleted=1 revision=5")));
}

}  // namespace
}  // namespace synod::api
