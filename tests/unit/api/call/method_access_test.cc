// Access control tests for every method on the client port. New methods must be added to kCases.
#include <gmock/gmock.h>
#include <google/protobuf/descriptor.h>
#include <google/protobuf/message.h>
#include <google/protobuf/util/json_util.h>
#include <gtest/gtest.h>

#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_replace.h"
#include "common/grpc/outcome.h"
#include "etcd/maintenance.pb.h"
#include "etcd/watch.pb.h"
#include "grpc/health/v1/health.pb.h"
#include "grpc/reflection/v1/reflection.pb.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

namespace protobuf = google::protobuf;
using enum etcd::Method;
using ::testing::HasSubstr;
using ::testing::StartsWith;

enum class Effect {
  kNone,    // Reveals no stored data (health checks, reflection, an anonymous WatchView).
  kLogin,   // Needed before a login, so available to anonymous clients.
  kRead,    // The permission check may use local, possibly stale state.
  kChange,  // The permission check must use up-to-date (linearizable) state.
  kShard,   // Requires a shard's secret instead of a user (see shard_security_test.cc).
};

struct AccessCase {
  etcd::Method method;
  Effect effect;
  const char* request = "{}";  // A valid request, as JSON. "aw==" is "k" in base64.
};

constexpr char kKeyJson[] = R"({"key":"aw=="})";
constexpr char kSerializableKeyJson[] = R"({"key":"aw==","serializable":true})";
constexpr char kNameJson[] = R"({"name":"aw=="})";
constexpr char kLeaderKeyJson[] = R"({"leader":{"key":"aw=="}})";
constexpr char kPeerUrlsJson[] = R"({"peerURLs":["http://a:1"]})";

constexpr AccessCase kCases[] = {
    {kRange, Effect::kRead, kSerializableKeyJson},
    {kRangeStream, Effect::kRead, kSerializableKeyJson},
    {kPut, Effect::kChange, kKeyJson},
    {kDeleteRange, Effect::kChange, kKeyJson},
    {kTxn, Effect::kChange, R"({"success":[{"request_put":{"key":"aw=="}}]})"},
    {kCompact, Effect::kChange},
    {kMemberList, Effect::kRead},
    {kMemberAdd, Effect::kChange, kPeerUrlsJson},
    {kMemberRemove, Effect::kChange},
    {kMemberUpdate, Effect::kChange, kPeerUrlsJson},
    {kMemberPromote, Effect::kChange},
    {kStatus, Effect::kRead},
    {kAlarm, Effect::kChange, R"({"action":"ACTIVATE","alarm":"NOSPACE"})"},
    {kDefragment, Effect::kChange},
    {kHash, Effect::kRead},
    {kHashKv, Effect::kRead},
    {kMoveLeader, Effect::kChange},
    {kDowngrade, Effect::kChange, R"({"action":"CANCEL"})"},
    {kLeaseGrant, Effect::kChange, R"({"TTL":60})"},
    {kLeaseRevoke, Effect::kChange, R"({"ID":7})"},
    {kLeaseTimeToLive, Effect::kRead},
    {kLeaseLeases, Effect::kRead},
    {kLock, Effect::kChange, kNameJson},
    {kUnlock, Effect::kChange, kKeyJson},
    {kCampaign, Effect::kChange, kNameJson},
    {kProclaim, Effect::kChange, kLeaderKeyJson},
    {kLeader, Effect::kRead, kNameJson},
    {kObserve, Effect::kRead, kNameJson},
    {kResign, Effect::kChange, kLeaderKeyJson},
    {kAuthEnable, Effect::kChange},
    {kAuthDisable, Effect::kChange},
    {kAuthStatus, Effect::kLogin},
    {kAuthenticate, Effect::kLogin, R"({"name":"u","password":"pass"})"},
    {kUserAdd, Effect::kChange, R"({"name":"v","password":"pass"})"},
    {kUserGet, Effect::kRead},
    {kUserList, Effect::kRead},
    {kUserDelete, Effect::kChange},
    {kUserChangePassword, Effect::kChange, R"({"name":"root","password":"new"})"},
    {kUserGrantRole, Effect::kChange},
    {kUserRevokeRole, Effect::kChange},
    {kRoleAdd, Effect::kChange},
    {kRoleGet, Effect::kRead},
    {kRoleList, Effect::kRead},
    {kRoleDelete, Effect::kChange},
    {kRoleGrantPermission, Effect::kChange, R"({"perm":{"key":"aw=="}})"},
    {kRoleRevokePermission, Effect::kChange},
    {kSnapshot, Effect::kRead},
    {kLeaseKeepAlive, Effect::kChange, R"({"ID":7})"},
    {kWatch, Effect::kRead, R"({"create_request":{"key":"aw=="}})"},
    {kWatchView, Effect::kNone},
    {kIdentify, Effect::kRead},
    {kOpenSession, Effect::kChange},
    {kFinalizeUpgrade, Effect::kChange},
    {kRecordBackup, Effect::kChange, R"({"revision":1})"},
    {kTraceWrite, Effect::kRead},  // The traced write changes nothing.
    {kGrowth, Effect::kRead},
    {kGetStandby, Effect::kRead},
    {kGetPhase, Effect::kLogin},
    {kMirror, Effect::kChange},
    {kSwitch, Effect::kChange},
    {kGetSettings, Effect::kLogin},
    {kListBalancers, Effect::kRead},
    {kGetRoutes, Effect::kRead},
    {kChangeSettings, Effect::kChange},
    {kReportBalancer, Effect::kChange},
    {kCheckOperator, Effect::kLogin, R"({"name":"root","password":"pass"})"},
    {kAddShard, Effect::kChange},
    {kRemoveShard, Effect::kChange},
    {kStartMove, Effect::kChange},
    {kAbortMove, Effect::kChange},
    {kCheckMove, Effect::kRead},
    {kListShards, Effect::kRead},
    {kShardPeerCall, Effect::kShard},
    {kUsage, Effect::kRead},
    {kLoad, Effect::kRead},
    {kHistory, Effect::kRead, R"({"key":"aw=="})"},
    {kRevisionAt, Effect::kRead},
    {kChanges, Effect::kRead},
    {kListLeases, Effect::kRead},
    {kHealthCheck, Effect::kNone},
    {kHealthWatch, Effect::kNone},
    {kReflection, Effect::kNone, R"({"list_services":""})"},
    {kReflectionV1Alpha, Effect::kNone, R"({"list_services":""})"},
};

