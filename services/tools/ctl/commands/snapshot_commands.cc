// The `snapshot` commands. Backups use etcd's snapshot format. Only `snapshot save` connects to a
// server.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <filesystem>
#include <functional>
#include <iostream>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/escaping.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/etcd/metadata.h"
#include "common/grpc/outcome.h"
#include "common/process/private_files.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/node/recovery/restore.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/snapshot_file.h"
#include "services/tools/ctl/cli/archive_flags.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/resolve_time.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/commands/backup_destination.h"
#include "services/tools/ctl/commands/backup_directory.h"
#include "services/tools/ctl/commands/backup_source.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/import.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/table.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

using Channel = std::shared_ptr<grpc::Channel>;

constexpr char kStdoutPath[] = "-";

struct SaveArguments {
  std::string file;
  std::string dir;
  int keep = 0;          // Zero keeps all backups.
  int64_t revision = 0;  // Zero selects the current revision.
  std::optional<absl::Time> time;
  bool force = false;
  bool skip_damaged_values = false;
  std::vector<archive::Recipient> recipients;
  archive::S3Options s3;
};

enum class Consistency { kLinearizable, kAllowStale };

// The destination of a download.
struct SnapshotSink {
  std::function<absl::Status()> restart;  // Called before each attempt to discard earlier data.
  std::function<absl::Status(absl::string_view)> write;
};

struct Download {
  std::string version;  // The storage version reported by the server. May be empty.
  Consistency consistency = Consistency::kLinearizable;
  int64_t revision = 0;
  Channel channel;                 // The endpoint that served the snapshot.
  std::string skipped_keys;        // Text for the user. Empty if the snapshot is complete.
  std::string path = kStdoutPath;  // Where the snapshot was saved.
};

// Connects to a follower if there is one, to keep the backup load off the leader.
absl::StatusOr<Channel> ConnectToFollower(const Session& session) {
  if (session.endpoints().size() > 1) {
    if (auto channel = session.ConnectToMemberWithRole(Session::Role::kFollower)) return channel;
  }
  return session.Connect();
}

// Returns an empty string if the finished call has no such trailer.
std::string FindTrailer(const grpc::ClientContext& context, const char* key) {
  const auto& trailers = context.GetServerTrailingMetadata();
  const auto trailer = trailers.find(key);
  if (trailer == trailers.end()) return "";
  return {trailer->second.data(), trailer->second.size()};
}

// Converts the error of a Snapshot call. The code is Unavailable if the member, or another shard,
// has no quorum.
absl::Status ToSnapshotError(const grpc::Status& status, const grpc::ClientContext& context) {
  const auto outcome = rpc::ParseOutcome(FindTrailer(context, rpc::kOutcomeKey));
  if (outcome &&
      (outcome->reason == rpc::Reason::kIsolated || outcome->reason == rpc::Reason::kUnhealthy)) {
    return absl::UnavailableError(status.error_message());
  }
  return ToAbslStatus(status);
}

