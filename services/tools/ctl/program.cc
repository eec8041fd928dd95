#include "services/tools/ctl/program.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <functional>
#include <iostream>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/version.h"
#include "common/etcd/etcd_version.h"
#include "common/process/stop_signals.h"
#include "services/tools/ctl/cli/environment.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/cli/help.h"
#include "services/tools/ctl/cli/misread_words.h"
#include "services/tools/ctl/cli/parse_error.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/kubernetes/bootstrap_recorder.h"
#include "services/tools/ctl/kubernetes/pod_updater.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

// All other commands select the shard by key or apply to the whole cluster.
constexpr absl::string_view kPerShardCommands[] = {"alarm",       "cluster-version", "defrag",
                                                   "doctor",      "endpoint",        "member",
                                                   "move-leader", "paxos",           "top"};

void AddGlobalFlags(CLI::App& app, GlobalFlags& flags) {
  app.add_option("--endpoints", flags.endpoints,
                 "Comma-separated gRPC endpoints (host:port) of nodes or the balancer")
      ->type_name("ADDRESSES")
      ->multi_option_policy(CLI::MultiOptionPolicy::Join)
      ->delimiter(',')
      ->envname("SYNODCTL_ENDPOINTS")
      ->capture_default_str();
  app.add_option("--admin", flags.admin,
                 "Comma-separated gRPC admin listeners of the balancers, each as host:port or as "
                 "dns:///name:port for all addresses of a name")
      ->type_name("ADDRESSES")
      ->envname("SYNODCTL_ADMIN")
      ->capture_default_str();
  app.add_option("--shard", flags.shard,
                 "Shard for the commands " + absl::StrJoin(kPerShardCommands, ", "))
      ->type_name("NAME");
  app.add_option("--cacert", flags.tls.trusted_ca,
                 "CA bundle (PEM) used to verify server certificates")
      ->type_name("FILE")
      ->envname("SYNODCTL_CACERT");
  app.add_option("--cert", flags.tls.certificate, "TLS client certificate file (PEM)")
      ->type_name("FILE")
      ->envname("SYNODCTL_CERT");
  app.add_option("--key", flags.tls.key, "TLS client key file (PEM)")
      ->type_name("FILE")
      ->envname("SYNODCTL_KEY");
  app.add_option("--user", flags.user,
                 "NAME[:PASSWORD] for authentication (prompts if the password is omitted)")
      ->type_name("NAME")
      ->envname("SYNODCTL_USER");
  app.add_option("--password", flags.password,
                 "Password for authentication (if set, --user is not split at ':')")
      ->type_name("PASSWORD")
      ->envname("SYNODCTL_PASSWORD");
  app.add_option("--password-file", flags.password_file,
                 "File that contains the value of --password")
      ->type_name("FILE")
      ->envname("SYNODCTL_PASSWORD_FILE");
  AddDurationFlag(app, "--dial-timeout", flags.dial_timeout,
                  "Timeout for establishing a connection")
      ->envname("SYNODCTL_DIAL_TIMEOUT");
  AddDurationFlag(app, "--command-timeout", flags.command_timeout,
                  "Timeout for each request (excluding the dial timeout)")
      ->envname("SYNODCTL_COMMAND_TIMEOUT");
  app.add_option("-w,--write-out", flags.output, "Output format")
      ->envname("SYNODCTL_WRITE_OUT")
      ->check(CLI::IsMember({"simple", "json", "table"}))
      ->capture_default_str();
}

// Keeps a pod alive after its init containers have done the work. The image has no shell.
ExitCode PauseUntilStopped() {
  StopSignals& signals = StopSignals::Install("synodctl");
  signals.SetGracePeriod(absl::Seconds(1));
  while (signals.Wait(absl::Hours(1)) != StopSignals::Request::kStop) continue;
  return kOk;
}

ExitCode PrintVersion(const Session& session) {
  const std::string api_version = absl::StrCat(kEtcdMajor, ".", kEtcdMinor);
  ResultPrinter(session.json())
      .Add({{"release", BuildRelease()}, {"commit", BuildCommit()}, {"api_version", api_version}},
           absl::StrCat("synodctl version: ", BuildDescription(), "\nAPI version: ", api_version,
                        "\n"));
  return kOk;
}

