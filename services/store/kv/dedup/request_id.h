// A retry is recognized by its client-chosen request ID and by a fingerprint of the request.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_REQUEST_ID_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_REQUEST_ID_H_

#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// The parts of a request ID, which has the form "REVISION/NAME".
struct RequestId {
  Revision revision = 0;     // a store revision that the client saw before its first attempt
  absl::string_view name{};  // not empty; points into the parsed text
};

// Returns nullopt if `text` is malformed.
std::optional<RequestId> ParseRequestId(absl::string_view text);

// Returns the SHA-256 of the request as the client sent it. The hash excludes the values that the
// server generates separately for each attempt: a server-assigned lease ID, a key for signing
// tokens, and a salted password hash. To detect a retry with a different password, the API layer
// checks the password against AuthResponse::password_hash.
std::string Fingerprint(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_REQUEST_ID_H_
