// The nghttp2 callbacks of Http2Session. They forward events from the C API to the session's
// streams and to its owner. Included only by http2_session.cc.
#ifndef SYNOD_COMMON_HTTP_HTTP2_CALLBACKS_H_
#define SYNOD_COMMON_HTTP_HTTP2_CALLBACKS_H_

#include <nghttp2/nghttp2.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>

#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"
#include "common/http/http2_session.h"

namespace synod {

// Returns whether a header typically has a different value in every gRPC call. Indexing such a
// header in the HPACK table would evict reusable entries, and the encoder would compare each new
// value with all the earlier values in the table. In a proxy, this overhead would account for a
// fifth of the CPU time.
inline bool IsPerCallHeader(absl::string_view name) {
  return name == "grpc-timeout" || name == etcd::kRevisionKey || name == etcd::kRequestIdKey ||
         name == etcd::kSessionKey || name == etcd::kMinRevisionKey || name == "traceparent" ||
         name == "grpc-trace-bin";
}

struct Http2Session::Callbacks {
  static Http2Session* Self(void* user_data) { return static_cast<Http2Session*>(user_data); }

  static int OnBeginHeaders(nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
    Http2Session* self = Self(user_data);
    self->headers_stream_id_ = frame->hd.stream_id;
    self->headers_start_time_ = self->loop_->now();
    self->headers_.Clear();
    self->headers_too_large_ = false;
    return 0;
  }

  static int OnHeader(nghttp2_session*, const nghttp2_frame*, const uint8_t* name, size_t name_size,
                      const uint8_t* value, size_t value_size, uint8_t flags, void* user_data) {
    Http2Session* self = Self(user_data);
    const absl::string_view header(reinterpret_cast<const char*>(name), name_size);
    const absl::string_view text(reinterpret_cast<const char*>(value), value_size);
    if (self->headers_too_large_ || self->headers_.wire_size() + name_size + value_size + 32 >
                                        self->options_.max_header_bytes) {
      self->DropOversizedHeader(header, text);
    } else {
      self->headers_.Add(header, text,
                         (flags & NGHTTP2_NV_FLAG_NO_INDEX) != 0 || IsPerCallHeader(header));
    }
    return 0;
  }

  static int OnFrameReceived(nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
    return Self(user_data)->ReceiveFrame(*frame);
  }

  static int OnInvalidFrame(nghttp2_session*, const nghttp2_frame*, int, void* user_data) {
    Self(user_data)->owner_->OnMisuse();
    return 0;
  }

  static int OnDataChunk(nghttp2_session*, uint8_t, int32_t id, const uint8_t* data, size_t size,
                         void* user_data) {
    Http2Session* self = Self(user_data);
    Http2Stream* stream = self->Find(id);
    if (stream == nullptr) {
      self->ReleaseConnectionWindow(size);
      return 0;
    }
    if (stream->bytes_remaining_) *stream->bytes_remaining_ -= size;
    const size_t excess_before = self->ExcessUnreleasedBytes();  // See http2_session.h.
    self->unreleased_bytes_ += size;
    self->ReleaseConnectionWindow(size - (self->ExcessUnreleasedBytes() - excess_before));
    stream->OnData(absl::string_view(reinterpret_cast<const char*>(data), size));
    return 0;
  }

  static int OnStreamClose(nghttp2_session*, int32_t id, uint32_t code, void* user_data) {
    Http2Session* self = Self(user_data);
    // Stop waiting for the rest of the stream's headers. If a header was invalid or the stream was
    // reset, the remaining headers will never be delivered.
    if (id == self->headers_stream_id_) self->headers_stream_id_ = 0;
    Http2Stream* stream = self->Find(id);
    if (stream != nullptr) {
      const bool closed_rapidly = self->loop_->now() - stream->open_time_ < kRapidResetWindow;
      if (stream->reset_by_peer_ && closed_rapidly && !stream->end_stream_sent_)
        self->owner_->OnMisuse();
      self->Unregister(stream);
      stream->OnClose({.code = code,
                       .reset_by_peer = stream->reset_by_peer_,
                       .unprocessed = code == NGHTTP2_REFUSED_STREAM});
    }
    self->owner_->OnStreamClosed();
    return 0;
  }

  static int BeforeFrameSend(nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
    Http2Session* self = Self(user_data);
    if (frame->hd.type != NGHTTP2_HEADERS || self->options_.is_server) return 0;
    Http2Stream* stream = self->Find(frame->hd.stream_id);
    if (stream != nullptr && stream->headers_offset_ == Http2Stream::kNotSerialized) {
      stream->headers_offset_ = self->bytes_serialized_;
    }
    return 0;
  }

  static int OnFrameSent(nghttp2_session*, const nghttp2_frame* frame, void* user_data) {
    Http2Session* self = Self(user_data);
    self->owner_->OnFrame(*frame, /*sent=*/true);
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR) {
      self->close_when_written_ = true;
    }
    const bool can_end_stream = frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA;
    if (can_end_stream && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0) {
      if (Http2Stream* stream = self->Find(frame->hd.stream_id)) {
        stream->end_stream_sent_ = true;
        stream->OnSendComplete();
      }
    }
    return 0;
  }

  static ssize_t ReadBody(nghttp2_session*, int32_t id, uint8_t*, size_t length, uint32_t* flags,
                          nghttp2_data_source*, void* user_data) {
    return Self(user_data)->ReadBody(id, length, flags);
  }

  static int SendData(nghttp2_session*, nghttp2_frame* frame, const uint8_t* frame_header,
                      size_t length, nghttp2_data_source*, void* user_data) {
    Http2Session* self = Self(user_data);
    if (self->output_.size() >= kOutputLimit) return NGHTTP2_ERR_WOULDBLOCK;
    Http2Stream* stream = self->Find(frame->hd.stream_id);
    if (stream == nullptr) return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    // Growing frame by frame would copy a large body a second time. Small frames indicate a small
    // flow-control window, so they reserve little.
    self->output_.Reserve(
        std::min({stream->body.unsent_size(), kOutputLimit - self->output_.size(), 8 * length}));
    self->output_.Append(absl::string_view(reinterpret_cast<const char*>(frame_header), 9));
    stream->body.Send(length, self->output_);
    self->bytes_serialized_ += 9 + length;  // An HTTP/2 frame header is 9 bytes long.
    stream->OnSent(length);
    return 0;
  }

  static nghttp2_session_callbacks* Make() {
    nghttp2_session_callbacks* callbacks;
    SYNOD_CHECK(nghttp2_session_callbacks_new(&callbacks) == 0);
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, OnBeginHeaders);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, OnHeader);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, OnFrameReceived);
    nghttp2_session_callbacks_set_on_invalid_frame_recv_callback(callbacks, OnInvalidFrame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, OnDataChunk);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, OnStreamClose);
    nghttp2_session_callbacks_set_before_frame_send_callback(callbacks, BeforeFrameSend);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, OnFrameSent);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, SendData);
    return callbacks;
  }
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_HTTP2_CALLBACKS_H_