// Adds the help command. `help member add` is equivalent to `member add --help`.
void AddHelpCommand(CLI::App& app, Action& action) {
  const auto words = std::make_shared<std::vector<std::string>>();
  auto* help = app.add_subcommand("help", "Prints help for a command");
  help->add_option("command", *words, "Command name, such as 'member add'");
  SetAction(help, action, [&app, words](const Session& session) {
    const CLI::App* current = &app;
    for (const std::string& word : *words) {
      const auto found = current->get_subcommands(
          [&word](const CLI::App* command) { return command->get_name() == word; });
      if (found.empty()) {
        return Session::FailInput(
            absl::InvalidArgumentError(DescribeUnknownCommand(*current, word)));
      }
      current = found.front();
    }
    ResultPrinter(session.json()).Add(HelpToJson(*current), FormatHelp(*current));
    return kOk;
  });
}

// Returns the first word after the global flags, or an empty string if that is uncertain.
std::string FindCommandName(const CLI::App& app, absl::Span<const char* const> words) {
  for (size_t i = 1; i < words.size(); ++i) {
    const std::string word = words[i];
    if (!word.starts_with('-')) return word;
    const CLI::Option* const flag = app.get_option_no_throw(word.substr(0, word.find('=')));
    if (flag == nullptr || flag->get_items_expected_max() == 0) break;
    if (!word.contains('=')) ++i;
  }
  return "";
}

// Adds the commands up to the one with the given name, or all if there is none. Adding all would
// take a tenth of a short command's time. `help` comes last, because it describes the others.
void AddCommands(CLI::App& app, const std::string& name,
                 const std::vector<std::string>& child_command, Action& action) {
  using Adder = std::function<void(CLI::App&, Action&)>;
  const auto with_child_command = [&](auto add) -> Adder {
    return [add, &child_command](CLI::App& parent, Action& selected) {
      add(parent, child_command, selected);
    };
  };
  const Adder groups[] = {AddKvCommands,
                          AddHistoryCommand,
                          AddLeaseCommands,
                          with_child_command(AddWatchCommand),
                          with_child_command(AddLockCommands),
                          AddClusterCommands,
                          AddMaintenanceCommands,
                          AddAuthCommands,
                          AddUserCommands,
                          AddRoleCommands,
                          AddSnapshotCommands,
                          AddMigrateCommand,
                          AddBackupCommands,
                          with_child_command(AddRestoreCommand),
                          AddUndoCommand,
                          AddRecoverCommand,
                          AddConvertCommand,
                          AddTlsCommands,
                          AddShardCommands,
                          AddBalancerCommands,
                          AddNodeCommands,
                          AddClusterVersionCommand,
                          AddDuCommand,
                          AddTopCommand,
                          AddCompletionCommand,
                          AddHelpCommand};
  const auto has_name = [&](const CLI::App* command) { return command->get_name() == name; };
  for (const Adder& add : groups) {
    if (!std::as_const(app).get_subcommands(has_name).empty()) return;
    add(app, action);
  }
}

// The lock and watch commands take a child command to run after "--", and restore takes the flags
// of a node there. This function removes "--" and the child command from `words`, and returns the
// child command. The child command must be hidden from CLI11, which would parse an
// argument such as "[a,b]" as a list.
std::vector<std::string> ExtractChildCommand(const CLI::App& app,
                                             absl::Span<const char* const>& words) {
  const auto separator = std::find(words.begin(), words.end(), absl::string_view("--"));
  const auto synodctl_words = words.first(static_cast<size_t>(separator - words.begin()));
  const CLI::App* command = FindCommand(app, synodctl_words.subspan(1));
  if (separator == words.end() || command == nullptr) return {};
  const std::string path = CommandPath(*command);
  if (path != "synodctl lock" && path != "synodctl watch" && path != "synodctl restore") return {};
  std::vector<std::string> child_command(separator + 1, words.end());
  words = synodctl_words;
  return child_command;
}

void WarnAboutSkippedEndpoints(const Session& given, const Session& selected) {
  std::vector<std::string> skipped = given.endpoints();
  for (const std::string& endpoint : selected.endpoints()) std::erase(skipped, endpoint);
  // If none of the endpoints is used, they have served to look up the shard.
  if (skipped.empty() || skipped.size() == given.endpoints().size()) return;
  std::cerr << "Warning: skipping the endpoints that do not respond for shard " << selected.shard()
            << ": " << absl::StrJoin(skipped, ", ") << "\n";
}

