#include "common/http/client_connection.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod {
namespace {

// Stream IDs are exhausted at 2^31. A connection is retired well before that: it accepts no new
// streams and closes when its last stream ends.
constexpr int32_t kRetirementStreamId = 1 << 30;

// Rate limit on the stream resets sent over one connection. The values are half of the limits that
// Synod's servers enforce (server_connection.cc). A proxy forwards the resets of many clients over
// one connection, so it could exceed the servers' limits without a limit of its own.
constexpr double kResetBurst = 5000;
constexpr double kResetsPerSecond = 500;
// Limit on queued RST_STREAM frames, which accumulate while the server is not reading.
constexpr size_t kMaxUnwrittenResets = 5000;

// The amount of newly acknowledged data that extends a PING timeout. A smaller amount may merely
// have been waiting for a delayed TCP acknowledgment.
constexpr uint64_t kMinUploadProgressBytes = 8 << 10;

}  // namespace

ClientConnection::ClientConnection(EventLoop* loop, std::unique_ptr<Transport> transport,
                                   const ClientConnectionOptions& options, Observer* observer)
    : loop_(loop),
      options_(options),
      observer_(observer),
      uses_tls_(transport->uses_tls()),
      session_(std::make_unique<Http2Session>(loop, std::move(transport), options.session, this)),
      early_reset_limiter_(kResetBurst, kResetsPerSecond, loop->now()) {}

ClientConnection::~ClientConnection() {
  loop_->CancelTimer(timer_);
}

void ClientConnection::Start() {
  timer_ = loop_->AddTimer(options_.connect_timeout, [this] { OnConnectTimeout(); });
  session_->Start();
}

bool ClientConnection::HasCapacity() const {
  return state() == State::kReady &&
         session_->attached_stream_count() < session_->peer_max_concurrent_streams();
}

bool ClientConnection::Submit(const HeaderList& headers, Http2Stream* stream) {
  if (!session_->SubmitRequest(headers, stream)) return false;
  ++stream_count_;
  const size_t unwritten_resets = stream_count_ - session_->attached_stream_count();
  if (session_->StreamId(stream) >= kRetirementStreamId ||
      unwritten_resets >= kMaxUnwrittenResets) {
    Retire();
  }
  return true;
}

void ClientConnection::Retire() {
  if (state() >= State::kRetired) return;
  state_ = State::kRetired;
  loop_->ScheduleFlush(this);
}

void ClientConnection::OnStreamClosed() {
  --stream_count_;
  if (state_ == State::kRetired) loop_->ScheduleFlush(this);
}

void ClientConnection::OnEarlyReset() {
  if (!early_reset_limiter_.Take(loop_->now())) Retire();
}

void ClientConnection::OnFrame(const nghttp2_frame& frame, bool sent) {
  if (sent) return;
  is_unresponsive_ = false;
  if (frame.hd.type == NGHTTP2_HEADERS) last_response_time_ = loop_->now();
  const bool is_ack = (frame.hd.flags & NGHTTP2_FLAG_ACK) != 0;
  if (frame.hd.type == NGHTTP2_SETTINGS && !is_ack && state_ == State::kConnecting) {
    state_ = State::kReady;
    established_ = true;
    loop_->CancelTimer(timer_);
    if (pings_enabled()) StartPingTimer(options_.ping_interval);
    observer_->OnReady();
  } else if (frame.hd.type == NGHTTP2_GOAWAY) {
    Retire();
  }
}

void ClientConnection::OnSessionClosed(absl::string_view reason) {
  loop_->CancelTimer(timer_);
  observer_->OnConnectionClosed(this, reason);
}

void ClientConnection::OnFlush() {
  if (state() != State::kRetired || stream_count_ > 0) return;
  if (!established_) return session_->Close("connection no longer needed");
  session_->SubmitGoaway();
  session_->CloseWhenWritten();
}

void ClientConnection::OnConnectTimeout() {
  is_unresponsive_ = true;
  observer_->OnTimeout(*this);
  session_->Close(
      session_->is_connecting()
          ? absl::StrCat("no connection within ", absl::FormatDuration(options_.connect_timeout))
          : absl::StrCat("connected, but no HTTP/2 SETTINGS within ",
                         absl::FormatDuration(options_.connect_timeout)));
}

void ClientConnection::CheckLiveness() {
  if (!pings_enabled() || !established_ || session_->closed()) return;
  if (ping_send_time_ && pending_ping_timeout_ <= options_.liveness_check_timeout) return;
  SendPing(options_.liveness_check_timeout);
}

void ClientConnection::SendPing(absl::Duration timeout) {
  ping_send_time_ = loop_->now();
  pending_ping_timeout_ = timeout;
  ping_offset_ = session_->bytes_serialized();
  acknowledged_bytes_ = session_->BytesAcknowledged();
  if (options_.ping_with_settings) {
    session_->SendEmptySettings();
  } else {
    session_->Ping();
  }
  StartPingTimer(timeout);
}

void ClientConnection::StartPingTimer(absl::Duration delay) {
  loop_->CancelTimer(timer_);
  timer_ = loop_->AddTimer(delay, [this] { OnPingTimer(); });
}

void ClientConnection::OnPingTimer() {
  if (ping_send_time_ && session_->last_read_time() <= *ping_send_time_) return OnPingTimeout();
  ping_send_time_.reset();
  const absl::Duration idle_time = loop_->now() - session_->last_read_time();
  if (idle_time < options_.ping_interval) {
    StartPingTimer(options_.ping_interval - idle_time);
  } else {
    SendPing(options_.ping_timeout);
  }
}

void ClientConnection::OnPingTimeout() {
  // On a slow link, the PING may have waited behind data that the server is still receiving.
  const uint64_t previous_bytes = std::exchange(acknowledged_bytes_, session_->BytesAcknowledged());
  if (std::min(acknowledged_bytes_, ping_offset_) >= previous_bytes + kMinUploadProgressBytes)
    return StartPingTimer(pending_ping_timeout_);
  if (!std::exchange(is_unresponsive_, true)) {
    Retire();
    observer_->OnTimeout(*this);
    if (options_.unresponsive_timeout > absl::ZeroDuration())
      return SendPing(options_.unresponsive_timeout);
  }
  session_->Close(
      absl::StrCat("no PING response within ", absl::FormatDuration(pending_ping_timeout_)));
}

}  // namespace synod
