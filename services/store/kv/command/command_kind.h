// Tells the type of an encoded command without the cost of decoding it.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_KIND_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_KIND_H_

#include "absl/strings/string_view.h"

namespace synod::kv {

// Returns whether `bytes` encodes a CompactRequest. Reads only up to the type of the request.
bool IsCompaction(absl::string_view bytes);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_COMMAND_KIND_H_