// Downloads the snapshot into `sink`, discarding any earlier attempt, and verifies its checksum.
absl::StatusOr<Download> DownloadSnapshot(const Session& session, const SaveArguments& arguments,
                                          const Channel& channel, Consistency consistency,
                                          const SnapshotSink& sink) {
  absl::Status status = sink.restart();
  if (!status.ok()) return status;
  grpc::ClientContext context;  // No deadline, as in etcdctl.
  session.AddToken(context);
  if (consistency == Consistency::kAllowStale) context.AddMetadata(etcd::kAllowStaleKey, "true");
  if (arguments.skip_damaged_values) context.AddMetadata(etcd::kSkipDamagedValuesKey, "true");
  if (arguments.revision > 0)
    context.AddMetadata(etcd::kBackupRevisionKey, absl::StrCat(arguments.revision));
  const auto stub = Maintenance::NewStub(channel);
  const auto stream = stub->Snapshot(&context, {});
  etcdserverpb::SnapshotResponse response;
  Sha256 hash;
  ProgressMeter progress("Downloading the snapshot");
  std::string last_chunk;  // The last chunk is the SHA-256 hash of all preceding chunks.
  while (status.ok() && stream->Read(&response)) {
    if (arguments.revision > 0 && response.header().revision() != arguments.revision) {
      status = absl::FailedPreconditionError(
          "this server cannot save an earlier revision; that requires Synod");
      break;
    }
    hash.Add(last_chunk);
    last_chunk = std::move(*response.mutable_blob());
    progress.Add(last_chunk.size(), response.remaining_bytes());
    status = sink.write(last_chunk);
  }
  if (!status.ok()) context.TryCancel();
  const grpc::Status stream_status = stream->Finish();
  if (!status.ok()) return status;
  if (!stream_status.ok()) return ToSnapshotError(stream_status, context);
  if (last_chunk != hash.Finish()) {
    return absl::DataLossError("snapshot SHA-256 checksum mismatch; retry the download");
  }
  return Download{response.version(), consistency, response.header().revision(), channel,
                  FindTrailer(context, etcd::kSkippedKeysKey)};
}

// Repeats the download after the two effects of a member's failure that a balancer cannot hide: the
// stream ends midway, or the token expires before the call reaches another member.
absl::StatusOr<Download> DownloadWithRetries(const Session& session, const SaveArguments& arguments,
                                             const Channel& channel, const SnapshotSink& sink) {
  constexpr int kMaxDownloadAttempts = 4;
  for (int attempt = 1;; ++attempt) {
    bool has_data = false;
    const auto write = [&](absl::string_view bytes) {
      has_data = true;
      return sink.write(bytes);
    };
    absl::StatusOr<Download> download;
    const absl::Status status = session.CallWithTokenRefresh(channel, [&](const Channel&) {
      download = DownloadSnapshot(session, arguments, channel, Consistency::kLinearizable,
                                  {sink.restart, write});
      return download.status();
    });
    if (status.ok()) return download;
    const bool may_repeat = absl::IsUnauthenticated(status)
                                ? session.has_user()
                                : absl::IsUnavailable(status) && has_data && sink.restart().ok();
    if (attempt == kMaxDownloadAttempts || !may_repeat) return status;
  }
}

// Downloads a linearizable snapshot. If no member can provide one and --force is set, downloads the
// local data of one member instead.
absl::StatusOr<Download> DownloadBestSnapshot(const Session& session,
                                              const SaveArguments& arguments,
                                              const SnapshotSink& sink) {
  if (arguments.skip_damaged_values) {
    // Only a failure makes a balancer try the other members, which may be intact.
    SaveArguments strict = arguments;
    strict.skip_damaged_values = false;
    auto complete = DownloadBestSnapshot(session, strict, sink);
    if (!absl::IsDataLoss(complete.status())) return complete;
  }
  ASSIGN_OR_RETURN(const Channel channel, ConnectToFollower(session));
  auto download = DownloadWithRetries(session, arguments, channel, sink);
  if (absl::IsUnavailable(download.status()) && session.endpoints().size() > 1) {
    // The follower may be cut off from a working cluster.
    if (const Channel leader = session.ConnectToMemberWithRole(Session::Role::kLeader)) {
      download = DownloadSnapshot(session, arguments, leader, Consistency::kLinearizable, sink);
    }
  }
  if (!absl::IsUnavailable(download.status()) || !arguments.force) return download;
  return DownloadSnapshot(session, arguments, channel, Consistency::kAllowStale, sink);
}

// Like DownloadBestSnapshot(), but `sink` receives an envelope if there are recipients. The
// envelope stays incomplete if the download fails.
absl::StatusOr<Download> DownloadAndEncrypt(const Session& session, const SaveArguments& arguments,
                                            const SnapshotSink& sink) {
  if (arguments.recipients.empty()) return DownloadBestSnapshot(session, arguments, sink);
  std::optional<archive::EnvelopeWriter> writer;
  const auto restart = [&] {
    writer.emplace(archive::kSnapshotEnvelopeName, arguments.recipients, sink.write);
    return sink.restart();
  };
  const auto write = [&](absl::string_view bytes) { return writer->Write(bytes); };
  ASSIGN_OR_RETURN(Download download, DownloadBestSnapshot(session, arguments, {restart, write}));
  RETURN_IF_ERROR(writer->Finish());
  return download;
}

