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
#include "common/tls/tls_context.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/lease.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "services/api/auth/passwords.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

constexpr char kUserEmpty[] = "3 etcdserver: user name is empty";
constexpr char kDenied[] = "7 etcdserver: permission denied";
constexpr char kInvalidToken[] = "16 etcdserver: invalid auth token";

ClientServerOptions Options() {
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
    context.AddMetadata("token", "an old one");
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

  ServedNode harness{Options()};
  std::unique_ptr<pb::Auth::Stub> auth = pb::Auth::NewStub(harness.channel);
  std::unique_ptr<pb::KV::Stub> kv = pb::KV::NewStub(harness.channel);
};

// Leaves authentication enabled without a token key, as a restore does.
void RemoveTokenKey(AuthEnabledNode& env) {
  env.ApplyAuthChange(kv::DisableAuth());
  env.ApplyAuthChange(kv::EnableAuth());
}

TEST(AuthServiceTest, RejectsTokensUntilRestoredClusterHasTokenKey) {
  AuthEnabledNode env;
  RemoveTokenKey(env);
  const SystemClock clock;
  const TokenProvider forger(SigningKey::FromSecret(""), absl::Hours(1), &clock);
  const std::string forged_token = forger.Sign("root", env.harness.node.View()->auth());
  EXPECT_EQ(env.Put(forged_token, "k"), kInvalidToken);
  EXPECT_EQ(env.Get(forged_token, "k"), kInvalidToken);
}

TEST(AuthServiceTest, FirstLoginAfterRestoreGeneratesRandomKey) {
  AuthEnabledNode first;
  AuthEnabledNode second;
  RemoveTokenKey(first);
  RemoveTokenKey(second);
  const std::string token = first.Token("root");
  EXPECT_EQ(first.Put(token, "k"), "OK");
  EXPECT_EQ(second.Put(second.Token("root"), "k"), "OK");
  EXPECT_EQ(second.Put(token, "k"), kInvalidToken)
      << "clusters restored from the same data must have different token keys";

  first.ApplyAuthChange(kv::InitTokenKey{"from a concurrent login at another member"});
  EXPECT_EQ(first.Put(token, "k"), "OK");
}

TEST(AuthServiceTest, TokenGrantsPermissionsOfUserRoles) {
  AuthEnabledNode env;
  std::string token;
  for (const auto& [user, password] :
       {std::pair("u", "wrong"), std::pair("u", ""), std::pair("nobody", "pass")}) {
    EXPECT_EQ(env.Authenticate(user, password, &token),
              "3 etcdserver: authentication failed, invalid user ID or password");
    EXPECT_EQ(token, "");
  }
  token = env.Token("u");
  EXPECT_EQ(env.Put(token, "k"), "OK");
  EXPECT_EQ(env.Get(token, "k"), "OK");
  EXPECT_EQ(env.Put(token, "l"), kDenied);
  EXPECT_EQ(env.Get(token, "l"), kDenied);
  EXPECT_EQ(env.Get(token, "l", /*serializable=*/true), kDenied);
  EXPECT_EQ(env.Put("", "k"), kUserEmpty);
  EXPECT_EQ(env.Get("", "k"), kUserEmpty);
  EXPECT_EQ(env.Put("no token", "k"), kInvalidToken);
  EXPECT_EQ(env.Get("no token", "k"), kInvalidToken);
  EXPECT_EQ(env.Put(env.Token("root"), "l"), "OK");

  env.ApplyAuthChange(kv::ChangePassword{"u", "hash"});
  EXPECT_EQ(env.Put(token, "k"), kInvalidToken);
  env.ApplyAuthChange(kv::DisableAuth());
  EXPECT_EQ(env.Put("", "k"), "OK");
  EXPECT_EQ(env.Put(token, "k"), "OK");
  EXPECT_EQ(env.Authenticate("u", "pass", &token), "9 etcdserver: authentication is not enabled");
}

