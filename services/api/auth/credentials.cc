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

absl::Status FindRefusal(const Credentials& credentials, const Tokens& tokens,
                         const kv::Access& access, const kv::ReadView& view, kv::GiveUp give_up) {
  // Clients ask for a new token with the old one in hand.
  const bool open = !view.rights().enabled() || access.to == kv::Access::To::kEverybody;
  if (open) return absl::OkStatus();
  const absl::StatusOr<kv::Asker> asker = FindAsker(credentials, tokens, view.rights());
  return asker.ok() ? ToStatus(view.Check(*asker, access, give_up)) : asker.status();
}

}  // namespace synod::api
