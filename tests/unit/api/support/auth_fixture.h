// Fixture for a test server with three users: "root", "admin" (with the root role) and "u" (with
// read-write access to all keys). All three have the password "pass". Each expected error below is
// a gRPC status code followed by the message.
#ifndef SYNOD_TESTS_UNIT_API_SUPPORT_AUTH_FIXTURE_H_
#define SYNOD_TESTS_UNIT_API_SUPPORT_AUTH_FIXTURE_H_

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <thread>
#include <utility>

#include "common/base/clock.h"
#include "services/api/auth/passwords.h"
#include "services/api/client_server.h"
#include "services/sharding/calls/attachment.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/api/support/raw_client.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {

inline constexpr char kEmptyUserNameError[] = "3 etcdserver: user name is empty";
inline constexpr char kPermissionDeniedError[] = "7 etcdserver: permission denied";
inline constexpr char kInvalidTokenError[] = "16 etcdserver: invalid auth token";

class AuthFixture : public ::testing::Test {
 protected:
  AuthFixture() {
    options_.listen = {"127.0.0.1:0"};
    options_.backups.dir = directory_.path();
    options_.password_cost = kMinPasswordCost;
    options_.tokens = std::make_shared<const TokenProvider>(nullptr, kDefaultTokenTtl, &clock_);
    const std::string hash = *HashPassword("pass", kMinPasswordCost);
    for (const char* user : {"root", "admin", "u"}) ApplyAuthChange(kv::AddUser{user, hash});
    for (const char* user : {"root", "admin"}) ApplyAuthChange(kv::GrantRole{user, "root"});
    ApplyAuthChange(kv::AddRole{"all"});
    ApplyAuthChange(kv::GrantPermission{"all", {kv::PermissionType::kReadWrite, {'\0'}, {'\0'}}});
    ApplyAuthChange(kv::GrantRole{"u", "all"});
  }

  void StartServer() {
    server_ = *ClientServer::Start(options_, &node_, sharding::NewShardedCalls);
  }
  // Starts the server and waits until it is ready, that is, until it has completed a linearizable
  // read.
  void Serve() {
    StartServer();
    while (!server_->ready()) std::this_thread::yield();
  }
  void ServeWithAuth() {
    ApplyAuthChange(EnableAuth());
    Serve();
  }

  static kv::AuthChange EnableAuth() { return kv::EnableAuth{"secret"}; }
  void ApplyAuthChange(kv::AuthChange change) { node_.Apply(kv::AuthRequest{std::move(change)}); }
  // Simulates a change made through another member. This member applies it only on its next
  // linearizable read or proposal.
  void ApplyAuthChangeOnNextSync(kv::AuthChange change) {
    node_.ApplyOnNextSync(kv::AuthRequest{std::move(change)});
  }

  // Opens a new connection as `user`. The client is anonymous if `user` is empty.
  RawClient Connect(const std::string& user = "", test::RawOptions raw_options = {}) {
    return RawClient(server_->ports().at(0),
                     user.empty() ? "" : options_.tokens->Sign(user, node_.View()->auth()),
                     std::move(raw_options));
  }

  const SystemClock clock_;
  const testing::TempDir directory_;
  ClientServerOptions options_;
  TestNode node_;
  std::unique_ptr<ClientServer> server_;
};

}  // namespace synod::api

#endif  // SYNOD_TESTS_UNIT_API_SUPPORT_AUTH_FIXTURE_H_