std::string EncodeRequest(const AccessCase& test_case) {
  const auto* method = protobuf::DescriptorPool::generated_pool()->FindMethodByName(
      absl::StrReplaceAll(etcd::GetMethodInfo(test_case.method).path.substr(1), {{"/", "."}}));
  const std::unique_ptr<protobuf::Message> request(
      protobuf::MessageFactory::generated_factory()->GetPrototype(method->input_type())->New());
  EXPECT_TRUE(protobuf::util::JsonStringToMessage(test_case.request, request.get()).ok())
      << test_case.request;
  return GrpcFrame(*request);
}

class MethodAccessTest : public AuthFixture {
 protected:
  MethodAccessTest() {
    node_.Apply(kv::RaiseClusterVersionRequest{kv::kNewestClusterVersion});
    node_.Apply(kv::LeaseGrantRequest{7, 60});
  }

  // Sends the test case's request. Returns "served" on success and the error text on failure. For a
  // rejected watch, the error text is the cancel_reason field.
  static std::string CallAndGetResult(RawClient& client, const AccessCase& test_case,
                                      bool use_json) {
    const int32_t id = use_json ? client.StartJson(test_case.method, test_case.request)
                                : client.Start(test_case.method, EncodeRequest(test_case));
    const test::RawStream& stream = client.stream(id);
    EXPECT_TRUE(client.Await([&] { return stream.ended || !stream.data.empty(); }));
    if (use_json ? stream.Header(":status") != "200" : stream.data.empty()) {
      return client.AwaitStatus(id);
    }
    const size_t error_offset = stream.data.find("rpc error");
    std::string result =
        error_offset == std::string::npos ? "served" : stream.data.substr(error_offset);
    client.peer().Reset(id, NGHTTP2_CANCEL);
    return result;
  }

