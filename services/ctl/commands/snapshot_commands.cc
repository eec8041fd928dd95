// The `snapshot status` and `snapshot restore` commands. Backups use etcd's snapshot format.
// Neither command connects to a server.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/process/private_files.h"
#include "services/backup/backup_file.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/progress_meter.h"
#include "services/ctl/output/table.h"
#include "services/recovery/restore.h"

namespace synod::ctl {
namespace {

using recovery::RestoreOptions;

// By default, a restore adds this amount to the backup's revision. The new revision should exceed
// every revision that clients of the old cluster have seen, even if the backup is years old.
constexpr int64_t kDefaultRevisionBump = 1'000'000'000;

struct SnapshotArguments {
  std::string file;
  bool skip_hash_check = false;
  RestoreOptions restore = {.bump_revision = kDefaultRevisionBump};
};

// A synod-node flag that `snapshot restore` also accepts.
struct NodeFlag {
  const char* name;
  std::string RestoreOptions::*value;
};
constexpr NodeFlag kNodeFlags[] = {
    {"--name", &RestoreOptions::name},
    {"--data-dir", &RestoreOptions::data_dir},
    {"--initial-cluster", &RestoreOptions::initial_cluster},
    {"--initial-cluster-token", &RestoreOptions::initial_cluster_token},
    {"--initial-advertise-peer-urls", &RestoreOptions::initial_advertise_peer_urls},
};

ExitCode FailWithFileError(const SnapshotArguments& arguments, const absl::Status& status) {
  return Session::Fail({status.code(), absl::StrCat(arguments.file, ": ", status.message())});
}

ExitCode PrintSnapshotStatus(const Session& session, const SnapshotArguments& arguments) {
  ProgressMeter progress("read");
  const auto file = backup::OpenBackup(arguments.file, backup::HashCheck::kIfPresent,
                                       [&](uint64_t bytes) { progress.Add(bytes); });
  if (!file.ok()) return FailWithFileError(arguments, file.status());
  const auto info = backup::GetBackupStatus(*file);
  if (!info.ok()) return FailWithFileError(arguments, info.status());
  const Row row = {absl::StrCat(absl::Hex(info->hash)), absl::StrCat(info->revision),
                   absl::StrCat(info->key_count), FormatBytes(info->size_bytes), info->version};
  if (session.json()) {
    std::cout << absl::StrFormat(
        "{\"hash\":%d,\"revision\":%d,\"totalKey\":%d,\"totalSize\":%d,\"version\":\"%s\"}\n",
        info->hash, info->revision, info->key_count, info->size_bytes, info->version);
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

ExitCode RestoreSnapshot(const Session&, const SnapshotArguments& arguments) {
  if (arguments.restore.bump_revision < 1) {
    return Session::FailInput(absl::InvalidArgumentError(
        "--bump-revision must be at least 1 so that existing watchers detect the restore"));
  }
  ProgressMeter progress("read");
  const auto check =
      arguments.skip_hash_check ? backup::HashCheck::kSkipped : backup::HashCheck::kRequired;
  const auto file =
      backup::OpenBackup(arguments.file, check, [&](uint64_t bytes) { progress.Add(bytes); });
  if (!file.ok()) return FailWithFileError(arguments, file.status());
  SetPrivateUmask();
  const auto dir = recovery::RestoreDataDir(*file, arguments.restore);
  if (!dir.ok()) return Session::Fail(dir.status());
  std::cout
      << "Restored into " << *dir << "\n"
      << "Restore all other members from the same file, then start each member with:\n  synod-node "
      << FormatNodeFlags(arguments.restore) << " ...\n";
  return kOk;
}

}  // namespace

void AddSnapshotCommands(CLI::App& app, Action& action) {
  auto* snapshot = app.add_subcommand("snapshot", "Saves and restores snapshots in etcd's format")
                       ->require_subcommand(1);
  const auto arguments = std::make_shared<SnapshotArguments>();
  const auto add_command = [&](const char* name, const char* description, auto command) {
    auto* subcommand =
        snapshot->add_subcommand(name, description)->callback([&action, arguments, command] {
          action = [arguments, command](const Session& session) {
            return command(session, *arguments);
          };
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
  for (const NodeFlag& flag : kNodeFlags) {
    restore->add_option(flag.name, arguments->restore.*flag.value,
                        absl::StrCat("Value of the restored member's ", flag.name, " flag"));
  }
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
