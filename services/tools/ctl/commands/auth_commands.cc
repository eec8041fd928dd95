// The `auth`, `role` and `user` commands. The output matches etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"
#include "etcd/auth.grpc.pb.h"
#include "services/tools/ctl/client/password.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/txn_script.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

constexpr char kRootName[] = "root";

// Like CallAndPrint(), for a response whose text form is the line `confirmation`.
template <class Request, class Response>
ExitCode CallAndConfirm(const Session& session, UnaryMethod<Auth, Request, Response> method,
                        const Request& request, const std::string& confirmation) {
  return CallAndPrint<Auth>(session, method, request,
                            [&](const Response&) { std::cout << confirmation << "\n"; });
}

absl::Status CreateAndGrantRootRole(const Session& session,
                                    const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  AuthRoleAddRequest role_request;
  role_request.set_name(kRootName);
  RETURN_IF_ERROR(Call<Auth>(session, channel, &Auth::Stub::RoleAdd, role_request).status());
  AuthUserGrantRoleRequest grant_request;
  grant_request.set_user(kRootName);
  grant_request.set_role(kRootName);
  return Call<Auth>(session, channel, &Auth::Stub::UserGrantRole, grant_request).status();
}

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
    status = CreateAndGrantRootRole(session, channel);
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

struct RoleFlags {
  std::string name;
  std::string permission_type;
  RangeFlags range;
};
using RoleCommand = ExitCode (*)(const Session&, const RoleFlags&);

// Formats a range as "[a, b)" or "[a, <open ended>".
std::string FormatRange(const std::string& key, const std::string& end) {
  return end == std::string(1, '\0') ? absl::StrCat("[", key, ", <open ended>")
                                     : absl::StrCat("[", key, ", ", end, ")");
}

std::string FormatPermission(const authpb::Permission& permission) {
  const std::string& key = permission.key();
  const std::string& end = permission.range_end();
  if (end.empty()) return key;
  return absl::StrCat(FormatRange(key, end), !key.empty() && PrefixEnd(key) == end
                                                 ? absl::StrCat(" (prefix ", key, ")")
                                                 : "");
}

ExitCode AddRole(const Session& session, const RoleFlags& flags) {
  AuthRoleAddRequest request;
  request.set_name(flags.name);
  return CallAndConfirm(session, &Auth::Stub::RoleAdd, request, "Role " + flags.name + " created");
}

ExitCode DeleteRole(const Session& session, const RoleFlags& flags) {
  AuthRoleDeleteRequest request;
  request.set_role(flags.name);
  return CallAndConfirm(session, &Auth::Stub::RoleDelete, request,
                        "Role " + flags.name + " deleted");
}

std::string FormatRole(const std::string& name, const AuthRoleGetResponse& role) {
  std::string text = absl::StrCat("Role ", name, "\nKV Read:\n");
  const auto append_permissions = [&](authpb::Permission::Type type) {
    for (const authpb::Permission& permission : role.perm()) {
      if (permission.permtype() != type && permission.permtype() != authpb::Permission::READWRITE)
        continue;
      absl::StrAppend(&text, "\t", FormatPermission(permission), "\n");
    }
  };
  append_permissions(authpb::Permission::READ);
  text += "KV Write:\n";
  append_permissions(authpb::Permission::WRITE);
  return text;
}

ExitCode GetRole(const Session& session, const RoleFlags& flags) {
  AuthRoleGetRequest request;
  request.set_role(flags.name);
  return CallAndPrint<Auth>(session, &Auth::Stub::RoleGet, request,
                            [&flags](const AuthRoleGetResponse& response) {
                              std::cout << FormatRole(flags.name, response);
                            });
}

ExitCode ListRoles(const Session& session) {
  return CallAndPrint<Auth>(session, &Auth::Stub::RoleList, AuthRoleListRequest(),
                            [](const AuthRoleListResponse& response) {
                              for (const std::string& role : response.roles()) {
                                std::cout << role << "\n";
                              }
                            });
}

ExitCode GrantRolePermission(const Session& session, const RoleFlags& flags) {
  AuthRoleGrantPermissionRequest request;
  request.set_name(flags.name);
  authpb::Permission& permission = *request.mutable_perm();
  authpb::Permission::Type type = authpb::Permission::READ;
  if (!authpb::Permission::Type_Parse(absl::AsciiStrToUpper(flags.permission_type), &type)) {
    return Session::FailUsage(absl::StrCat("invalid permission type: ", flags.permission_type));
  }
  permission.set_permtype(type);
  permission.set_key(PrefixStart(flags.range.key));
  permission.set_range_end(flags.range.RangeEnd());
  return CallAndConfirm(session, &Auth::Stub::RoleGrantPermission, request,
                        "Role " + flags.name + " updated");
}

