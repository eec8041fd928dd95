// Validates headers and trailers according to RFC 9113, sections 8.2 and 8.3, so that malformed
// requests and responses are never forwarded.
//
// The checks are more lenient than nghttp2's in two ways:
// - :authority may be missing or hold arbitrary text. gRPC clients put resolver names there
//   ("#initially=[host:port]"), and Synod does not use the field for routing.
// - Values may have leading or trailing spaces, because gRPC metadata may contain them.
//
// Thread safety: pure functions.
#ifndef SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_
#define SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod {

bool AreValidRequestHeaders(const HeaderList& headers);
bool AreValidResponseHeaders(const HeaderList& headers, bool ends_stream);
// Returns whether a header is specific to one HTTP/1.1 connection and must not be forwarded.
bool IsHopByHopHeader(absl::string_view name);
bool AreValidTrailers(const HeaderList& trailers);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_
