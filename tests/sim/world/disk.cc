#include "tests/sim/world/disk.h"

#include <cerrno>

#include "absl/strings/match.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"

namespace synod::sim {
namespace {

void CountDiskEvent(storage::DiskEvent event, Coverage& coverage) {
  switch (event) {
    case storage::DiskEvent::kWriteTorn:
      return coverage.Hit(CoveragePoint::kWriteTorn);
    case storage::DiskEvent::kSectorLost:
      return coverage.Hit(CoveragePoint::kSectorLost);
    case storage::DiskEvent::kDirectoryEntryLost:
      return coverage.Hit(CoveragePoint::kDirectoryEntryLost);
    case storage::DiskEvent::kWriteFailed:
      return coverage.Hit(CoveragePoint::kWriteFailed);
    case storage::DiskEvent::kSyncFailed:
      return coverage.Hit(CoveragePoint::kSyncFailed);
    case storage::DiskEvent::kDiskFull:
      return coverage.Hit(CoveragePoint::kDiskFull);
  }
}

storage::DiskOptions SimulatedDiskOptions(Coverage& coverage) {
  return {.asynchronous = true,
          .protect_last_manifest_copy = true,
          .on_event = [&coverage](storage::DiskEvent event) { CountDiskEvent(event, coverage); }};
}

bool IsLogSegment(const std::string& path) {
  return absl::StartsWith(path, kLogDir) && !absl::StrContains(path, "manifest") &&
         !absl::StrContains(path, "identity");
}

class DiskFile final : public storage::File {
 public:
  DiskFile(Disk& disk, std::string path, std::unique_ptr<File> file)
      : disk_(disk), path_(std::move(path)), file_(std::move(file)) {}

  absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
    const absl::Status status = disk_.DrawReadError(path_);
    if (status.ok()) return file_->ReadAt(offset, size);
    if (!disk_.hides_segment_read_errors() || !IsLogSegment(path_)) return status;
    ASSIGN_OR_RETURN(const std::string bytes, file_->ReadAt(offset, size));
    return std::string(bytes.size(), '\0');
  }
  absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
    return file_->WriteAt(offset, data);
  }
  absl::Status Sync() override { return file_->Sync(); }
  absl::StatusOr<uint64_t> Size() const override { return file_->Size(); }

 private:
  Disk& disk_;
  const std::string path_;
  const std::unique_ptr<File> file_;
};

}  // namespace

Disk::Disk(Random random, Coverage& coverage)
    : FaultEnv(SimulatedDiskOptions(coverage), random),
      coverage_(coverage),
      read_random_(random.Fork()) {}

absl::Status Disk::DrawReadError(const std::string& path) {
  bool is_affected = read_errors_.in_state;
  if (absl::StartsWith(path, kLogDir))
    is_affected = IsLogSegment(path) ? read_errors_.in_log_segments : read_errors_.in_log_metadata;
  if (!is_affected || !read_random_.Chance(read_errors_.probability)) return absl::OkStatus();
  ++num_failed_reads_;
  coverage_.Hit(CoveragePoint::kReadFailed);
  return IoError(EIO, "read " + path);
}

absl::StatusOr<std::unique_ptr<storage::File>> Disk::Open(const std::string& path) {
  ASSIGN_OR_RETURN(auto file, FaultEnv::Open(path));
  return std::make_unique<DiskFile>(*this, path, std::move(file));
}

absl::StatusOr<std::unique_ptr<storage::File>> Disk::CreateZeroed(const std::string& path,
                                                                  uint64_t size) {
  ASSIGN_OR_RETURN(auto file, FaultEnv::CreateZeroed(path, size));
  return std::make_unique<DiskFile>(*this, path, std::move(file));
}

}  // namespace synod::sim
