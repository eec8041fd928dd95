// Copies a file without losing an error. Thread-safe.
#ifndef SYNOD_COMMON_BASE_COPY_FILE_H_
#define SYNOD_COMMON_BASE_COPY_FILE_H_

#include <fcntl.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include <cerrno>
#include <string>
#include <system_error>

#include "absl/cleanup/cleanup.h"

namespace synod {

// Creates `to`, which only its owner can access. Use this function instead of
// std::filesystem::copy_file(), which may terminate the process if a read fails.
inline std::error_code CopyWholeFile(const std::string& from, const std::string& to) {
  const auto last_error = [] { return std::error_code(errno, std::generic_category()); };
  const int source = ::open(from.c_str(), O_RDONLY | O_CLOEXEC);
  if (source < 0) return last_error();
  const absl::Cleanup close_source = [source] { ::close(source); };
  const int target = ::open(to.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
  if (target < 0) return last_error();

  ssize_t copied = 0;
  do {
    copied = ::sendfile(target, source, nullptr, 1 << 30);
  } while (copied > 0 || (copied < 0 && errno == EINTR));
  const std::error_code error = copied < 0 ? last_error() : std::error_code();
  return ::close(target) != 0 && !error ? last_error() : error;
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_COPY_FILE_H_
