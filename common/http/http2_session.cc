#include "common/http/http2_session.h"

#include <sys/epoll.h>

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/http/nghttp2_support.h"
#include "common/http/request_validation.h"
#include "common/net/socket.h"

namespace synod {
namespace {

constexpr int kMaxReadsPerIteration = 4;  // Keeps one connection from starving the others.

// A stream that has received less than this needs no WINDOW_UPDATE.
constexpr size_t kMinWindowUpdateBytes = 4 << 10;

constexpr size_t kTurnBytes = 16 << 10;  // One DATA frame.
// See ChooseNextTurn().
constexpr size_t kMaxInterleavedBytes = 8 << 20;
constexpr size_t kBytesPerRank = 8 << 20;
constexpr uint32_t kTurnsPerCycle = 16;
// No stream can overtake the data in the socket's send buffer, which could grow to megabytes.
constexpr int kMaxUnsentSocketBytes = 128 << 10;

// First bytes of the HTTP/2 client connection preface.
constexpr absl::string_view kPrefaceStart = "PRI";

}  // namespace

// Forwards events from nghttp2's C API to the session's streams and to its owner.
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
    const bool never_index = (flags & NGHTTP2_NV_FLAG_NO_INDEX) != 0;
    if (self->headers_too_large_ || std::max(name_size, value_size) >= kFieldLimitBytes ||
        self->headers_.wire_size() + name_size + value_size + 32 >
            self->options_.max_header_bytes) {
      self->DropOversizedHeader(header, text);
    } else if (const HeaderHint* const hint = self->options_.header_hints->Find(header)) {
      self->headers_.AddStatic(hint->name, text, never_index || hint->is_per_call);
    } else {
      self->headers_.Add(header, text, never_index);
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
    // Excess data must not be forwarded, because the next server might close its connection.
    if (stream == nullptr || !stream->headers_delivered_ ||
        size > stream->bytes_remaining_.value_or(size)) {
      if (stream != nullptr) self->RejectMalformed(id);
      self->ReleaseConnectionWindow(size);
      return 0;
    }
    if (stream->bytes_remaining_) *stream->bytes_remaining_ -= size;
    const size_t excess_before = self->ExcessUnreleasedBytes();  // See http2_session.h.
    self->unreleased_bytes_ += size;
    stream->delivered_bytes_ += size;
    self->ReleaseConnectionWindow(size - (self->ExcessUnreleasedBytes() - excess_before));
    stream->OnData(absl::string_view(reinterpret_cast<const char*>(data), size));
    return self->should_yield() ? NGHTTP2_ERR_PAUSE : 0;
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
    // The memory of a stream is charged to its client only until it is sent, so `output_` shares it
    // only if it is about to be written.
    const bool may_share = !self->write_blocked_;
    if (!may_share || stream->body.copies_when_sending()) {
      // Growing frame by frame would copy a large body a second time. Small frames indicate a small
      // flow-control window, so they reserve little.
      self->output_.Reserve(
          std::min({stream->body.unsent_size(), kOutputLimit - self->output_.size(), 8 * length}));
    }
    self->output_.Append(absl::string_view(reinterpret_cast<const char*>(frame_header), 9));
    stream->body.Send(length, self->output_, may_share);
    self->bytes_serialized_ += 9 + length;  // An HTTP/2 frame header is 9 bytes long.
    self->uncounted_frame_ = {frame->hd.stream_id, static_cast<int32_t>(length)};
    stream->OnSent(length);
    self->uncounted_frame_ = {};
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

const nghttp2_data_provider Http2Session::kBodyProvider{{}, Callbacks::ReadBody};

Http2Session::Http2Session(EventLoop* loop, std::unique_ptr<Transport> transport,
                           const SessionOptions& options, Owner* owner)
    : loop_(loop),
      transport_(std::move(transport)),
      options_(options),
      owner_(owner),
      connecting_(!options.is_server || transport_->uses_tls()),
      awaiting_preface_(options.is_server),
      last_write_time_(loop->now()),
      last_read_time_(loop->now()) {
  nghttp2_session_callbacks* callbacks = Callbacks::Make();
  session_ = NewNghttp2Session(options_.is_server, options_.max_header_bytes, callbacks, this);
  nghttp2_session_callbacks_del(callbacks);
}

Http2Session::~Http2Session() {
  if (resume_timer_) loop_->CancelTimer(*resume_timer_);
  nghttp2_session_del(session_);
}

void Http2Session::Start() {
  started_ = true;
  std::vector<nghttp2_settings_entry> settings = {
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, initial_window_},
      {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, static_cast<uint32_t>(options_.max_header_bytes)},
      {NGHTTP2_SETTINGS_NO_RFC7540_PRIORITIES, 1}};
  if (options_.is_server) {
    settings.push_back({NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, options_.max_concurrent_streams});
  } else {
    settings.push_back({NGHTTP2_SETTINGS_ENABLE_PUSH, 0});
  }
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, settings.data(), settings.size());
  nghttp2_session_set_local_window_size(session_, NGHTTP2_FLAG_NONE, 0,
                                        static_cast<int32_t>(options_.connection_window));
  if (!awaiting_preface_) LimitUnsentBytes(transport_->fd(), kMaxUnsentSocketBytes);
  loop_->Add(transport_->fd(), options_.is_server ? EPOLLIN : EPOLLOUT, this);
  ScheduleFlush();
}

