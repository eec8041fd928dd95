// Identification of retries by the client-chosen request ID and a fingerprint of the request.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_
#define SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_

#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/model/types.h"

namespace synod::kv {

// The parts of a request ID, which has the form "REVISION/NAME".
struct RequestId {
  Revision revision = 0;     // from a response that the client received before its first attempt
  absl::string_view name{};  // not empty; points into the parsed text
};

// Returns nullopt if `text` is malformed.
std::optional<RequestId> ParseRequestId(absl::string_view text);

// Returns the SHA-256 of the request as the client sent it. Excludes the values that the receiving
// member regenerates for each attempt: a server-assigned lease ID, a token key, and a salted
// password hash. The API layer compares passwords instead (AuthResponse::password_hash).
std::string Fingerprint(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_
