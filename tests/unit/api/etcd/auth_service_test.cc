// Tests for authentication and authorization, using clients with and without tokens.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <csignal>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/grpc/credentials.h"
#include "common/log/logger.h"
#include "common/tls/issuer.h"
#include "common/tls/tls_context.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "services/api/auth/passwords.h"
#include "services/sharding/calls/attachment.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/api/support/auth_fixture.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

ClientServerOptions ServerOptions() {
  ClientServerOptions options;
  options.password_cost = kMinPasswordCost;
  return options;
}

// A test server with two users: "root" has full access, and "u" has read-write access to key "k".
class AuthEnabledNode {
 public:
  AuthEnabledNode() {
    const std::string hash = *HashPassword("pass", kMinPasswordCost);
    ApplyAuthChange(kv::AddUser{"root", hash});
    ApplyAuthChange(kv::GrantRole{"root", "root"});
    ApplyAuthChange(kv::AddUser{"u", hash});
    ApplyAuthChange(kv::AddRole{"r"});
    ApplyAuthChange(kv::GrantRole{"u", "r"});
    ApplyAuthChange(kv::GrantPermission{"r", {kv::PermissionType::kReadWrite, "k"}});
    ApplyAuthChange(kv::EnableAuth{"secret"});
  }

  void ApplyAuthChange(kv::AuthChange change) {
    harness.node.Apply(kv::AuthRequest{std::move(change)});
  }

  std::string Authenticate(const std::string& user, const std::string& password,
                           std::string* token) {
    Context context;
    context.AddMetadata("token", "stale token");
    pb::AuthenticateRequest request;
    request.set_name(user);
    request.set_password(password);
    pb::AuthenticateResponse response;
    const grpc::Status status = auth->Authenticate(&context, request, &response);
    *token = response.token();
    return Text(status);
  }
  std::string Token(const std::string& user) {
    std::string token;
    EXPECT_EQ(Authenticate(user, "pass", &token), "OK");
    return token;
  }

  std::string Put(const std::string& token, const std::string& key, int64_t lease = 0) {
    Context context;
    if (!token.empty()) context.AddMetadata("token", token);
    pb::PutRequest request;
    request.set_key(key);
    request.set_lease(lease);
    pb::PutResponse response;
    return Text(kv->Put(&context, request, &response));
  }
  std::string Get(const std::string& token, const std::string& key, bool serializable = false) {
    Context context;
    if (!token.empty()) context.AddMetadata("token", token);
    pb::RangeRequest request;
    request.set_key(key);
    request.set_serializable(serializable);
    pb::RangeResponse response;
    return Text(kv->Range(&context, request, &response));
  }

  NodeWithServer harness{ServerOptions()};
  std::unique_ptr<pb::Auth::Stub> auth = pb::Auth::NewStub(harness.channel);
  std::unique_ptr<pb::KV::Stub> kv = pb::KV::NewStub(harness.channel);
};

// Leaves authentication enabled but removes the key that signs tokens. A cluster is in this state
// after it has been restored from a backup.
void RemoveTokenKey(AuthEnabledNode& member) {
  member.ApplyAuthChange(kv::DisableAuth());
  member.ApplyAuthChange(kv::EnableAuth());
}

TEST(AuthServiceTest, RejectsTokensUntilRestoredClusterHasTokenKey) {
  AuthEnabledNode member;
  RemoveTokenKey(member);
  const SystemClock clock;
  const TokenProvider empty_key_provider(SigningKey::FromSecret(""), absl::Hours(1), &clock);
  const std::string forged_token =
      empty_key_provider.Sign("root", member.harness.node.View()->auth());
  EXPECT_EQ(member.Put(forged_token, "k"), kInvalidTokenError);
  EXPECT_EQ(member.Get(forged_token, "k"), kInvalidTokenError);
}

