// snapshot save, status, restore: backups, which are etcd's snapshots. The last two work on files
// alone.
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
#include "common/private_files.h"
#include "common/sha256.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/backup/backup_file.h"
#include "services/ctl/commands.h"
#include "services/ctl/table.h"
#include "services/ctl/unary_call.h"
#include "services/node/restore.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

// As much as clients of the old cluster can have seen after the backup, for years to come.
constexpr int64_t kDefaultRaise = 1'000'000'000;

struct SnapshotArguments {
  std::string file;
  bool skip_hash_check = false;
  int64_t raise = kDefaultRaise;
  // Of restore, as they go on to the node's own parser; empty: not given.
  std::vector<std::pair<std::string, std::string>> node_flags = {
      {"name", ""},
      {"data-dir", ""},
      {"initial-cluster", ""},
      {"initial-cluster-token", ""},
      {"initial-advertise-peer-urls", ""}};
};

// One line that keeps changing, if somebody looks at it.
class Progress {
 public:
  explicit Progress(std::string doing) : doing_(std::move(doing)) {}
  ~Progress() {
    if (shown_) std::cerr << "\n";
  }

  void Add(uint64_t bytes, uint64_t left = 0) {
    done_ += bytes;
    const absl::Time now = absl::Now();
    if (!watched_ || now < next_) return;
    next_ = now + absl::Milliseconds(200);
    shown_ = true;
    std::cerr << "\r" << doing_ << " " << SizeText(done_)
              << (left > 0 ? absl::StrCat(" of ", SizeText(done_ + left)) : "") << "   "
              << std::flush;
  }

 private:
  const std::string doing_;
  const bool watched_ = isatty(STDERR_FILENO) != 0;
  bool shown_ = false;
  uint64_t done_ = 0;
  absl::Time next_;
};

// --- save --------------------------------------------------------------------------------------

// A file that is there only when it is whole.
class NewFile {
 public:
  explicit NewFile(std::string path) : path_(std::move(path)), part_(path_ + ".part") {}
  ~NewFile() {
    if (file_ < 0) return;
    close(file_);
    unlink(part_.c_str());
  }

