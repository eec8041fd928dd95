// The stored form of a response. Thread-safety: pure functions.
#ifndef SYNOD_SERVICES_KV_DEDUP_RESPONSE_CODEC_H_
#define SYNOD_SERVICES_KV_DEDUP_RESPONSE_CODEC_H_

#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/kv/types.h"

namespace synod::kv {

// The result is never empty.
std::string EncodeResponse(const Response& response);

// Returns nullopt unless `bytes` encode a response of the kind that `request` produces, so a caller
// can never receive another alternative than it expects.
std::optional<Response> DecodeResponseTo(const Request& request, absl::string_view bytes);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_RESPONSE_CODEC_H_