TEST(AuthServiceTest, TokenIsValidOnOtherMembers) {
  AuthEnabledNode first_member;
  AuthEnabledNode second_member;
  EXPECT_EQ(second_member.Put(first_member.Token("u"), "k"), "OK");
}

// The permission is granted through another member, and this member has not applied it yet.
TEST(AuthServiceTest, LaggingMemberCatchesUpBeforeDenying) {
  AuthEnabledNode env;
  const std::string token = env.Token("u");
  const auto apply_on_next_sync = [&](kv::AuthChange change) {
    env.harness.node.ApplyOnNextSync(kv::AuthRequest{std::move(change)});
  };
  const kv::GrantPermission grant{"r", {kv::PermissionType::kRead, "l"}};
  apply_on_next_sync(grant);
  EXPECT_EQ(env.Get(token, "l", /*serializable=*/true), "OK");
  // The token was issued by another member, for a user whose creation this member has not applied
  // yet.
  AuthEnabledNode up_to_date_member;
  up_to_date_member.ApplyAuthChange(grant);
  up_to_date_member.ApplyAuthChange(kv::AddUser{"v", *HashPassword("pass", kMinPasswordCost)});
  apply_on_next_sync(kv::AddUser{"v"});
  EXPECT_EQ(env.Put(up_to_date_member.Token("v"), "k"), kDenied);
}

TEST(AuthServiceTest, UserManagementRequiresRoot) {
  AuthEnabledNode env;
  const auto add = [&](const std::string& token, const std::string& name,
                       const std::string& password) {
    Context context;
    context.AddMetadata("token", token);
    pb::AuthUserAddRequest request;
    request.set_name(name);
    request.set_password(password);
    pb::AuthUserAddResponse response;
    return Text(env.auth->UserAdd(&context, request, &response));
  };
  const std::string root_token = env.Token("root");
  EXPECT_EQ(add(env.Token("u"), "v", "one"), kDenied);
  EXPECT_EQ(add(root_token, "v", "one"), "OK");
  EXPECT_EQ(add(root_token, "v", "one"), "9 etcdserver: user name already exists");
  EXPECT_EQ(add(root_token, "w", std::string(73, 'x')),
            "2 bcrypt: password length exceeds 72 bytes");
  // Only the password hash is stored.
  const kv::User user = *env.harness.node.View()->auth().FindUser("v");
  EXPECT_TRUE(VerifyPassword("one", user.password_hash, kMinPasswordCost));

  Context context;
  context.AddMetadata("authorization", "Bearer " + root_token);
  pb::AuthRoleGetRequest request;
  request.set_role("r");
  pb::AuthRoleGetResponse response;
  ASSERT_EQ(Text(env.auth->RoleGet(&context, request, &response)), "OK");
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
  AuthEnabledNode env;
  const auto stub = pb::Watch::NewStub(env.harness.channel);
  const auto create = [](const std::string& key, const std::string& range_end) {
    pb::WatchRequest request;
    request.mutable_create_request()->set_key(key);
    request.mutable_create_request()->set_range_end(range_end);
    return request;
  };
  Context context;
  context.AddMetadata("token", env.Token("u"));
  const auto stream = stub->Watch(&context);
  pb::WatchResponse response;
  ASSERT_TRUE(RoundTrip(stream, create("k", std::string(1, '\0')), &response));
  EXPECT_TRUE(response.created() && response.canceled());
  EXPECT_EQ(response.watch_id(), -1);
  EXPECT_EQ(response.cancel_reason(),
            "rpc error: code = PermissionDenied desc = etcdserver: permission denied");
  ASSERT_TRUE(RoundTrip(stream, create("k", ""), &response));
  EXPECT_TRUE(response.created() && !response.canceled());
  env.harness.node.Apply(kv::PutRequest{.key = "k", .value = "seen"});
  ASSERT_TRUE(stream->Read(&response));
  EXPECT_EQ(response.events(0).kv().value(), "seen");

  env.ApplyAuthChange(kv::RevokeRole{"u", "r"});
  env.harness.node.Apply(kv::PutRequest{.key = "k", .value = "not seen"});
  ASSERT_TRUE(stream->Read(&response));
  EXPECT_TRUE(response.canceled());
  EXPECT_EQ(response.events_size(), 0);
  EXPECT_THAT(response.cancel_reason(), HasSubstr("permission denied"));
  context.TryCancel();
  stream->Finish();
}