  absl::Status Create() {
    std::error_code none;
    const auto there = std::filesystem::status(path_, none);
    if (std::filesystem::exists(there) && !std::filesystem::is_regular_file(there)) {
      return absl::InvalidArgumentError(absl::StrCat(path_, " is not a file: name a new one"));
    }
    unlink(part_.c_str());  // An existing file would keep its mode.
    file_ = open(part_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    return file_ >= 0 ? absl::OkStatus() : Failed("make");
  }

  absl::Status Write(absl::string_view bytes) {
    while (!bytes.empty()) {
      const ssize_t n = write(file_, bytes.data(), bytes.size());
      if (n < 0 && errno == EINTR) continue;
      if (n <= 0) return Failed("write");
      bytes.remove_prefix(static_cast<size_t>(n));
    }
    return absl::OkStatus();
  }

  absl::Status Finish() {
    if (fsync(file_) != 0 || std::rename(part_.c_str(), path_.c_str()) != 0) return Failed("keep");
    close(std::exchange(file_, -1));
    return absl::OkStatus();
  }

 private:
  absl::Status Failed(absl::string_view what) const {
    return absl::ErrnoToStatus(errno, absl::StrCat("cannot ", what, " ", part_));
  }

  const std::string path_;
  const std::string part_;
  int file_ = -1;
};

// A backup is work that the leader need not have.
absl::StatusOr<std::shared_ptr<grpc::Channel>> ConnectToFollower(const Session& session) {
  for (const std::string& endpoint : session.endpoints()) {
    if (session.endpoints().size() == 1) break;
    auto channel = session.ConnectTo(endpoint);
    const auto status = Call<Maintenance>(session, channel, &Maintenance::Stub::Status, {});
    if (status.ok() && status->leader() != status->header().member_id()) return channel;
  }
  return session.Connect();
}

// Says which format the file has, if the server does.
absl::StatusOr<std::string> Receive(const Session& session, Maintenance::Stub& stub,
                                    NewFile& file) {
  grpc::ClientContext context;  // without a deadline, as with etcdctl
  session.AddToken(context);
  const auto stream = stub.Snapshot(&context, {});
  etcdserverpb::SnapshotResponse response;
  Sha256 hash;
  Progress progress("received");
  std::string last;  // what came last is the hash of all before
  absl::Status status;
  while (status.ok() && stream->Read(&response)) {
    hash.Add(last);
    last = std::move(*response.mutable_blob());
    progress.Add(last.size(), response.remaining_bytes());
    status = file.Write(last);
  }
  if (!status.ok()) context.TryCancel();
  const grpc::Status end = stream->Finish();
  if (!status.ok()) return status;
  if (!end.ok()) return ToAbsl(end);
  if (last != hash.Finish()) {
    return absl::DataLossError("what came does not have the SHA-256 that it ended with: try again");
  }
  return response.version();
}

ExitCode Save(const Session& session, const SnapshotArguments& arguments) {
  const auto channel = ConnectToFollower(session);
  if (!channel.ok()) return Session::Fail(channel.status());
  NewFile file(arguments.file);
  if (auto made = file.Create(); !made.ok()) return Session::Fail(made);
  const auto version = Receive(session, *Maintenance::NewStub(*channel), file);
  if (!version.ok()) return Session::Fail(version.status());
  if (auto kept = file.Finish(); !kept.ok()) return Session::Fail(kept);
  std::cout << "Snapshot saved at " << arguments.file << "\n";
  if (!version->empty()) std::cout << "Server version " << *version << "\n";
  return kOk;
}

// --- status and restore ------------------------------------------------------------------------

ExitCode FailFile(const SnapshotArguments& arguments, const absl::Status& status) {
  return Session::Fail({status.code(), absl::StrCat(arguments.file, ": ", status.message())});
}

ExitCode ShowStatus(const Session& session, const SnapshotArguments& arguments) {
  Progress progress("read");
  const auto file = backup::OpenBackup(arguments.file, backup::HashCheck::kIfThere,
                                       [&](uint64_t bytes) { progress.Add(bytes); });
  if (!file.ok()) return FailFile(arguments, file.status());
  const auto found = backup::Examine(*file);
  if (!found.ok()) return FailFile(arguments, found.status());
  const Row row = {absl::StrCat(absl::Hex(found->hash)), absl::StrCat(found->revision),
                   absl::StrCat(found->keys), SizeText(found->bytes), found->version};
  if (session.json()) {
    std::cout << absl::StrFormat(
        "{\"hash\":%d,\"revision\":%d,\"totalKey\":%d,\"totalSize\":%d,\"version\":\"%s\"}\n",
        found->hash, found->revision, found->keys, found->bytes, found->version);
  } else if (session.output() == "table") {
    std::cout << Table({"HASH", "REVISION", "TOTAL KEYS", "TOTAL SIZE", "VERSION"}, {row});
  } else {
    std::cout << absl::StrJoin(row, ", ") << "\n";
  }
  return kOk;
}

ExitCode Restore(const Session&, const SnapshotArguments& arguments) {
  if (arguments.raise < 1) {
    return Session::FailInput(absl::InvalidArgumentError(
        "--bump-revision must be at least 1: watchers of the old cluster must notice the change"));
  }
  Progress progress("read");
  const auto check =
      arguments.skip_hash_check ? backup::HashCheck::kSkipped : backup::HashCheck::kRequired;
  const auto file =
      backup::OpenBackup(arguments.file, check, [&](uint64_t bytes) { progress.Add(bytes); });
  if (!file.ok()) return FailFile(arguments, file.status());
  node::RestoreOptions options{.flags = {}, .raise = arguments.raise};
  for (const auto& [flag, value] : arguments.node_flags) {
    if (!value.empty()) options.flags.push_back(absl::StrCat("--", flag, "=", value));
  }
  KeepNewFilesPrivate();
  const auto dir = node::RestoreDataDir(*file, options);
  if (!dir.ok()) return Session::Fail(dir.status());
  std::cout << "Restored into " << *dir << "\n"
            << "Restore every other member from the same file; then start each with\n  synod-node "
            << absl::StrJoin(options.flags, " ") << " ...\n";
  return kOk;
}

}  // namespace

void AddSnapshotCommands(CLI::App& app, Action& action) {
  auto* snapshot =
      app.add_subcommand("snapshot", "Saves and restores backups, which are etcd's snapshots")
          ->require_subcommand(1);
  const auto arguments = std::make_shared<SnapshotArguments>();
  const auto add = [&](const char* name, const char* about, auto command) {
    auto* added = snapshot->add_subcommand(name, about)->callback([&action, arguments, command] {
      action = [arguments, command](const Session& session) {
        return command(session, *arguments);
      };
    });
    added->add_option("file", arguments->file, "The backup")->required();
    return added;
  };
  add("save", "Saves what a follower has, while it serves; needs no --command-timeout", Save);
  add("status", "Checks a backup, of etcd or of Synod, and says what is in it", ShowStatus);
  auto* restore = add("restore",
                      "Makes the data directory of one member of a new cluster out of a backup, of "
                      "etcd or of Synod",
                      Restore);
  for (auto& [flag, value] : arguments->node_flags) {
    restore->add_option("--" + flag, value, "As synod-node will be given it");
  }
  restore->add_flag("--skip-hash-check", arguments->skip_hash_check,
                    "Take a copy of a member's database, which has no hash");
  restore
      ->add_option("--bump-revision", arguments->raise,
                   "How far the revision rises above the backup's")
      ->capture_default_str();
  restore->add_flag("--mark-compacted")
      ->description("As with etcdutl. Here all before the backup counts so in any case");
}

}  // namespace synod::ctl
