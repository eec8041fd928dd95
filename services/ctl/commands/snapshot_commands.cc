// The `snapshot save`, `snapshot status` and `snapshot restore` commands. Backups use etcd's
// snapshot format. Only `snapshot save` connects to a server.
#include <fcntl.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <cerrno>
#include <cstdio>
#include <filesystem>
#include <iostream>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/sha256.h"
#include "common/process/private_files.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/backup/backup_file.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/table.h"
#include "services/ctl/restore/restore.h"
#include "services/storage/env.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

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

// A progress line on stderr that is updated in place. Shown only if stderr is a terminal.
class ProgressMeter {
 public:
  explicit ProgressMeter(std::string label) : label_(std::move(label)) {}
  ~ProgressMeter() {
    if (has_printed_) std::cerr << "\n";
  }

  void Add(uint64_t bytes, uint64_t remaining_bytes = 0) {
    bytes_done_ += bytes;
    const absl::Time now = absl::Now();
    if (!is_terminal_ || now < next_update_) return;
    next_update_ = now + absl::Milliseconds(200);
    has_printed_ = true;
    std::cerr << "\r" << label_ << " " << FormatBytes(bytes_done_)
              << (remaining_bytes > 0
                      ? absl::StrCat(" of ", FormatBytes(bytes_done_ + remaining_bytes))
                      : "")
              << "   " << std::flush;
  }

 private:
  const std::string label_;
  const bool is_terminal_ = isatty(STDERR_FILENO) != 0;
  bool has_printed_ = false;
  uint64_t bytes_done_ = 0;
  absl::Time next_update_;
};

// --- save --------------------------------------------------------------------------------------

// Writes a temporary file and renames it in Finish(), so that `path` never holds a partial file.
class AtomicFileWriter {
 public:
  explicit AtomicFileWriter(std::string path)
      : path_(std::move(path)), temp_path_(path_ + ".part") {}
  ~AtomicFileWriter() {
    if (fd_ < 0) return;
    close(fd_);
    unlink(temp_path_.c_str());
  }

  absl::Status Create() {
    std::error_code ignored;
    const auto file_status = std::filesystem::status(path_, ignored);
    if (std::filesystem::exists(file_status) && !std::filesystem::is_regular_file(file_status)) {
      return absl::InvalidArgumentError(
          absl::StrCat(path_, " exists and is not a regular file; choose another path"));
    }
    unlink(temp_path_.c_str());  // A leftover file might be readable by other users.
    fd_ = open(temp_path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return fd_ >= 0 ? absl::OkStatus() : IoError("create");
  }

  absl::Status Write(absl::string_view bytes) {
    while (!bytes.empty()) {
      const ssize_t n = write(fd_, bytes.data(), bytes.size());
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) return IoError("write");
      bytes.remove_prefix(static_cast<size_t>(n));
    }
    return absl::OkStatus();
  }

  absl::Status Finish() {
    if (fsync(fd_) != 0 || std::rename(temp_path_.c_str(), path_.c_str()) != 0)
      return IoError("sync and rename");
    close(std::exchange(fd_, -1));
    // The rename is not durable until the directory is synced.
    const std::filesystem::path dir = std::filesystem::path(path_).parent_path();
    return storage::Env::Posix()->SyncDir(dir.empty() ? "." : dir.string());
  }

 private:
  absl::Status IoError(absl::string_view operation) const {
    return absl::ErrnoToStatus(errno, absl::StrCat("cannot ", operation, " ", temp_path_));
  }

  const std::string path_;
  const std::string temp_path_;
  int fd_ = -1;
};

// Connects to a follower if there is one, to keep the backup load off the leader.
absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectToFollower(const Session& session) {
  if (session.endpoints().size() > 1) {
    if (auto channel = session.ConnectToMemberWithRole(Session::Role::kFollower)) return channel;
  }
  return session.Connect();
}

// Downloads the snapshot into `file` and verifies its checksum. Returns the storage version
// reported by the server, which may be empty.
absl::StatusOr<std::string> DownloadSnapshot(const Session& session, Maintenance::Stub& stub,
                                             AtomicFileWriter& file) {
  grpc::ClientContext context;  // No deadline, as in etcdctl.
  session.AddToken(context);
  const auto stream = stub.Snapshot(&context, {});
  etcdserverpb::SnapshotResponse response;
  Sha256 hash;
  ProgressMeter progress("received");
  std::string last_chunk;  // The last chunk is the SHA-256 hash of all preceding chunks.
  absl::Status status;
  while (status.ok() && stream->Read(&response)) {
    hash.Add(last_chunk);
    last_chunk = std::move(*response.mutable_blob());
    progress.Add(last_chunk.size(), response.remaining_bytes());
    status = file.Write(last_chunk);
  }
  if (!status.ok()) context.TryCancel();
  const grpc::Status stream_status = stream->Finish();
  if (!status.ok()) return status;
  if (!stream_status.ok()) return ToAbslStatus(stream_status);
  if (last_chunk != hash.Finish()) {
    return absl::DataLossError("snapshot SHA-256 checksum mismatch; retry the download");
  }
  return response.version();
}

ExitCode SaveSnapshot(const Session& session, const SnapshotArguments& arguments) {
  const auto channel = ConnectToFollower(session);
  if (!channel.ok()) return Session::Fail(channel.status());
  AtomicFileWriter file(arguments.file);
  if (auto create_status = file.Create(); !create_status.ok()) return Session::Fail(create_status);
  const auto version = DownloadSnapshot(session, *Maintenance::NewStub(*channel), file);
  if (!version.ok()) return Session::Fail(version.status());
  if (auto finish_status = file.Finish(); !finish_status.ok()) return Session::Fail(finish_status);
  std::cout << "Snapshot saved at " << arguments.file << "\n";
  if (!version->empty()) std::cout << "Server version " << *version << "\n";
  return kOk;
}

// --- status and restore ------------------------------------------------------------------------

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
  const auto dir = RestoreDataDir(*file, arguments.restore);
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
  add_command("save", "Saves a snapshot to a file. --command-timeout does not apply", SaveSnapshot);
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
