// Copies a file without losing an error. Thread-safe.
#ifndef SYNOD_COMMON_BASE_COPY_FILE_H_
#define SYNOD_COMMON_BASE_COPY_FILE_H_

#include <cstdint>
#include <filesystem>
#include <system_error>

namespace synod {

// Use this function instead of std::filesystem::copy_file(). If the kernel cannot copy the file,
// that function uses streams, which throw after a failed read and may stop after a failed write.
inline std::error_code CopyWholeFile(const std::filesystem::path& from,
                                     const std::filesystem::path& to) {
  try {
    const uintmax_t size = std::filesystem::file_size(from);
    std::filesystem::copy_file(from, to);
    if (std::filesystem::file_size(to) < size) return std::make_error_code(std::errc::io_error);
    return {};
  } catch (const std::system_error& error) {
    return error.code();
  }
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_COPY_FILE_H_
