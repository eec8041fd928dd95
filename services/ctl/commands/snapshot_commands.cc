// The `snapshot status`, `snapshot restore` and `migrate` commands. Backups use etcd's snapshot
// format. None of these commands connects to a server.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/status_macros.h"
#include "common/net/initial_cluster.h"
#include "common/process/private_files.h"
#include "services/backup/backup_file.h"
#include "services/ctl/cli/flag_types.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/progress_meter.h"
#include "services/ctl/output/result_printer.h"
#include "services/ctl/output/table.h"
#include "services/migration/data_limits.h"
#include "services/migration/etcd_source.h"
#include "services/recovery/restore.h"

namespace synod::ctl {
namespace {

using recovery::RestoreOptions;

struct SnapshotArguments {
  std::string file;
  bool skip_hash_check = false;
  RestoreOptions restore = {.bump_revision = recovery::kDefaultRevisionBump};
};

struct MigrateArguments {
  migration::EtcdSourceOptions source;
  migration::DataLimits limits;
  RestoreOptions restore = {.name = kDefaultMemberName,
                            .bump_revision = recovery::kDefaultRevisionBump};
  bool dry_run = false;
  bool ignore_limits = false;
};

// A synod-node flag that `snapshot restore` and `migrate` also accept.
struct NodeFlag {
  const char* name;
  const char* type;
  std::string RestoreOptions::*value;
};
constexpr NodeFlag kNodeFlags[] = {
    {"--name", "NAME", &RestoreOptions::name},
    {"--data-dir", "DIR", &RestoreOptions::data_dir},
    {"--initial-cluster", "NAME=URL,...", &RestoreOptions::initial_cluster},
    {"--initial-cluster-token", "TOKEN", &RestoreOptions::initial_cluster_token},
    {"--initial-advertise-peer-urls", "URLS", &RestoreOptions::initial_advertise_peer_urls},
};

ExitCode FailWithFileError(const SnapshotArguments& arguments, const absl::Status& status) {
  return Session::Fail({status.code(), absl::StrCat(arguments.file, ": ", status.message())});
}

ExitCode PrintSnapshotStatus(const Session& session, const SnapshotArguments& arguments) {
  ProgressMeter progress("Reading " + arguments.file);
  const auto file = backup::OpenBackup(arguments.file, backup::HashCheck::kIfPresent,
                                       [&](uint64_t bytes) { progress.Add(bytes); });
  const auto info = file.ok() ? backup::GetBackupStatus(*file) : file.status();
  progress.Stop();
  if (!info.ok()) return FailWithFileError(arguments, info.status());
  const Row row = {absl::StrCat(absl::Hex(info->hash)), absl::StrCat(info->revision),
                   absl::StrCat(info->key_count), FormatBytes(info->size_bytes), info->version};
  if (session.json()) {
    PrintJson({{"hash", info->hash},
               {"revision", info->revision},
               {"totalKey", info->key_count},
               {"totalSize", info->size_bytes},
               {"version", info->version}});
  } else if (session.output_format() == "table") {
    std::cout << FormatTable({"HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"}, {row});
  } else {
    std::cout << absl::StrJoin(row, ", ") << "\n";
  }
  return kOk;
}

// Formats the nonempty fields of `options` as synod-node command-line flags.
std::string FormatNodeFlags(const RestoreOptions& options) {
  std::vector<std::string> flags;
  for (const NodeFlag& flag : kNodeFlags) {
    const std::string& value = options.*flag.value;
    if (!value.empty()) flags.push_back(absl::StrCat(flag.name, "=", value));
  }
  return absl::StrJoin(flags, " ");
}

ExitCode RestoreSnapshot(const Session& session, const SnapshotArguments& arguments) {
  if (arguments.restore.bump_revision < 1) {
    return Session::FailInput(absl::InvalidArgumentError(
        "--bump-revision must be at least 1 so that existing watchers detect the restore"));
  }
  ProgressMeter progress("Reading " + arguments.file);
  const auto check =
      arguments.skip_hash_check ? backup::HashCheck::kSkipped : backup::HashCheck::kRequired;
  const auto file =
      backup::OpenBackup(arguments.file, check, [&](uint64_t bytes) { progress.Add(bytes); });
  SetPrivateUmask();
  const auto dir = file.ok() ? recovery::RestoreDataDir(*file, arguments.restore) : file.status();
  progress.Stop();
  if (!file.ok()) return FailWithFileError(arguments, file.status());
  if (!dir.ok()) return Session::Fail(dir.status());
  const std::string node_flags = FormatNodeFlags(arguments.restore);
  ResultPrinter(session.json())
      .Add({{"data_dir", *dir}, {"node_flags", node_flags}},
           absl::StrCat("Restored into ", *dir, "\nRestore all other members from the same file, ",
                        "then start each member with:\n  synod-node ", node_flags, " ...\n"));
  return kOk;
}

// Prints the data that exceeds a limit. Returns an error if the migration must not proceed.
absl::Status ReportLimits(const backup::BoltFile& database, const MigrateArguments& arguments,
                          ResultPrinter& result) {
  ASSIGN_OR_RETURN(const auto report, WithProgress("Checking limits", [&] {
                     return migration::CheckDataLimits(database, arguments.limits);
                   }));
  result.Add({{"keys", report.key_count},
              {"estimated_bytes", report.estimated_bytes},
              {"violations", Json::array()}},
             absl::StrCat("Keys: ", report.key_count, " (about ",
                          FormatBytes(report.estimated_bytes), ")\n"));
  for (const std::string& violation : report.violations) {
    result.Append("violations", violation, "Exceeds a limit: " + violation + "\n");
  }
  if (report.violations.empty() || (report.can_import && arguments.ignore_limits)) {
    return absl::OkStatus();
  }
  return absl::FailedPreconditionError(
      absl::StrCat("the data exceeds Synod's limits, so nothing was written; change it in etcd",
                   report.can_import ? ", or add --ignore-limits to migrate it as it is" : ""));
}

ExitCode Migrate(const Session& session, MigrateArguments arguments) {
  ResultPrinter result(session.json());
  RestoreOptions& restore = arguments.restore;
  const auto members =
      ParseInitialCluster({.name = restore.name,
                           .initial_cluster = restore.initial_cluster,
                           .initial_advertise_peer_urls = restore.initial_advertise_peer_urls});
  if (!members.ok()) return Session::FailInput(members.status());
  if (restore.data_dir.empty()) restore.data_dir = DefaultDataDir(restore.name);
  // A dry run can check the data before the new cluster has been planned.
  if (!arguments.dry_run || !restore.initial_cluster.empty()) {
    arguments.source.new_member_count = members->size();
  }
  arguments.limits.data_dir = restore.data_dir;

  const auto database = WithProgress("Reading " + arguments.source.path,
                                     [&] { return migration::OpenEtcdSource(arguments.source); });
  if (!database.ok()) return Session::Fail(database.status());
  if (auto status = ReportLimits(*database, arguments, result); !status.ok()) {
    return Session::Fail(status);
  }
  const absl::StatusOr<uint64_t> fingerprint =
      WithProgress("Computing the fingerprint", [&] { return migration::Fingerprint(*database); });
  if (!fingerprint.ok()) return Session::Fail(fingerprint.status());
  const std::string hex = absl::StrCat(absl::Hex(*fingerprint, absl::kZeroPad16));
  result.Add({{"fingerprint", hex}},
             "Fingerprint: " + hex + " (must be the same on all members)\n");
  if (arguments.dry_run) return kOk;

  restore.fingerprint = *fingerprint;
  SetPrivateUmask();
  const auto dir = WithProgress("Writing " + restore.data_dir,
                                [&] { return recovery::RestoreDataDir(*database, restore); });
  if (!dir.ok()) return Session::Fail(dir.status());
  result.Add({{"data_dir", *dir}}, "Migrated. Start synod-node with --data-dir=" + *dir + "\n");
  return kOk;
}

void AddNodeFlags(CLI::App& command, RestoreOptions& options) {
  for (const NodeFlag& flag : kNodeFlags) {
    command
        .add_option(flag.name, options.*flag.value,
                    absl::StrCat("Value of the restored member's ", flag.name, " flag"))
        ->type_name(flag.type);
  }
}

void AddMigrateCommand(CLI::App& app, Action& action) {
  const auto arguments = std::make_shared<MigrateArguments>();
  auto* migrate = app.add_subcommand(
      "migrate", "Checks etcd's data against Synod's limits and copies it into a data directory");
  SetAction(migrate, action,
            [arguments](const Session& session) { return Migrate(session, *arguments); });
  migrate
      ->add_option("source", arguments->source.path,
                   "Data directory of a stopped etcd member, or an etcd snapshot file")
      ->required();
  migrate->add_option("--wal-dir", arguments->source.wal_dir, "Value of etcd's --wal-dir flag")
      ->type_name("DIR");
  AddNodeFlags(*migrate, arguments->restore);
  AddSizeFlag(*migrate, "--max-request-bytes", arguments->limits.max_request_bytes,
              "Value of the restored member's --max-request-bytes flag");
  AddSizeFlag(*migrate, "--quota-backend-bytes", arguments->limits.quota_backend_bytes,
              "Value of the restored member's --quota-backend-bytes flag");
  migrate->add_flag(
      "--allow-fewer-members", arguments->source.allow_fewer_members,
      "Migrate a snapshot even if --initial-cluster lists fewer members than etcd had");
  migrate->add_flag("--dry-run", arguments->dry_run, "Run the checks, but write nothing");
  migrate->add_flag("--ignore-limits", arguments->ignore_limits,
                    "Migrate even if data exceeds a limit");
}

}  // namespace

void AddSnapshotCommands(CLI::App& app, Action& action) {
  AddMigrateCommand(app, action);
  auto* snapshot = app.add_subcommand("snapshot", "Saves and restores snapshots in etcd's format")
                       ->require_subcommand(1);
  const auto arguments = std::make_shared<SnapshotArguments>();
  const auto add_command = [&](const char* name, const char* description, auto command) {
    auto* subcommand = snapshot->add_subcommand(name, description);
    SetAction(subcommand, action, [arguments, command](const Session& session) {
      return command(session, *arguments);
    });
    subcommand->add_option("file", arguments->file, "Snapshot file")->required();
    return subcommand;
  };
  AddSnapshotSaveCommand(*snapshot, action);
  add_command("status", "Verifies an etcd or Synod snapshot file and prints its status",
              PrintSnapshotStatus);
  auto* restore = add_command(
      "restore",
      "Restores an etcd or Synod snapshot into the data directory of a new cluster member",
      RestoreSnapshot);
  AddNodeFlags(*restore, arguments->restore);
  restore->add_flag(
      "--skip-hash-check", arguments->skip_hash_check,
      "Skip the integrity hash check (required for a file copied from a data directory)");
  restore
      ->add_option("--bump-revision", arguments->restore.bump_revision,
                   "Amount to add to the latest revision after the restore")
      ->capture_default_str();
  restore->add_flag("--mark-compacted")
      ->description(
          "Ignored; accepted for etcdutl compatibility (the restored revision is always marked "
          "compacted)");
}

}  // namespace synod::ctl
