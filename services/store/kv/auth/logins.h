// The replicated expiry times of the simple tokens that were extended because they are in use. A
// login is identified by its user and by the expiry that is signed into its token. Each user has
// one record. All times are Unix seconds.
//
// Thread safety: all functions are stateless. The error statuses are described in mvcc/versions.h.
#ifndef SYNOD_SERVICES_STORE_KV_AUTH_LOGINS_H_
#define SYNOD_SERVICES_STORE_KV_AUTH_LOGINS_H_

#include <cstddef>
#include <cstdint>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/write_set.h"

namespace synod::kv {

// Returns the expiry of the login, which is `signed_expiry` unless the login has been extended.
absl::StatusOr<int64_t> FindLoginExpiry(const Versions& versions, absl::string_view user,
                                        int64_t signed_expiry);

// Applies `request`. If the user then has more than `max_logins` extended logins, the newest one
// loses its extension, because its token has the most time left.
absl::Status ExtendLogin(WriteSet& writes, const ExtendLoginRequest& request, size_t max_logins);

// Removes the extensions of a deleted user.
void EraseLogins(WriteSet& writes, absl::string_view user);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_AUTH_LOGINS_H_
