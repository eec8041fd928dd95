// By what a call says who makes it, and who that is.
//
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
#define SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_

#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/api/auth/tokens.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/command/command.h"

namespace synod::api {

struct Credentials {
  // Of the call's metadata, where etcd's clients and its JSON gateway put the token; null: not
  // there.
  absl::string_view token{};
  absl::string_view authorization{};
  // The common name in the client's certificate; empty: there is none, or names do not count.
  absl::string_view certificate_name{};
};

// Nobody without credentials, and while authentication is off. A token counts before a certificate;
// one that does not hold is an error.
absl::StatusOr<kv::Principal> ResolvePrincipal(const Credentials& credentials,
                                               const TokenProvider& tokens,
                                               const kv::AuthStore& auth_store);

// Returns whether the user exists and has not changed its password since it authenticated.
bool IsCurrent(const kv::Principal& principal, const kv::AuthStore& auth_store);

// Differs between two states if authentication or authorization may differ between them.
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
