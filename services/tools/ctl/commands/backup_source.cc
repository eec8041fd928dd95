#include "services/tools/ctl/commands/backup_source.h"

#include <algorithm>
#include <filesystem>
#include <functional>
#include <iostream>
#include <optional>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/s3_store.h"
#include "services/tools/archive/snapshot_file.h"
#include "services/tools/ctl/client/resolve_time.h"
#include "services/tools/ctl/commands/backup_directory.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

absl::Status WriteExport(etcd_snapshot::BackupStream& stream,
                         absl::Span<const archive::Recipient> recipients, BackupDestination& file) {
  ProgressMeter progress("Writing the snapshot");
  std::optional<archive::EnvelopeWriter> envelope;
  if (!recipients.empty()) {
    envelope.emplace(archive::kSnapshotEnvelopeName, recipients,
                     [&](absl::string_view bytes) { return file.Write(bytes); });
  }
  while (true) {
    ASSIGN_OR_RETURN(const std::string chunk, stream.Next());
    if (chunk.empty()) break;
    RETURN_IF_ERROR(envelope ? envelope->Write(chunk) : file.Write(chunk));
    progress.Add(chunk.size(), stream.bytes_left());
  }
  if (envelope) RETURN_IF_ERROR(envelope->Finish());
  progress.Stop();
  return file.Finish();
}

absl::Status DownloadBackupFile(const std::string& url, const archive::S3Options& options,
                                AtomicFileWriter& file, ProgressMeter& progress) {
  ASSIGN_OR_RETURN(archive::S3Config config, ResolveS3File(url, options));
  RETURN_IF_ERROR(file.Create());
  return archive::DownloadS3File(std::move(config),
                                 [&](absl::string_view part, uint64_t remaining_bytes) {
                                   progress.Add(part.size(), remaining_bytes);
                                   return file.Write(part);
                                 });
}

}  // namespace

bool IsS3Url(absl::string_view location) {
  return absl::StartsWith(location, archive::kS3Scheme);
}

absl::StatusOr<archive::S3Config> ResolveS3File(const std::string& url,
                                                const archive::S3Options& options) {
  ASSIGN_OR_RETURN(archive::S3Config config, archive::ResolveS3Config(url, options));
  if (!config.prefix.empty() && !url.ends_with('/')) return config;
  return absl::InvalidArgumentError("expected s3://BUCKET/FILE instead of " + url);
}

std::string TemporaryDirectory() {
  return archive::FirstNonempty({archive::EnvironmentValue("TMPDIR"), "/var/tmp"});
}

absl::StatusOr<std::string> BackupSource::FindSnapshot() const {
  ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(location, s3));
  if (std::error_code ignored;
      !IsS3Url(location) && !std::filesystem::is_directory(location, ignored))
    return location;
  std::vector<std::string> names;
  bool is_archive = false;
  absl::Status status = store->List("", [&](const archive::ObjectInfo& object) {
    is_archive = archive::Object::Parse(object.name).has_value();
    return is_archive ? absl::CancelledError() : absl::OkStatus();
  });
  if (is_archive && (options.revision != 0 || options.time)) return "";
  if (is_archive || status.ok()) {
    status = store->List("synod-", [&](const archive::ObjectInfo& object) {
      names.push_back(object.name);
      return absl::OkStatus();
    });
  }
  // Reading one object requires no permission to list the bucket.
  const bool may_be_object =
      IsS3Url(location) && !is_archive && names.empty() && ResolveS3File(location, s3).ok();
  if (may_be_object && (status.ok() || absl::IsPermissionDenied(status))) return location;
  RETURN_IF_ERROR(status);
  ASSIGN_OR_RETURN(const std::string newest,
                   BackupDirectory::SelectNewest(names, options.cluster_uuid));
  if (is_archive && !newest.empty()) {
    return absl::FailedPreconditionError(
        location + " has both an archive and snapshots; add --rev or --time, or name " + newest);
  }
  return newest.empty() ? "" : absl::StrCat(absl::StripSuffix(location, "/"), "/", newest);
}

absl::StatusOr<etcd_snapshot::BoltFile> BackupSource::OpenSnapshot(
    const std::string& snapshot, SnapshotPasses passes, ProgressMeter& progress,
    const etcd_snapshot::Inspection& inspect) const {
  const auto annotate = [&](const absl::Status& status) {
    return absl::Status(status.code(), absl::StrCat(snapshot, ": ", status.message()));
  };
  const std::string dir = options.temp_dir.empty() ? TemporaryDirectory() : options.temp_dir;
  AtomicFileWriter download(absl::StrCat(dir, "/synod-", RandomNumber()));
  std::string path = snapshot;
  if (IsS3Url(snapshot)) {
    const std::string label = progress.Restart("Downloading " + snapshot);
    RETURN_IF_ERROR(annotate(DownloadBackupFile(snapshot, s3, download, progress)));
    progress.Restart(label);
    path = download.temp_path();
  }
  std::error_code ignored;
  const uint64_t pass_count = static_cast<uint64_t>(passes) + !options.identities.empty();
  progress.Add(0, std::filesystem::file_size(path, ignored));
  const auto check =
      skip_hash_check ? etcd_snapshot::HashCheck::kSkipped : etcd_snapshot::HashCheck::kRequired;
  auto file = archive::OpenSnapshotFile(
      path, options.identities, check,
      [&progress, pass_count](uint64_t bytes) { progress.Add(bytes / pass_count); }, inspect);
  // A missing checksum is most likely a truncation.
  if (absl::IsFailedPrecondition(file.status()))
    return annotate(absl::DataLossError(file.status().message()));
  RETURN_IF_ERROR(annotate(file.status()));
  return file;
}

absl::StatusOr<archive::ExportedSnapshot> BackupSource::Export(
    absl::Span<const archive::Recipient> recipients, BackupDestination& file) const {
  ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(location, s3));
  RETURN_IF_ERROR(file.Create());  // Fails before the download.
  ProgressMeter progress("Reading the archive");
  archive::RestoreOptions target = options;
  if (target.temp_dir.empty()) target.temp_dir = file.directory();
  target.on_progress = std::bind_front(&ProgressMeter::Add, &progress);
  ASSIGN_OR_RETURN(archive::ExportedSnapshot snapshot, archive::Export(*store, target));
  progress.Stop();
  if (const archive::RestorePoint& point = snapshot.point; options.time && point.time) {
    RETURN_IF_ERROR(CheckTimeUncertainty({point.revision, *point.time, point.uncertain_revision},
                                         *options.time));
  }
  RETURN_IF_ERROR(WriteExport(*snapshot.stream, recipients, file));
  for (const std::string& problem : snapshot.point.problems)
    std::cerr << "Warning: the export is complete, but " << ToSingleLine(problem) << "\n";
  return snapshot;
}

}  // namespace synod::ctl
