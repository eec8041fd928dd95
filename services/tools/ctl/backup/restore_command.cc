// `restore` prepares one member's data directory from any backup, using the member's own
// configuration. The directory changes atomically, so the command can run before every start.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <functional>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/etcd/shard_map.h"
#include "common/process/private_files.h"
#include "services/node/bootstrap.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/file_names.h"
#include "services/node/datadir/wal_dir.h"
#include "services/node/etcd_data_dir.h"
#include "services/node/nested_data_dir.h"
#include "services/node/recovery/restore.h"
#include "services/storage/durable_file.h"
#include "services/storage/log/identity.h"
#include "services/tools/ctl/cli/archive_flags.h"
#include "services/tools/ctl/client/resolve_time.h"
#include "services/tools/ctl/commands/backup_source.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/import.h"

namespace synod::ctl {
namespace {

// A restored cluster starts above this revision, unlike one that started empty.
constexpr int64_t kMinRestoredRevision = 500'000'000;

struct RestoreArguments {
  BackupSource source;
  std::vector<std::string> identity_files;  // Need not exist unless there is something to restore.
  Import import;
  std::vector<std::string> node_flags;
  bool if_empty = false;
  bool is_time_relative = false;
};

// Any remnant of a member counts, because only the node can tell whether it is usable.
absl::StatusOr<bool> HasMemberData(const std::string& dir) {
  storage::Env* const env = storage::Env::Posix();
  const auto names = env->List(dir);
  if (absl::IsNotFound(names.status())) return false;
  RETURN_IF_ERROR(names.status());
  // A failed call proves nothing, and --if-empty must not succeed because of one.
  const auto proves_member = [](const absl::Status& status) -> absl::StatusOr<bool> {
    if (absl::IsNotFound(status)) return false;
    if (IoErrorClassOf(status) != IoErrorClass::kNone) return status;
    return true;
  };
  const auto is_member_data = [](const std::string& name) {
    return name == datadir::kPreRecoveryDir || name == datadir::kCommittedRecoveryDir ||
           (datadir::IsMemberData(name) && name != datadir::kLogDir);
  };
  if (std::ranges::any_of(*names, is_member_data)) return true;
  if (const absl::Status removal = datadir::CheckNotRemoved(env, dir); !removal.ok())
    return proves_member(removal);
  return proves_member(storage::ReadIdentity(env, datadir::LogDirOf(dir)).status());
}

// Returns why the member needs no restore, or an empty string if it needs one.
absl::StatusOr<std::string> FindReasonToSkipRestore(const node::NodeOptions& member,
                                                    bool if_empty) {
  ASSIGN_OR_RETURN(const bool has_data, HasMemberData(member.data_dir));
  if (has_data) {
    const std::string reason = member.data_dir + " already holds a member";
    if (if_empty) return reason;
    return absl::FailedPreconditionError(
        reason + "; to replace it, stop all members and move their data directories aside");
  }
  const bool is_listed = member.unlisted_peer_urls.empty();
  if (if_empty && (member.join_existing || !is_listed))
    return member.name + " is not an initial member, so it will join the other members";
  if (!is_listed) return absl::InvalidArgumentError(member.name + " is not in --initial-cluster");
  // A restored cluster starts only with all of its members, so this one has lost its data since.
  ASSIGN_OR_RETURN(const std::string running, node::FindRunningMember(member));
  if (running.empty()) return "";
  const std::string reason = "the cluster is running at " + running;
  if (if_empty && member.auto_join.enabled)
    return absl::StrCat(reason, ", so ", member.name, " will join it");
  return absl::FailedPreconditionError(absl::StrCat(
      reason, "; to restore it, stop all members first; if only ", member.name,
      " has lost its data, replace that member instead (see docs/operating/membership.md)"));
}

// Returns the location of the snapshot to restore. An archive is exported to `work_dir`, and sets
// `newest_revision` to its highest revision.
absl::StatusOr<std::string> FindOrExportSnapshot(const BackupSource& source,
                                                 const std::string& work_dir,
                                                 int64_t& newest_revision, ResultPrinter& result) {
  ASSIGN_OR_RETURN(const std::string snapshot, source.FindSnapshot());
  if (!snapshot.empty()) {
    if (source.options.revision != 0 || source.options.time)
      return absl::InvalidArgumentError("--rev and --time require an archive, unlike " + snapshot);
    result.Add({{"snapshot", snapshot}},
               snapshot == source.location ? "" : "Using " + snapshot + "\n");
    return snapshot;
  }
  const std::string path = work_dir + "/export.db";
  BackupDestination file(path);
  ASSIGN_OR_RETURN(const archive::ExportedSnapshot exported, source.Export({}, file));
  newest_revision = exported.newest_revision;
  const archive::RestorePoint& point = exported.point;
  result.Add({{"revision", point.revision}, {"cluster_uuid", point.cluster_uuid}},
             absl::StrCat("Using revision ", point.revision, " of cluster ", point.cluster_uuid,
                          point.time ? ", as of " + FormatTimeText(*point.time) : "", "\n"));
  if (point.is_unordered)
    WarnOfUnorderedRevision(point.revision, "use --time to include it", result);
  if (source.options.time && point.time) {
    const ResolvedTime resolved = {point.revision, *point.time, point.uncertain_revision};
    WarnIfTimeIsUncertain(resolved, *source.options.time, "--rev", result);
  }
  return path;
}

absl::Status InstallRestoredFiles(const std::string& new_dir, const node::NodeOptions& member) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& dir = member.data_dir;
  if (!member.wal_dir.empty()) RETURN_IF_ERROR(datadir::LinkWalDir(dir, member.wal_dir));
  if (member.auto_join.enabled)
    RETURN_IF_ERROR(storage::WriteDurably(env, dir, datadir::kUnusedRestoreFile, ""));
  RETURN_IF_ERROR(recovery::ReplaceDataDir(env, new_dir, dir));
  // There were no old files to keep.
  RETURN_IF_ERROR(recovery::RemoveTree(
      env, absl::StrCat(datadir::LogDirOf(dir), "/", datadir::kPreRecoveryDir)));
  return recovery::RemoveTree(env, absl::StrCat(dir, "/", datadir::kPreRecoveryDir));
}

void PrintShardCommands(const std::string& encoded_map, ResultPrinter& result) {
  shardpb::ShardMap map;
  if (!map.ParseFromString(encoded_map) || !etcd::HasShards(map)) return;
  result.Add(Json::object(),
             "This cluster has the keys of all shards. To bring back the shards, start their "
             "members with\nempty data directories, and run:\n");
  const auto print = [&](const auto&... words) {
    const std::string command = absl::StrCat("synodctl shard ", words...);
    result.Append("shard_commands", command, "  " + command + "\n");
  };
  for (const shardpb::Shard& shard : map.shards()) {
    if (shard.name() == etcd::kRootShard) continue;
    print("add ", QuoteForShell(shard.name()),
          " --shard-endpoints=", QuoteForShell(absl::StrJoin(shard.client_urls(), ",")));
  }
  for (const shardpb::Range& range : map.ranges()) {
    if (range.owner() == etcd::kRootShard) continue;
    print("move ", QuoteForShell(range.prefix()), " --to=", QuoteForShell(range.owner()),
          range.prefix().ends_with('/') ? " --force" : " --observe=0");
  }
}

absl::Status FillDataDir(const RestoreArguments& arguments, const node::NodeOptions& member,
                         ResultPrinter& result) {
  storage::Env* const env = storage::Env::Posix();
  const std::string& dir = member.data_dir;
  RETURN_IF_ERROR(env->CreateDirs(dir));
  ASSIGN_OR_RETURN(const datadir::DataDirLock lock, datadir::DataDirLock::Acquire(dir));
  ASSIGN_OR_RETURN(const bool has_data, HasMemberData(dir));
  if (has_data) return absl::AbortedError("another process has filled " + dir);
  RETURN_IF_ERROR(recovery::FinishReplacement(env, dir));  // Cleans up after an interruption.
  ASSIGN_OR_RETURN(const auto work_dir, recovery::WorkDirectory::Create(dir));

  BackupSource source = arguments.source;
  source.options.temp_dir = work_dir->path();
  source.options.min_successor_revision = kMinRestoredRevision;
  recovery::RestoreOptions options = arguments.import.member;
  ASSIGN_OR_RETURN(const std::string snapshot,
                   FindOrExportSnapshot(source, work_dir->path(), options.newest_revision, result));
  ProgressMeter progress("Restoring");
  ASSIGN_OR_RETURN(const auto file,
                   source.OpenSnapshot(snapshot, SnapshotPasses::kRestore, progress,
                                       std::bind_front(recovery::SetFingerprint, &options)));
  ASSIGN_OR_RETURN(const std::string origin, etcd_snapshot::ReadClusterUuid(file));
  if (const std::string& wanted = source.options.cluster_uuid;
      !wanted.empty() && ClusterUuid::Parse(origin) != ClusterUuid::Parse(wanted))
    return absl::FailedPreconditionError(snapshot + " is not from the cluster in --cluster-uuid");
  ASSIGN_OR_RETURN(const std::string shard_map, etcd_snapshot::ReadShardMap(file));
  RETURN_IF_ERROR(arguments.import.Check(file, progress, result));
  options.data_dir = work_dir->path() + "/new";
  RETURN_IF_ERROR(recovery::RestoreDataDir(file, options).status());
  RETURN_IF_ERROR(InstallRestoredFiles(options.data_dir, member));
  progress.Stop();

  ASSIGN_OR_RETURN(const auto identity, storage::ReadIdentity(env, datadir::LogDirOf(dir)));
  result.Add({{"data_dir", dir}, {"cluster_id", HexId(identity.cluster)}},
             absl::StrCat("Restored ", member.name, " into ", dir, " with cluster ID ",
                          HexId(identity.cluster), "\n",
                          member.initial_cluster.size() == 1
                              ? ""
                              : "The cluster starts once all members have been restored with that "
                                "ID and are running\n",
                          kBalancerSettingsNote));
  PrintShardCommands(shard_map, result);
  return absl::OkStatus();
}

ExitCode RestoreMember(const Session& session, RestoreArguments arguments) {
  const absl::StatusOr<node::NodeOptions> member =
      arguments.import.LoadConfiguration(arguments.node_flags);
  if (!member.ok()) return Session::FailInput(member.status());
  if (const absl::Status status = node::CheckNotEtcdDataDir(*member); !status.ok())
    return Session::FailInput(status);
  if (const absl::Status status = node::CheckNotNestedDataDir(member->data_dir); !status.ok())
    return Session::FailInput(status);
  if (arguments.is_time_relative && member->initial_cluster.size() > 1)
    return Session::FailUsage("--time must be absolute, so that all members get the same state");
  const absl::StatusOr<std::string> reason = FindReasonToSkipRestore(*member, arguments.if_empty);
  if (!reason.ok()) return Session::Fail(reason.status());
  ResultPrinter result(session.json());
  if (!reason->empty()) {
    result.Add({{"skipped", true}}, "Nothing was restored, because " + *reason + "\n");
    return kOk;
  }
  for (const std::string& path : arguments.identity_files) {
    const std::string error = ReadIdentityFile(path, arguments.source.options.identities);
    if (!error.empty()) return Session::FailUsage("--identity: " + error);
  }
  SetPrivateUmask();
  const bool is_new_directory = access(member->data_dir.c_str(), F_OK) != 0 && errno == ENOENT;
  const absl::Status status = FillDataDir(arguments, *member, result);
  if (status.ok()) return kOk;
  if (is_new_directory) rmdir(member->data_dir.c_str());
  return Session::FailReadingBackup(status);
}

}  // namespace