bool IsOffline(const CLI::App& command) {
  constexpr absl::string_view kNames[] = {"completion", "convert", "help", "keygen",
                                          "recover",    "restore", "tls"};
  return std::ranges::contains(kNames, absl::string_view(command.get_name()));
}

ExitCode RunOnShard(const Session& session, const std::string& shard, const CLI::App& app,
                    const Action& action) {
  const std::string command = app.get_subcommands().front()->get_name();
  if (std::ranges::count(kPerShardCommands, absl::string_view(command)) == 0) {
    return Session::FailUsage(absl::StrCat("--shard does not apply to ", command, ", only to ",
                                           absl::StrJoin(kPerShardCommands, ", ")));
  }
  const absl::StatusOr<Session> selected = SelectShard(session, shard);
  if (selected.ok()) {
    WarnAboutSkippedEndpoints(session, *selected);
    return action(*selected);
  }
  if (!absl::IsNotFound(selected.status())) return Session::Fail(selected.status());
  const CLI::Option* const ignore = ParsedCommand(app).get_option_no_throw("--ignore-missing");
  if (ignore == nullptr || !ignore->as<bool>()) return Session::FailInput(selected.status());
  ResultPrinter(session.json())
      .Add(Json::object(), "Shard " + shard + " is not part of the cluster\n");
  return kOk;
}

}  // namespace

ExitCode Run(int argc, const char* const* argv) {
  CLI::App app("A command-line client for Synod", "synodctl");
  GlobalFlags flags;
  Action action;
  // There is no configuration file, in which the argument "key" would conflict with --key.
  app.option_defaults()->configurable(false);
  AddGlobalFlags(app, flags);
  app.fallthrough();  // Allow global flags after the subcommand, as etcdctl does.
  app.require_subcommand(1);
  app.set_version_flag("--version", "synodctl " + BuildDescription(), "Print the version and exit");
  app.add_subcommand("version", "Prints the version of synodctl")->callback([&action] {
    action = PrintVersion;
  });
  absl::Span<const char* const> words(argv, static_cast<size_t>(argc));
  std::vector<std::string> child_command;
  AddCommands(app, FindCommandName(app, words), child_command, action);
  UseCommonReaders(app);
  if (words.size() > 2 && words[1] == absl::string_view("__complete")) {
    PrintCompletions(app, words.subspan(2));
    return kOk;
  }
  if (words.size() == 2 && words[1] == absl::string_view("__pause")) return PauseUntilStopped();
  if (words.size() > 1 && words[1] == absl::string_view("__record-bootstrap")) {
    return RecordBootstrap(words.subspan(1));
  }
  if (words.size() > 1 && words[1] == absl::string_view("__update-pods")) {
    return UpdatePods(words.subspan(1));
  }
  if (words.size() <= 1) {
    std::cout << FormatHelp(app);
    return kOk;
  }
  child_command = ExtractChildCommand(app, words);
  if (const absl::Status status = CheckForMisreadWords(app, words.subspan(1)); !status.ok())
    return Session::FailUsage(status.message());
  ImportEtcdctlVariables(words);
  try {
    app.parse(static_cast<int>(words.size()), words.data());
  } catch (const CLI::CallForHelp&) {
    const bool is_short =
        std::find(words.begin(), words.end(), absl::string_view("-h")) != words.end();
    std::cout << (is_short ? FormatShortHelp(ParsedCommand(app)) : FormatHelp(ParsedCommand(app)));
    return kOk;
  } catch (const CLI::CallForVersion& version) {
    std::cout << version.what() << "\n";
    return kOk;
  } catch (const CLI::ParseError& error) {
    return Session::FailUsage(DescribeParseError(app, error));
  }
  // The one request of du may have to scan the whole store.
  if (ParsedCommand(app).get_name() == "du" && app.count("--command-timeout") == 0)
    flags.command_timeout = absl::Minutes(10);
  if (IsOffline(*app.get_subcommands().front()) || IsOffline(ParsedCommand(app))) {
    flags.tls = {};  // These files may not exist yet, or any longer.
    flags.user = flags.password_file = "";
  } else if (const absl::Status status = CheckVariables(app); !status.ok()) {
    return Session::FailUsage(status.message());
  }
  const absl::StatusOr<Session> session = Session::Make(flags);
  if (!session.ok()) return Session::FailUsage(session.status().message());
  if (app.count("--shard") == 0) return action(*session);
  return RunOnShard(*session, flags.shard, app, action);
}

}  // namespace synod::ctl
