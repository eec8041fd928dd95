// Tests how the API handles request IDs: which requests count as retries, and which requests are
// written to the Paxos log. A request ID has the form "REVISION/NAME" (see
// services/store/kv/dedup/table.h). Errors are compared as "CODE message", where CODE is the
// numeric gRPC status code.
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "absl/strings/escaping.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "services/api/auth/passwords.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

constexpr char kIdInUseError[] =
    "3 synod: synod-request-id is already used by a different write; use a unique ID per write";
constexpr char kNoSpaceError[] = "8 etcdserver: mvcc: database space exceeded";

class ApiRequestIdTest : public ::testing::Test {
 protected:
  static ClientServerOptions ServerOptions() {
    ClientServerOptions options;
    options.password_cost = kMinPasswordCost;
    return options;
  }

  // Calls `method` with request ID `id`. Also sends token_ if it is set.
  template <class Stub, class Request, class Response>
  std::string Send(Stub& stub,
                   grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                   const std::string& id, const Request& request, Response* response = nullptr) {
    Context context;
    context.AddMetadata("synod-request-id", id);
    if (!token_.empty()) context.AddMetadata("token", token_);
    Response unused_response;
    return Text(
        (stub.*method)(&context, request, response == nullptr ? &unused_response : response));
  }

  std::string Put(const std::string& id, pb::PutResponse* response = nullptr) {
    pb::PutRequest request;
    request.set_key("k");
    return Send(*kv_, &pb::KV::Stub::Put, id, request, response);
  }

  // Enables authentication, and stores root's token in token_.
  void LogInAsRoot() {
    const std::string hash = *HashPassword("pass", kMinPasswordCost);
    harness_.node.Apply(kv::AuthRequest{kv::AddUser{"root", hash}});
    harness_.node.Apply(kv::AuthRequest{kv::GrantRole{"root", "root"}});
    harness_.node.Apply(kv::AuthRequest{kv::EnableAuth{"secret"}});
    pb::AuthenticateRequest request;
    request.set_name("root");
    request.set_password("pass");
    pb::AuthenticateResponse response;
    ASSERT_EQ(Send(*auth_, &pb::Auth::Stub::Authenticate, "1/login", request, &response), "OK");
    token_ = response.token();
  }

  void RaiseNoSpaceAlarm() {
    harness_.node.Apply(kv::AlarmRequest{.alarm = {NodeId(1), kv::AlarmType::kNoSpace}});
  }
  Slot last_applied_slot() const { return harness_.node.View()->applied(); }

  NodeWithServer harness_{ServerOptions()};
  std::unique_ptr<pb::KV::Stub> kv_ = pb::KV::NewStub(harness_.channel);
  std::unique_ptr<pb::Auth::Stub> auth_ = pb::Auth::NewStub(harness_.channel);
  std::unique_ptr<pb::Lease::Stub> lease_ = pb::Lease::NewStub(harness_.channel);
  std::string token_;
};

TEST_F(ApiRequestIdTest, RejectsDifferentPasswordWithSameRequestId) {
  const auto add_user = [&](const std::string& password) {
    pb::AuthUserAddRequest request;
    request.set_name("u");
    request.set_password(password);
    return Send(*auth_, &pb::Auth::Stub::UserAdd, "1/add", request);
  };
  EXPECT_EQ(add_user("first"), "OK");
  EXPECT_EQ(add_user("first"), "OK");
  EXPECT_EQ(add_user("second"), kIdInUseError);

  const auto change_password = [&](const std::string& id, const std::string& password,
                                   const std::string& hash = "") {
    pb::AuthUserChangePasswordRequest request;
    request.set_name("u");
    request.set_password(password);
    request.set_hashedpassword(absl::Base64Escape(hash));
    return Send(*auth_, &pb::Auth::Stub::UserChangePassword, id, request);
  };
  EXPECT_EQ(change_password("1/change", "third"), "OK");
  EXPECT_EQ(change_password("1/change", "third"), "OK");
  EXPECT_EQ(change_password("1/change", "fourth"), kIdInUseError);
  EXPECT_EQ(change_password("1/hashed", "", "one hash"), "OK");
  EXPECT_EQ(change_password("1/hashed", "", "one hash"), "OK");
  EXPECT_EQ(change_password("1/hashed", "", "another hash"), kIdInUseError);
}

TEST_F(ApiRequestIdTest, RetriedLeaseGrantCannotChangeLeaseId) {
  pb::LeaseGrantResponse response;
  const auto grant_lease = [&](const std::string& id, int64_t lease) {
    pb::LeaseGrantRequest request;
    request.set_id(lease);
    request.set_ttl(60);
    return Send(*lease_, &pb::Lease::Stub::LeaseGrant, id, request, &response);
  };
  EXPECT_EQ(grant_lease("1/explicit", 666), "OK");
  EXPECT_EQ(grant_lease("1/explicit", 777), kIdInUseError);
  EXPECT_EQ(grant_lease("1/generated", 0), "OK");
  const int64_t generated_id = response.id();
  EXPECT_EQ(grant_lease("1/generated", 0), "OK");
  EXPECT_EQ(response.id(), generated_id);
}

TEST_F(ApiRequestIdTest, NoSpaceAlarmKeepsPutsOutOfLog) {
  EXPECT_EQ(Put("1/done"), "OK");
  RaiseNoSpaceAlarm();
  const Slot slot_before = last_applied_slot();
  EXPECT_EQ(Put("1/new"), kNoSpaceError);
  EXPECT_EQ(Put("1/done"), "OK");
  EXPECT_EQ(last_applied_slot(), slot_before);
}

TEST_F(ApiRequestIdTest, RetryDuringNoSpaceAlarmRequiresValidToken) {
  LogInAsRoot();
  pb::PutResponse first_response;
  EXPECT_EQ(Put("1/done", &first_response), "OK");
  RaiseNoSpaceAlarm();
  const Slot slot_before = last_applied_slot();

  pb::PutResponse retry_response;
  EXPECT_EQ(Put("1/done", &retry_response), "OK");
  EXPECT_EQ(retry_response.header().revision(), first_response.header().revision());
  EXPECT_EQ(Put("1/new"), kNoSpaceError);
  token_ = "forged";
  EXPECT_EQ(Put("1/done"), "16 etcdserver: invalid auth token");
  token_.clear();
  EXPECT_EQ(Put("1/done"), "3 etcdserver: user name is empty");
  EXPECT_EQ(last_applied_slot(), slot_before);
}

TEST_F(ApiRequestIdTest, UnauthenticatedWriteDoesNotEnterLog) {
  LogInAsRoot();
  token_.clear();
  const Slot slot_before = last_applied_slot();
  EXPECT_EQ(Put("1/x"), "3 etcdserver: user name is empty");
  EXPECT_EQ(last_applied_slot(), slot_before);
}

}  // namespace
}  // namespace synod::api
