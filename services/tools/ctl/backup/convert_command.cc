// The `convert` command, which works on data directories and does not connect to a server.
#include <CLI/CLI.hpp>
#include <memory>
#include <string>

#include "absl/strings/str_format.h"
#include "common/process/private_files.h"
#include "services/tools/conversion/convert.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

struct ConvertArguments {
  std::string old_dir;
  std::string new_dir;
};

ExitCode RunConvert(const Session& session, const ConvertArguments& arguments) {
  SetPrivateUmask();
  const auto report = WithProgress("Converting " + arguments.old_dir, [&] {
    return conversion::ConvertDataDir(arguments.old_dir, arguments.new_dir);
  });
  if (!report.ok()) {
    Session::Fail(report.status());
    return kError;  // The other exit codes describe connections and servers.
  }
  ResultPrinter result(session.json());
  result.Add({{"cluster_id", report->cluster.value()},
              {"member_id", report->member.value()},
              {"revision", report->revision},
              {"logged_slots", report->logged_slots},
              {"data_dir", arguments.new_dir}},
             absl::StrFormat("Converted member %x of cluster %x into %s (revision %d, and %d later "
                             "log slots).\nConvert the other members before you start any.\n",
                             report->member.value(), report->cluster.value(), arguments.new_dir,
                             report->revision, report->logged_slots));
  return kOk;
}

}  // namespace

void AddConvertCommand(CLI::App& app, Action& action) {
  const auto arguments = std::make_shared<ConvertArguments>();
  const auto check_not_empty = [](const std::string& value) -> std::string {
    return value.empty() ? "must not be empty" : "";
  };
  auto* command = app.add_subcommand(
      "convert", "Converts the data directory of a stopped member of release 1.1.0");
  command->add_option("source", arguments->old_dir, "The member's data directory (not modified)")
      ->type_name("DIR")
      ->check(check_not_empty)
      ->required();
  command->add_option("--data-dir", arguments->new_dir, "The new data directory; must be empty")
      ->type_name("DIR")
      ->check(check_not_empty)
      ->required();
  command->callback([arguments, &action] {
    action = [arguments](const Session& session) { return RunConvert(session, *arguments); };
  });
}

}  // namespace synod::ctl
