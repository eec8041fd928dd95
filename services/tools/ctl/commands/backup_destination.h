// The file that a command saves a backup to, which is either local or an object in S3. The backup
// is written to a local temporary file first, so the destination never holds a part of it.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DESTINATION_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DESTINATION_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/tools/archive/object_store.h"
#include "services/tools/ctl/commands/atomic_file_writer.h"

namespace synod::ctl {

// The methods work like those of AtomicFileWriter.
class BackupDestination {
 public:
  // If `location` is an S3 URL, the temporary file is in TemporaryDirectory().
  explicit BackupDestination(std::string location, archive::S3Options s3 = {});

  absl::Status Create();
  absl::Status Write(absl::string_view bytes) { return file_.Write(bytes); }
  absl::Status Finish() { return FinishAs(location_); }
  absl::Status FinishAs(const std::string& location);

  const std::string& temp_path() const { return file_.temp_path(); }
  std::string directory() const { return file_.directory(); }

 private:
  absl::Status Upload(const std::string& url) const;

  const std::string location_;
  const archive::S3Options s3_;
  AtomicFileWriter file_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_BACKUP_DESTINATION_H_
