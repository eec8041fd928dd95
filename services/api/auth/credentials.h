// Client credentials, and functions that map them to a principal (user).
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
#define SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/api/auth/tokens.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/command/command.h"

namespace synod::api {

struct Credentials {
  // Values of the `token` and `authorization` metadata keys. etcd clients send the auth token in
  // the former, and JSON gateway clients in the latter. data() is null if the key is absent.
  absl::string_view token{};
  absl::string_view authorization{};
  // Common name of the client certificate. Empty if there is no certificate, or if authentication
  // by common name is disabled.
  absl::string_view certificate_name{};
};

// Returns the principal that `credentials` identify. The principal is empty if there are no
// credentials or authentication is disabled. A token takes precedence over a certificate. Returns
// nullopt if the token is invalid.
std::optional<kv::Principal> ResolvePrincipal(const Credentials& credentials,
                                              const TokenProvider& tokens,
                                              const kv::AuthStore& auth_store);

// Returns whether the principal's user still exists and the user's password has not changed since
// the principal was authenticated.
bool HasCurrentCredentials(const kv::Principal& principal, const kv::AuthStore& auth_store);

// Version of the auth store. It changes with every update that could affect the result of an
// authentication or authorization check.
struct AuthVersion {
  bool enabled = false;
  uint64_t revision = 0;

  bool operator==(const AuthVersion&) const = default;
};
inline AuthVersion VersionOf(const kv::AuthStore& auth_store) {
  return {auth_store.enabled(), auth_store.revision()};
}

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
