// The command groups of synodctl. Each adds its subcommands to the program; when one was given, its
// action is stored in `action` and main runs it with the session.
#ifndef SYNOD_SERVICES_CTL_COMMANDS_COMMANDS_H_
#define SYNOD_SERVICES_CTL_COMMANDS_COMMANDS_H_

#include <functional>
#include <string>
#include <vector>

#include "absl/types/span.h"
#include "services/ctl/session.h"

namespace CLI {
class App;
}

namespace synod::ctl {

using Action = std::function<ExitCode(const Session&)>;

// get, put, del, txn, compaction.
void AddKvCommands(CLI::App& app, Action& action);
// lease grant, revoke, timetolive, list, keep-alive.
void AddLeaseCommands(CLI::App& app, Action& action);
// watch. `program` has the words behind "--" by the time that the command line is parsed.
void AddWatchCommand(CLI::App& app, const std::vector<std::string>& program, Action& action);
// lock, elect; `program` likewise.
void AddLockCommands(CLI::App& app, const std::vector<std::string>& program, Action& action);
// member list, endpoint status, endpoint health.
void AddClusterCommands(CLI::App& app, Action& action);
// alarm list, alarm disarm, defrag, downgrade.
void AddMaintenanceCommands(CLI::App& app, Action& action);
// snapshot save, status, restore.
void AddSnapshotCommands(CLI::App& app, Action& action);
// auth enable, disable, status.
void AddAuthCommands(CLI::App& app, Action& action);
// user add, delete, get, list, passwd, grant-role, revoke-role.
void AddUserCommands(CLI::App& app, Action& action);
// role add, delete, get, list, grant-permission, revoke-permission.
void AddRoleCommands(CLI::App& app, Action& action);
// member add, remove, update, promote; move-leader. `member` is the group of the first four.
void AddMemberCommands(CLI::App& app, CLI::App& member, Action& action);
// lb status, policy, weights, drain, undrain.
void AddBalancerCommands(CLI::App& app, Action& action);
// paxos status, doctor.
void AddNodeCommands(CLI::App& app, Action& action);
// completion bash, zsh, fish.
void AddCompletionCommand(CLI::App& app, Action& action);

// The command that the first words of a command line name; null when a flag's value comes next.
const CLI::App* FindCommand(const CLI::App& app, absl::Span<const char* const> words);

// What those scripts ask: a line "WORD<tab>HELP" for each word that the last of `words` may become.
void PrintCompletions(const CLI::App& app, absl::Span<const char* const> words);

// Gives `command` the flag --cluster. An action that went through the result is run with the client
// URLs of all members as endpoints when the flag is set.
std::function<Action(Action)> AddClusterFlag(CLI::App& command);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_COMMANDS_COMMANDS_H_