TEST(AuthServiceTest, FirstLoginAfterRestoreGeneratesRandomTokenKey) {
  AuthEnabledNode first_cluster;
  AuthEnabledNode second_cluster;
  RemoveTokenKey(first_cluster);
  RemoveTokenKey(second_cluster);
  const std::string token = first_cluster.Token("root");
  EXPECT_EQ(first_cluster.Put(token, "k"), "OK");
  EXPECT_EQ(second_cluster.Put(second_cluster.Token("root"), "k"), "OK");
  EXPECT_EQ(second_cluster.Put(token, "k"), kInvalidTokenError)
      << "clusters restored from the same data must have different token keys";

  first_cluster.ApplyAuthChange(kv::InitTokenKey{"from a concurrent login at another member"});
  EXPECT_EQ(first_cluster.Put(token, "k"), "OK");
}

TEST(AuthServiceTest, TokenGrantsPermissionsOfItsUser) {
  AuthEnabledNode member;
  std::string token;
  for (const auto& [user, password] :
       {std::pair("u", "wrong"), std::pair("u", ""), std::pair("nobody", "pass")}) {
    EXPECT_EQ(member.Authenticate(user, password, &token),
              "3 etcdserver: authentication failed, invalid user ID or password");
    EXPECT_EQ(token, "");
  }
  token = member.Token("u");
  EXPECT_EQ(member.Put(token, "k"), "OK");
  EXPECT_EQ(member.Get(token, "k"), "OK");
  EXPECT_EQ(member.Put(token, "l"), kPermissionDeniedError);
  EXPECT_EQ(member.Get(token, "l"), kPermissionDeniedError);
  EXPECT_EQ(member.Get(token, "l", /*serializable=*/true), kPermissionDeniedError);
  EXPECT_EQ(member.Put("", "k"), kEmptyUserNameError);
  EXPECT_EQ(member.Get("", "k"), kEmptyUserNameError);
  EXPECT_EQ(member.Put("not a token", "k"), kInvalidTokenError);
  EXPECT_EQ(member.Get("not a token", "k"), kInvalidTokenError);
  EXPECT_EQ(member.Put(member.Token("root"), "l"), "OK");

  member.ApplyAuthChange(kv::ChangePassword{"u", "hash"});
  EXPECT_EQ(member.Put(token, "k"), kInvalidTokenError);
  member.ApplyAuthChange(kv::DisableAuth());
  EXPECT_EQ(member.Put("", "k"), "OK");
  EXPECT_EQ(member.Put(token, "k"), "OK");
  EXPECT_EQ(member.Authenticate("u", "pass", &token),
            "9 etcdserver: authentication is not enabled");
}

TEST(AuthServiceTest, TokenIsValidOnOtherMembers) {
  AuthEnabledNode first_member;
  AuthEnabledNode second_member;
  EXPECT_EQ(second_member.Put(first_member.Token("u"), "k"), "OK");
}

// Another member has granted the permission, but this member has not applied that change yet.
TEST(AuthServiceTest, LaggingMemberCatchesUpBeforeDenyingPermission) {
  AuthEnabledNode member;
  const std::string token = member.Token("u");
  const auto apply_on_next_sync = [&](kv::AuthChange change) {
    member.harness.node.ApplyOnNextSync(kv::AuthRequest{std::move(change)});
  };
  const kv::GrantPermission grant{"r", {kv::PermissionType::kRead, "l"}};
  apply_on_next_sync(grant);
  EXPECT_EQ(member.Get(token, "l", /*serializable=*/true), "OK");
  // Another member issues a token for a new user. This member does not know the user yet.
  AuthEnabledNode up_to_date_member;
  up_to_date_member.ApplyAuthChange(grant);
  up_to_date_member.ApplyAuthChange(kv::AddUser{"v", *HashPassword("pass", kMinPasswordCost)});
  apply_on_next_sync(kv::AddUser{"v"});
  EXPECT_EQ(member.Put(up_to_date_member.Token("v"), "k"), kPermissionDeniedError);
}

