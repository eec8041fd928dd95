// The `recover` command, which works on data directories and does not connect to a server.
#include <CLI/CLI.hpp>
#include <filesystem>
#include <iostream>
#include <limits>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "common/process/private_files.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/recovery/new_cluster.h"
#include "services/node/recovery/shard_copies.h"
#include "services/tools/ctl/cli/archive_flags.h"
#include "services/tools/ctl/commands/backup_destination.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

struct RecoverArguments {
  std::vector<std::string> source_dirs;
  std::vector<std::string> lost_shards;
  std::string snapshot;
  archive::S3Options s3;
  recovery::NewMember member;
  bool skip_damaged_values = false;
  bool dry_run = false;
};

Json RecoveryReportToJson(const recovery::Report& report) {
  Json skipped_keys = Json::array();
  for (const std::string& key : report.skipped.keys) {
    skipped_keys.push_back(absl::Base64Escape(key));
  }
  Json skipped_ranges = Json::array();
  for (const auto& [lower, upper] : report.skipped.ranges) {
    skipped_ranges.push_back(
        Json{{"from", absl::Base64Escape(lower)}, {"to", absl::Base64Escape(upper)}});
  }
  return {{"cluster_id", report.cluster.value()},
          {"member_id", report.self.id.value()},
          {"name", report.self.name},
          {"chosen_slot", report.chosen.slot.value()},
          {"chosen_revision", report.chosen.revision},
          {"last_slot", report.last.slot.value()},
          {"last_revision", report.last.revision},
          {"accepted_commands", report.accepted_commands},
          {"skipped_membership_changes", report.skipped_membership_changes},
          {"dropped_slots", report.dropped_slots},
          {"skipped_keys", skipped_keys},
          {"skipped_ranges", skipped_ranges},
          {"auth_enabled", report.auth_enabled},
          {"warnings", recovery::FormatWarnings(report)}};
}

absl::StatusOr<std::unique_ptr<recovery::Survivor>> OpenSurvivorAndPrintReport(
    const RecoverArguments& arguments, const std::string& work_parent_dir, ResultPrinter& result) {
  std::vector<std::unique_ptr<recovery::Survivor>> members;
  for (const std::string& dir : arguments.source_dirs) {
    ASSIGN_OR_RETURN(
        auto member, WithProgress("Reading " + dir, [&] {
          return recovery::Survivor::Open({.data_dir = dir,
                                           .work_parent_dir = work_parent_dir,
                                           .skip_damaged_values = arguments.skip_damaged_values});
        }));
    const recovery::Report& report = member->report();
    result.Add(Json::object(), absl::StrJoin(recovery::FormatSummary(report), "\n") + "\n");
    if (!report.shard.empty()) {
      result.Append("shards", {{"shard", report.shard}, {"member", RecoveryReportToJson(report)}},
                    "");
    }
    members.push_back(std::move(member));
  }
  std::unique_ptr<recovery::Survivor> survivor;
  if (members.size() == 1 && members[0]->report().shard.empty() && arguments.lost_shards.empty()) {
    survivor = std::move(members[0]);
  } else {
    ASSIGN_OR_RETURN(survivor, WithProgress("Merging the shards", [&] {
                       return recovery::Survivor::MergeShards(std::move(members),
                                                              arguments.lost_shards);
                     }));
  }
  const recovery::Report& report = survivor->report();
  result.Add(RecoveryReportToJson(report), "");
  for (const std::string& warning : recovery::FormatWarnings(report)) {
    std::cerr << "Warning: " << warning << "\n";
  }
  return survivor;
}

absl::Status FinishDryRun(const std::string& target, ResultPrinter& result) {
  result.Add({{"verified_target", target}}, "Dry run: " + target + " can be written\n");
  return absl::OkStatus();
}

