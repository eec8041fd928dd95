#include "services/recovery/work_directory.h"

#include <cerrno>
#include <cstdlib>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::recovery {

absl::StatusOr<std::unique_ptr<WorkDirectory>> WorkDirectory::Create(const std::string& parent) {
  std::string path = absl::StrCat(parent, "/", kNamePrefix, "XXXXXX");
  if (mkdtemp(path.data()) == nullptr) {
    return absl::ErrnoToStatus(errno, absl::StrCat("cannot create a directory in ", parent));
  }
  return std::unique_ptr<WorkDirectory>(new WorkDirectory(std::move(path)));
}

WorkDirectory::~WorkDirectory() {
  RemoveTree(storage::Env::Posix(), path_).IgnoreError();
}

absl::Status RemoveTree(storage::Env* env, const std::string& path) {
  const absl::Status status = env->Remove(path);
  if (absl::IsNotFound(status)) return absl::OkStatus();
  if (!absl::IsFailedPrecondition(status)) return status;  // The code for a nonempty directory.
  const auto names = env->List(path);
  if (!names.ok()) return status;
  for (const std::string& name : *names) {
    RETURN_IF_ERROR(RemoveTree(env, absl::StrCat(path, "/", name)));
  }
  return env->Remove(path);
}

}  // namespace synod::recovery
