#include "services/ctl/program.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <numeric>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/version.h"
#include "common/etcd/etcd_version.h"
#include "services/ctl/commands/commands.h"

namespace synod::ctl {
namespace {

void AddGlobalFlags(CLI::App& app, GlobalFlags& flags) {
  app.add_option("--endpoints", flags.endpoints,
                 "Comma-separated gRPC endpoints (host:port) of nodes or the balancer")
      ->multi_option_policy(CLI::MultiOptionPolicy::Join)
      ->delimiter(',')
      ->envname("SYNODCTL_ENDPOINTS")
      ->capture_default_str();
  app.add_option("--admin", flags.admin,
                 "Comma-separated gRPC admin listeners of the balancers, each as host:port or as "
                 "dns:///name:port for all addresses of a name")
      ->envname("SYNODCTL_ADMIN")
      ->capture_default_str();
  app.add_option("--cacert", flags.tls.trusted_ca,
                 "CA bundle (PEM) used to verify server certificates")
      ->envname("SYNODCTL_CACERT");
  app.add_option("--cert", flags.tls.certificate, "TLS client certificate file (PEM)")
      ->envname("SYNODCTL_CERT");
  app.add_option("--key", flags.tls.key, "TLS client key file (PEM)")->envname("SYNODCTL_KEY");
  app.add_option("--user", flags.user,
                 "NAME[:PASSWORD] for authentication (prompts if the password is omitted)")
      ->envname("SYNODCTL_USER");
  app.add_option("--password", flags.password,
                 "Password for authentication (if set, --user is not split at ':')")
      ->envname("SYNODCTL_PASSWORD");
  app.add_option("--password-file", flags.password_file,
                 "File that contains the value of --password")
      ->envname("SYNODCTL_PASSWORD_FILE");
  app.add_option("--dial-timeout", flags.dial_timeout, "Timeout for establishing a connection")
      ->envname("SYNODCTL_DIAL_TIMEOUT")
      ->capture_default_str();
  app.add_option("--command-timeout", flags.command_timeout,
                 "Timeout for each request (excluding the dial timeout)")
      ->envname("SYNODCTL_COMMAND_TIMEOUT")
      ->capture_default_str();
  app.add_option("-w,--write-out", flags.output, "Output format")
      ->envname("SYNODCTL_WRITE_OUT")
      ->check(CLI::IsMember({"simple", "json", "table"}))
      ->capture_default_str();
}

// Returns the Levenshtein distance between `a` and `b`.
size_t EditDistance(const std::string& a, const std::string& b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 0; i < a.size(); ++i) {
    size_t diagonal = std::exchange(row[0], i + 1);
    for (size_t j = 0; j < b.size(); ++j) {
      const size_t substitution_cost = diagonal + (a[i] == b[j] ? 0 : 1);
      diagonal = row[j + 1];
      row[j + 1] = std::min({substitution_cost, diagonal + 1, row[j] + 1});
    }
  }
  return row.back();
}

// Returns an error message for a missing or unknown subcommand, or an empty string if parsing
// failed for another reason. CLI11's own message says only that a subcommand is required.
std::string MissingCommandError(const CLI::App& app) {
  const CLI::App* current = &app;
  while (!current->get_subcommands().empty()) current = current->get_subcommands().back();
  std::vector<std::string> command_names;
  for (const CLI::App* command : current->get_subcommands({}))
    command_names.push_back(command->get_name());
  if (command_names.empty()) return "";
  const std::string available_hint =
      absl::StrCat("; available commands: ", absl::StrJoin(command_names, ", "));
  const std::vector<std::string> words = app.remaining(/*recurse=*/true);
  if (words.empty())
    return absl::StrCat(current->get_name(), " requires a subcommand", available_hint);
  const std::string& word = words.front();
  const auto closest_name = std::min_element(
      command_names.begin(), command_names.end(),
      [&](auto& a, auto& b) { return EditDistance(word, a) < EditDistance(word, b); });
  return absl::StrCat("unknown command \"", word, "\" for ", current->get_name(),
                      EditDistance(word, *closest_name) <= 2
                          ? absl::StrCat("; did you mean \"", *closest_name, "\"?")
                          : available_hint);
}

// Adds the help command. `help member add` is equivalent to `member add --help`.
void AddHelpCommand(CLI::App& app, Action& action) {
  const auto words = std::make_shared<std::vector<std::string>>();
  auto* help = app.add_subcommand("help", "Prints help for a command");
  help->add_option("command", *words, "Command name, such as 'member add'");
  help->callback([&app, &action, words] {
    action = [&app, words](const Session&) {
      const CLI::App* current = &app;
      std::string path = app.get_name();
      for (const std::string& word : *words) {
        const auto found = current->get_subcommands(
            [&word](const CLI::App* command) { return command->get_name() == word; });
        if (found.empty()) {
          return Session::FailInput(absl::InvalidArgumentError(
              absl::StrCat("unknown command \"", word, "\" for ", path)));
        }
        current = found.front();
        absl::StrAppend(&path, " ", word);
      }
      std::cout << current->get_formatter()->make_help(current, path, CLI::AppFormatMode::Normal);
      return kOk;
    };
  });
}

// The lock and watch commands take a child command to run after "--". For those two commands, this
// function removes "--" and the child command from `words` and returns the child command. The child
// command must be hidden from CLI11, which would parse an argument such as "[a,b]" as a list.
std::vector<std::string> ExtractChildCommand(const CLI::App& app,
                                             absl::Span<const char* const>& words) {
  const auto separator = std::find(words.begin(), words.end(), absl::string_view("--"));
  const auto synodctl_words = words.first(static_cast<size_t>(separator - words.begin()));
  const CLI::App* command = FindCommand(app, synodctl_words.subspan(1));
  if (separator == words.end() || command == nullptr ||
      (command->get_name() != "lock" && command->get_name() != "watch")) {
    return {};
  }
  return {separator + 1, std::exchange(words, synodctl_words).end()};
}

}  // namespace