// Per-call headers are not indexed (see header_hints.h), so their names would be encoded again in
// every call. A few sections therefore do index some of them, and later sections refer to the names
// in the HPACK table.
absl::Span<const nghttp2_nv> Http2Session::PrepareHeaders(const HeaderList& headers) {
  constexpr uint32_t kSectionsPerCycle = 1024;
  constexpr uint32_t kIndexedSectionsPerCycle = 4;
  if (header_sections_sent_++ % kSectionsPerCycle >= kIndexedSectionsPerCycle)
    return headers.fields();
  static thread_local std::vector<nghttp2_nv> fields;
  fields.assign(headers.fields().begin(), headers.fields().end());
  for (size_t i = 0; i < fields.size(); ++i) {
    const HeaderHint* const hint = options_.header_hints->Find(headers.name(i));
    if (hint != nullptr && hint->may_index)
      fields[i].flags &= static_cast<uint8_t>(~NGHTTP2_NV_FLAG_NO_INDEX);
  }
  return fields;
}

bool Http2Session::SubmitRequest(const HeaderList& headers, Http2Stream* stream) {
  if (closed()) return false;
  const absl::Span<const nghttp2_nv> nv = PrepareHeaders(headers);
  const int32_t id =
      nghttp2_submit_request(session_, nullptr, nv.data(), nv.size(),
                             stream->body.is_ended_and_empty() ? nullptr : &kBodyProvider, stream);
  if (id < 0) return false;
  Register(stream, id);
  ScheduleFlush();
  return true;
}

void Http2Session::SubmitResponse(const HeaderList& headers, Http2Stream* stream) {
  if (closed() || stream->id_ == 0 || RejectOversizedResponse(headers, stream->id_)) return;
  const absl::Span<const nghttp2_nv> nv = PrepareHeaders(headers);
  nghttp2_submit_response(session_, stream->id_, nv.data(), nv.size(),
                          stream->body.is_ended_and_empty() ? nullptr : &kBodyProvider);
  ScheduleFlush();
}

void Http2Session::Resume(Http2Stream* stream) {
  if (closed() || stream->id_ == 0 || !stream->deferred_) return;
  stream->deferred_ = false;
  nghttp2_session_resume_data(session_, stream->id_);
  ScheduleFlush();
}

void Http2Session::Reset(Http2Stream* stream, uint32_t code) {
  if (closed() || stream->id_ == 0) return;
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, stream->id_, code);
  // The peer may count this as a rapid reset. If the peer read the HEADERS frame late, it
  // underestimates the stream's age, so use a longer time threshold than the peer does. A reset
  // within that threshold is called "early".
  if (loop_->now() - stream->open_time_ < 4 * kRapidResetWindow) owner_->OnEarlyReset();
  ScheduleFlush();
}

