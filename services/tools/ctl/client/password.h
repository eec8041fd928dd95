// Reads passwords from a prompt with terminal echo disabled.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_PASSWORD_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_PASSWORD_H_

#include <string>

#include "absl/status/statusor.h"

namespace synod::ctl {

// Reads a password from the terminal, or from stdin if there is no terminal.
std::string ReadPassword(const std::string& prompt);

// Prompts for the password twice, like etcdctl. Returns InvalidArgument if the password is empty or
// the two entries differ.
absl::StatusOr<std::string> ReadNewPassword(const std::string& user);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_PASSWORD_H_