// Reads the file back and parses every record. Only the checksums of an encrypted file are
// verified.
absl::Status VerifyBackup(const std::string& path, bool is_encrypted) {
  ProgressMeter progress("Verifying the snapshot");
  std::error_code ignored;
  progress.Add(0, std::filesystem::file_size(path, ignored));
  const uint64_t passes = is_encrypted ? 1 : static_cast<uint64_t>(SnapshotPasses::kStatus);
  const auto on_read = [&](uint64_t bytes) { progress.Add(bytes / passes); };
  absl::Status status;
  if (is_encrypted) {
    status = archive::VerifyEncryptedSnapshot(path, on_read);
  } else {
    const auto parse = [](const etcd_snapshot::BoltFile& backup) {
      return etcd_snapshot::GetBackupStatus(backup).status();
    };
    status = etcd_snapshot::OpenBackup(path, etcd_snapshot::HashCheck::kRequired, on_read, parse)
                 .status();
  }
  return {status.code(), absl::StrCat("cannot verify ", path, ": ", status.message())};
}

// Adds the remedy to an error that prevented a backup.
absl::Status ExplainSaveError(const absl::Status& status) {
  if (!absl::IsUnavailable(status)) return status;
  return absl::UnavailableError(
      absl::StrCat(status.message(), "; no backup was saved. If the quorum is permanently lost, ",
                   "stop a surviving node and run `synodctl recover`"));
}

absl::StatusOr<Download> SaveToFile(const Session& session, const SaveArguments& arguments,
                                    const std::string& path) {
  BackupDestination file(path, arguments.s3);
  const SnapshotSink sink = {.restart = [&] { return file.Create(); },
                             .write = [&](absl::string_view bytes) { return file.Write(bytes); }};
  auto download = DownloadAndEncrypt(session, arguments, sink);
  if (!download.ok()) return ExplainSaveError(download.status());
  const bool is_scheduled = !arguments.dir.empty();
  const bool is_stale = download->consistency == Consistency::kAllowStale;
  download->path = is_scheduled && is_stale ? BackupDirectory::StalePath(path) : path;
  if (is_scheduled) RETURN_IF_ERROR(VerifyBackup(file.temp_path(), !arguments.recipients.empty()));
  RETURN_IF_ERROR(file.FinishAs(download->path));
  return download;
}

absl::StatusOr<Download> SaveToStdout(const Session& session, const SaveArguments& arguments) {
  std::signal(SIGPIPE, SIG_IGN);  // Report a closed pipe as an error.
  bool has_written = false;
  const auto restart = [&] {
    return has_written ? absl::UnavailableError("the download was interrupted") : absl::OkStatus();
  };
  const auto write = [&](absl::string_view bytes) {
    has_written = true;
    if (std::cout << bytes << std::flush) return absl::OkStatus();
    return absl::UnknownError(absl::StrCat("cannot write to stdout: ", std::strerror(errno)));
  };
  auto download = DownloadAndEncrypt(session, arguments, {restart, write});
  if (download.ok()) return download;
  const absl::Status& error = download.status();
  if (!has_written) return ExplainSaveError(error);
  return absl::Status(error.code(), absl::StrCat(error.message(), "; discard the output"));
}

// Records a saved backup in the cluster, whose members export it as metrics. A failure is only a
// warning, because the backup itself is complete. etcd does not have the method.
void RecordBackup(const Session& session, const Download& download) {
  using cluster::v1::Cluster;
  if (download.revision == 0) return;  // The snapshot comes from etcd.
  cluster::v1::RecordBackupRequest request;
  request.set_revision(download.revision);
  const absl::Status status =
      Call<Cluster>(session, download.channel, &Cluster::Stub::RecordBackup, request).status();
  if (status.ok() || absl::IsUnimplemented(status)) return;
  std::cerr
      << "Warning: the backup is complete, but the cluster's backup metrics were not updated: "
      << status.message() << "\n";
}