void Http2Session::Detach(Http2Stream* stream) {
  if (stream->id_ == 0) return;
  if (!closed()) nghttp2_session_set_stream_user_data(session_, stream->id_, nullptr);
  Unregister(stream);
}

void Http2Session::Release(Http2Stream* stream, size_t n) {
  if (closed() || n == 0) return;
  stream->released_bytes_ += n;
  if (stream->released_bytes_ >= kMinWindowUpdateBytes) GrantCredit(stream);
  const size_t excess_before = ExcessUnreleasedBytes();
  SYNOD_CHECK(n <= unreleased_bytes_);
  unreleased_bytes_ -= n;
  ReleaseConnectionWindow(excess_before - ExcessUnreleasedBytes());
  ScheduleFlush();
}

size_t Http2Session::SendCredit(const Http2Stream* stream) const {
  if (stream->id_ == 0) return 0;
  int32_t credit = nghttp2_session_get_stream_remote_window_size(session_, stream->id_);
  if (stream->id_ == uncounted_frame_.stream_id) credit -= uncounted_frame_.bytes;
  return static_cast<size_t>(std::max(0, credit));
}

size_t Http2Session::SetWindow(Http2Stream* stream, size_t bytes) {
  stream->window_ = bytes;
  return GrantCredit(stream);
}

size_t Http2Session::GrantCredit(Http2Stream* stream) {
  const int32_t id = stream->id_;
  const auto unreleased = static_cast<int64_t>(stream->delivered_bytes_ - stream->released_bytes_);
  if (id == 0 || nghttp2_session_get_stream_remote_close(session_, id) != 0)
    return static_cast<size_t>(unreleased);
  // The peer applies a new initial window before it reads this update, but nghttp2 waits for the
  // acknowledgment. The credit is negative after the initial window has shrunk.
  const int64_t credit =
      int64_t{nghttp2_session_get_stream_effective_local_window_size(session_, id)} -
      nghttp2_session_get_stream_effective_recv_data_length(session_, id) + initial_window_ -
      acknowledged_initial_window_;
  const auto window =
      static_cast<int64_t>(stream->window_ != 0 ? stream->window_ : initial_window_);
  const int64_t unused = window - unreleased - credit;
  if (unused < window / 4 || stream->window_ == kPausedWindow)
    return static_cast<size_t>(unreleased + std::max<int64_t>(credit, 0));
  nghttp2_submit_window_update(session_, NGHTTP2_FLAG_NONE, id, static_cast<int32_t>(unused));
  ScheduleFlush();
  return static_cast<size_t>(window);
}

void Http2Session::SetInitialWindow(size_t bytes) {
  if (closed() || bytes == initial_window_) return;
  initial_window_ = static_cast<uint32_t>(bytes);
  if (!started_) return;
  const nghttp2_settings_entry setting{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, initial_window_};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &setting, 1);
  ScheduleFlush();
}

// A smaller initial window can leave a stream without credit and with nothing to release.
void Http2Session::OnSettingsAcknowledged() {
  const uint32_t window =
      nghttp2_session_get_local_settings(session_, NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE);
  if (window >= std::exchange(acknowledged_initial_window_, window)) return;
  for (Http2Stream* stream : streams_) GrantCredit(stream);
}

void Http2Session::ReleaseConnectionWindow(size_t n) {
  if (closed() || n == 0) return;
  nghttp2_session_consume_connection(session_, n);
  ScheduleFlush();
}

void Http2Session::Ping() {
  if (closed() || lingering_) return;
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
  ScheduleFlush();
}

void Http2Session::SendEmptySettings() {
  if (closed()) return;
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, nullptr, 0);
  ScheduleFlush();
}

void Http2Session::RaiseStreamLimit(uint32_t max_streams) {
  if (closed()) return;
  const nghttp2_settings_entry setting{NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, max_streams};
  nghttp2_submit_settings(session_, NGHTTP2_FLAG_NONE, &setting, 1);
  ScheduleFlush();
}

void Http2Session::SubmitShutdownNotice() {
  if (closed()) return;
  nghttp2_submit_shutdown_notice(session_);
  ScheduleFlush();
}

