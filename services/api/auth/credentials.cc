#include "services/api/auth/credentials.h"

#include <optional>

#include "absl/strings/strip.h"
#include "services/api/error_table.h"

namespace synod::api {

absl::StatusOr<kv::Asker> FindAsker(const Credentials& credentials, const Tokens& tokens,
                                    const kv::Rights& rights) {
  if (!rights.enabled()) return kv::Asker();
  absl::string_view token = credentials.token;
  if (token.data() == nullptr) token = credentials.authorization;
  if (token.data() == nullptr) {
    return kv::Asker{std::string(credentials.certificate_name), rights.revision()};
  }
  absl::ConsumePrefix(&token, "Bearer ");
  std::optional<kv::Asker> asker = tokens.Read(token, rights);
  if (!asker) return ToStatus(errors::kInvalidAuthToken);
  return *std::move(asker);
}

bool IsCurrent(const kv::Asker& principal, const kv::Rights& rights) {
  const kv::User* const user = rights.FindUser(principal.user);
  return user != nullptr && principal.revision >= user->since;
}

}  // namespace synod::api
