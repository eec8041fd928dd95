#include "common/http/nghttp2_support.h"

#include <algorithm>
#include <cstdint>
#include <limits>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"

// Each of these functions arrived together with its limit. They are weak symbols, because the
// library that is loaded may be newer than the headers, and distributions backport such limits.
extern "C" {
// NOLINTBEGIN(readability-redundant-declaration,readability-identifier-naming)
[[gnu::weak]] void nghttp2_option_set_glitch_rate_limit(nghttp2_option*, uint64_t, uint64_t);
[[gnu::weak]] void nghttp2_option_set_max_continuations(nghttp2_option*, size_t);
// NOLINTEND(readability-redundant-declaration,readability-identifier-naming)
}

namespace synod {

nghttp2_session* NewNghttp2Session(bool is_server, size_t max_header_bytes,
                                   const nghttp2_session_callbacks* callbacks, void* user_data) {
  constexpr uint64_t kUnlimitedRate = 1'000'000'000;
  // A client whose header section has more frames (16 MiB) loses its own connection. A proxy never
  // forwards such a section. The client of a shared connection must skip a section of any size.
  constexpr size_t kMaxRequestContinuations = 1024;

  nghttp2_option* option = nullptr;
  SYNOD_CHECK(nghttp2_option_new(&option) == 0);
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_closed_streams(option, 1);
  nghttp2_option_set_no_http_messaging(option, 1);
  // Leave room for the headers that a proxy adds.
  nghttp2_option_set_max_send_header_block_length(option, max_header_bytes + (64 << 10));
  nghttp2_option_set_stream_reset_rate_limit(option, kUnlimitedRate, kUnlimitedRate);
  // Exceeding nghttp2's limit on unsent acknowledgments closes the connection without a GOAWAY.
  // Raise the limit so that the owner's rate limit triggers first.
  nghttp2_option_set_max_outbound_ack(option, 10'000);
  // Every frame that is still in transit when its stream is reset counts as a "glitch".
  if (nghttp2_option_set_glitch_rate_limit != nullptr)
    nghttp2_option_set_glitch_rate_limit(option, kUnlimitedRate, kUnlimitedRate);
  if (nghttp2_option_set_max_continuations != nullptr) {
    nghttp2_option_set_max_continuations(
        option, is_server ? kMaxRequestContinuations : std::numeric_limits<size_t>::max());
  }

  nghttp2_session* session = nullptr;
  const int error = is_server ? nghttp2_session_server_new2(&session, callbacks, user_data, option)
                              : nghttp2_session_client_new2(&session, callbacks, user_data, option);
  SYNOD_CHECK(error == 0) << nghttp2_strerror(error);
  nghttp2_option_del(option);
  return session;
}

std::string GoawayReason(const nghttp2_goaway& goaway) {
  constexpr size_t kMaxReasonBytes = 256;
  const absl::string_view text(reinterpret_cast<const char*>(goaway.opaque_data),
                               std::min(goaway.opaque_data_len, kMaxReasonBytes));
  return absl::StrCat(nghttp2_http2_strerror(goaway.error_code), " ", text);
}

}  // namespace synod