void Http2Session::SubmitGoaway() {
  if (closed()) return;
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE,
                        nghttp2_session_get_last_proc_stream_id(session_), NGHTTP2_NO_ERROR,
                        nullptr, 0);
  ScheduleFlush();
}

void Http2Session::Terminate(uint32_t code, absl::string_view reason) {
  if (closed() || std::exchange(terminated_, true)) return;
  // Avoid nghttp2_session_terminate_session(). It sends a GOAWAY without a reason, and clients
  // report only the last GOAWAY that they receive.
  nghttp2_submit_goaway(session_, NGHTTP2_FLAG_NONE,
                        nghttp2_session_get_last_proc_stream_id(session_), code,
                        reinterpret_cast<const uint8_t*>(reason.data()), reason.size());
  CloseWhenWritten();
}

void Http2Session::CloseWhenWritten() {
  close_when_written_ = true;
  ScheduleFlush();
}

void Http2Session::End(absl::string_view reason, bool by_peer) {
  if (closed()) return;
  const std::string text = absl::StrCat(reason, peer_goaway_reason_);
  loop_->Remove(transport_->fd());
  transport_.reset();
  std::vector<Http2Stream*> streams;
  streams.swap(streams_);
  turn_queue_.clear();
  for (Http2Stream* stream : streams) stream->id_ = 0;
  for (Http2Stream* stream : streams) {
    const bool headers_unsent = stream->headers_offset_ == Http2Stream::kNotSerialized ||
                                stream->headers_offset_ >= bytes_written_;
    stream->OnClose({.code = NGHTTP2_INTERNAL_ERROR,
                     .connection_lost = true,
                     .closed_by_peer = by_peer,
                     .unprocessed = headers_unsent,
                     .reason = text});
  }
  owner_->OnSessionClosed(text);
}

size_t Http2Session::ExcessUnreleasedBytes() const {
  return unreleased_bytes_ - std::min(unreleased_bytes_, options_.early_release_bytes);
}

uint32_t Http2Session::peer_max_concurrent_streams() const {
  return nghttp2_session_get_remote_settings(session_, NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS);
}

uint32_t Http2Session::peer_max_header_bytes() const {
  return nghttp2_session_get_remote_settings(session_, NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE);
}

uint64_t Http2Session::BytesAcknowledged() const {
  return closed() ? 0
                  : bytes_written_ -
                        std::min<uint64_t>(bytes_written_, transport_->UnacknowledgedBytes());
}

absl::Duration Http2Session::PendingHeadersDuration(MonotonicTime now) const {
  const bool is_pending = headers_stream_id_ != 0 || field_limiter_.is_holding_payload();
  return is_pending ? now - headers_start_time_ : absl::ZeroDuration();
}

absl::Duration Http2Session::WriteBlockedDuration(MonotonicTime now) const {
  return write_blocked_ || lingering_ ? now - last_write_time_ : absl::ZeroDuration();
}

void Http2Session::OnEvents(uint32_t epoll_events) {
  if (closed()) return;
  if (connecting_) return Open();
  if ((epoll_events & EPOLLOUT) != 0) {
    SetWriteBlocked(false);
    ScheduleFlush();
  }
  if ((epoll_events & ~static_cast<uint32_t>(EPOLLOUT)) != 0) ReadSome();
}

void Http2Session::Open() {
  const Transport::OpenResult result = transport_->Open();
  if (result.tls_failed) owner_->OnHandshakeFailed(result.error);
  if (!result.error.empty()) return Close(result.error);
  connecting_ = result.wait_events != 0;
  loop_->Modify(transport_->fd(), connecting_ ? result.wait_events : EPOLLIN, this);
  if (!connecting_) ScheduleFlush();
}

