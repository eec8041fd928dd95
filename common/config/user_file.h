// Reads the small files that people supply, such as configuration, keys and passwords. A path may
// name a pipe. Every read is limited, so that a wrong path such as /dev/zero fails quickly.
//
// All errors are InvalidArgument. Their messages, such as "is larger than 1 MiB", are meant to
// follow the path, and never quote the contents.
//
// Thread safety: all functions are stateless, and may block.
#ifndef SYNOD_COMMON_CONFIG_USER_FILE_H_
#define SYNOD_COMMON_CONFIG_USER_FILE_H_

#include <cstddef>
#include <istream>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

inline constexpr size_t kMaxUserFileBytes = size_t{1} << 20;
inline constexpr size_t kMaxSecretBytes = size_t{64} << 10;

// Returns the bytes of the file unchanged. `max_bytes` must be a whole number of MiB.
absl::StatusOr<std::string> ReadUserFile(const std::string& path,
                                         size_t max_bytes = kMaxUserFileBytes);

// Like ReadUserFile(), but removes a UTF-8 byte order mark, and rejects UTF-16.
absl::StatusOr<std::string> ReadUserTextFile(const std::string& path,
                                             size_t max_bytes = kMaxUserFileBytes);

// Returns the password or token on `line`, which is everything but a byte order mark and the line
// ending. Spaces are part of the secret. It must have 1 to kMaxSecretBytes bytes.
absl::StatusOr<std::string> ParseSecret(absl::string_view line);

// Apply ParseSecret() to the first line.
absl::StatusOr<std::string> ReadSecret(std::istream& input);
absl::StatusOr<std::string> ReadSecretFile(const std::string& path);

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_USER_FILE_H_
