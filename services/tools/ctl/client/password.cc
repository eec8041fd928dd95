#include "services/tools/ctl/client/password.h"

#include <unistd.h>

#include <array>
#include <cerrno>
#include <cstring>
#include <fstream>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"

namespace synod::ctl {

std::string ReadPassword(const std::string& prompt) {
  const char* const password = getpass(prompt.c_str());
  return password == nullptr ? "" : password;
}

absl::StatusOr<std::string> ReadPasswordFile(const std::string& path) {
  constexpr size_t kMaxBytes = 4096;
  const auto error = [&path](absl::string_view problem) {
    return absl::InvalidArgumentError(absl::StrCat("--password-file ", path, ": ", problem));
  };
  std::ifstream file(path);
  if (!file) return error(std::strerror(errno));
  std::array<char, kMaxBytes + 1> line = {};
  file.getline(line.data(), line.size());
  const absl::string_view password = absl::StripSuffix(line.data(), "\r");
  if (file.fail() || password.empty()) {
    return error(absl::StrCat("the first line must hold a password of 1 to ", kMaxBytes, " bytes"));
  }
  return std::string(password);
}

absl::StatusOr<std::string> ReadNewPassword(const std::string& user) {
  std::string password = ReadPassword(absl::StrCat("Password of ", user, ": "));
  if (password.empty()) return absl::InvalidArgumentError("empty password");
  const std::string confirmation =
      ReadPassword(absl::StrCat("Type password of ", user, " again for confirmation: "));
  if (confirmation != password) return absl::InvalidArgumentError("given passwords are different");
  return password;
}

}  // namespace synod::ctl