void Http2Session::ReadSome() {
  if (resume_timer_) return;
  decompressed_bytes_ = 0;
  for (int i = 0; i < kMaxReadsPerIteration; ++i) {
    const absl::Span<char> buffer = loop_->read_buffer().Next();
    const IoResult result = transport_->Read(buffer);
    if (result.kind == IoResult::kWouldBlock) break;
    if (result.kind == IoResult::kClosed) return End(result.error, /*by_peer=*/true);
    last_read_time_ = loop_->now();
    if (terminated_ || lingering_) continue;
    absl::string_view bytes(buffer.data(), result.bytes);
    if (awaiting_preface_) {
      bytes = initial_bytes_.append(buffer.data(), result.bytes);
      if (absl::StartsWith(kPrefaceStart, bytes) && bytes != kPrefaceStart)
        break;  // Need more bytes.
      awaiting_preface_ = false;
      if (!absl::StartsWith(bytes, kPrefaceStart)) {
        loop_->Remove(transport_->fd());
        return owner_->OnOtherProtocol(std::move(transport_), initial_bytes_);
      }
      LimitUnsentBytes(transport_->fd(), kMaxUnsentSocketBytes);
    }
    std::string storage;
    const bool was_holding = field_limiter_.is_holding_payload();
    bytes = field_limiter_.Filter(bytes, storage);
    // A frame that the limiter holds back has begun, although nghttp2 has not seen it yet.
    if (headers_stream_id_ == 0 && (!was_holding || !bytes.empty()))
      headers_start_time_ = loop_->now();
    if (field_limiter_.is_flooded()) return RejectInput("too many small CONTINUATION frames");
    if (!Receive(bytes)) return;
    if (!result.may_have_more) break;
  }
  ScheduleFlush();
}

void Http2Session::RejectInput(const char* error) {
  if (options_.is_server) {
    Terminate(NGHTTP2_PROTOCOL_ERROR, error);  // Report the error to the client.
  } else {
    Close(absl::StrCat("HTTP/2: ", error));
  }
}

