#include "services/tools/ctl/client/password.h"

#include <unistd.h>

#include "absl/strings/str_cat.h"
#include "common/config/user_file.h"

namespace synod::ctl {

std::string ReadPassword(const std::string& prompt) {
  const char* const password = getpass(prompt.c_str());
  return password == nullptr ? "" : ParseSecret(password).value_or("");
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