absl::Status SaveAndRecord(const Session& session, const SaveArguments& arguments,
                           const std::string& path, ResultPrinter& result) {
  const bool to_stdout = path == kStdoutPath;
  ASSIGN_OR_RETURN(const Download download, to_stdout ? SaveToStdout(session, arguments)
                                                      : SaveToFile(session, arguments, path));
  const bool is_stale = download.consistency == Consistency::kAllowStale;
  if (is_stale) {
    std::cerr << "Warning: this backup was taken without a quorum and may lack acknowledged "
                 "writes\n";
  }
  const bool is_incomplete = !download.skipped_keys.empty();
  if (is_incomplete) {
    std::cerr << "Warning: skipped damaged keys: " << download.skipped_keys << "\n";
    result.Add({{"incomplete", true}}, "");
  }
  result.Add(
      {{"path", download.path}, {"revision", download.revision}, {"stale", is_stale}},
      to_stdout ? "Snapshot written to stdout\n" : "Snapshot saved at " + download.path + "\n");
  if (!download.version.empty()) {
    result.Add({{"version", download.version}}, "Server version " + download.version + "\n");
  }
  if (!is_stale && !is_incomplete && arguments.revision == 0) RecordBackup(session, download);
  return absl::OkStatus();
}

// Returns nil if the server is etcd.
absl::StatusOr<ClusterUuid> FetchClusterUuid(const Session& session) {
  const auto view = FetchView(session, ConnectToFollower(session));
  if (absl::IsUnimplemented(view.status())) return ClusterUuid();
  if (!view.ok()) return ExplainSaveError(view.status());
  // Without the UUID, --keep would delete the backups of an earlier etcd cluster.
  const ClusterUuid uuid = ClusterUuid::Parse(view->cluster_uuid()).value_or(ClusterUuid());
  if (uuid) return uuid;
  return absl::UnavailableError("the node is still starting; no backup was saved");
}

absl::Status SaveToDirectory(const Session& session, const SaveArguments& arguments,
                             ResultPrinter& result) {
  ASSIGN_OR_RETURN(const auto directory, BackupDirectory::Open(arguments.dir, arguments.s3));
  ASSIGN_OR_RETURN(const ClusterUuid uuid, FetchClusterUuid(session));
  const auto prune = [&](const std::string& new_backup) {
    if (arguments.keep == 0) return absl::OkStatus();
    ASSIGN_OR_RETURN(const auto deleted,
                     directory.Prune(uuid, static_cast<size_t>(arguments.keep), new_backup));
    for (const std::string& file : deleted) {
      result.Append("deleted", file, "Deleted " + file + "\n");
    }
    return absl::OkStatus();
  };
  // Remove any surplus first, so that lowering --keep makes room on a full disk.
  RETURN_IF_ERROR(prune(/*new_backup=*/""));
  const std::string path = directory.PathFor(absl::Now(), uuid);
  RETURN_IF_ERROR(SaveAndRecord(session, arguments, path, result));
  return prune(path);
}

