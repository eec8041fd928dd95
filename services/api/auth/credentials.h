// By what a call says who makes it, and who that is.
//
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
#define SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_

#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/api/auth/tokens.h"
#include "services/kv/auth/access.h"
#include "services/kv/auth/rights.h"
#include "services/kv/command.h"
#include "services/kv/state_machine.h"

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
absl::StatusOr<kv::Asker> FindAsker(const Credentials& credentials, const Tokens& tokens,
                                    const kv::Rights& rights);

// Why the one who calls may not, as the view knows it; OK also while authentication is off. What to
// do next is for the caller to say: this replica may have yet to learn of the user, or of a grant.
// Cancelled when given up.
absl::Status FindRefusal(const Credentials& credentials, const Tokens& tokens,
                         const kv::Access& access, const kv::ReadView& view, kv::GiveUp give_up);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_CREDENTIALS_H_