bool Http2Session::Receive(absl::string_view bytes) {
  const ssize_t n = nghttp2_session_mem_recv(
      session_, reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
  if (n < 0) {
    RejectInput(nghttp2_strerror(static_cast<int>(n)));
    return false;
  }
  if (!should_yield()) return true;
  // Even if no input remains, nghttp2 has not reported the end of the current frame yet.
  auto resume = [this, rest = std::string(bytes.substr(static_cast<size_t>(n)))] {
    resume_timer_.reset();
    decompressed_bytes_ = 0;
    if (!closed() && !terminated_ && Receive(rest)) ScheduleFlush();
  };
  resume_timer_ = loop_->AddTimer(absl::Microseconds(1), std::move(resume));
  ScheduleFlush();
  return false;
}

void Http2Session::OnFlush() {
  if (closed() || connecting_ || awaiting_preface_) return;
  bool has_more = true;
  while (has_more) {
    if (!SerializeFrames()) return;
    if (output_.empty() || write_blocked_) break;
    // If the buffer was full, more frames may be pending after this write.
    has_more = output_.size() >= kOutputLimit;
    if (!WriteSome()) return;
  }
  // After the client's GOAWAY and its last stream, nghttp2 no longer responds to any frame.
  if (client_sent_goaway_ && nghttp2_session_want_read(session_) == 0) close_when_written_ = true;
  if (!close_when_written_ || !output_.empty() || nghttp2_session_want_write(session_) != 0) return;
  if (!options_.is_server || terminated_ || !transport_->HasUnsentBytes())
    return Close("session closed");
  // After close(), the client's next frame would cause a TCP reset, which discards the unsent data.
  if (!std::exchange(lingering_, true)) transport_->ShutdownWrite();
}

// Returns false if the session was closed.
bool Http2Session::SerializeFrames() {
  while (output_.size() < kOutputLimit) {
    const uint8_t* data;
    const ssize_t n = nghttp2_session_mem_send(session_, &data);
    if (n < 0) {
      Close(absl::StrCat("HTTP/2: ", nghttp2_strerror(static_cast<int>(n))));
      return false;
    }
    if (n == 0 && StartNextTurn()) continue;
    if (n == 0) return true;
    output_.Append(absl::string_view(reinterpret_cast<const char*>(data), static_cast<size_t>(n)));
    bytes_serialized_ += static_cast<uint64_t>(n);
  }
  return true;
}

// With equal shares, concurrent large messages would all hold memory at both ends until the last
// moment, and under overload they would all fail. The oldest stream therefore gets every other
// turn. The turns in between go to streams that have sent little or have little to send. One turn
// per cycle goes to the stream that has waited longest, so that none starves. A stream counts as
// new again after kBytesPerRank, so that long streams get equal shares over time.
std::vector<Http2Stream*>::iterator Http2Session::ChooseNextTurn() {
  const uint32_t turn = ++turn_count_ % kTurnsPerCycle;
  if (turn == 0) return turn_queue_.begin();
  if (turn % 2 == 0) {
    const size_t share = kMaxInterleavedBytes / turn_queue_.size();
    const auto small = std::ranges::find_if(turn_queue_, [share](const Http2Stream* stream) {
      return std::min(stream->bytes_at_rank_, stream->body.unsent_size()) < share;
    });
    if (small != turn_queue_.end()) return small;
  }
  return std::ranges::min_element(turn_queue_, {}, &Http2Stream::rank_);
}

void Http2Session::RankAsNewest(Http2Stream* stream) {
  stream->rank_ = ++last_rank_;
  stream->bytes_at_rank_ = 0;
}

// Resumes a stream in turn_queue_. Returns false if there is none or if the connection
// cannot send data, in which case the current turn may not be over.
bool Http2Session::StartNextTurn() {
  if (turn_queue_.empty() || output_.size() >= kOutputLimit ||
      nghttp2_session_get_remote_window_size(session_) <= 0) {
    return false;
  }
  const auto next = ChooseNextTurn();
  Http2Stream* const stream = *next;
  turn_queue_.erase(next);
  stream->turn_bytes_ = kTurnBytes;
  turn_stream_id_ = stream->id_;
  nghttp2_session_resume_data(session_, stream->id_);
  return true;
}

// Returns false if the session was closed.
bool Http2Session::WriteSome() {
  while (!output_.empty()) {
    const IoResult result = transport_->Write(output_);
    if (result.kind == IoResult::kClosed) {
      // Read the remaining input first. It may contain a GOAWAY that determines how the streams
      // end.
      ReadSome();
      End(result.error, /*by_peer=*/true);
      return false;
    }
    if (result.kind == IoResult::kWouldBlock) {
      output_.Unshare();  // See Callbacks::SendData().
      SetWriteBlocked(true);
      return true;
    }
    last_write_time_ = loop_->now();
    output_.Consume(result.bytes);
    bytes_written_ += result.bytes;
  }
  return true;
}

void Http2Session::SetWriteBlocked(bool blocked) {
  if (write_blocked_ == blocked) return;
  write_blocked_ = blocked;
  loop_->Modify(transport_->fd(), blocked ? EPOLLIN | EPOLLOUT : EPOLLIN, this);
}

void Http2Session::Register(Http2Stream* stream, int32_t id) {
  stream->id_ = id;
  stream->index_ = streams_.size();
  stream->headers_delivered_ = false;
  stream->reset_by_peer_ = false;
  stream->end_stream_sent_ = false;
  stream->open_time_ = loop_->now();
  stream->deferred_ = false;
  stream->headers_offset_ = Http2Stream::kNotSerialized;
  stream->bytes_remaining_.reset();
  stream->window_ = 0;
  stream->delivered_bytes_ = stream->released_bytes_ = 0;
  stream->turn_bytes_ = kTurnBytes;
  RankAsNewest(stream);
  streams_.push_back(stream);
}

void Http2Session::Unregister(Http2Stream* stream) {
  Http2Stream* last = streams_.back();
  streams_[stream->index_] = last;
  last->index_ = stream->index_;
  streams_.pop_back();
  std::erase(turn_queue_, stream);
  stream->id_ = 0;
}

Http2Stream* Http2Session::Find(int32_t id) const {
  return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, id));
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
      if (!stream->headers_delivered_ || stream->bytes_remaining_.value_or(0) != 0) {
        RejectMalformed(frame.hd.stream_id);
      } else {
        stream->OnEnd(HeaderList());
      }
    }
  } else if (frame.hd.type == NGHTTP2_RST_STREAM) {
    if (Http2Stream* stream = Find(frame.hd.stream_id)) stream->reset_by_peer_ = true;
  } else if (frame.hd.type == NGHTTP2_WINDOW_UPDATE) {
    if (Http2Stream* stream = Find(frame.hd.stream_id)) stream->OnSendCredit();
  } else if (frame.hd.type == NGHTTP2_SETTINGS) {
    if ((frame.hd.flags & NGHTTP2_FLAG_ACK) != 0) OnSettingsAcknowledged();
  } else if (frame.hd.type == NGHTTP2_GOAWAY) {
    client_sent_goaway_ = options_.is_server;
    if (frame.goaway.error_code != NGHTTP2_NO_ERROR && peer_goaway_reason_.empty())
      peer_goaway_reason_ = absl::StrCat(" after ", GoawayReason(frame.goaway));
  }
  return 0;
}