TEST(AuthServiceTest, KeepAliveRequiresWritePermissionOnLeaseKeys) {
  AuthEnabledNode env;
  env.harness.node.Apply(kv::LeaseGrantRequest{7, 60});
  env.harness.node.Apply(kv::PutRequest{.key = "k", .lease = 7});
  const auto stub = pb::Lease::NewStub(env.harness.channel);
  const std::string token = env.Token("u");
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
  EXPECT_EQ(renew(""), kUserEmpty);
  env.harness.node.Apply(kv::PutRequest{.key = "l", .lease = 7});
  EXPECT_EQ(renew(token), kDenied);
  EXPECT_EQ(env.Put(token, "k", 7), kDenied);

  // Renewal must also succeed if this member has not applied the lease grant yet.
  env.harness.node.Apply(kv::LeaseRevokeRequest{7});
  EXPECT_EQ(renew(token), "0");
  env.harness.node.ApplyOnNextSync(kv::LeaseGrantRequest{7, 90});
  EXPECT_EQ(renew(token), "90");

  // With this many permission ranges, the authorization check is moved off the event loop.
  for (int i = 0; i < 12; ++i) {
    env.ApplyAuthChange(
        kv::GrantPermission{"r", {kv::PermissionType::kWrite, absl::StrCat("range", i)}});
  }
  EXPECT_EQ(renew(token), "90");
  env.harness.node.Apply(kv::PutRequest{.key = "z", .lease = 7});
  EXPECT_EQ(renew(token), kDenied);
}

// Certificates signed by a single CA, generated by deploy/local/certificates.sh.
class TestCertificates {
 public:
  explicit TestCertificates(const std::vector<std::string>& names) {
    testing::Command command{{SYNOD_SOURCE_DIR "/deploy/local/certificates.sh", directory_.path()}};
    command.argv.insert(command.argv.end(), names.begin(), names.end());
    EXPECT_EQ(testing::RunToCompletion(command, absl::Seconds(30)).exit_code, 0);
  }
  TlsFiles operator[](const std::string& name) const {
    return {directory_ / (name + ".crt"), directory_ / (name + ".key"), directory_ / "ca.crt"};
  }

 private:
  testing::TempDir directory_;
};

TEST(AuthServiceTest, CertificateIdentifiesUserUnlessForwarded) {
  const TestCertificates files({"node", "root"});
  const SystemClock clock;
  Logger log({}, &clock, [](absl::string_view) {});
  std::signal(SIGPIPE, SIG_IGN);  // As in synod-node.
  ClientServerOptions options = Options();
  options.listen = {"https://127.0.0.1:0"};
  options.tls = *TlsContext::Load(TlsContext::Side::kServer, files["node"], &clock, &log);
  options.cert_common_name_auth = true;
  AuthEnabledNode env;
  const auto server = *ClientServer::Start(std::move(options), &env.harness.node);
  const auto put = [&](const std::string& metadata) {
    const auto channel = grpc::CreateChannel(absl::StrCat("127.0.0.1:", server->ports().at(0)),
                                             ChannelCredentials(files["root"]));
    Context context;
    if (!metadata.empty()) context.AddMetadata(metadata, "1");
    pb::PutRequest request;
    request.set_key("k");
    pb::PutResponse response;
    return Text(pb::KV::NewStub(channel)->Put(&context, request, &response));
  };
  EXPECT_EQ(put(""), "OK");
  EXPECT_EQ(put("synod-forwarded"), kUserEmpty);
  EXPECT_EQ(put("token"), kInvalidToken) << "a token takes precedence over the certificate";
}

}  // namespace
}  // namespace synod::api