  // Calls `check(test_case, use_json)` for each method, once for gRPC and once for the JSON
  // gateway. Skips the JSON case if the gateway does not serve the method.
  template <class Check>
  static void ForEachCase(Check check) {
    for (const AccessCase& test_case : kCases) {
      if (test_case.effect == Effect::kShard) continue;
      for (const bool use_json : {false, true}) {
        if (use_json && etcd::GetMethodInfo(test_case.method).gateway_path.empty()) continue;
        SCOPED_TRACE(absl::StrCat(etcd::GetMethodInfo(test_case.method).path,
                                  use_json ? " via the JSON gateway" : ""));
        check(test_case, use_json);
      }
    }
  }
};

TEST_F(MethodAccessTest, TableCoversAllServedMethods) {
  Serve();
  RawClient client = Connect();
  const int32_t id =
      client.Start(kReflection, EncodeRequest({kReflection, {}, R"({"list_services":""})"}));
  const auto responses =
      client.AwaitMessages<grpc::reflection::v1::ServerReflectionResponse>(id, 1);
  std::set<std::string> served_methods;
  for (const auto& listed_service : responses.at(0).list_services_response().service()) {
    const auto* service =
        protobuf::DescriptorPool::generated_pool()->FindServiceByName(listed_service.name());
    for (int i = 0; i < service->method_count(); ++i) {
      served_methods.insert(
          absl::StrCat("/", listed_service.name(), "/", service->method(i)->name()));
    }
  }
  std::set<std::string> covered_methods;
  for (const AccessCase& test_case : kCases)
    covered_methods.emplace(etcd::GetMethodInfo(test_case.method).path);
  EXPECT_EQ(covered_methods, served_methods);
}

TEST_F(MethodAccessTest, AnonymousClientsCanOnlyLogIn) {
  ServeWithAuth();
  const Slot applied_slot_before = node_.View()->applied();
  RawClient client = Connect();
  ForEachCase([&](const AccessCase& test_case, bool use_json) {
    const bool is_allowed = test_case.effect == Effect::kNone || test_case.effect == Effect::kLogin;
    EXPECT_THAT(CallAndGetResult(client, test_case, use_json),
                HasSubstr(is_allowed ? "served" : "user name is empty"));
  });
  EXPECT_EQ(node_.View()->applied(), applied_slot_before)
      << "anonymous requests must not be written to the log";
}

TEST_F(MethodAccessTest, LaggingMemberRejectsAnonymousChangesAfterAuthEnable) {
  Serve();
  RawClient client = Connect();
  ForEachCase([&](const AccessCase& test_case, bool use_json) {
    if (test_case.effect != Effect::kChange) return;
    ApplyAuthChangeOnNextSync(EnableAuth());
    EXPECT_THAT(CallAndGetResult(client, test_case, use_json), HasSubstr("user name is empty"));
    ApplyAuthChange(kv::DisableAuth());
  });
}

TEST_F(MethodAccessTest, LaggingMemberRejectsChangesFromDeletedUser) {
  ServeWithAuth();
  ForEachCase([&](const AccessCase& test_case, bool use_json) {
    if (test_case.effect != Effect::kChange) return;
    RawClient client = Connect("admin");
    ApplyAuthChangeOnNextSync(kv::DeleteUser{"admin"});
    EXPECT_THAT(
        CallAndGetResult(client, test_case, use_json),
        ::testing::ContainsRegex("invalid auth token|permission denied|user name not found"));
    ApplyAuthChange(kv::AddUser{"admin"});
    ApplyAuthChange(kv::GrantRole{"admin", "root"});
  });
}

TEST_F(MethodAccessTest, AuthorizesLocalReadsWithoutQuorum) {
  ServeWithAuth();
  node_.FailWith(group::Failure::kNoLeader);
  RawClient root = Connect("root");
  RawClient anonymous_client = Connect();
  const std::set<etcd::Method> local_methods = {kRange, kRangeStream, kMemberList, kStatus, kHash};
  ForEachCase([&](const AccessCase& test_case, bool use_json) {
    if (!local_methods.contains(test_case.method)) return;
    EXPECT_EQ(CallAndGetResult(root, test_case, use_json), "served");
    EXPECT_EQ(CallAndGetResult(anonymous_client, test_case, use_json), kEmptyUserNameError);
  });
  RawClient user = Connect("u");
  EXPECT_EQ(CallAndGetResult(user, {kHash, Effect::kRead}, /*use_json=*/false),
            kPermissionDeniedError);
}

