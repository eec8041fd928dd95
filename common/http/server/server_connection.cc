#include "common/http/server/server_connection.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/http/nghttp2_support.h"
#include "common/http/server/endpoint_exchange.h"
#include "common/net/socket.h"

namespace synod {
namespace {

constexpr double kBurstSeconds = 10;
constexpr size_t kMaxLoggedPathBytes = 200;

// Returns the number of bytes to charge against the memory limit for `headers`. Unusually large
// headers are charged more than their size, so that the limit bounds CPU time as well as memory.
// With HPACK, a few bytes on the wire can expand to kilobytes of headers. A proxy must then
// re-encode these headers, and its backend must decode them again.
size_t BytesToChargeForHeaders(const HeaderList& headers) {
  constexpr size_t kTypicalBytes = 2 << 10;
  constexpr size_t kExcessFactor = 8;
  const size_t bytes = headers.wire_size();
  return bytes <= kTypicalBytes ? bytes : kTypicalBytes + kExcessFactor * (bytes - kTypicalBytes);
}

// A graceful shutdown sends two GOAWAY frames. If the client does not acknowledge the first, the
// second is sent after this delay.
constexpr absl::Duration kFinalGoawayDelay = absl::Seconds(1);

SessionOptions MakeServerSessionOptions(const HttpServerOptions& options) {
  SessionOptions session;
  session.is_server = true;
  session.max_header_bytes = options.max_header_bytes;
  session.stream_window = static_cast<uint32_t>(options.stream_buffer_bytes);
  session.connection_window = static_cast<uint32_t>(options.connection_buffer_bytes);
  session.early_release_bytes = options.early_release_bytes;
  session.max_concurrent_streams = options.max_streams_per_connection;
  session.interleave_streams = options.interleave_streams;
  session.header_hints = options.header_hints;
  return session;
}

bool IsControlFrame(const nghttp2_frame& frame) {
  switch (frame.hd.type) {
    case NGHTTP2_PING:
    case NGHTTP2_SETTINGS:
      return (frame.hd.flags & NGHTTP2_FLAG_ACK) == 0;
    case NGHTTP2_DATA:
      return frame.hd.length == 0 && (frame.hd.flags & NGHTTP2_FLAG_END_STREAM) == 0;
    default:
      return false;
  }
}

std::string RateLimitMessage(absl::string_view what, double per_second) {
  return absl::StrCat("too many ", what, "; the limit is ", per_second, " per second");
}

}  // namespace

ServerConnection::ServerConnection(EventLoop* loop, std::unique_ptr<Transport> transport,
                                   std::string host, const HttpServerOptions& options,
                                   HttpService* service, Owner* owner)
    : loop_(loop),
      options_(options),
      service_(service),
      owner_(owner),
      host_(std::move(host)),
      fd_(transport->fd()),
      uses_tls_(transport->uses_tls()),
      session_(std::make_unique<Http2Session>(loop, std::move(transport),
                                              MakeServerSessionOptions(options), this)),
      last_used_time_(loop->now()),
      identify_deadline_(loop->now() + options.identify_timeout),
      misuse_limiter_(kBurstSeconds * options.max_misuses_per_second,
                      options.max_misuses_per_second, loop->now()),
      control_frame_limiter_(kBurstSeconds * options.max_control_frames_per_second,
                             options.max_control_frames_per_second, loop->now()) {
  if (options.max_connection_age > absl::ZeroDuration()) ScheduleRetirement();
}

void ServerConnection::ScheduleRetirement() {
  const auto percent = static_cast<int64_t>(90 + RandomNumber() % 21);
  drain_timer_ = loop_->AddTimer(options_.max_connection_age * percent / 100, [this] {
    if (http1_ != nullptr) return;  // Closing the connection could race with a request.
    if (session_->awaiting_preface()) return ScheduleRetirement();
    AnnounceClose();
  });
}

std::string ServerConnection::local_address() const {
  return LocalAddress(fd_);
}

ServerConnection::~ServerConnection() {
  loop_->CancelTimer(check_timer_);
  loop_->CancelTimer(drain_timer_);
}

HttpSession& ServerConnection::session() const {
  return http1_ == nullptr ? static_cast<HttpSession&>(*session_) : *http1_;
}

void ServerConnection::Close(absl::string_view reason) {
  http1_ == nullptr ? session_->Close(reason) : http1_->Close(reason);
}

bool ServerConnection::IsEvictable() const {
  if (session_ended_) return false;
  if (options_.role == ListenerRole::kClients) return exchanges_.empty() && !settings_received_;
  return std::all_of(exchanges_.begin(), exchanges_.end(),
                     [](const auto& exchange) { return exchange->IsEvictable(); });
}

bool ServerConnection::UpdateCharge(size_t& charge, size_t bytes) {
  if (bytes > charge && !owner_->HasRoom(*this, charged_bytes_, charged_bytes_ - charge + bytes)) {
    RecordLimit(Limit::kCallMemory);
    return false;
  }
  SetCharge(charge, bytes);
  return true;
}

void ServerConnection::SetCharge(size_t& charge, size_t bytes) {
  const size_t previous_total = charged_bytes_;
  charged_bytes_ = previous_total - charge + bytes;
  charge = bytes;
  owner_->ChargeMemory(*this, previous_total, charged_bytes_);
}

void ServerConnection::AddLongLivedStream() {
  const uint32_t headroom = options_.max_streams_per_connection / 2;
  if (++long_lived_streams_ + headroom <= max_streams_ || http1_ != nullptr) return;
  max_streams_ += headroom;
  session_->RaiseStreamLimit(max_streams_);
}

void ServerConnection::RecordLimit(Limit limit, absl::string_view path) const {
  LogEntry entry = Logger::LimitReached(options_.logger, limit);
  entry.With("client", host_);
  // The query string may contain credentials.
  if (!path.empty())
    entry.With("path", path.substr(0, std::min(path.find('?'), kMaxLoggedPathBytes)));
}

void ServerConnection::Start() {
  check_timer_ = loop_->AddTimer(options_.header_timeout, [this] { CheckTimeouts(); });
  service_->OnConnection(this);
  session_->Start();
}

void ServerConnection::Drain() {
  if (!std::exchange(is_shutting_down_, true) && drain_state_ == DrainState::kFinal)
    DrainExchanges();
  AnnounceClose();
}

void ServerConnection::DrainExchanges() {
  // Iterate in reverse, as in Abort().
  for (size_t i = exchanges_.size(); i > 0; --i) exchanges_[i - 1]->OnDrain();
}

void ServerConnection::AnnounceClose() {
  if (drain_state_ != DrainState::kNotStarted || session().closed()) return;
  drain_state_ = DrainState::kAnnounced;
  session_->SubmitShutdownNotice();
  // HTTP/1.1 has no GOAWAY, so there is no acknowledgment to wait for.
  const absl::Duration delay = http1_ == nullptr ? kFinalGoawayDelay : absl::ZeroDuration();
  loop_->CancelTimer(drain_timer_);
  drain_timer_ = loop_->AddTimer(delay, [this] { FinishDrain(); });
}

void ServerConnection::FinishDrain() {
  if (drain_state_ != DrainState::kAnnounced) return;
  drain_state_ = DrainState::kFinal;
  if (session_->awaiting_preface()) return session_->Close("server is shutting down");
  session_->SubmitGoaway();
  if (is_shutting_down_) DrainExchanges();
  if (http1_ != nullptr) return http1_->Drain();
  loop_->ScheduleFlush(this);
}

void ServerConnection::Abort(absl::string_view reason) {
  Drain();
  FinishDrain();
  // Iterate in reverse. An exchange whose stream is closed may call End() immediately. End()
  // removes it from exchanges_ and moves the last element into its place.
  for (size_t i = exchanges_.size(); i > 0; --i) exchanges_[i - 1]->Abort(reason);
}

Http2Stream* ServerConnection::OnNewStream(const HeaderList& headers) {
  // An exchange (the handler of one request) may still be running after the client has canceled its
  // stream.
  const bool too_many_exchanges = exchanges_.size() >= 2 * size_t{max_streams_};
  if (too_many_exchanges || session_->attached_stream_count() + 1 == max_streams_)
    RecordLimit(Limit::kConcurrentStreams);
  if (drain_state_ == DrainState::kFinal || abuse_recorded_ || too_many_exchanges) return nullptr;
  size_t charge = 0;
  if (!UpdateCharge(charge, kExchangeBytes + BytesToChargeForHeaders(headers))) return nullptr;
  last_used_time_ = loop_->now();
  if (!peer_name_) peer_name_ = session().PeerName();
  const absl::string_view method = headers.Get(":method");
  std::unique_ptr<Exchange> exchange;
  if (!headers.empty() && !options_.allowed_hosts.Allows(headers)) {
    exchange = std::make_unique<EndpointExchange>(
        this, HttpResponse{.status = 421,
                           .body = "the Host header is not listed in --host-whitelist; add it "
                                   "there, or use TLS\n"});
  } else if (options_.allowed_hosts.MayBeRebinding(headers)) {
    exchange = std::make_unique<EndpointExchange>(
        this, HttpResponse{.status = 421,
                           .body = "a browser may not use this host name, because of DNS "
                                   "rebinding; use an IP address, localhost or TLS, or list the "
                                   "name in --host-whitelist\n"});
  } else if (options_.role == ListenerRole::kControl &&
             absl::StrContains(headers.Get("via"), kViaBalancer)) {
    exchange = std::make_unique<EndpointExchange>(
        this, HttpResponse{.status = 403, .body = "this port cannot be a balancer's backend\n"});
  } else if (method == "GET" || method == "HEAD") {
    exchange = std::make_unique<EndpointExchange>(this, options_.endpoints.get());
  } else {
    exchange = service_->Begin(headers, this);
  }
  if (exchange == nullptr) {
    SetCharge(charge, 0);
    return nullptr;
  }
  Adopt(std::move(exchange));
  exchanges_.back()->fixed_charge_bytes_ = charge;
  return exchanges_.back()->stream();
}

void ServerConnection::Adopt(std::unique_ptr<Exchange> exchange) {
  exchange->index_ = exchanges_.size();
  exchanges_.push_back(std::move(exchange));
}

void ServerConnection::OnFrame(const nghttp2_frame& frame, bool sent) {
  const bool is_ack = (frame.hd.flags & NGHTTP2_FLAG_ACK) != 0;
  if (sent) {
    if (frame.hd.type == NGHTTP2_DATA || frame.hd.type == NGHTTP2_HEADERS)
      control_frame_limiter_.Refund(1);
    if (frame.hd.type == NGHTTP2_GOAWAY && frame.goaway.error_code != NGHTTP2_NO_ERROR) {
      // When gRPC-Go closes a connection, it sends a GOAWAY that nghttp2 rejects because of its
      // last stream ID. The client is leaving anyway, so that is not worth a warning.
      const std::string reason = GoawayReason(frame.goaway);
      if (!absl::StrContains(reason, "GOAWAY: invalid last_stream_id"))
        RecordAbuse(std::nullopt, reason);
    }
    // Send the PING after the first GOAWAY, so that the PING acknowledgment proves that the client
    // has read the GOAWAY.
    if (frame.hd.type == NGHTTP2_GOAWAY && drain_state_ == DrainState::kAnnounced) session_->Ping();
  } else if (IsControlFrame(frame)) {
    if (frame.hd.type == NGHTTP2_SETTINGS) settings_received_ = true;
    if (!control_frame_limiter_.Take(loop_->now())) {
      TerminateForAbuse(Limit::kFrameRate,
                        RateLimitMessage("PING, SETTINGS or empty DATA frames",
                                         options_.max_control_frames_per_second));
    }
  } else if (frame.hd.type == NGHTTP2_PING && is_ack) {
    FinishDrain();
  }
}

void ServerConnection::OnMisuse() {
  if (misuse_limiter_.Take(loop_->now())) return;
  TerminateForAbuse(Limit::kFrameRate,
                    RateLimitMessage("rapid stream resets or invalid HTTP/2 frames",
                                     options_.max_misuses_per_second));
}

void ServerConnection::RecordAbuse(std::optional<Limit> limit, absl::string_view reason) {
  if (std::exchange(abuse_recorded_, true)) return;
  owner_->OnClosedForAbuse();
  if (options_.logger == nullptr) return;
  LogEntry entry = limit ? Logger::LimitReached(options_.logger, *limit)
                         : options_.logger->Warn("closed client connection");
  entry.With("client", PeerAddress(fd_)).With("reason", reason);
}

void ServerConnection::TerminateForAbuse(Limit limit, absl::string_view reason) {
  if (abuse_recorded_) return;
  RecordAbuse(limit, reason);
  session_->Terminate(NGHTTP2_ENHANCE_YOUR_CALM, absl::StrCat(options_.program, ": ", reason));
}

void ServerConnection::CloseForAbuse(Limit limit, absl::string_view reason) {
  // A silent peer is reported as an unreachable member, not as a limit that affects clients.
  const bool serves_peers = options_.identify_timeout != absl::InfiniteDuration();
  RecordAbuse(serves_peers ? std::nullopt : std::optional(limit), reason);
  session_->Close(reason);
}

void ServerConnection::CheckTimeouts() {
  if (loop_->now() >= identify_deadline_) Close("the client did not identify itself in time");
  const absl::Duration headers_duration = session_->PendingHeadersDuration(loop_->now());
  if (!session_->closed()) CheckHttp2Timeouts(headers_duration);
  if (http1_ != nullptr)
    http1_->CheckTimeouts(options_.header_timeout, options_.stall_timeout, AllowsPausedReader());
  const absl::Duration limit = options_.header_timeout;
  check_timer_ = loop_->AddTimer(headers_duration < limit ? limit - headers_duration : limit,
                                 [this] { CheckTimeouts(); });
  // Iterate in reverse, as in Abort().
  for (size_t i = exchanges_.size(); i > 0; --i) {
    exchanges_[i - 1]->CheckStall(options_.stall_timeout);
  }
}

void ServerConnection::CheckHttp2Timeouts(absl::Duration headers_duration) {
  if (!settings_received_)
    return CloseForAbuse(Limit::kHeaderTimeout,
                         "timed out waiting for HTTP/2 preface and SETTINGS");
  if (abuse_recorded_ || (session_->WriteBlockedDuration(loop_->now()) >= options_.stall_timeout &&
                          !AllowsPausedReader())) {
    return CloseForAbuse(Limit::kUnresponsiveClient, "client is not reading");
  }
  if (headers_duration < options_.header_timeout) return CheckKeepalive();
  TerminateForAbuse(Limit::kHeaderTimeout, "timed out reading request headers");
}

// A paused client holds a bounded amount of memory. A client that keeps sending without reading
// does not, because flow control covers only DATA frames.
bool ServerConnection::AllowsPausedReader() const {
  constexpr size_t kSpareFrames = 1000;
  return options_.role == ListenerRole::kClients && !session_->is_closing() &&
         session_->queued_frame_count() < kSpareFrames + 4 * exchanges_.size();
}

void ServerConnection::CheckKeepalive() {
  const MonotonicTime now = loop_->now();
  if (now - session_->last_read_time() < options_.ping_interval) return;
  if (last_ping_time_ < session_->last_read_time()) {
    last_ping_time_ = now;
    session_->Ping();
  } else if (now - last_ping_time_ >= options_.ping_timeout) {
    CloseForAbuse(Limit::kUnresponsiveClient, "keepalive PING timed out");
  }
}

void ServerConnection::OnOtherProtocol(std::unique_ptr<Transport> transport,
                                       absl::string_view initial_bytes) {
  http1_ = std::make_unique<Http1Session>(loop_, std::move(transport),
                                          MakeServerSessionOptions(options_), this);
  http1_->Start(initial_bytes);
}

void ServerConnection::OnHandshakeFailed(absl::string_view reason) {
  if (options_.logger == nullptr) return;
  options_.logger->Warn("TLS handshake failed").With("client", host_).With("error", reason);
}

void ServerConnection::OnSessionClosed(absl::string_view) {
  session_ended_ = true;
  if (exchanges_.empty()) owner_->OnConnectionClosed(this);
}

void ServerConnection::End(Exchange* exchange) {
  Remove(exchange).reset();
  CloseIfUnused();
}

std::unique_ptr<Exchange> ServerConnection::Release(Exchange* exchange) {
  std::unique_ptr<Exchange> released = Remove(exchange);
  CloseIfUnused();
  return released;
}

std::unique_ptr<Exchange> ServerConnection::Remove(Exchange* exchange) {
  size_t charge = exchange->fixed_charge_bytes_ + exchange->buffer_charge_bytes_;
  SetCharge(charge, 0);
  const size_t position = exchange->index_;
  std::swap(exchanges_[position], exchanges_.back());
  exchanges_[position]->index_ = position;
  std::unique_ptr<Exchange> removed = std::move(exchanges_.back());
  exchanges_.pop_back();
  return removed;
}

void ServerConnection::CloseIfUnused() {
  if (!exchanges_.empty()) return;
  if (session_ended_) return owner_->OnConnectionClosed(this);
  if (drain_state_ == DrainState::kFinal) loop_->ScheduleFlush(this);
}

void ServerConnection::OnFlush() {
  if (drain_state_ == DrainState::kFinal && exchanges_.empty()) session_->CloseWhenWritten();
}

}  // namespace synod
