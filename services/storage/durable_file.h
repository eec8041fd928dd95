// Reading and atomic replacement of small files.
#ifndef SYNOD_SERVICES_STORAGE_DURABLE_FILE_H_
#define SYNOD_SERVICES_STORAGE_DURABLE_FILE_H_

#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/storage/env.h"

namespace synod::storage {

// Writes `<dir>/<name>` atomically and durably. After a crash at any point, the file holds either
// `contents` or its previous contents.
absl::Status WriteDurably(Env* env, const std::string& dir, absl::string_view name,
                          absl::string_view contents);

// Returns the contents of a file, or NotFound if it does not exist.
absl::StatusOr<std::string> ReadWholeFile(Env* env, const std::string& path);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_DURABLE_FILE_H_
