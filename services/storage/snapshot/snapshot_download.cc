#include "services/storage/snapshot/snapshot_download.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"

namespace synod::storage {

absl::StatusOr<std::unique_ptr<SnapshotDownload>> SnapshotDownload::Start(
    Env* env, StateDirectories* directories, const SnapshotDescriptor& snapshot,
    std::function<bool()> cancelled) {
  std::unique_ptr<SnapshotDownload> download(
      new SnapshotDownload(env, directories, std::move(cancelled)));
  if (absl::Status status = directories->Begin(snapshot); !status.ok()) return status;
  if (absl::Status status = download->SkipCompleteFiles(); !status.ok()) return status;
  return download;
}

SnapshotDownload::SnapshotDownload(Env* env, StateDirectories* directories,
                                   std::function<bool()> cancelled)
    : env_(env), directories_(directories), cancelled_(std::move(cancelled)) {}

std::optional<SnapshotPosition> SnapshotDownload::next() const {
  if (position_.file == snapshot().files.size()) return std::nullopt;
  return position_;
}

absl::Status SnapshotDownload::Write(uint64_t snapshot_id, const SnapshotPosition& at,
                                     absl::string_view bytes) {
  if (snapshot_id != snapshot().id()) {
    return absl::InvalidArgumentError("snapshot: chunk belongs to a different snapshot");
  }
  if (next() != at) {
    return absl::InvalidArgumentError(
        absl::StrCat("snapshot: unexpected chunk at file ", at.file, ", offset ", at.offset));
  }
  if (bytes.empty() || bytes.size() > file().bytes - position_.offset) {
    return absl::InvalidArgumentError(absl::StrCat("snapshot: invalid chunk size ", bytes.size(),
                                                   " for ", file().name, "; expected 1 to ",
                                                   file().bytes - position_.offset, " bytes"));
  }
  if (open_ == nullptr) {
    auto created = env_->CreateZeroed(Path(file()), 0);
    if (!created.ok()) return created.status();
    open_ = *std::move(created);
  }
  if (absl::Status status = open_->WriteAt(position_.offset, bytes); !status.ok()) return status;
  position_.offset += bytes.size();
  return position_.offset == file().bytes ? CompleteFile() : absl::OkStatus();
}

absl::Status SnapshotDownload::CompleteFile() {
  const auto checksum = ChecksumOfFile(*open_, file().bytes);
  const bool checksum_matches = checksum.ok() && *checksum == file().checksum;
  const absl::Status synced = checksum_matches ? open_->Sync() : absl::OkStatus();
  open_.reset();
  position_.offset = 0;
  if (checksum_matches && synced.ok()) {
    ++position_.file;
    return SkipCompleteFiles();
  }
  if (absl::Status status = env_->Remove(Path(file())); !status.ok()) return status;
  if (!checksum.ok()) return checksum.status();
  if (!synced.ok()) return synced;
  return absl::DataLossError(absl::StrCat(
      "snapshot: ", file().name, " does not match its checksum; it will be downloaded again"));
}

// Advances to the first file that must be fetched. Partial files are deleted because they cannot be
// verified.
absl::Status SnapshotDownload::SkipCompleteFiles() {
  for (; position_.file < snapshot().files.size(); ++position_.file) {
    if (cancelled_()) return absl::CancelledError("snapshot: download cancelled");
    const auto valid = HasValidFile(file());
    if (!valid.ok()) return valid.status();
    if (*valid) continue;
    absl::Status removed = env_->Remove(Path(file()));
    if (!removed.ok() && !absl::IsNotFound(removed)) return removed;
    if (file().bytes > 0) return absl::OkStatus();
    if (auto empty = env_->CreateZeroed(Path(file()), 0); !empty.ok()) return empty.status();
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> SnapshotDownload::HasValidFile(const SnapshotFile& expected) const {
  const auto found = env_->Open(Path(expected));
  if (absl::IsNotFound(found.status())) return false;
  if (!found.ok()) return found.status();
  const auto bytes = (*found)->Size();
  if (!bytes.ok()) return bytes.status();
  if (*bytes != expected.bytes) return false;
  // Treat an unreadable file as invalid.
  const auto checksum = ChecksumOfFile(**found, *bytes);
  return checksum.ok() && *checksum == expected.checksum;
}

absl::Status SnapshotDownload::Finish() {
  SYNOD_CHECK(!next());
  // A file written before a restart may exist only in the page cache.
  for (const SnapshotFile& entry : snapshot().files) {
    auto found = env_->Open(Path(entry));
    if (!found.ok()) return found.status();
    if (absl::Status status = (*found)->Sync(); !status.ok()) return status;
  }
  if (absl::Status status = env_->SyncDir(directories_->incoming_dir()); !status.ok()) {
    return status;
  }
  return directories_->Complete();
}

std::string SnapshotDownload::Path(const SnapshotFile& expected) const {
  return absl::StrCat(directories_->incoming_dir(), "/", expected.name);
}

}  // namespace synod::storage
