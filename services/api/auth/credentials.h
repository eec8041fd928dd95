// Client credentials and their resolution to a principal.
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
  // The metadata values in which etcd clients and the JSON gateway send the token. data() is null
  // if the key is absent.
  absl::string_view token{};
  absl::string_view authorization{};
  // Common name of the client certificate. Empty if there is no certificate or common name
  // authentication is disabled.
  absl::string_view certificate_name{};
};

// Returns the principal that `credentials` identify. The principal is empty if there are no
// credentials or authentication is disabled. A token takes precedence over a certificate. Returns
// nullopt if the token is invalid.
std::optional<kv::Principal> ResolvePrincipal(const Credentials& credentials,
                                              const TokenProvider& tokens,
                                              const kv::AuthStore& auth_store);

// Returns whether the user exists and has not changed its password since it authenticated.
bool HasCurrentCredentials(const kv::Principal& principal, const kv::AuthStore& auth_store);

// Version of the auth store. Changes whenever authentication or authorization results may change.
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