TEST_F(MethodAccessTest, WatchViewHidesMembersFromAnonymousCallers) {
  using cluster::v1::View;
  node_.SetLeader(NodeId(0xa2));
  ServeWithAuth();
  RawClient anonymous_client = Connect();
  const View restricted_view =
      anonymous_client
          .AwaitMessages<View>(anonymous_client.Start(kWatchView, WithGrpcPrefix("")), 1)
          .at(0);
  EXPECT_EQ(restricted_view.members_size(), 0);
  EXPECT_EQ(restricted_view.leader_id(), 0u);
  EXPECT_EQ(restricted_view.restriction().member_count(), 2u);

  RawClient user = Connect("u");
  const int32_t id = user.Start(kWatchView, WithGrpcPrefix(""));
  const std::vector<View> views_before = user.AwaitMessages<View>(id, 1);
  EXPECT_EQ(views_before.at(0).members_size(), 2);
  ApplyAuthChange(kv::DeleteUser{"u"});
  EXPECT_TRUE(user.Await([&] { return user.AwaitMessages<View>(id, 0).back().has_restriction(); }));
}

TEST_F(MethodAccessTest, StartingMemberServesOnlyHealth) {
  node_.FailWith(group::Failure::kTimeoutNotApplied);
  StartServer();
  RawClient client = Connect();
  ForEachCase([&](const AccessCase& test_case, bool use_json) {
    const bool is_allowed = test_case.effect == Effect::kNone;
    EXPECT_THAT(CallAndGetResult(client, test_case, use_json),
                StartsWith(is_allowed ? "served" : "14 synod: this member has not caught up"));
  });
  const int32_t put_stream = client.Start(kPut, EncodeRequest({kPut, Effect::kChange, kKeyJson}));
  client.AwaitStatus(put_stream);
  EXPECT_THAT(client.Metadata(put_stream, rpc::kOutcomeKey), StartsWith("not-executed"));
}

TEST_F(MethodAccessTest, StartingMemberReportsNotServing) {
  using grpc::health::v1::HealthCheckResponse;
  node_.Apply(kv::PutRequest{.key = "k"});
  node_.FailWith(group::Failure::kTimeoutNotApplied);
  StartServer();
  RawClient client = Connect();
  const int32_t view_stream = client.Start(kWatchView, WithGrpcPrefix(""));
  EXPECT_TRUE(
      client.AwaitMessages<cluster::v1::View>(view_stream, 1).at(0).restriction().starting());

  const int32_t health_stream = client.Start(kHealthWatch, WithGrpcPrefix(""));
  EXPECT_EQ(client.AwaitMessages<HealthCheckResponse>(health_stream, 1).at(0).status(),
            HealthCheckResponse::NOT_SERVING);
  node_.FailWith(group::Failure::kNone);
  EXPECT_EQ(client.AwaitMessages<HealthCheckResponse>(health_stream, 2).at(1).status(),
            HealthCheckResponse::SERVING);
}

TEST_F(MethodAccessTest, DefersCallsDuringStartupUntilFirstLinearizableRead) {
  options_.quorum_contact_timeout = options_.request_timeout = absl::Minutes(1);
  node_.Stall(true);
  ApplyAuthChangeOnNextSync(EnableAuth());
  StartServer();
  RawClient client = Connect();
  const int32_t range_stream =
      client.Start(kRange, EncodeRequest({kRange, Effect::kRead, kSerializableKeyJson}));
  const int32_t status_stream = client.StartJson(kAuthStatus, "{}");
  const int32_t canceled_stream = client.Start(kWatch, "", /*end=*/false);
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  client.peer().Reset(canceled_stream, NGHTTP2_CANCEL);
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  node_.Stall(false);
  EXPECT_EQ(client.AwaitStatus(range_stream), kEmptyUserNameError);
  EXPECT_EQ(client.AwaitStatus(status_stream), "OK");
  EXPECT_THAT(client.stream(status_stream).data, HasSubstr(R"("enabled":true)"));
}

}  // namespace
}  // namespace synod::api