void AddRestoreCommand(CLI::App& app, const std::vector<std::string>& node_flags, Action& action) {
  const auto arguments = std::make_shared<RestoreArguments>();
  BackupSource& source = arguments->source;
  auto* command = app.add_subcommand("restore", "Prepares a member's data directory from a backup");
  command->footer(
      "Run it on every member while all of them are stopped. It reads the configuration as "
      "synod-node does, including its variables and any of its flags after --.");
  command
      ->add_option("source", source.location,
                   "A snapshot, a directory of snapshots or an archive; local or in S3")
      ->type_name("BACKUP")
      ->required();
  arguments->import.AddFlags(*command);
  command->add_flag("--if-empty", arguments->if_empty,
                    "Succeed without restoring if the member has data or can join its cluster");
  AddTargetFlags(*command, source.options);
  // An age would select another state on each member.
  command->get_option("--time")->description("Archived time, such as 2026-03-01T14:05:00Z");
  command
      ->add_option("--cluster-uuid", source.options.cluster_uuid,
                   "Cluster to use if the source holds unrelated ones")
      ->type_name("UUID");
  command
      ->add_option("--identity", arguments->identity_files,
                   "Decrypt with this key file from 'backup keygen' (may be repeated)")
      ->type_name("FILE")
      ->allow_extra_args(false);
  command->add_option("--bump-revision", arguments->import.member.bump_revision, kBumpRevisionHelp)
      ->check(CLI::Range(int64_t{0}, int64_t{1} << 60).description(""));
  AddS3Flags(*command, source.s3);
  SetAction(command, action, [arguments, command, &node_flags](const Session& session) {
    arguments->node_flags = node_flags;
    for (const std::string& time : command->get_option("--time")->results())
      arguments->is_time_relative = time.find_first_of(":-") == std::string::npos;
    return RestoreMember(session, *arguments);
  });
}

}  // namespace synod::ctl
