#include "services/storage/snapshot/snapshot_download.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::storage {
namespace {

absl::Status VerifyFile(const File& file, const SnapshotFile& expected) {
  if (!HasFileChecksum(expected.name)) return absl::OkStatus();
  const absl::StatusOr<uint64_t> checksum = ComputeFileChecksum(file, expected.bytes);
  if (!checksum.ok() || *checksum == expected.checksum) return checksum.status();
  return absl::DataLossError(absl::StrCat(
      "snapshot: ", expected.name, " does not match its checksum; it will be downloaded again"));
}

}  // namespace

absl::StatusOr<std::unique_ptr<SnapshotDownload>> SnapshotDownload::Start(
    Env* env, StateDirectories* directories, const SnapshotDescriptor& snapshot,
    std::function<bool()> is_cancelled) {
  std::unique_ptr<SnapshotDownload> download(
      new SnapshotDownload(env, directories, std::move(is_cancelled)));
  RETURN_IF_ERROR(directories->BeginDownload(snapshot));
  RETURN_IF_ERROR(download->SkipCompleteFiles());
  return download;
}

SnapshotDownload::SnapshotDownload(Env* env, StateDirectories* directories,
                                   std::function<bool()> is_cancelled)
    : env_(env), directories_(directories), is_cancelled_(std::move(is_cancelled)) {}

std::optional<SnapshotPosition> SnapshotDownload::next() const {
  if (position_.file == snapshot().files.size()) return std::nullopt;
  return position_;
}

absl::Status SnapshotDownload::Write(uint64_t snapshot_id, const SnapshotPosition& position,
                                     absl::string_view bytes) {
  if (snapshot_id != snapshot().id()) {
    return absl::InvalidArgumentError("snapshot: chunk belongs to a different snapshot");
  }
  if (next() != position) {
    return absl::InvalidArgumentError(absl::StrCat("snapshot: unexpected chunk at file ",
                                                   position.file, ", offset ", position.offset));
  }
  if (bytes.empty() || bytes.size() > file().bytes - position_.offset) {
    return absl::InvalidArgumentError(absl::StrCat("snapshot: invalid chunk size ", bytes.size(),
                                                   " for ", file().name, "; expected 1 to ",
                                                   file().bytes - position_.offset, " bytes"));
  }
  if (open_file_ == nullptr) {
    ASSIGN_OR_RETURN(open_file_, env_->CreateZeroed(Path(file()), 0));
  }
  RETURN_IF_ERROR(open_file_->WriteAt(position_.offset, bytes));
  open_file_->StartWriteback(position_.offset, bytes.size());
  position_.offset += bytes.size();
  return position_.offset == file().bytes ? CompleteFile() : absl::OkStatus();
}

absl::Status SnapshotDownload::CompleteFile() {
  absl::Status status = VerifyFile(*open_file_, file());
  if (status.ok()) status = open_file_->Sync();
  open_file_.reset();
  position_.offset = 0;
  if (status.ok()) {
    ++position_.file;
    return SkipCompleteFiles();
  }
  RETURN_IF_ERROR(env_->Remove(Path(file())));
  return status;
}

// Advances to the first file that must be fetched. A partially downloaded file is deleted, because
// its checksum covers only the whole file.
absl::Status SnapshotDownload::SkipCompleteFiles() {
  for (; position_.file < snapshot().files.size(); ++position_.file) {
    if (is_cancelled_()) return absl::CancelledError("snapshot: download canceled");
    ASSIGN_OR_RETURN(const bool is_valid, HasValidFile(file()));
    if (is_valid) continue;
    absl::Status remove_status = env_->Remove(Path(file()));
    if (!remove_status.ok() && !absl::IsNotFound(remove_status)) return remove_status;
    if (file().bytes > 0) return absl::OkStatus();
    RETURN_IF_ERROR(env_->CreateZeroed(Path(file()), 0).status());
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> SnapshotDownload::HasValidFile(const SnapshotFile& expected) const {
  const auto handle = env_->Open(Path(expected));
  if (absl::IsNotFound(handle.status())) return false;
  if (!handle.ok()) return handle.status();
  ASSIGN_OR_RETURN(const uint64_t bytes, (*handle)->Size());
  // Treat an unreadable file as invalid.
  return bytes == expected.bytes && VerifyFile(**handle, expected).ok();
}

absl::Status SnapshotDownload::Finish() {
  SYNOD_CHECK(!next());
  // Sync every file, because a file written before a restart may exist only in the page cache.
  for (const SnapshotFile& entry : snapshot().files) {
    ASSIGN_OR_RETURN(auto handle, env_->Open(Path(entry)));
    RETURN_IF_ERROR(handle->Sync());
  }
  RETURN_IF_ERROR(env_->SyncDir(directories_->incoming_dir()));
  return directories_->MarkComplete();
}

std::string SnapshotDownload::Path(const SnapshotFile& expected) const {
  return absl::StrCat(directories_->incoming_dir(), "/", expected.name);
}

}  // namespace synod::storage
