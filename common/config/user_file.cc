#include "common/config/user_file.h"

#include <array>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"

namespace synod {
namespace {

absl::Status UnreadableFileError() {
  return absl::InvalidArgumentError("cannot be read: " + std::generic_category().message(errno));
}

absl::Status OpenUserFile(const std::string& path, std::ifstream& file) {
  if (std::error_code error; std::filesystem::is_directory(path, error)) {
    return absl::InvalidArgumentError("is a directory; expected a file");
  }
  file.open(path, std::ios::binary);
  return file ? absl::OkStatus() : UnreadableFileError();
}

absl::StatusOr<absl::string_view> WithoutByteOrderMark(absl::string_view text) {
  if (absl::StartsWith(text, "\xff\xfe") || absl::StartsWith(text, "\xfe\xff")) {
    return absl::InvalidArgumentError("starts with a UTF-16 byte order mark; save it as UTF-8");
  }
  return absl::StripPrefix(text, "\xef\xbb\xbf");
}

}  // namespace

absl::StatusOr<std::string> ReadUserFile(const std::string& path, size_t max_bytes) {
  std::ifstream file;
  RETURN_IF_ERROR(OpenUserFile(path, file));
  std::string bytes;
  std::array<char, 4096> buffer{};
  while (!file.eof()) {
    if (file.read(buffer.data(), buffer.size()).bad()) return UnreadableFileError();
    bytes.append(buffer.data(), static_cast<size_t>(file.gcount()));
    if (bytes.size() > max_bytes) {
      return absl::InvalidArgumentError(absl::StrCat("is larger than ", max_bytes >> 20, " MiB"));
    }
  }
  return bytes;
}

absl::StatusOr<std::string> ReadUserTextFile(const std::string& path, size_t max_bytes) {
  ASSIGN_OR_RETURN(const std::string bytes, ReadUserFile(path, max_bytes));
  ASSIGN_OR_RETURN(const absl::string_view text, WithoutByteOrderMark(bytes));
  return std::string(text);
}

absl::StatusOr<std::string> ParseSecret(absl::string_view line) {
  ASSIGN_OR_RETURN(line, WithoutByteOrderMark(line));
  const absl::string_view secret = line.substr(0, line.find_first_of("\r\n"));
  if (secret.empty()) return absl::InvalidArgumentError("has nothing on its first line");
  if (secret.size() > kMaxSecretBytes) {
    return absl::InvalidArgumentError("has a first line that is longer than 64 KiB");
  }
  if (absl::StrContains(secret, '\0')) {
    return absl::InvalidArgumentError("contains a null byte; save it as UTF-8");
  }
  return std::string(secret);
}

absl::StatusOr<std::string> ReadSecret(std::istream& input) {
  constexpr size_t kMaxLineBytes = kMaxSecretBytes + 4;  // Too long even with a byte order mark.
  std::string line;
  for (char c = 0; line.size() < kMaxLineBytes && input.get(c) && c != '\n';) line += c;
  if (input.bad()) return UnreadableFileError();
  return ParseSecret(line);
}

absl::StatusOr<std::string> ReadSecretFile(const std::string& path) {
  std::ifstream file;
  RETURN_IF_ERROR(OpenUserFile(path, file));
  return ReadSecret(file);
}

}  // namespace synod
