#include "common/http/http2_session.h"

#include <sys/epoll.h>

#include <algorithm>
#include <array>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/http/http2_callbacks.h"

namespace synod {
namespace {

constexpr size_t kReadBytes = 64 << 10;
constexpr int kMaxReadsPerIteration = 4;  // Keeps one connection from starving the others.

// First bytes of the HTTP/2 client connection preface.
constexpr absl::string_view kPrefaceStart = "PRI";

}  // namespace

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
  InitNghttp2();
}

Http2Session::~Http2Session() {
  nghttp2_session_del(session_);
}

void Http2Session::InitNghttp2() {
  nghttp2_option* option;
  SYNOD_CHECK(nghttp2_option_new(&option) == 0);
  nghttp2_option_set_no_auto_window_update(option, 1);
  nghttp2_option_set_no_closed_streams(option, 1);
  // Effectively disable nghttp2's rate limit on stream resets. The owner counts resets itself and
  // responds with ENHANCE_YOUR_CALM.
  nghttp2_option_set_stream_reset_rate_limit(option, 1'000'000, 1'000'000);
  // Exceeding nghttp2's limit on unsent acknowledgments closes the connection without a GOAWAY.
  // Raise the limit so that the owner's rate limit triggers first.
  nghttp2_option_set_max_outbound_ack(option, 10'000);
  // Relax nghttp2's validation. The server does its own (request_validation.h), and the client must
  // accept response metadata with leading or trailing whitespace.
  nghttp2_option_set_no_http_messaging(option, options_.is_server);
  nghttp2_option_set_no_rfc9113_leading_and_trailing_ws_validation(option, 1);
  nghttp2_session_callbacks* callbacks = Callbacks::Make();
  const int rv = options_.is_server
                     ? nghttp2_session_server_new2(&session_, callbacks, this, option)
                     : nghttp2_session_client_new2(&session_, callbacks, this, option);
  SYNOD_CHECK(rv == 0) << nghttp2_strerror(rv);
  nghttp2_session_callbacks_del(callbacks);
  nghttp2_option_del(option);
}

void Http2Session::Start() {
  std::vector<nghttp2_settings_entry> settings = {
      {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, options_.stream_window},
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
  loop_->Add(transport_->fd(), options_.is_server ? EPOLLIN : EPOLLOUT, this);
  ScheduleFlush();
}

// Per-call headers are not indexed (see IsPerCallHeader), so their names would be encoded again in
// every call. A few sections therefore do index some of them, and later sections refer to the names
// in the HPACK table.
//
// For these headers only, this overrides a sender's "never indexed" flag (RFC 7541, section 6.2.3).
// The flag prevents a client from guessing table entries. That is not a risk here: timeouts and
// revisions are not secret, and a balancer discards the other two headers if a client sends them.
HeaderList::NvArray Http2Session::PrepareHeaders(const HeaderList& headers) {
  constexpr uint32_t kSectionsPerCycle = 1024;
  constexpr uint32_t kIndexedSectionsPerCycle = 4;
  HeaderList::NvArray nv = headers.ToNv();
  if (header_sections_sent_++ % kSectionsPerCycle >= kIndexedSectionsPerCycle) return nv;
  for (size_t i = 0; i < nv.size(); ++i) {
    const absl::string_view name = headers.name(i);
    if (name == "grpc-timeout" || name == etcd::kRevisionKey || name == etcd::kMinRevisionKey ||
        name == etcd::kSessionKey || name == etcd::kClientKey) {
      nv[i].flags &= static_cast<uint8_t>(~NGHTTP2_NV_FLAG_NO_INDEX);
    }
  }
  return nv;
}

bool Http2Session::SubmitRequest(const HeaderList& headers, Http2Stream* stream) {
  if (closed()) return false;
  const HeaderList::NvArray nv = PrepareHeaders(headers);
  const int32_t id =
      nghttp2_submit_request(session_, nullptr, nv.data(), nv.size(),
                             stream->body.is_ended_and_empty() ? nullptr : &kBodyProvider, stream);
  if (id < 0) return false;
  Register(stream, id);
  ScheduleFlush();
  return true;
}

void Http2Session::SubmitResponse(const HeaderList& headers, Http2Stream* stream) {
  if (closed() || stream->id_ == 0) return;
  const HeaderList::NvArray nv = PrepareHeaders(headers);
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
  if (stream->id_ != 0) nghttp2_session_consume_stream(session_, stream->id_, n);
  const size_t excess_before = ExcessUnreleasedBytes();
  SYNOD_CHECK(n <= unreleased_bytes_);
  unreleased_bytes_ -= n;
  ReleaseConnectionWindow(excess_before - ExcessUnreleasedBytes());
  ScheduleFlush();
}

void Http2Session::ReleaseConnectionWindow(size_t n) {
  if (closed() || n == 0) return;
  nghttp2_session_consume_connection(session_, n);
  ScheduleFlush();
}

void Http2Session::Ping() {
  if (closed()) return;
  nghttp2_submit_ping(session_, NGHTTP2_FLAG_NONE, nullptr);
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

absl::Duration Http2Session::PendingHeadersDuration(absl::Duration now) const {
  return headers_stream_id_ != 0 ? now - headers_start_time_ : absl::ZeroDuration();
}

absl::Duration Http2Session::WriteBlockedDuration(absl::Duration now) const {
  return write_blocked_ ? now - last_write_time_ : absl::ZeroDuration();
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
  static thread_local std::array<char, kReadBytes> buffer;
  for (int i = 0; i < kMaxReadsPerIteration; ++i) {
    const IoResult result = transport_->Read(absl::MakeSpan(buffer));
    if (result.kind == IoResult::kWouldBlock) break;
    if (result.kind == IoResult::kClosed) return End(result.error, /*by_peer=*/true);
    last_read_time_ = loop_->now();
    if (terminated_) continue;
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
    }
    const ssize_t n = nghttp2_session_mem_recv(
        session_, reinterpret_cast<const uint8_t*>(bytes.data()), bytes.size());
    if (n < 0) {
      const char* const error = nghttp2_strerror(static_cast<int>(n));
      if (!options_.is_server) return Close(absl::StrCat("HTTP/2: ", error));
      return Terminate(NGHTTP2_PROTOCOL_ERROR, error);  // Report the error to the client.
    }
    if (result.bytes < buffer.size()) break;
  }
  ScheduleFlush();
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
  if (close_when_written_ && output_.empty() && nghttp2_session_want_write(session_) == 0) {
    Close("session closed");
  }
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
    if (n == 0) return true;
    output_.Append(absl::string_view(reinterpret_cast<const char*>(data), static_cast<size_t>(n)));
    bytes_serialized_ += static_cast<uint64_t>(n);
  }
  return true;
}

// Returns false if the session was closed.
bool Http2Session::WriteSome() {
  while (!output_.empty()) {
    const IoResult result = transport_->Write(output_.bytes());
    if (result.kind == IoResult::kClosed) {
      // Read the remaining input first. It may contain a GOAWAY that determines how the streams
      // end.
      ReadSome();
      End(result.error, /*by_peer=*/true);
      return false;
    }
    if (result.kind == IoResult::kWouldBlock) {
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
  streams_.push_back(stream);
}

void Http2Session::Unregister(Http2Stream* stream) {
  Http2Stream* last = streams_.back();
  streams_[stream->index_] = last;
  last->index_ = stream->index_;
  streams_.pop_back();
  stream->id_ = 0;
}

Http2Stream* Http2Session::Find(int32_t id) const {
  return static_cast<Http2Stream*>(nghttp2_session_get_stream_user_data(session_, id));
}

}  // namespace synod
