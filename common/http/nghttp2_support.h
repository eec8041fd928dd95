// Adapts nghttp2 to connections that many callers share.
//
// By default, nghttp2 ends a connection for several events that concern only one stream, and newer
// versions do so for more of them. Synod disables these checks. Http2Session validates each message
// (request_validation.h), and its owner limits the rate of misuse.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_HTTP_NGHTTP2_SUPPORT_H_
#define SYNOD_COMMON_HTTP_NGHTTP2_SUPPORT_H_

#include <nghttp2/nghttp2.h>

#include <cstddef>
#include <string>

namespace synod {

// Returns a session with manual flow control, which the caller must pass to nghttp2_session_del().
nghttp2_session* NewNghttp2Session(bool is_server, size_t max_header_bytes,
                                   const nghttp2_session_callbacks* callbacks, void* user_data);

// Returns the error code and the truncated debug data of a GOAWAY frame in human-readable form.
std::string GoawayReason(const nghttp2_goaway& goaway);

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_NGHTTP2_SUPPORT_H_
