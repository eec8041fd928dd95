// Copies a file of the old directory, which may be on a read-only file system.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_COPY_FILE_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_COPY_FILE_H_

#include <string>
#include <system_error>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/base/copy_file.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/env.h"

namespace synod::conversion {

// Durably copies the file `name` from one directory to another.
inline absl::Status CopyFile(const std::string& from_dir, const std::string& to_dir,
                             const std::string& name) {
  const std::string from = absl::StrCat(from_dir, "/", name);
  const std::string to = absl::StrCat(to_dir, "/", name);
  const std::error_code error = CopyWholeFile(from, to);
  if (error) return IoError(error.value(), absl::StrCat("copy ", from, " to ", to_dir));

  storage::Env* const env = storage::Env::Posix();
  ASSIGN_OR_RETURN(const auto file, env->Open(to));
  RETURN_IF_ERROR(file->Sync());
  return env->SyncDir(to_dir);
}

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_COPY_FILE_H_