ExitCode SaveSnapshot(const Session& session, SaveArguments arguments) {
  if (arguments.file.empty() == arguments.dir.empty()) {
    return Session::FailUsage("snapshot save requires either a file or --dir");
  }
  const bool to_stdout = arguments.file == kStdoutPath;
  if (to_stdout && isatty(STDOUT_FILENO) != 0) {
    return Session::FailUsage(
        "cannot write a snapshot to a terminal; redirect stdout or specify a file");
  }
  ResultPrinter result(session.json(), to_stdout ? std::cerr : std::cout);
  if (arguments.time) {
    const auto resolved = ResolveTime(session, /*prefix=*/"", *arguments.time);
    if (!resolved.ok()) return Session::Fail(resolved.status());
    if (const absl::Status status = CheckTimeUncertainty(*resolved, *arguments.time); !status.ok())
      return Session::Fail(status);
    arguments.revision = resolved->revision;
    const std::string time = FormatTimeText(resolved->time);
    result.Add({{"time", time}},
               absl::StrCat("Revision ", arguments.revision, " as of ", time, "\n"));
    WarnIfTimeIsUncertain(*resolved, *arguments.time, "--rev", result);
  } else if (arguments.revision > 0) {
    // The snapshot needs the same permissions and history, and reports their lack more precisely.
    const absl::StatusOr<bool> is_unordered = IsRevisionUnordered(session, arguments.revision);
    if (absl::IsUnavailable(is_unordered.status()) ||
        absl::IsDeadlineExceeded(is_unordered.status()))
      return Session::Fail(is_unordered.status());
    if (is_unordered.value_or(false))
      WarnOfUnorderedRevision(arguments.revision, "use --time to include it", result);
  }
  const absl::Status status = arguments.dir.empty()
                                  ? SaveAndRecord(session, arguments, arguments.file, result)
                                  : SaveToDirectory(session, arguments, result);
  return status.ok() ? kOk : Session::Fail(status);
}

struct SnapshotArguments {
  BackupSource source;
  Import import;
};

absl::StatusOr<etcd_snapshot::BoltFile> FindAndOpenSnapshot(
    const BackupSource& source, SnapshotPasses passes, ProgressMeter& progress,
    const etcd_snapshot::Inspection& inspect) {
  ASSIGN_OR_RETURN(const std::string snapshot, source.FindSnapshot());
  if (!snapshot.empty()) return source.OpenSnapshot(snapshot, passes, progress, inspect);
  return absl::NotFoundError(
      source.location +
      " has no snapshot; for an archive, use 'synodctl backup list' or 'synodctl restore'");
}

