// `migrate` imports the data directory or the snapshot of an etcd member. Unlike the restore
// commands, it also checks that all members of etcd are migrated, and with the same data. With
// --follow, it works on running clusters instead (follow/follow_command.h).
#include <CLI/CLI.hpp>
#include <algorithm>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "common/process/private_files.h"
#include "services/node/migration/etcd_source.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/import.h"
#include "services/tools/ctl/follow/follow_command.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

struct MigrateArguments {
  migration::EtcdSourceOptions source;
  Import import;
  bool dry_run = false;
  FollowArguments follow;
};

absl::Status MigrateData(MigrateArguments& arguments, bool has_target, ResultPrinter& result) {
  recovery::RestoreOptions& member = arguments.import.member;
  ASSIGN_OR_RETURN(const auto database, WithProgress("Reading " + arguments.source.path, [&] {
                     return migration::OpenEtcdSource(arguments.source);
                   }));
  ProgressMeter progress("Checking limits");
  RETURN_IF_ERROR(arguments.import.Check(database, progress, result));
  ASSIGN_OR_RETURN(member.fingerprint, WithProgress("Computing the fingerprint", [&] {
                     return migration::Fingerprint(database);
                   }));
  const std::string hex = absl::StrCat(absl::Hex(*member.fingerprint, absl::kZeroPad16));
  result.Add({{"fingerprint", hex}},
             "Fingerprint: " + hex + " (must be the same on all members)\n");
  if (arguments.dry_run)
    return has_target ? recovery::CreateTrialDataDir(member.data_dir).status() : absl::OkStatus();

  SetPrivateUmask();
  ASSIGN_OR_RETURN(const std::string dir, WithProgress("Writing " + member.data_dir, [&] {
                     return recovery::RestoreDataDir(database, member);
                   }));
  result.Add(
      {{"data_dir", dir}},
      absl::StrCat("Migrated. Start synod-node with --data-dir=", dir, "\n",
                   member.is_standby ? "Then run 'synodctl migrate --follow=ENDPOINTS'\n" : ""));
  return absl::OkStatus();
}

ExitCode Migrate(const Session& session, const CLI::App& command, MigrateArguments arguments) {
  if (command.count("--follow") > 0) return RunFollowCommand(session, arguments.follow);
  if (command.count("source") == 0) {
    return Session::FailUsage(
        "migrate needs etcd's data directory or snapshot, or --follow; see 'synodctl migrate -h'");
  }
  if (const absl::Status status = arguments.import.ApplyConfigFile(command); !status.ok())
    return Session::FailInput(status);
  recovery::RestoreOptions& member = arguments.import.member;
  const auto members =
      ParseInitialCluster({.name = member.name,
                           .initial_cluster = member.initial_cluster,
                           .initial_advertise_peer_urls = member.initial_advertise_peer_urls});
  if (!members.ok()) return Session::FailInput(members.status());
  if (member.is_standby) member.bump_revision = 0;
  const bool has_target = !member.data_dir.empty() || !member.initial_cluster.empty();
  if (member.data_dir.empty()) member.data_dir = DefaultDataDir(member.name);
  // A dry run can check the data before the new cluster has been planned.
  if (!arguments.dry_run || !member.initial_cluster.empty())
    arguments.source.new_member_count = members->size();

  ResultPrinter result(session.json());
  const absl::Status status = MigrateData(arguments, has_target, result);
  return status.ok() ? kOk : Session::FailReadingBackup(status);
}

}  // namespace

void AddMigrateCommand(CLI::App& app, Action& action) {
  const auto arguments = std::make_shared<MigrateArguments>();
  arguments->import.member.name = kDefaultMemberName;
  arguments->import.always_checks_limits = true;
  auto* migrate = app.add_subcommand(
      "migrate", "Copies etcd's data into a data directory, or follows a running etcd");
  SetAction(migrate, action, [arguments, migrate](const Session& session) {
    return Migrate(session, *migrate, *arguments);
  });
  migrate
      ->add_option("source", arguments->source.path,
                   "Data directory of a stopped etcd member, or an etcd snapshot file")
      ->type_name("PATH");
  migrate->add_option("--wal-dir", arguments->source.wal_dir, "Value of etcd's --wal-dir flag")
      ->type_name("DIR");
  arguments->import.AddMemberFlags(*migrate);
  arguments->import.AddFlags(*migrate);
  migrate->add_flag(
      "--allow-fewer-members", arguments->source.allow_fewer_members,
      "Migrate a snapshot even if --initial-cluster lists fewer members than etcd had");
  migrate->add_flag("--dry-run", arguments->dry_run, "Run the checks, but write nothing");
  migrate->add_flag("--standby", arguments->import.member.is_standby,
                    "Create a read-only cluster that --follow keeps identical to a running etcd");

  const std::vector<CLI::Option*> import_options = migrate->get_options();
  CLI::Option* const follow = arguments->follow.AddFlags(*migrate);
  // Newer releases of CLI11 also list the global flags.
  const std::vector<CLI::Option*> global_options = app.get_options();
  for (CLI::Option* const option : import_options) {
    if (option != migrate->get_help_ptr() && !std::ranges::contains(global_options, option))
      follow->excludes(option);
  }
}

}  // namespace synod::ctl
