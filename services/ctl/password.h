// Passwords that a person types, without an echo.
#ifndef SYNOD_SERVICES_CTL_PASSWORD_H_
#define SYNOD_SERVICES_CTL_PASSWORD_H_

#include <string>

#include "absl/status/statusor.h"

namespace synod::ctl {

// At the terminal, or without one from standard input.
std::string ReadPassword(const std::string& prompt);

// Twice, as etcdctl; InvalidArgument when it is empty or not the same.
absl::StatusOr<std::string> ReadNewPassword(const std::string& user);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_PASSWORD_H_
