// File system functions that complement Env::Posix(). Thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_POSIX_ENV_H_
#define SYNOD_SERVICES_STORAGE_POSIX_ENV_H_

#include <memory>
#include <string>

#include "services/storage/env.h"

namespace synod::storage {

// Like Env::Posix()->Open(), but needs no write permission. Writing to the file fails.
absl::StatusOr<std::unique_ptr<File>> OpenPosixFileForReading(const std::string& path);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_POSIX_ENV_H_
