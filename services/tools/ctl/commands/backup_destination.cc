#include "services/tools/ctl/commands/backup_destination.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/s3_store.h"
#include "services/tools/ctl/commands/backup_source.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {

BackupDestination::BackupDestination(std::string location, archive::S3Options s3)
    : location_(std::move(location)),
      s3_(std::move(s3)),
      file_(IsS3Url(location_) ? absl::StrCat(TemporaryDirectory(), "/synod-", RandomNumber())
                               : location_) {}

absl::Status BackupDestination::Create() {
  // Reject a bad URL before the backup is taken.
  if (IsS3Url(location_)) RETURN_IF_ERROR(ResolveS3File(location_, s3_).status());
  return file_.Create();
}

absl::Status BackupDestination::FinishAs(const std::string& location) {
  return IsS3Url(location) ? Upload(location) : file_.FinishAs(location);
}

absl::Status BackupDestination::Upload(const std::string& url) const {
  ASSIGN_OR_RETURN(archive::S3Config config, ResolveS3File(url, s3_));
  ASSIGN_OR_RETURN(const auto file, etcd_snapshot::OpenBackupBytes(temp_path(), [](uint64_t) {}));
  ProgressMeter progress("Uploading");
  uint64_t sent_bytes = 0;
  const absl::Status status =
      archive::UploadS3File(std::move(config), file.size, [&](uint64_t offset, size_t bytes) {
        progress.Add(offset - std::exchange(sent_bytes, offset), file.size - offset);
        return file.read(offset, bytes);
      });
  return {status.code(), absl::StrCat("cannot write ", url, ": ", status.message())};
}

}  // namespace synod::ctl