absl::Status RecoverToSnapshot(const RecoverArguments& arguments, ResultPrinter& result) {
  const std::string& path = arguments.snapshot;
  BackupDestination file(path, arguments.s3);
  for (const std::string& source : arguments.source_dirs) {
    RETURN_IF_ERROR(recovery::CheckOutsideSource(path, source));
  }
  RETURN_IF_ERROR(file.Create());
  ASSIGN_OR_RETURN(const auto survivor,
                   OpenSurvivorAndPrintReport(arguments, file.directory(), result));
  const auto write = [&file](absl::string_view chunk) { return file.Write(chunk); };
  RETURN_IF_ERROR(WithProgress("Writing " + path, [&] { return survivor->WriteSnapshot(write); }));
  if (arguments.dry_run) return FinishDryRun(path, result);
  RETURN_IF_ERROR(file.Finish());
  result.Add({{"snapshot", path}}, "Snapshot saved at " + path + "\n");
  return absl::OkStatus();
}

absl::Status RecoverToDataDir(const RecoverArguments& arguments, ResultPrinter& result) {
  recovery::NewMember member = arguments.member;
  // A dry run takes every step in a temporary directory, to which `dir` then refers.
  const std::string& dir = member.data_dir;
  for (const std::string& source : arguments.source_dirs) {
    RETURN_IF_ERROR(recovery::CheckOutsideSource(dir, source));
  }
  std::unique_ptr<recovery::WorkDirectory> trial_dir;
  if (arguments.dry_run) {
    ASSIGN_OR_RETURN(trial_dir, recovery::CreateTrialDataDir(dir));
    member.data_dir = trial_dir->path();
  }
  ASSIGN_OR_RETURN(const datadir::DataDirLock lock, recovery::LockEmptyDataDir(dir));

  ASSIGN_OR_RETURN(auto survivor, OpenSurvivorAndPrintReport(arguments, dir, result));
  const recovery::Report report = survivor->report();
  if (member.name.empty()) member.name = report.self.name;
  if (member.peer_urls.empty()) {
    member.peer_urls = absl::StrJoin(report.self.peer_urls, ",");
  }
  if (member.name.empty() || member.peer_urls.empty()) {
    return absl::InvalidArgumentError(
        "the data directory does not record this member's name and peer URLs; set --name and "
        "--initial-advertise-peer-urls");
  }
  ASSIGN_OR_RETURN(const auto created, WithProgress("Writing " + dir, [&] {
                     return recovery::CreateNewCluster(std::move(survivor), member);
                   }));
  if (arguments.dry_run) return FinishDryRun(arguments.member.data_dir, result);
  const auto [uuid, revision] = created;
  const Json new_cluster = {{"uuid", uuid.ToString()},
                            {"revision", revision},
                            {"name", member.name},
                            {"data_dir", dir},
                            {"peer_urls", member.peer_urls}};
  result.Add(
      {{"new_cluster", new_cluster}},
      absl::StrCat(kBalancerSettingsNote, "Created cluster ", uuid.ToString(), " at revision ",
                   revision, ". Start its only member with:\n  synod-node --name=",
                   QuoteForShell(member.name), " --data-dir=", QuoteForShell(dir),
                   " --initial-advertise-peer-urls=", QuoteForShell(member.peer_urls), " ...\n"));
  return absl::OkStatus();
}

absl::Status PrintRecoveryReport(const RecoverArguments& arguments, ResultPrinter& result) {
  std::error_code error;
  const std::string temp_dir = std::filesystem::temp_directory_path(error);
  if (error) return absl::ErrnoToStatus(error.value(), "cannot use $TMPDIR");
  RETURN_IF_ERROR(OpenSurvivorAndPrintReport(arguments, temp_dir, result).status());
  std::cerr << "Warning: add --data-dir or --snapshot to also check free space and permissions\n";
  return absl::OkStatus();
}

