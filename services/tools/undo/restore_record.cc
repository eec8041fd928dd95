#include "services/tools/undo/restore_record.h"

#include <filesystem>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::undo {

absl::StatusOr<std::unique_ptr<RestoreRecord>> RestoreRecord::Open(const PlanFile& plan) {
  storage::Env* const env = storage::Env::Posix();
  const std::string path = PathFor(plan.path());
  const std::string header = absl::StrCat("synodctl undo ", absl::Hex(plan.digest()), "\n");
  auto file = env->Open(path);
  if (!absl::IsNotFound(file.status())) {
    RETURN_IF_ERROR(file.status());
    ASSIGN_OR_RETURN(const std::string found, (*file)->ReadAt(0, header.size()));
    if (found == header) return std::make_unique<RestoreRecord>(*std::move(file), header.size());
    RETURN_IF_ERROR(env->Remove(path));
  }
  ASSIGN_OR_RETURN(auto created, env->CreateZeroed(path, 0));
  RETURN_IF_ERROR(created->WriteAt(0, header));
  RETURN_IF_ERROR(env->SyncDir(std::filesystem::path(path).replace_filename(".")));
  return std::make_unique<RestoreRecord>(std::move(created), header.size());
}

absl::StatusOr<bool> RestoreRecord::IsSet(uint64_t index) const {
  ASSIGN_OR_RETURN(const std::string byte, file_->ReadAt(header_bytes_ + index, 1));
  return !byte.empty() && byte[0] != '\0';
}

absl::Status RestoreRecord::Set(uint64_t index, bool may_be_restored) {
  const absl::MutexLock lock(&write_mutex_);
  return file_->WriteAt(header_bytes_ + index, std::string(1, may_be_restored ? '\1' : '\0'));
}

}  // namespace synod::undo
