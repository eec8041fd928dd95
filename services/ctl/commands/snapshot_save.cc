// The `snapshot save` command.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <utility>

#include "common/base/sha256.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/files/atomic_file_writer.h"
#include "services/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

using etcdserverpb::Maintenance;

struct SaveArguments {
  std::string file;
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

ExitCode SaveSnapshot(const Session& session, const SaveArguments& arguments) {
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

}  // namespace

void AddSnapshotSaveCommand(CLI::App& snapshot, Action& action) {
  const auto arguments = std::make_shared<SaveArguments>();
  auto* command = snapshot.add_subcommand(
      "save", "Saves a snapshot to a file. --command-timeout does not apply");
  command->add_option("file", arguments->file, "Snapshot file")->required();
  command->callback([&action, arguments] {
    action = [arguments](const Session& session) { return SaveSnapshot(session, *arguments); };
  });
}

}  // namespace synod::ctl