TEST(AuthServiceTest, UserManagementRequiresRoot) {
  AuthEnabledNode member;
  const auto add_user = [&](const std::string& token, const std::string& name,
                            const std::string& password) {
    Context context;
    context.AddMetadata("token", token);
    pb::AuthUserAddRequest request;
    request.set_name(name);
    request.set_password(password);
    pb::AuthUserAddResponse response;
    return Text(member.auth->UserAdd(&context, request, &response));
  };
  const std::string root_token = member.Token("root");
  EXPECT_EQ(add_user(member.Token("u"), "v", "one"), kPermissionDeniedError);
  EXPECT_EQ(add_user(root_token, "v", "one"), "OK");
  EXPECT_EQ(add_user(root_token, "v", "one"), "9 etcdserver: user name already exists");
  EXPECT_EQ(add_user(root_token, "w", std::string(73, 'x')),
            "2 bcrypt: password length exceeds 72 bytes");
  // Only the password hash is stored.
  const kv::User user = *member.harness.node.View()->auth().FindUser("v");
  EXPECT_TRUE(VerifyPassword("one", user.password_hash, kMinPasswordCost));

  Context context;
  context.AddMetadata("authorization", "Bearer " + root_token);
  pb::AuthRoleGetRequest request;
  request.set_role("r");
  pb::AuthRoleGetResponse response;
  ASSERT_EQ(Text(member.auth->RoleGet(&context, request, &response)), "OK");
  ASSERT_EQ(response.perm_size(), 1);
  EXPECT_EQ(response.perm(0).permtype(), authpb::Permission::READWRITE);
  EXPECT_EQ(response.perm(0).key(), "k");
  EXPECT_EQ(response.header().revision(), 1);
}

// Writes `request` and reads one response. Returns false if the stream has ended.
template <class Stream, class Response>
bool RoundTrip(Stream& stream, const auto& request, Response* response) {
  return stream->Write(request) && stream->Read(response);
}

TEST(AuthServiceTest, RevokingPermissionCancelsWatch) {
  AuthEnabledNode member;
  const auto stub = pb::Watch::NewStub(member.harness.channel);
  const auto create_request_for = [](const std::string& key, const std::string& range_end) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(key);
    request.mutable_create_request()->set_range_end(range_end);
    return request;
  };
  Context context;
  context.AddMetadata("token", member.Token("u"));
  const auto stream = stub->Watch(&context);
  pb::WatchResponse response;
  ASSERT_TRUE(RoundTrip(stream, create_request_for("k", std::string(1, '\0')), &response));
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_EQ(response.cancel_reason(),
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  ASSERT_TRUE(RoundTrip(stream, create_request_for("k", ""), &response));
  EXPECT_TRUE(response.created() && !response.canceled());
  member.harness.node.Apply(kv::PutRequest{.key = "k", .value = "seen"});
  ASSERT_TRUE(stream->Read(&response));
  EXPECT_EQ(response.events(0).kv().value(), "seen");

  member.ApplyAuthChange(kv::RevokeRole{"u", "r"});
  member.harness.node.Apply(kv::PutRequest{.key = "k", .value = "not seen"});
  ASSERT_TRUE(stream->Read(&response));
  EXPECT_TRUE(response.canceled());
  EXPECT_EQ(response.events_size(), 0);
  EXPECT_THAT(response.cancel_reason(), HasSubstr("permission denied"));
  context.TryCancel();
  stream->Finish();
}

