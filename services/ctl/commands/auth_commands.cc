// The "auth enable", "auth disable" and "auth status" commands. The output matches etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>

#include "etcd/auth.grpc.pb.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/result_printer.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

constexpr char kRootName[] = "root";

// Enables authentication. If the root user exists but lacks the root role, this function first
// creates the role and grants it to the user, as etcdctl does.
ExitCode EnableAuthentication(const Session& session) {
  const auto channel = session.Connect();
  const auto enable = [&] {
    return Call<Auth>(session, channel, &Auth::Stub::AuthEnable, AuthEnableRequest()).status();
  };
  absl::Status status = enable();
  AuthUserGetRequest user_request;
  user_request.set_name(kRootName);
  // AuthEnable requires that the root user exists and has the root role.
  if (absl::IsFailedPrecondition(status) &&
      Call<Auth>(session, channel, &Auth::Stub::UserGet, user_request).ok()) {
    AuthRoleAddRequest role_request;
    role_request.set_name(kRootName);
    status = Call<Auth>(session, channel, &Auth::Stub::RoleAdd, role_request).status();
    AuthUserGrantRoleRequest grant_request;
    grant_request.set_user(kRootName);
    grant_request.set_role(kRootName);
    if (status.ok()) {
      status = Call<Auth>(session, channel, &Auth::Stub::UserGrantRole, grant_request).status();
    }
    if (status.ok()) status = enable();
  }
  if (!status.ok()) return Session::Fail(status);
  ResultPrinter(session.json()).Add({{"enabled", true}}, "Authentication Enabled\n");
  return kOk;
}

ExitCode DisableAuthentication(const Session& session) {
  const auto response =
      Call<Auth>(session, session.Connect(), &Auth::Stub::AuthDisable, AuthDisableRequest());
  if (!response.ok()) return Session::Fail(response.status());
  ResultPrinter(session.json()).Add({{"enabled", false}}, "Authentication Disabled\n");
  return kOk;
}

ExitCode PrintAuthStatus(const Session& session) {
  return CallAndPrint<Auth>(session, &Auth::Stub::AuthStatus, AuthStatusRequest(),
                            [](const AuthStatusResponse& response) {
                              std::cout << "Authentication Status: " << std::boolalpha
                                        << response.enabled()
                                        << "\nAuthRevision: " << response.authrevision() << "\n";
                            });
}

}  // namespace

void AddAuthCommands(CLI::App& app, Action& action) {
  auto* auth =
      app.add_subcommand("auth", "Enables or disables authentication")->require_subcommand(1);
  auth->add_subcommand("enable", "Enables authentication (the user 'root' must already exist)")
      ->callback([&action] { action = EnableAuthentication; });
  auth->add_subcommand("disable", "Disables authentication")->callback([&action] {
    action = DisableAuthentication;
  });
  auth->add_subcommand("status", "Prints whether authentication is enabled")->callback([&action] {
    action = PrintAuthStatus;
  });
}

}  // namespace synod::ctl
