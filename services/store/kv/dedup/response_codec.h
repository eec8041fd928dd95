// Encodes the responses that are stored for deduplicating retried requests. All functions are
// stateless.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_RESPONSE_CODEC_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_RESPONSE_CODEC_H_

#include <optional>
#include <string>

#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// Never returns an empty string.
std::string EncodeResponse(const Response& response);

// Decodes `bytes` as the response for `request`. Returns nullopt if `bytes` is malformed or if the
// response type does not match the request type.
std::optional<Response> DecodeResponseFor(const Request& request, absl::string_view bytes);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_RESPONSE_CODEC_H_