TEST(AuthServiceTest, KeepAliveRequiresWritePermissionOnLeaseKeys) {
  AuthEnabledNode member;
  member.harness.node.Apply(kv::LeaseGrantRequest{7, 60});
  member.harness.node.Apply(kv::PutRequest{.key = "k", .lease = 7});
  const auto stub = pb::Lease::NewStub(member.harness.channel);
  const std::string token = member.Token("u");
  const auto renew = [&](const std::string& caller_token) {
    Context context;
    if (!caller_token.empty()) context.AddMetadata("token", caller_token);
    const auto stream = stub->LeaseKeepAlive(&context);
    pb::LeaseKeepAliveRequest request;
    request.set_id(7);
    pb::LeaseKeepAliveResponse response;
    if (!RoundTrip(stream, request, &response)) return Text(stream->Finish());
    stream->WritesDone();
    EXPECT_EQ(Text(stream->Finish()), "OK");
    return std::to_string(response.ttl());
  };
  EXPECT_EQ(renew(token), "60");
  EXPECT_EQ(renew(""), kEmptyUserNameError);
  member.harness.node.Apply(kv::PutRequest{.key = "l", .lease = 7});
  EXPECT_EQ(renew(token), kPermissionDeniedError);
  EXPECT_EQ(member.Put(token, "k", 7), kPermissionDeniedError);

  // Renewal must also succeed if this member has not applied the lease grant yet.
  member.harness.node.Apply(kv::LeaseRevokeRequest{7});
  EXPECT_EQ(renew(token), "0");
  member.harness.node.ApplyOnNextSync(kv::LeaseGrantRequest{7, 90});
  EXPECT_EQ(renew(token), "90");

  // With this many permission ranges, the server runs the authorization check outside the event
  // loop.
  for (int i = 0; i < 12; ++i) {
    member.ApplyAuthChange(
        kv::GrantPermission{"r", {kv::PermissionType::kWrite, absl::StrCat("range", i)}});
  }
  EXPECT_EQ(renew(token), "90");
  member.harness.node.Apply(kv::PutRequest{.key = "z", .lease = 7});
  EXPECT_EQ(renew(token), kPermissionDeniedError);
}

// Certificates for 127.0.0.1 that are signed by a single CA.
class TestCertificates {
 public:
  explicit TestCertificates(const std::vector<std::string>& names) {
    const Validity validity{absl::Now(), absl::Hours(24)};
    const KeyPair ca = *IssueCertificate({CertificateSpec::Kind::kCa, "ca", {}, validity}, nullptr);
    testing::WriteFile(directory_ / "ca.crt", ca.certificate);
    for (const std::string& name : names) {
      const KeyPair pair =
          *IssueCertificate({.name = name, .hosts = {"127.0.0.1"}, .validity = validity}, &ca);
      testing::WriteFile(directory_ / (name + ".crt"), pair.certificate);
      testing::WriteFile(directory_ / (name + ".key"), pair.key);
    }
  }
  TlsFiles operator[](const std::string& name) const {
    return {directory_ / (name + ".crt"), directory_ / (name + ".key"), directory_ / "ca.crt"};
  }

 private:
  testing::TempDir directory_;
};

TEST(AuthServiceTest, CertificateIdentifiesUserUnlessCallIsForwarded) {
  const TestCertificates certificates({"node", "root"});
  const SystemClock clock;
  Logger log({}, &clock, [](absl::string_view) {});
  std::signal(SIGPIPE, SIG_IGN);  // synod-node also ignores SIGPIPE.
  ClientServerOptions options = ServerOptions();
  options.listen = {"https://127.0.0.1:0"};
  options.tls = *TlsContext::Load(TlsContext::Side::kServer, certificates["node"], &clock, &log);
  options.cert_common_name_auth = true;
  AuthEnabledNode member;
  const auto server =
      *ClientServer::Start(std::move(options), &member.harness.node, sharding::NewShardedCalls);
  const auto put = [&](const std::string& metadata) {
    const auto channel = grpc::CreateChannel(absl::StrCat("127.0.0.1:", server->ports().at(0)),
                                             ChannelCredentials(certificates["root"]));
    Context context;
    if (!metadata.empty()) context.AddMetadata(metadata, "1");
    pb::PutRequest request;
    request.set_key("k");
    pb::PutResponse response;
    return Text(pb::KV::NewStub(channel)->Put(&context, request, &response));
  };
  EXPECT_EQ(put(""), "OK");
  EXPECT_EQ(put("synod-forwarded"), kEmptyUserNameError);
  EXPECT_EQ(put("token"), kInvalidTokenError) << "a token takes precedence over the certificate";
}

}  // namespace
}  // namespace synod::api
