// Frame handling for Http2Session: delivers received frames to streams and fills DATA frames from
// stream bodies.
#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/http/http2_session.h"
#include "common/http/request_validation.h"

namespace synod {
namespace {

constexpr size_t kMaxReasonBytes = 256;

}  // namespace

std::string GoawayReason(const nghttp2_goaway& goaway) {
  const absl::string_view text(reinterpret_cast<const char*>(goaway.opaque_data),
                               std::min(goaway.opaque_data_len, kMaxReasonBytes));
  return absl::StrCat(nghttp2_http2_strerror(goaway.error_code), " ", text);
}

// Called for each header once the header section is over the size limit. Discards every header
// except content-type, which determines the format of the error response.
void Http2Session::DropOversizedHeader(absl::string_view name, absl::string_view value) {
  constexpr absl::string_view kContentType = "content-type";
  if (!std::exchange(headers_too_large_, true)) {
    const std::string type(headers_.Get(kContentType));
    headers_.Clear();
    if (!type.empty()) headers_.Add(kContentType, type);
  }
  if (name == kContentType && headers_.empty()) headers_.Add(name, value);
}

int Http2Session::ReceiveFrame(const nghttp2_frame& frame) {
  owner_->OnFrame(frame, /*sent=*/false);
  // Once the session has been terminated, skip the rest of the input. Responses to that input would
  // delay the GOAWAY, possibly until after the socket has closed.
  if (terminated_) return NGHTTP2_ERR_CALLBACK_FAILURE;
  const bool end_stream = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  if (frame.hd.type == NGHTTP2_HEADERS) {
    headers_stream_id_ = 0;
    ReceiveHeaders(frame);
  } else if (frame.hd.type == NGHTTP2_DATA && end_stream) {
    if (Http2Stream* stream = Find(frame.hd.stream_id)) {
      if (stream->bytes_remaining_.value_or(0) != 0) {
        RejectMalformed(frame.hd.stream_id);
      } else {
        stream->OnEnd(HeaderList());
      }
    }
  } else if (frame.hd.type == NGHTTP2_RST_STREAM) {
    if (Http2Stream* stream = Find(frame.hd.stream_id)) stream->reset_by_peer_ = true;
  } else if (frame.hd.type == NGHTTP2_GOAWAY && frame.goaway.error_code != NGHTTP2_NO_ERROR &&
             peer_goaway_reason_.empty()) {
    peer_goaway_reason_ = absl::StrCat(" after ", GoawayReason(frame.goaway));
  }
  return 0;
}

void Http2Session::ReceiveHeaders(const nghttp2_frame& frame) {
  const bool opens_stream = frame.headers.cat == NGHTTP2_HCAT_REQUEST;
  const bool ends_stream = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  if (options_.is_server && !IsWellFormed(opens_stream, ends_stream))
    return RejectMalformed(frame.hd.stream_id);
  Http2Stream* stream = opens_stream ? OpenStream(frame.hd.stream_id) : Find(frame.hd.stream_id);
  if (stream == nullptr) return;
  if (ends_stream && stream->bytes_remaining_.value_or(0) != 0)
    return RejectMalformed(frame.hd.stream_id);
  const bool is_interim = !options_.is_server && absl::StartsWith(headers_.Get(":status"), "1");
  const bool is_trailers = std::exchange(stream->headers_delivered_, !is_interim);
  if (headers_too_large_) {
    stream->OnHeadersTooLarge();
  } else if (is_trailers) {
    stream->OnEnd(std::move(headers_));
  } else if (!is_interim) {
    stream->OnHeaders(std::move(headers_), ends_stream);
  }
}

// Validates the header section just received. It must either open the stream (request headers) or
// end it (trailers).
bool Http2Session::IsWellFormed(bool opens_stream, bool ends_stream) const {
  if (headers_too_large_) return opens_stream || ends_stream;
  return opens_stream ? AreValidRequestHeaders(headers_)
                      : ends_stream && AreValidRequestTrailers(headers_);
}

void Http2Session::RejectMalformed(int32_t id) {
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_PROTOCOL_ERROR);
  owner_->OnMisuse();
}

Http2Stream* Http2Session::OpenStream(int32_t id) {
  Http2Stream* stream = owner_->OnNewStream(headers_);
  if (stream == nullptr) {
    nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_REFUSED_STREAM);
    return nullptr;
  }
  Register(stream, id);
  uint64_t length;
  if (absl::SimpleAtoi(headers_.Get("content-length"), &length)) stream->bytes_remaining_ = length;
  nghttp2_session_set_stream_user_data(session_, id, stream);
  return stream;
}

ssize_t Http2Session::ReadBody(int32_t id, size_t length, uint32_t* flags) {
  Http2Stream* stream = Find(id);
  if (stream == nullptr) return NGHTTP2_ERR_DEFERRED;  // A reset is pending.
  const size_t unsent_size = stream->body.unsent_size();
  const size_t n = std::min(length, unsent_size);
  if (n == 0 && !stream->body.ended()) {
    stream->deferred_ = true;
    return NGHTTP2_ERR_DEFERRED;
  }
  *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  if (n == unsent_size && stream->body.ended()) {
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (!stream->body.trailers().empty()) {
      *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      const HeaderList::NvArray nv = PrepareHeaders(stream->body.trailers());
      nghttp2_submit_trailer(session_, id, nv.data(), nv.size());
    }
  }
  return static_cast<ssize_t>(n);
}

}  // namespace synod
