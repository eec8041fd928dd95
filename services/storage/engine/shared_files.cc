#include "services/storage/engine/shared_files.h"

#include <sys/stat.h>
#include <unistd.h>

#include <filesystem>
#include <memory>
#include <system_error>

#include "absl/strings/str_cat.h"
#include "common/base/copy_file.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"

namespace synod::storage {

absl::Status CheckpointValueLog(ValueLog& log, const std::string& dir) {
  log.Seal();  // Appending to a linked file would modify the checkpoint.
  RETURN_IF_ERROR(log.Sync());
  const std::shared_ptr<const ValueFiles> files = log.files();
  for (const auto& [number, file] : *files) {
    const std::string path = absl::StrCat(dir, "/", ValueFileName(number));
    std::error_code error;
    std::filesystem::create_hard_link(file->path(), path, error);
    if (error) error = CopyWholeFile(file->path(), path);
    if (error) return IoError(error.value(), absl::StrCat("engine: create ", path));
  }
  return absl::OkStatus();
}

bool IsUnsharedFile(const std::string& path) {
  struct stat info{};
  return ::lstat(path.c_str(), &info) == 0 && S_ISREG(info.st_mode) && info.st_nlink == 1;
}

bool ShrinkUnsharedFile(const std::string& path) {
  struct stat info{};
  if (!IsUnsharedFile(path) || ::stat(path.c_str(), &info) != 0) return false;
  // An aligned size avoids rewriting the last block.
  const off_t new_size = (info.st_size - 1) / kShrinkBytes * kShrinkBytes;
  return new_size > 0 && ::truncate(path.c_str(), new_size) == 0;
}

}  // namespace synod::storage