ExitCode PrintSnapshotStatus(const Session& session, const SnapshotArguments& arguments) {
  ProgressMeter progress("Reading " + arguments.source.location);
  absl::StatusOr<etcd_snapshot::BackupStatus> info;
  const auto inspect = [&](const etcd_snapshot::BoltFile& backup) {
    return (info = etcd_snapshot::GetBackupStatus(backup)).status();
  };
  const auto file =
      FindAndOpenSnapshot(arguments.source, SnapshotPasses::kStatus, progress, inspect);
  progress.Stop();
  if (!file.ok()) return Session::FailReadingBackup(file.status());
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

absl::Status ImportSnapshot(SnapshotArguments& arguments, ResultPrinter& result) {
  Import& import = arguments.import;
  ProgressMeter progress("Restoring " + arguments.source.location);
  ASSIGN_OR_RETURN(const auto file,
                   FindAndOpenSnapshot(arguments.source, SnapshotPasses::kRestore, progress,
                                       std::bind_front(recovery::SetFingerprint, &import.member)));
  RETURN_IF_ERROR(import.Check(file, progress, result));
  SetPrivateUmask();
  ASSIGN_OR_RETURN(const std::string dir, recovery::RestoreDataDir(file, import.member));
  progress.Stop();
  const std::string node_flags = import.FormatMemberFlags();
  result.Add({{"data_dir", dir}, {"node_flags", node_flags}},
             absl::StrCat("Restored into ", dir, "\n", kBalancerSettingsNote,
                          "Restore all other members from the same file, ",
                          "then start each member with:\n  synod-node ", node_flags, " ...\n"));
  return absl::OkStatus();
}

ExitCode RestoreSnapshot(const Session& session, const CLI::App& command,
                         SnapshotArguments arguments) {
  const std::optional<int64_t> bump = arguments.import.member.bump_revision;
  if (bump.value_or(0) < 0)
    return Session::FailInput(absl::InvalidArgumentError("--bump-revision must be at least 0"));
  if (const absl::Status status = arguments.import.ApplyConfigFile(command); !status.ok())
    return Session::FailInput(status);
  if (bump == 0) {
    std::cerr << "Warning: with --bump-revision=0, clients cannot detect the restore; restart "
                 "those that watch or cache keys\n";
  }
  ResultPrinter result(session.json());
  const absl::Status status = ImportSnapshot(arguments, result);
  return status.ok() ? kOk : Session::FailReadingBackup(status);
}

void AddSnapshotSaveCommand(CLI::App& snapshot, Action& action) {
  const auto arguments = std::make_shared<SaveArguments>();
  auto* command = snapshot.add_subcommand("save", "Saves a snapshot to a file or to stdout");
  command->footer("--command-timeout does not apply to the download.");
  command->add_option("file", arguments->file, "A file, s3://BUCKET/FILE, or - for stdout")
      ->type_name("BACKUP");
  auto* dir = command
                  ->add_option("--dir", arguments->dir,
                               "Instead of a file: save and verify a timestamped snapshot in this "
                               "directory or s3://BUCKET/PREFIX")
                  ->type_name("BACKUP");
  command
      ->add_option("--keep", arguments->keep,
                   "Number of snapshots to keep in --dir; older ones are deleted (default: all)")
      ->check(CLI::Range(1, 1'000'000))
      ->needs(dir);
  auto* force = command->add_flag(
      "--force", arguments->force,
      "Without a quorum, save a member's local data, which may lack recent writes");
  // In --dir, an old revision would displace a newer backup.
  auto* revision =
      command
          ->add_option("--rev,--revision", arguments->revision,
                       "Save the keys as of this uncompacted revision")
          ->check(CLI::Range(int64_t{1}, std::numeric_limits<int64_t>::max()).description(""))
          ->excludes(dir, force);
  AddTimeFlag(*command, "--time", arguments->time, "Save the keys as of this time")
      ->excludes(dir, force, revision);
  AddRecipientFlag(*command, arguments->recipients);
  // In --dir, incomplete backups would displace the ones that still contain the lost values.
  command
      ->add_flag("--skip-damaged-values", arguments->skip_damaged_values,
                 "Omit and list the keys and key ranges that are damaged and cannot be repaired")
      ->excludes(dir);
  AddS3Flags(*command, arguments->s3);
  SetAction(command, action,
            [arguments](const Session& session) { return SaveSnapshot(session, *arguments); });
}

}  // namespace

void AddSnapshotCommands(CLI::App& app, Action& action) {
  auto* snapshot = app.add_subcommand("snapshot", "Saves and restores snapshots in etcd's format")
                       ->require_subcommand(1);
  const auto arguments = std::make_shared<SnapshotArguments>();
  const auto add_command = [&](const char* name, const char* description) {
    auto* subcommand = snapshot->add_subcommand(name, description);
    subcommand
        ->add_option("file", arguments->source.location,
                     "A snapshot, or a directory whose newest one is used; local or in S3")
        ->type_name("BACKUP")
        ->required();
    subcommand->add_flag("--skip-hash-check", arguments->source.skip_hash_check,
                         kSkipHashCheckHelp);
    AddIdentityFlag(*subcommand, arguments->source.options.identities);
    AddS3Flags(*subcommand, arguments->source.s3);
    return subcommand;
  };
  AddSnapshotSaveCommand(*snapshot, action);
  SetAction(add_command("status", "Verifies an etcd or Synod snapshot file and prints its status"),
            action, [arguments](const Session& session) {
              return PrintSnapshotStatus(session, *arguments);
            });
  auto* restore = add_command(
      "restore",
      "Restores an etcd or Synod snapshot into the data directory of a new cluster member");
  SetAction(restore, action, [arguments, restore](const Session& session) {
    return RestoreSnapshot(session, *restore, *arguments);
  });
  arguments->import.AddMemberFlags(*restore);
  arguments->import.AddFlags(*restore);
  restore->add_option("--bump-revision", arguments->import.member.bump_revision, kBumpRevisionHelp);
  restore->add_flag("--mark-compacted")
      ->description(
          "Ignored; accepted for etcdutl compatibility (the restored revision is always marked "
          "compacted)");
}

}  // namespace synod::ctl