absl::Status LockSourcesAndRecover(const RecoverArguments& arguments, ResultPrinter& result) {
  std::vector<datadir::DataDirLock> locks;
  for (const std::string& source : arguments.source_dirs) {
    absl::StatusOr<datadir::DataDirLock> lock =
        datadir::DataDirLock::Acquire(source, datadir::DataDirLock::Mode::kExisting);
    if (absl::IsFailedPrecondition(lock.status())) {
      return absl::FailedPreconditionError(
          absl::StrCat(lock.status().message(), "; specify the data directory of a stopped node"));
    }
    RETURN_IF_ERROR(lock.status());
    locks.push_back(*std::move(lock));
  }
  if (!arguments.snapshot.empty()) return RecoverToSnapshot(arguments, result);
  if (!arguments.member.data_dir.empty()) return RecoverToDataDir(arguments, result);
  return PrintRecoveryReport(arguments, result);
}

ExitCode RunRecover(const Session& session, const RecoverArguments& arguments) {
  ResultPrinter result(session.json());
  SetPrivateUmask();
  const absl::Status status = LockSourcesAndRecover(arguments, result);
  if (status.ok()) return kOk;
  Session::Fail(status);
  return kError;  // The other exit codes describe connections and servers.
}

}  // namespace

void AddRecoverCommand(CLI::App& app, Action& action) {
  const auto arguments = std::make_shared<RecoverArguments>();
  recovery::NewMember& member = arguments->member;
  const auto check_path = [](const std::string& value) -> std::string {
    if (value == "-") return "cannot write to stdout; specify a path";
    return value.empty() ? "must not be empty" : "";
  };
  auto* command = app.add_subcommand(
      "recover", "Recovers the data of a stopped member after the cluster has lost its quorum");
  command
      ->add_option("source", arguments->source_dirs,
                   "The member's data directory, or one for each shard (not modified)")
      ->type_name("DIR")
      ->required();
  command
      ->add_option("--lost-shard", arguments->lost_shards,
                   "Recover without the keys that only this shard has (repeatable)")
      ->type_name("NAME")
      ->allow_extra_args(false);
  auto* shard_only = command->add_flag_callback(
      "--shard-only", [arguments] { arguments->lost_shards.push_back(recovery::kAllOtherShards); },
      "Write only the keys that this directory's shard owns, for use with undo --from");
  auto* snapshot = command
                       ->add_option("--snapshot", arguments->snapshot,
                                    "Write the data to this file or s3://BUCKET/FILE")
                       ->type_name("BACKUP")
                       ->check(check_path);
  AddS3Flags(*command, arguments->s3);
  shard_only->needs(snapshot)->excludes("--lost-shard");
  auto* data_dir = command
                       ->add_option("--data-dir", member.data_dir,
                                    "Create a one-member cluster in this empty directory")
                       ->type_name("DIR")
                       ->check(check_path)
                       ->excludes(snapshot);
  auto* dry_run = command->add_flag("--dry-run", arguments->dry_run,
                                    "Verify the data and the target, but keep no result");
  command->add_flag("--skip-damaged-values", arguments->skip_damaged_values,
                    "Omit and list damaged keys, and the writes from a damaged log slot on");
  command->add_option("--name", member.name, "Name of the new member (default: unchanged)")
      ->type_name("NAME")
      ->needs(data_dir);
  command
      ->add_option("--initial-advertise-peer-urls", member.peer_urls,
                   "Peer URLs of the new member (default: unchanged)")
      ->type_name("URLS")
      ->needs(data_dir);
  command->add_option("--bump-revision", member.bump_revision, kBumpRevisionHelp)
      ->check(CLI::Range(int64_t{1}, std::numeric_limits<int64_t>::max()))
      ->needs(data_dir);
  command->callback([=, &action] {
    const bool has_mode = snapshot->count() + data_dir->count() + dry_run->count() > 0;
    action = [arguments, has_mode](const Session& session) {
      if (has_mode) return RunRecover(session, *arguments);
      return Session::FailUsage("recover requires --snapshot=FILE, --data-dir=DIR or --dry-run");
    };
  });
}

}  // namespace synod::ctl
