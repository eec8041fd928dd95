// The role add, delete, get, list, grant-permission and revoke-permission commands. Flags and
// output match etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "etcd/auth.grpc.pb.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/commands/txn_script.h"
#include "services/ctl/output/format_role.h"

namespace synod::ctl {
namespace {

using namespace etcdserverpb;  // NOLINT

struct RoleFlags {
  std::string name;
  std::string permission_type;
  std::string key;
  std::string end;
  bool prefix = false;
  bool from_key = false;
};
using RoleCommand = ExitCode (*)(const Session&, const RoleFlags&);

const std::string& OpenRangeEnd() {  // etcd's range_end for a range with no upper bound.
  static const auto& end = *new std::string(1, '\0');
  return end;
}

// Returns the start key of the permission. Keys cannot be empty, so an empty argument means the
// smallest possible key.
std::string RangeStart(const RoleFlags& flags) {
  return flags.key.empty() ? std::string(1, '\0') : flags.key;
}
std::string RangeEnd(const RoleFlags& flags) {
  if (flags.from_key || (flags.prefix && flags.key.empty())) return OpenRangeEnd();
  return flags.prefix ? PrefixEnd(flags.key) : flags.end;
}

// Formats a range as "[a, b)" or "[a, <open ended>".
std::string FormatRange(const std::string& key, const std::string& end) {
  return end == OpenRangeEnd() ? absl::StrCat("[", key, ", <open ended>")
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
  return CallAndPrint<Auth>(
      session, &Auth::Stub::RoleAdd, request,
      [&flags](const AuthRoleAddResponse&) { std::cout << "Role " << flags.name << " created\n"; });
}

ExitCode DeleteRole(const Session& session, const RoleFlags& flags) {
  AuthRoleDeleteRequest request;
  request.set_role(flags.name);
  return CallAndPrint<Auth>(session, &Auth::Stub::RoleDelete, request,
                            [&flags](const AuthRoleDeleteResponse&) {
                              std::cout << "Role " << flags.name << " deleted\n";
                            });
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
  permission.set_key(RangeStart(flags));
  permission.set_range_end(RangeEnd(flags));
  return CallAndPrint<Auth>(session, &Auth::Stub::RoleGrantPermission, request,
                            [&flags](const AuthRoleGrantPermissionResponse&) {
                              std::cout << "Role " << flags.name << " updated\n";
                            });
}

ExitCode RevokeRolePermission(const Session& session, const RoleFlags& flags) {
  AuthRoleRevokePermissionRequest request;
  request.set_role(flags.name);
  request.set_key(RangeStart(flags));
  request.set_range_end(RangeEnd(flags));
  return CallAndPrint<Auth>(
      session, &Auth::Stub::RoleRevokePermission, request,
      [&](const AuthRoleRevokePermissionResponse&) {
        const std::string& end = request.range_end();
        std::cout << "Permission of "
                  << (end.empty() ? "key " + flags.key : "range " + FormatRange(flags.key, end))
                  << " is revoked from role " << flags.name << "\n";
      });
}

// Adds a subcommand that takes a role name as its first argument.
CLI::App* AddCommand(CLI::App& group, Action& action, const std::shared_ptr<RoleFlags>& flags,
                     const std::string& name, const std::string& description, RoleCommand run) {
  auto* command = group.add_subcommand(name, description);
  command->add_option("role", flags->name, "Role name")->required();
  command->callback([flags, run, &action] {
    action = [flags, run](const Session& session) { return run(session, *flags); };
  });
  return command;
}

void AddRangeFlags(CLI::App& command, RoleFlags& flags) {
  command.add_option("key", flags.key, "Key")->required();
  auto* end = command.add_option("endkey", flags.end, "End of the key range (exclusive)");
  auto* prefix = command.add_flag("--prefix", flags.prefix, "Match all keys with the given prefix");
  auto* from_key = command.add_flag("--from-key", flags.from_key,
                                    "Match all keys greater than or equal to the given key");
  prefix->excludes(end);
  from_key->excludes(end)->excludes(prefix);
}

}  // namespace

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

void AddRoleCommands(CLI::App& app, Action& action) {
  auto* role =
      app.add_subcommand("role", "Manages roles and their permissions")->require_subcommand(1);
  const auto flags = std::make_shared<RoleFlags>();
  const auto add_command = [&](const char* name, const char* description, RoleCommand run) {
    return AddCommand(*role, action, flags, name, description, run);
  };
  add_command("add", "Adds a new role", AddRole);
  add_command("delete", "Deletes a role and revokes it from all users", DeleteRole);
  add_command("get", "Prints the permissions of a role", GetRole);
  role->add_subcommand("list", "Lists all roles")->callback([&action] { action = ListRoles; });
  auto* grant = add_command("grant-permission", "Grants a role access to a key or a range of keys",
                            GrantRolePermission);
  grant->add_option("type", flags->permission_type, "Permission type: read, write or readwrite")
      ->required();
  AddRangeFlags(*grant, *flags);
  AddRangeFlags(
      *add_command("revoke-permission", "Revokes a role's access to a key or a range of keys",
                   RevokeRolePermission),
      *flags);
}

}  // namespace synod::ctl