ExitCode Run(int argc, const char* const* argv) {
  CLI::App app("A command-line client for Synod.", "synodctl");
  GlobalFlags flags;
  Action action;
  AddGlobalFlags(app, flags);
  app.fallthrough();  // Allow global flags after the subcommand, as etcdctl does.
  app.require_subcommand(1);
  app.set_version_flag("--version", "synodctl " + BuildDescription());
  app.add_subcommand("version", "Prints the version of synodctl")->callback([&action] {
    action = [](const Session&) {
      std::cout << "synodctl version: " << BuildDescription() << "\nAPI version: " << kEtcdMajor
                << "." << kEtcdMinor << "\n";
      return kOk;
    };
  });
  AddKvCommands(app, action);
  AddLeaseCommands(app, action);
  std::vector<std::string> child_command;
  AddWatchCommand(app, child_command, action);
  AddLockCommands(app, child_command, action);
  AddClusterCommands(app, action);
  AddMaintenanceCommands(app, action);
  AddSnapshotCommands(app, action);
  AddRecoverCommand(app, action);
  AddAuthCommands(app, action);
  AddUserCommands(app, action);
  AddRoleCommands(app, action);
  AddBalancerCommands(app, action);
  AddNodeCommands(app, action);
  AddClusterVersionCommand(app, action);
  AddHelpCommand(app, action);
  AddCompletionCommand(app, action);
  absl::Span<const char* const> words(argv, static_cast<size_t>(argc));
  if (words.size() > 2 && words[1] == absl::string_view("__complete")) {
    PrintCompletions(app, words.subspan(2));
    return kOk;
  }
  child_command = ExtractChildCommand(app, words);
  try {
    app.parse(static_cast<int>(words.size()), words.data());
  } catch (const CLI::RequiredError& error) {
    const std::string missing_command_error = MissingCommandError(app);
    if (missing_command_error.empty()) {
      app.exit(error);
    } else {
      std::cerr << "Error: " << missing_command_error << "\n";
    }
    return kBadArguments;
  } catch (const CLI::ParseError& error) {
    return app.exit(error) == 0 ? kOk : kBadArguments;
  }
  const absl::StatusOr<Session> session = Session::Make(flags);
  if (!session.ok()) {
    std::cerr << "Error: " << session.status().message() << "\n";
    return kBadArguments;
  }
  return action(*session);
}

}  // namespace synod::ctl
