#include "services/api/auth/credentials.h"

#include <optional>

#include "absl/strings/strip.h"

namespace synod::api {

std::optional<kv::Principal> ResolvePrincipal(const Credentials& credentials,
                                              const TokenProvider& tokens,
                                              const kv::AuthStore& auth_store) {
  if (!auth_store.enabled()) return kv::Principal();
  absl::string_view token = credentials.token;
  if (token.data() == nullptr) token = credentials.authorization;
  if (token.data() == nullptr) {
    return kv::Principal{std::string(credentials.certificate_name), auth_store.revision()};
  }
  absl::ConsumePrefix(&token, "Bearer ");
  return tokens.Authenticate(token, auth_store);
}

bool HasCurrentCredentials(const kv::Principal& principal, const kv::AuthStore& auth_store) {
  const kv::User* const user = auth_store.FindUser(principal.user);
  return user != nullptr && principal.revision >= user->credential_revision;
}

}  // namespace synod::api
