// How a retry is recognized: by the ID that the client chose, and by a fingerprint of the request.
//
// Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_
#define SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_

#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/types.h"

namespace synod::kv {

// The parts of a request ID, which has the form "REVISION/NAME".
struct RequestId {
  Revision revision = 0;     // from a response that the client received before its first attempt
  absl::string_view name{};  // not empty; points into the parsed text
};

// Returns nullopt if `text` has another form.
std::optional<RequestId> ParseRequestId(absl::string_view text);

// Returns the SHA-256 of what the client sent. It excludes the values that the receiving member
// generates again for each attempt: a lease ID that the client left open, a token key, and a salted
// password hash. The API layer compares passwords instead (RightsResponse::password_hash).
std::string Fingerprint(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_REQUEST_ID_H_
