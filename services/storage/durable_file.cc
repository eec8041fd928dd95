#include "services/storage/durable_file.h"

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::storage {

absl::Status WriteDurably(Env* env, const std::string& dir, absl::string_view name,
                          absl::string_view contents) {
  const std::string path = absl::StrCat(dir, "/", name);
  const std::string temp_path = absl::StrCat(path, ".tmp");
  if (absl::Status status = env->Remove(temp_path); !status.ok() && !absl::IsNotFound(status)) {
    return status;
  }
  ASSIGN_OR_RETURN(auto file, env->CreateZeroed(temp_path, 0));
  RETURN_IF_ERROR(file->WriteAt(0, contents));
  RETURN_IF_ERROR(file->Sync());
  RETURN_IF_ERROR(env->Rename(temp_path, path));
  return env->SyncDir(dir);
}

absl::StatusOr<std::string> ReadWholeFile(Env* env, const std::string& path) {
  ASSIGN_OR_RETURN(const auto file, env->OpenForReading(path));
  ASSIGN_OR_RETURN(const uint64_t size, file->Size());
  return file->ReadAt(0, size);
}

}  // namespace synod::storage
