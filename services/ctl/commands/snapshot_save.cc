// The `snapshot save` command.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <csignal>
#include <cstring>
#include <functional>
#include <iostream>
#include <memory>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/backup/backup_file.h"
#include "services/ctl/client/survey.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/atomic_file_writer.h"
#include "services/ctl/commands/backup_directory.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/progress_meter.h"
#include "services/ctl/output/result_printer.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

using Channel = std::shared_ptr<grpc::Channel>;

constexpr char kStdoutPath[] = "-";

struct SaveArguments {
  std::string file;
  std::string dir;
  int keep = 0;  // Zero keeps all backups.
  bool force = false;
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
  std::string path = kStdoutPath;  // Where the snapshot was saved.
};

// Connects to a follower if there is one, to keep the backup load off the leader.
absl::StatusOr<Channel> ConnectToFollower(const Session& session) {
  if (session.endpoints().size() > 1) {
    if (auto channel = session.ConnectToMemberWithRole(Session::Role::kFollower)) return channel;
  }
  return session.Connect();
}

// Converts the error of a Snapshot call. The code is Unavailable if the member has no quorum.
absl::Status ToSnapshotError(const grpc::Status& status, const grpc::ClientContext& context) {
  const auto& trailers = context.GetServerTrailingMetadata();
  if (const auto trailer = trailers.find(etcd::kOutcomeKey); trailer != trailers.end()) {
    const auto outcome = etcd::ParseOutcome({trailer->second.data(), trailer->second.size()});
    if (outcome && outcome->reason == etcd::Reason::kIsolated) {
      return absl::UnavailableError(status.error_message());
    }
  }
  return ToAbslStatus(status);
}

