// The subcommands of `user`: add, delete, get, list, passwd, grant-role and revoke-role. Flags and
// output match etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>

#include "absl/strings/str_cat.h"
#include "etcd/auth.grpc.pb.h"
#include "services/ctl/client/password.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/format_role.h"
#include "services/ctl/output/result_printer.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

struct UserFlags {
  std::string name;
  std::string role;
  std::string password;
  bool no_password = false;
  bool interactive = true;
  bool detail = false;
};
using UserCommand = ExitCode (*)(const Session&, const UserFlags&);

// Prompts for a new password, or reads one word from stdin in non-interactive mode.
absl::StatusOr<std::string> ObtainNewPassword(const UserFlags& flags) {
  if (flags.interactive) return ReadNewPassword(flags.name);
  std::string password;
  std::cin >> password;
  return password;
}

ExitCode AddUser(const Session& session, const UserFlags& flags) {
  AuthUserAddRequest request;
  request.set_name(flags.name);
  request.mutable_options()->set_no_password(flags.no_password);
  const size_t colon = flags.name.find(':');
  if (!flags.password.empty()) {
    request.set_password(flags.password);
  } else if (!flags.no_password && colon != std::string::npos) {
    request.set_name(flags.name.substr(0, colon));
    request.set_password(flags.name.substr(colon + 1));
    if (colon == 0) {
      return Session::FailUsage("empty user name is not allowed");
    }
  } else if (!flags.no_password) {
    const auto password = ObtainNewPassword(flags);
    if (!password.ok()) return Session::FailUsage(password.status().message());
    request.set_password(*password);
  }
  return CallAndPrint<Auth>(session, &Auth::Stub::UserAdd, request,
                            [&request](const AuthUserAddResponse&) {
                              std::cout << "User " << request.name() << " created\n";
                            });
}

ExitCode DeleteUser(const Session& session, const UserFlags& flags) {
  AuthUserDeleteRequest request;
  request.set_name(flags.name);
  return CallAndPrint<Auth>(session, &Auth::Stub::UserDelete, request,
                            [&flags](const AuthUserDeleteResponse&) {
                              std::cout << "User " << flags.name << " deleted\n";
                            });
}

ExitCode GetUser(const Session& session, const UserFlags& flags) {
  const auto channel = session.Connect();
  AuthUserGetRequest request;
  request.set_name(flags.name);
  const auto user = Call<Auth>(session, channel, &Auth::Stub::UserGet, request);
  if (!flags.detail || !user.ok()) {
    return PrintResponse(session, user, [&flags](const AuthUserGetResponse& response) {
      std::cout << "User: " << flags.name << "\nRoles:";
      for (const std::string& role : response.roles()) std::cout << " " << role;
      std::cout << "\n";
    });
  }
  ResultPrinter result(session.json());
  result.Add({{"user", flags.name}, {"roles", Json::array()}}, "User: " + flags.name + "\n");
  for (const std::string& name : user->roles()) {
    AuthRoleGetRequest role_request;
    role_request.set_role(name);
    const auto role = Call<Auth>(session, channel, &Auth::Stub::RoleGet, role_request);
    if (!role.ok()) return Session::Fail(role.status());
    const Json permissions = Json::parse(ToJson(*role)).value("perm", Json::array());
    result.Append("roles", {{"name", name}, {"perm", permissions}}, "\n" + FormatRole(name, *role));
  }
  return kOk;
}

ExitCode ListUsers(const Session& session) {
  return CallAndPrint<Auth>(session, &Auth::Stub::UserList, AuthUserListRequest(),
                            [](const AuthUserListResponse& response) {
                              for (const std::string& user : response.users()) {
                                std::cout << user << "\n";
                              }
                            });
}

ExitCode ChangePassword(const Session& session, const UserFlags& flags) {
  const auto password = ObtainNewPassword(flags);
  if (!password.ok()) return Session::FailUsage(password.status().message());
  AuthUserChangePasswordRequest request;
  request.set_name(flags.name);
  request.set_password(*password);
  return CallAndPrint<Auth>(
      session, &Auth::Stub::UserChangePassword, request,
      [](const AuthUserChangePasswordResponse&) { std::cout << "Password updated\n"; });
}

ExitCode GrantRole(const Session& session, const UserFlags& flags) {
  AuthUserGrantRoleRequest request;
  request.set_user(flags.name);
  request.set_role(flags.role);
  return CallAndPrint<Auth>(
      session, &Auth::Stub::UserGrantRole, request, [&flags](const AuthUserGrantRoleResponse&) {
        std::cout << "Role " << flags.role << " is granted to user " << flags.name << "\n";
      });
}

ExitCode RevokeRole(const Session& session, const UserFlags& flags) {
  AuthUserRevokeRoleRequest request;
  request.set_name(flags.name);
  request.set_role(flags.role);
  return CallAndPrint<Auth>(
      session, &Auth::Stub::UserRevokeRole, request, [&flags](const AuthUserRevokeRoleResponse&) {
        std::cout << "Role " << flags.role << " is revoked from user " << flags.name << "\n";
      });
}

// Adds a subcommand that takes a user name as its first argument.
CLI::App* AddCommand(CLI::App& group, Action& action, const std::shared_ptr<UserFlags>& flags,
                     const std::string& name, const std::string& description, UserCommand run) {
  auto* command = group.add_subcommand(name, description);
  command->add_option("user", flags->name, "User name")->required();
  command->callback([flags, run, &action] {
    action = [flags, run](const Session& session) { return run(session, *flags); };
  });
  return command;
}

}  // namespace

void AddUserCommands(CLI::App& app, Action& action) {
  auto* user = app.add_subcommand("user", "Manages users")->require_subcommand(1);
  const auto flags = std::make_shared<UserFlags>();
  const auto add_command = [&](const char* name, const char* description, UserCommand run) {
    return AddCommand(*user, action, flags, name, description, run);
  };
  auto* add = add_command("add", "Adds a new user, given as NAME or NAME:PASSWORD", AddUser);
  add->add_option("--new-user-password", flags->password, "Password of the new user")
      ->type_name("PASSWORD");
  add->add_flag("--no-password", flags->no_password,
                "Create a user without a password (certificate authentication only)");
  auto* passwd = add_command("passwd", "Changes the password of a user", ChangePassword);
  for (CLI::App* command : {add, passwd}) {
    command->add_flag(
        "--interactive", flags->interactive,
        "Prompt for the password (default); with --interactive=false, read it from stdin");
  }
  add_command("delete", "Deletes a user", DeleteUser);
  add_command("get", "Prints the roles of a user", GetUser)
      ->add_flag("--detail", flags->detail, "Also print the permissions of each role");
  user->add_subcommand("list", "Lists all users")->callback([&action] { action = ListUsers; });
  for (CLI::App* command : {add_command("grant-role", "Grants a role to a user", GrantRole),
                            add_command("revoke-role", "Revokes a role from a user", RevokeRole)}) {
    command->add_option("role", flags->role, "Role name")->required();
  }
}

}  // namespace synod::ctl
