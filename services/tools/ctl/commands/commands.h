// The command groups of synodctl. Each Add...() function registers subcommands with the
// command-line parser. The parser stores the action of the selected subcommand in `action`. Run()
// in program.h then invokes that action.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_COMMANDS_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_COMMANDS_H_

#include <functional>
#include <string>
#include <vector>

#include "absl/types/span.h"
#include "services/tools/ctl/client/session.h"

namespace CLI {
class App;
}

namespace synod::ctl {

using Action = std::function<ExitCode(const Session&)>;

// Makes the parser store `run` in `action` if it selects `command`. Returns `command`.
CLI::App* SetAction(CLI::App* command, Action& action, const Action& run);

// The arguments that select a key or a range of keys.
struct RangeFlags {
  std::string key;
  std::string end;
  bool prefix = false;
  bool from_key = false;

  // `end_name` is the name of the second positional argument in the help.
  void AddTo(CLI::App& command, const char* end_name);
  // Returns the `range_end` field of a request.
  std::string RangeEnd() const;
};

// Adds `get`, `put`, `del`, `txn` and `compaction`.
void AddKvCommands(CLI::App& app, Action& action);
// Adds `lease {grant,revoke,timetolive,list,keep-alive}`.
void AddLeaseCommands(CLI::App& app, Action& action);
// Adds the watch command. Before the command line is parsed, the caller must set `program` to the
// child command, which consists of the arguments after "--".
void AddWatchCommand(CLI::App& app, const std::vector<std::string>& program, Action& action);
// Adds the lock and elect commands. `program` is the same as for AddWatchCommand().
void AddLockCommands(CLI::App& app, const std::vector<std::string>& program, Action& action);
// Adds `member list` and `endpoint {status,health,hashkv}`, and calls AddMemberCommands().
void AddClusterCommands(CLI::App& app, Action& action);
// Adds `alarm {list,disarm}` and `defrag`.
void AddMaintenanceCommands(CLI::App& app, Action& action);
// Adds `snapshot {save,status,restore}`.
void AddSnapshotCommands(CLI::App& app, Action& action);
// Adds `migrate`.
void AddMigrateCommand(CLI::App& app, Action& action);
// Adds `backup {run,list,verify,export,detach}`, and calls AddKeygenCommand().
void AddBackupCommands(CLI::App& app, Action& action);
// Adds `restore`. `node_flags` is like `program` for AddWatchCommand().
void AddRestoreCommand(CLI::App& app, const std::vector<std::string>& node_flags, Action& action);
// Adds `keygen` to the `backup` command.
void AddKeygenCommand(CLI::App& backup, Action& action);
// Adds `history`.
void AddHistoryCommand(CLI::App& app, Action& action);
// Adds `undo`.
void AddUndoCommand(CLI::App& app, Action& action);
// Adds `recover`.
void AddRecoverCommand(CLI::App& app, Action& action);

// Adds `convert`.
void AddConvertCommand(CLI::App& app, Action& action);
// Adds `auth {enable,disable,status}`.
void AddAuthCommands(CLI::App& app, Action& action);
// Adds `user {add,delete,get,list,passwd,grant-role,revoke-role}`.
void AddUserCommands(CLI::App& app, Action& action);
// Adds `role {add,delete,get,list,grant-permission,revoke-permission}`.
void AddRoleCommands(CLI::App& app, Action& action);
// Adds `tls {ca,member,balancer,client,server,renew,revoke}`.
void AddTlsCommands(CLI::App& app, Action& action);
// Adds `member {add,remove,update,promote,prune}` and `move-leader`.
void AddMemberCommands(CLI::App& app, CLI::App& member, Action& action);
// Adds `shard {add,move,abort,list,remove}`.
void AddShardCommands(CLI::App& app, Action& action);
// Adds `lb {status,policy,weights,drain,undrain,reset,adopt,forget}`, and calls the next two
// functions.
void AddBalancerCommands(CLI::App& app, Action& action);
// Adds `apply`, `history` and `rollback` to the `lb` command.
void AddRouteCommands(CLI::App& lb, Action& action);
// Adds `lb route`.
void AddExplainCommand(CLI::App& lb, Action& action);
// Adds `paxos {status,trace}` and `doctor`.
void AddNodeCommands(CLI::App& app, Action& action);
// Adds `cluster-version` and `cluster-version finalize`.
void AddClusterVersionCommand(CLI::App& app, Action& action);
// Adds `du`.
void AddDuCommand(CLI::App& app, Action& action);
// Adds `top`.
void AddTopCommand(CLI::App& app, Action& action);
// Adds `completion {bash,zsh,fish}`.
void AddCompletionCommand(CLI::App& app, Action& action);

// Returns the command selected by the partial command line `words`, or null if `words` ends with a
// flag that still needs a value.
const CLI::App* FindCommand(const CLI::App& app, absl::Span<const char* const> words);

// Prints a "WORD<tab>HELP" line for each completion of the last element of `words`. The shell
// completion scripts consume this output.
void PrintCompletions(const CLI::App& app, absl::Span<const char* const> words);

// Adds the --cluster flag to `command` and returns a function that wraps an action. If the flag is
// set, the wrapped action uses the client URLs of all members as its endpoints.
std::function<Action(Action)> AddClusterFlag(CLI::App& command);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_COMMANDS_H_