// Downloads the snapshot into `sink`, discarding any earlier attempt, and verifies its checksum.
absl::StatusOr<Download> DownloadSnapshot(const Session& session, const Channel& channel,
                                          Consistency consistency, const SnapshotSink& sink) {
  absl::Status status = sink.restart();
  if (!status.ok()) return status;
  grpc::ClientContext context;  // No deadline, as in etcdctl.
  session.AddToken(context);
  if (consistency == Consistency::kAllowStale) context.AddMetadata(etcd::kAllowStaleKey, "true");
  const auto stub = Maintenance::NewStub(channel);
  const auto stream = stub->Snapshot(&context, {});
  etcdserverpb::SnapshotResponse response;
  Sha256 hash;
  ProgressMeter progress("Downloading the snapshot");
  std::string last_chunk;  // The last chunk is the SHA-256 hash of all preceding chunks.
  while (status.ok() && stream->Read(&response)) {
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
  return Download{response.version(), consistency, response.header().revision(), channel};
}

// Downloads a linearizable snapshot. If no member can provide one and `force` is set, downloads the
// local data of one member instead.
absl::StatusOr<Download> DownloadBestSnapshot(const Session& session, bool force,
                                              const SnapshotSink& sink) {
  ASSIGN_OR_RETURN(const Channel channel, ConnectToFollower(session));
  auto download = DownloadSnapshot(session, channel, Consistency::kLinearizable, sink);
  if (absl::IsUnavailable(download.status()) && session.endpoints().size() > 1) {
    // The follower may be cut off from a working cluster.
    if (const Channel leader = session.ConnectToMemberWithRole(Session::Role::kLeader)) {
      download = DownloadSnapshot(session, leader, Consistency::kLinearizable, sink);
    }
  }
  if (!absl::IsUnavailable(download.status()) || !force) return download;
  return DownloadSnapshot(session, channel, Consistency::kAllowStale, sink);
}

// Reads the file back and parses every record.
absl::Status VerifyBackup(const std::string& path) {
  ProgressMeter progress("Verifying the snapshot");
  const auto file = backup::OpenBackup(path, backup::HashCheck::kRequired,
                                       [&](uint64_t bytes) { progress.Add(bytes); });
  const absl::Status status = file.ok() ? backup::GetBackupStatus(*file).status() : file.status();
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
  AtomicFileWriter file(path);
  const SnapshotSink sink = {.restart = [&] { return file.Create(); },
                             .write = [&](absl::string_view bytes) { return file.Write(bytes); }};
  auto download = DownloadBestSnapshot(session, arguments.force, sink);
  if (!download.ok()) return ExplainSaveError(download.status());
  const bool is_scheduled = !arguments.dir.empty();
  const bool is_stale = download->consistency == Consistency::kAllowStale;
  download->path = is_scheduled && is_stale ? BackupDirectory::StalePath(path) : path;
  if (is_scheduled) RETURN_IF_ERROR(VerifyBackup(file.temp_path()));
  RETURN_IF_ERROR(file.FinishAs(download->path));
  return download;
}

absl::StatusOr<Download> SaveToStdout(const Session& session, bool force) {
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
  auto download = DownloadBestSnapshot(session, force, {restart, write});
  if (download.ok()) return download;
  const absl::Status& error = download.status();
  if (!has_written) return ExplainSaveError(error);
  return absl::Status(error.code(), absl::StrCat(error.message(), "; discard the output"));
}

// Records a saved backup in the cluster, whose members export it as metrics. A failure is only a
// warning, because the backup itself is complete. etcd and Synod 0.1.0 do not have the method.
void RecordBackup(const Session& session, const Download& download) {
  using cluster::v1::Cluster;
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
  ASSIGN_OR_RETURN(const Download download, to_stdout ? SaveToStdout(session, arguments.force)
                                                      : SaveToFile(session, arguments, path));
  const bool is_stale = download.consistency == Consistency::kAllowStale;
  if (is_stale) {
    std::cerr << "Warning: this backup was taken without a quorum and may lack acknowledged "
                 "writes\n";
  }
  result.Add(
      {{"path", download.path}, {"revision", download.revision}, {"stale", is_stale}},
      to_stdout ? "Snapshot written to stdout\n" : "Snapshot saved at " + download.path + "\n");
  if (!download.version.empty()) {
    result.Add({{"version", download.version}}, "Server version " + download.version + "\n");
  }
  if (!is_stale) RecordBackup(session, download);
  return absl::OkStatus();
}

// Returns nil if the server is etcd.
absl::StatusOr<ClusterUuid> FetchClusterUuid(const Session& session) {
  const auto view = FetchView(session, ConnectToFollower(session));
  if (absl::IsUnimplemented(view.status())) return ClusterUuid();
  if (!view.ok()) return ExplainSaveError(view.status());
  return ClusterUuid::Parse(view->cluster_uuid()).value_or(ClusterUuid());
}

absl::Status SaveToDirectory(const Session& session, const SaveArguments& arguments,
                             ResultPrinter& result) {
  ASSIGN_OR_RETURN(const auto directory, BackupDirectory::Open(arguments.dir));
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

ExitCode SaveSnapshot(const Session& session, const SaveArguments& arguments) {
  if (arguments.file.empty() == arguments.dir.empty()) {
    return Session::FailUsage("snapshot save requires either a file or --dir");
  }
  const bool to_stdout = arguments.file == kStdoutPath;
  if (to_stdout && isatty(STDOUT_FILENO) != 0) {
    return Session::FailUsage(
        "cannot write a snapshot to a terminal; redirect stdout or specify a file");
  }
  ResultPrinter result(session.json(), to_stdout ? std::cerr : std::cout);
  const absl::Status status = arguments.dir.empty()
                                  ? SaveAndRecord(session, arguments, arguments.file, result)
                                  : SaveToDirectory(session, arguments, result);
  return status.ok() ? kOk : Session::Fail(status);
}

}  // namespace

void AddSnapshotSaveCommand(CLI::App& snapshot, Action& action) {
  const auto arguments = std::make_shared<SaveArguments>();
  auto* command = snapshot.add_subcommand("save", "Saves a snapshot to a file or to stdout");
  command->footer("--command-timeout does not apply to the download.");
  command->add_option("file", arguments->file, "Snapshot file, or - for stdout");
  auto* dir = command
                  ->add_option("--dir", arguments->dir,
                               "Instead of a file: save and verify a timestamped snapshot here")
                  ->type_name("DIR");
  command
      ->add_option("--keep", arguments->keep,
                   "Number of snapshots to keep in --dir; older ones are deleted (default: all)")
      ->check(CLI::Range(1, 1'000'000))
      ->needs(dir);
  command->add_flag("--force", arguments->force,
                    "Without a quorum, save a member's local data, which may lack recent writes");
  SetAction(command, action,
            [arguments](const Session& session) { return SaveSnapshot(session, *arguments); });
}

}  // namespace synod::ctl
