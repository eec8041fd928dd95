// What HTTP/2 asks of the headers and trailers of a request (RFC 9113, sections 8.2 and 8.3), so
// that nothing malformed is passed on.
//
// Two things are allowed that nghttp2's own checks refuse. The :authority may be any text, or be
// missing: clients of gRPC put the names of their resolvers there ("#initially=[host:port]"), and
// no server here reads it. And values may begin or end with a space: they are metadata.
//
// Thread-safety: pure functions.
#ifndef SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_
#define SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_

#include "absl/strings/string_view.h"
#include "common/http/header_list.h"

namespace synod {

bool AreValidRequestHeaders(const HeaderList& headers);
// Whether a header is about one connection of HTTP/1.1: no hop may pass it on.
bool IsHopByHopHeader(absl::string_view name);
bool AreValidRequestTrailers(const HeaderList& trailers);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_REQUEST_VALIDATION_H_