void Http2Session::ReceiveHeaders(const nghttp2_frame& frame) {
  const int32_t id = frame.hd.stream_id;
  const bool opens_stream = frame.headers.cat == NGHTTP2_HCAT_REQUEST;
  const bool ends_stream = (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
  Http2Stream* stream = opens_stream ? nullptr : Find(id);
  if (!opens_stream && stream == nullptr) return;
  const bool is_trailers = !opens_stream && stream->headers_delivered_;
  if (!IsWellFormed(is_trailers, ends_stream)) return RejectMalformed(id);
  if (opens_stream) stream = OpenStream(id);
  if (stream == nullptr) return;
  if (!options_.is_server && absl::StartsWith(headers_.Get(":status"), "1")) return;  // Interim.

  stream->headers_delivered_ = true;
  if (uint64_t length; !is_trailers && absl::SimpleAtoi(headers_.Get("content-length"), &length))
    stream->bytes_remaining_ = length;
  if (ends_stream && stream->bytes_remaining_.value_or(0) != 0) return RejectMalformed(id);
  if (headers_too_large_) {
    owner_->OnLimit(Limit::kHeaderSize);
    stream->OnHeadersTooLarge();
  } else if (is_trailers) {
    stream->OnEnd(std::move(headers_));
  } else {
    stream->OnHeaders(std::move(headers_), ends_stream);
  }
}

bool Http2Session::IsWellFormed(bool is_trailers, bool ends_stream) const {
  if (is_trailers) return ends_stream && (headers_too_large_ || AreValidTrailers(headers_));
  return headers_too_large_ ||
         (options_.is_server ? AreValidRequestHeaders(headers_)
                             : AreValidResponseHeaders(headers_, ends_stream));
}

// Some clients would close the connection, which their other calls share.
bool Http2Session::RejectOversizedResponse(const HeaderList& headers, int32_t id) {
  if (!options_.is_server || headers.wire_size() <= peer_max_header_bytes()) return false;
  owner_->OnLimit(Limit::kHeaderSize);
  nghttp2_submit_rst_stream(session_, NGHTTP2_FLAG_NONE, id, NGHTTP2_INTERNAL_ERROR);
  ScheduleFlush();
  return true;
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
  if (options_.interleave_streams && n > 0) {
    if (stream->turn_bytes_ == 0 || (!turn_queue_.empty() && id != turn_stream_id_)) {
      turn_queue_.push_back(stream);
      return NGHTTP2_ERR_DEFERRED;
    }
    stream->turn_bytes_ -= std::min(stream->turn_bytes_, n);
    stream->bytes_at_rank_ += n;
    if (stream->bytes_at_rank_ >= kBytesPerRank) RankAsNewest(stream);
  }
  *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
  if (n == unsent_size && stream->body.ended()) {
    *flags |= NGHTTP2_DATA_FLAG_EOF;
    if (!stream->body.trailers().empty()) {
      *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
      if (RejectOversizedResponse(stream->body.trailers(), id)) return NGHTTP2_ERR_DEFERRED;
      const absl::Span<const nghttp2_nv> nv = PrepareHeaders(stream->body.trailers());
      nghttp2_submit_trailer(session_, id, nv.data(), nv.size());
    }
  }
  return static_cast<ssize_t>(n);
}

}  // namespace synod
