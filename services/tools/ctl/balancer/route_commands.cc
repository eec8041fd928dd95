// The lb commands for the stored routes: apply, history and rollback.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdint>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/config/user_file.h"
#include "services/tools/ctl/balancer/admin_client.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/value_text.h"

namespace synod::ctl {
namespace {

using balancer::v1::StoredRoutes;

struct RoutesArguments {
  std::string file;
  uint64_t version = 0;  // 0 if it is not given.
  std::optional<uint64_t> if_version;
  bool dry_run = false;
};

// 0 selects the newest version.
absl::StatusOr<StoredRoutes> FetchRoutes(const AdminClient& client, uint64_t version) {
  balancer::v1::GetRoutesRequest request;
  request.set_version(version);
  return client.Call(&AdminClient::Admin::Stub::GetRoutes, request);
}

uint64_t NewestVersion(const StoredRoutes& routes) {
  return routes.history().empty() ? 0 : routes.history().rbegin()->version();
}

// Valid routes may still lead nowhere, for example if the balancer cannot read a registry.
void NoteEmptyPools(const AdminClient& client, std::ostream& notes) {
  const auto first =
      client.Call(&AdminClient::Admin::Stub::GetState, balancer::v1::GetStateRequest());
  if (!first.ok()) return;
  const auto note = [&notes](const balancer::v1::State& pool) {
    if (std::ranges::contains(pool.backends(), "ready", &balancer::v1::Backend::state)) return;
    notes << "pool " << pool.pool() << " has no ready backend; see 'synodctl lb status'\n";
  };
  note(*first);
  std::ranges::for_each(first->other_pools(), note);
}

// The balancer stores `text` only if `current` is still the newest version, so the operator has
// seen every change that it replaces.
ExitCode ReplaceRoutes(const Session& session, const AdminClient& client,
                       const StoredRoutes& current, const std::string& text,
                       const RoutesArguments& arguments) {
  std::ostream& notes = session.json() ? std::cerr : std::cout;
  const uint64_t current_version = NewestVersion(current);
  notes << (current_version == 0 ? "no routes are stored yet\n"
                                 : absl::StrCat(text == current.text() ? "no changes to version "
                                                                       : "changes to version ",
                                                current_version, "\n"))
        << FormatValueDiff(current.text(), text) << std::flush;

  balancer::v1::ApplyRoutesRequest request;
  request.set_text(text);
  request.set_base_version(arguments.if_version.value_or(current_version));
  request.set_dry_run(arguments.dry_run);
  const auto state = client.Call(&AdminClient::Admin::Stub::ApplyRoutes, request, /*waits=*/true);
  if (absl::IsInvalidArgument(state.status())) return Session::FailInput(state.status());
  if (!state.ok()) return Session::Fail(state.status());

  const balancer::v1::BalancerList& list = state->balancers();
  if (session.json()) PrintJson(Json::parse(ToJson(list)));
  notes << (arguments.dry_run
                ? "the routes are valid, and were not stored\n"
                : absl::StrCat("the routes are stored as version ", list.routes_version(), "\n"));
  const ExitCode exit_code =
      ReportConfirmations(list, arguments.dry_run ? "asked" : "updated", notes);
  if (!arguments.dry_run) NoteEmptyPools(client, notes);
  return exit_code;
}

ExitCode ApplyRoutesFile(const Session& session, const RoutesArguments& arguments) {
  const absl::StatusOr<std::string> text = ReadUserTextFile(arguments.file);
  if (!text.ok()) {
    return Session::FailInput(
        absl::InvalidArgumentError(absl::StrCat(arguments.file, ": ", text.status().message())));
  }
  const absl::StatusOr<AdminClient> client = AdminClient::ConnectToAny(session);
  if (!client.ok()) return Session::Fail(client.status());
  const absl::StatusOr<StoredRoutes> current = FetchRoutes(*client, /*version=*/0);
  if (!current.ok()) return Session::Fail(current.status());
  return ReplaceRoutes(session, *client, *current, *text, arguments);
}

ExitCode RollBackRoutes(const Session& session, const RoutesArguments& arguments) {
  const absl::StatusOr<AdminClient> client = AdminClient::ConnectToAny(session);
  if (!client.ok()) return Session::Fail(client.status());
  const absl::StatusOr<StoredRoutes> current = FetchRoutes(*client, /*version=*/0);
  if (!current.ok()) return Session::Fail(current.status());
  if (arguments.version == 0 && current->history_size() < 2)
    return Session::Fail(absl::NotFoundError("the stored routes have no earlier version"));

  const absl::StatusOr<StoredRoutes> earlier = FetchRoutes(
      *client, arguments.version != 0 ? arguments.version : NewestVersion(*current) - 1);
  if (!earlier.ok()) return Session::Fail(earlier.status());
  return ReplaceRoutes(session, *client, *current, earlier->text(), arguments);
}

ExitCode PrintRoutesHistory(const Session& session, const RoutesArguments& arguments) {
  const absl::StatusOr<AdminClient> client = AdminClient::ConnectToAny(session);
  if (!client.ok()) return Session::Fail(client.status());
  const absl::StatusOr<StoredRoutes> routes = FetchRoutes(*client, arguments.version);
  if (!routes.ok()) return Session::Fail(routes.status());

  std::vector<Row> rows;
  for (const StoredRoutes::Version& version : routes->history()) {
    rows.push_back({absl::StrCat(version.version()),
                    FormatTimeText(absl::FromUnixMillis(version.time_ms())), version.author(),
                    FormatBytes(version.bytes())});
  }
  if (session.json()) {
    PrintJson(Json::parse(ToJson(*routes)));
  } else if (arguments.version != 0) {
    std::cout << routes->text();
  } else {
    std::cout << (rows.empty() ? "no routes are stored; see 'synodctl lb apply'\n"
                               : FormatColumns({"VERSION", "TIME", "AUTHOR", "SIZE"}, rows));
  }
  return kOk;
}

}  // namespace

void AddRouteCommands(CLI::App& lb, Action& action) {
  const auto arguments = std::make_shared<RoutesArguments>();
  const auto add = [&](const char* name, const char* help,
                       ExitCode (*run)(const Session&, const RoutesArguments&)) {
    return SetAction(lb.add_subcommand(name, help), action,
                     [arguments, run](const Session& session) { return run(session, *arguments); });
  };

  CLI::App* const apply =
      add("apply", "Validates and stores the pools and routes of all balancers", ApplyRoutesFile);
  apply->add_option("file", arguments->file, "YAML or JSON file with the keys pools and routes")
      ->type_name("FILE")
      ->required();
  CLI::App* const history =
      add("history", "Lists the versions of the stored routes, or prints one", PrintRoutesHistory);
  history->add_option("version", arguments->version, "Version to print");
  CLI::App* const rollback =
      add("rollback", "Stores an earlier version of the routes as the newest", RollBackRoutes);
  rollback->add_option("version", arguments->version,
                       "Version to return to (default: the previous one)");

  for (CLI::App* const command : {apply, rollback}) {
    command->add_flag("--dry-run", arguments->dry_run,
                      "Show the changes and validate them, but store nothing");
    command->add_option(
        "--if-version", arguments->if_version,
        "Fail unless this is the newest stored version; 0 means that there is none");
  }
}

}  // namespace synod::ctl
