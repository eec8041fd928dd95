// A directory for the temporary files of a recovery. It is removed when the object is destroyed.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_RECOVERY_WORK_DIRECTORY_H_
#define SYNOD_SERVICES_RECOVERY_WORK_DIRECTORY_H_

#include <memory>
#include <string>
#include <utility>

#include "absl/status/statusor.h"
#include "services/storage/env.h"

namespace synod::recovery {

class WorkDirectory {
 public:
  static constexpr char kNamePrefix[] = "synod-recovery-";

  // Creates a directory with a unique name in `parent`. Only the owner can access it.
  static absl::StatusOr<std::unique_ptr<WorkDirectory>> Create(const std::string& parent);

  ~WorkDirectory();
  WorkDirectory(const WorkDirectory&) = delete;
  WorkDirectory& operator=(const WorkDirectory&) = delete;

  const std::string& path() const { return path_; }

 private:
  explicit WorkDirectory(std::string path) : path_(std::move(path)) {}

  const std::string path_;
};

// Removes a file, or a directory with all of its contents. Does not follow symbolic links. Returns
// OK if `path` does not exist.
absl::Status RemoveTree(storage::Env* env, const std::string& path);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_RECOVERY_WORK_DIRECTORY_H_