ExitCode RevokeRolePermission(const Session& session, const RoleFlags& flags) {
  AuthRoleRevokePermissionRequest request;
  request.set_role(flags.name);
  request.set_key(PrefixStart(flags.range.key));
  request.set_range_end(flags.range.RangeEnd());
  const std::string& end = request.range_end();
  const std::string keys =
      end.empty() ? "key " + flags.range.key : "range " + FormatRange(flags.range.key, end);
  return CallAndConfirm(session, &Auth::Stub::RoleRevokePermission, request,
                        "Permission of " + keys + " is revoked from role " + flags.name);
}

struct UserFlags {
  std::string name;
  std::string role;
  std::string password;
  bool no_password = false;
  bool interactive = true;
  bool detail = false;
};
using UserCommand = ExitCode (*)(const Session&, const UserFlags&);

// Prompts for a new password, or reads one line from stdin in non-interactive mode.
absl::StatusOr<std::string> ObtainNewPassword(const UserFlags& flags) {
  if (flags.interactive) return ReadNewPassword(flags.name);
  const absl::StatusOr<std::string> password = ReadSecret(std::cin);
  if (password.ok()) return *password;
  return absl::InvalidArgumentError(
      absl::StrCat("cannot read the password: the input ", password.status().message()));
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
  return CallAndConfirm(session, &Auth::Stub::UserAdd, request,
                        "User " + request.name() + " created");
}

ExitCode DeleteUser(const Session& session, const UserFlags& flags) {
  AuthUserDeleteRequest request;
  request.set_name(flags.name);
  return CallAndConfirm(session, &Auth::Stub::UserDelete, request,
                        "User " + flags.name + " deleted");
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
  return CallAndConfirm(session, &Auth::Stub::UserChangePassword, request, "Password updated");
}

ExitCode GrantRole(const Session& session, const UserFlags& flags) {
  AuthUserGrantRoleRequest request;
  request.set_user(flags.name);
  request.set_role(flags.role);
  return CallAndConfirm(session, &Auth::Stub::UserGrantRole, request,
                        "Role " + flags.role + " is granted to user " + flags.name);
}

ExitCode RevokeRole(const Session& session, const UserFlags& flags) {
  AuthUserRevokeRoleRequest request;
  request.set_name(flags.name);
  request.set_role(flags.role);
  return CallAndConfirm(session, &Auth::Stub::UserRevokeRole, request,
                        "Role " + flags.role + " is revoked from user " + flags.name);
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

void AddRoleCommands(CLI::App& app, Action& action) {
  auto* role =
      app.add_subcommand("role", "Manages roles and their permissions")->require_subcommand(1);
  const auto flags = std::make_shared<RoleFlags>();
  const auto add_command = [&](const char* name, const char* description, RoleCommand run) {
    auto* command = role->add_subcommand(name, description);
    command->add_option("role", flags->name, "Role name")->required();
    return SetAction(command, action,
                     [flags, run](const Session& session) { return run(session, *flags); });
  };
  add_command("add", "Adds a new role", AddRole);
  add_command("delete", "Deletes a role and revokes it from all users", DeleteRole);
  add_command("get", "Prints the permissions of a role", GetRole);
  role->add_subcommand("list", "Lists all roles")->callback([&action] { action = ListRoles; });
  auto* grant = add_command("grant-permission", "Grants a role access to a key or a range of keys",
                            GrantRolePermission);
  grant->add_option("type", flags->permission_type, "Permission type: read, write or readwrite")
      ->required();
  auto* revoke =
      add_command("revoke-permission", "Revokes a role's access to a key or a range of keys",
                  RevokeRolePermission);
  for (CLI::App* command : {grant, revoke}) flags->range.AddTo(*command, "endkey");
}

void AddUserCommands(CLI::App& app, Action& action) {
  auto* user = app.add_subcommand("user", "Manages users")->require_subcommand(1);
  const auto flags = std::make_shared<UserFlags>();
  const auto add_command = [&](const char* name, const char* description, UserCommand run) {
    auto* command = user->add_subcommand(name, description);
    command->add_option("user", flags->name, "User name")->required();
    return SetAction(command, action,
                     [flags, run](const Session& session) { return run(session, *flags); });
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
        "Prompt for the password (default); with --interactive=false, read one line from stdin");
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
