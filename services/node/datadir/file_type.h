// Looks up the type of a file without taking a failed call for absence.
#ifndef SYNOD_SERVICES_NODE_DATADIR_FILE_TYPE_H_
#define SYNOD_SERVICES_NODE_DATADIR_FILE_TYPE_H_

#include <filesystem>
#include <string>
#include <system_error>

#include "absl/status/statusor.h"
#include "common/base/io_error.h"

namespace synod::datadir {

// Returns the type of `path` without following a link. Only a file that is known not to exist has
// the type `not_found`.
inline absl::StatusOr<std::filesystem::file_type> FileTypeOf(const std::string& path) {
  std::error_code error;
  const std::filesystem::file_type type = std::filesystem::symlink_status(path, error).type();
  if (type == std::filesystem::file_type::none) return IoError(error.value(), "stat " + path);
  return type;
}

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_FILE_TYPE_H_
