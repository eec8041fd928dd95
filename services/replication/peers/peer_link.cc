#include "services/replication/peers/peer_link.h"

#include "absl/strings/str_cat.h"

namespace synod::peers {
namespace {

constexpr absl::Duration kMinBackoff = absl::Milliseconds(20);
constexpr absl::Duration kMaxBackoff = absl::Milliseconds(320);

// A DNS lookup that takes longer than this is reported through `on_failed`.
constexpr absl::Duration kSlowLookupThreshold = absl::Seconds(2);

absl::Status ConnectionReplacedError() {
  return absl::UnavailableError("a newer connection has replaced this one");
}

}  // namespace

PeerDialer::PeerDialer(const LinkDeps& deps, NodeId peer, Callbacks callbacks)
    : deps_(deps),
      callbacks_(std::move(callbacks)),
      backoff_(kMinBackoff, kMaxBackoff),
      random_(deps.options.self.value() ^ (peer.value() << 1)) {}

bool PeerDialer::SetUrls(std::vector<Url> urls) {
  if (urls == urls_) return false;
  urls_ = std::move(urls);
  CancelTimer();
  dialers_.clear();
  for (const Url& peer_url : urls_) {
    DialerOptions options = PeerPortDialerOptions(peer_url, deps_.options.client_tls.get());
    options.resolver = deps_.options.resolver;
    dialers_.push_back(std::make_unique<Dialer>(
        deps_.loop, std::move(options),
        [this](Dialer::Result transport) { OnDialed(std::move(transport)); }));
  }
  url_index_ = 0;
  backoff_.Reset();
  return true;
}

void PeerDialer::Schedule() {
  if (timer_ || urls_.empty()) return;
  timer_ = deps_.loop->AddTimer(backoff_.delay() * (0.5 + 0.5 * random_.NextDouble()),
                                [this] { Dial(); });
}

void PeerDialer::Redial() {
  if (deps_.loop->now() - last_attempt_time_ >= kMaxBackoff) backoff_.Reset();
  Schedule();
}

void PeerDialer::Cancel() {
  CancelTimer();
  for (const auto& dialer : dialers_) dialer->Cancel();
  // Restart at the minimum delay. Only SetUrls() and Redial() allow an immediate attempt.
  backoff_.Reset();
  backoff_.Increase();
}

void PeerDialer::Dial() {
  // Do not move on to the next URL while the DNS lookup for this URL is still running. This way, a
  // hung resolver ties up at most one thread per peer.
  const bool is_first_attempt = backoff_.delay() == absl::ZeroDuration();
  if (!is_first_attempt && !dialers_[url_index_]->is_resolving()) {
    url_index_ = (url_index_ + 1) % urls_.size();
  }
  backoff_.Increase();
  last_attempt_time_ = deps_.loop->now();
  timer_ = deps_.loop->AddTimer(kSlowLookupThreshold, [this] {
    callbacks_.on_failed(absl::UnavailableError(absl::StrCat(
        "name resolution has not finished within ", absl::FormatDuration(kSlowLookupThreshold))));
  });
  dialers_[url_index_]->Dial();
}

void PeerDialer::OnDialed(Dialer::Result transport) {
  CancelTimer();
  if (transport.ok()) return callbacks_.on_dialed({url(), *std::move(transport)});
  callbacks_.on_failed(absl::UnavailableError(transport.status().message()));
  Schedule();
}

void PeerDialer::CancelTimer() {
  if (timer_) deps_.loop->CancelTimer(*timer_);
  timer_.reset();
}

PeerLink::PeerLink(const LinkDeps& deps, NodeId peer)
    : deps_(deps),
      peer_(peer),
      reporter_(
          [this](const absl::Status& status) { deps_.options.on_link_changed(peer_, status); }),
      dialer_(deps, peer,
              {.on_dialed = [this](DialedTransport dialed) { OnDialed(std::move(dialed)); },
               .on_failed = [this](const absl::Status& reason) { OnDialFailed(reason); }}),
      scope_(deps.loop) {}

void PeerLink::SetUrls(std::vector<Url> urls) {
  if (!dialer_.SetUrls(std::move(urls)) || open_connection_ != nullptr) return;
  Discard(std::move(dialing_connection_), ConnectionReplacedError());
  dialer_.Schedule();
}

void PeerLink::OnDialed(DialedTransport dialed) {
  dialing_connection_ = StartDialedConnection(deps_, peer_, std::move(dialed), this);
}

void PeerLink::OnDialFailed(const absl::Status& reason) {
  reporter_.Update({reason.code(), absl::StrCat(dialer_.url().ToString(), ": ", reason.message())},
                   deps_.loop->now());
  // Any failure counts, not only a refused connection. A dying process may close its listener last,
  // in which case the new connection is reset instead. A peer that is dialing this node is alive.
  if (accepting_connection_ == nullptr && is_connection_lost_) {
    is_connection_lost_ = false;
    deps_.options.on_peer_down(peer_);
  }
}

void PeerLink::Accept(std::unique_ptr<PeerConnection> connection) {
  Discard(std::exchange(accepting_connection_, std::move(connection)), ConnectionReplacedError());
  if (dialing_connection_ != nullptr && deps_.options.self > peer_) {  // The lower ID's dial wins.
    Discard(std::move(dialing_connection_), ConnectionReplacedError());
    dialer_.Schedule();  // Redial if the peer does not complete the handshake.
  }
}

void PeerLink::OnOpen(PeerConnection* connection) {
  auto new_connection = std::move(connection == dialing_connection_.get() ? dialing_connection_
                                                                          : accepting_connection_);
  if (open_connection_ != nullptr) open_connection_->Close(ConnectionReplacedError());
  StopConnecting();
  open_connection_ = std::move(new_connection);
  is_connection_lost_ = false;
  awaiting_drain_ = false;
  SetQueueOpen(true);
  reporter_.Update(absl::OkStatus(), deps_.loop->now());
}

void PeerLink::OnClosed(PeerConnection* connection, const absl::Status& reason) {
  if (connection == accepting_connection_.get()) {
    deps_.loop->DeleteLater(std::move(accepting_connection_));
  } else if (connection == dialing_connection_.get()) {
    deps_.loop->DeleteLater(std::move(dialing_connection_));
    OnDialFailed(reason);
    dialer_.Schedule();
  } else if (connection == open_connection_.get()) {
    deps_.loop->DeleteLater(std::move(open_connection_));
    SetQueueOpen(false);
    reporter_.Update(reason, deps_.loop->now());
    is_connection_lost_ = true;
    if (!is_retired_) dialer_.Redial();
  }
}

void PeerLink::Retire() {
  is_retired_ = true;
  StopConnecting();
  SetQueueOpen(false);
  if (open_connection_ != nullptr) {
    open_connection_->Retire();
    reporter_.Update(absl::UnavailableError("the peer is no longer a member"), deps_.loop->now());
  }
  reporter_.Stop();
}

void PeerLink::Close(const absl::Status& reason) {
  StopConnecting();
  SetQueueOpen(false);
  Discard(std::move(open_connection_), reason);
}

void PeerLink::StopConnecting() {
  dialer_.Cancel();
  Discard(std::move(dialing_connection_), ConnectionReplacedError());
  Discard(std::move(accepting_connection_), ConnectionReplacedError());
}

void PeerLink::Discard(std::unique_ptr<PeerConnection> connection, const absl::Status& reason) {
  if (connection == nullptr) return;
  connection->Close(reason);
  deps_.loop->DeleteLater(std::move(connection));
}

void PeerLink::Send(paxos::Message message) {
  const size_t bytes = SizeOf(message);
  absl::MutexLock lock(&mutex_);
  // An empty queue accepts a message of any size. Otherwise an oversized message could never be
  // sent.
  const bool is_full = !queue_.empty() && queued_bytes_ + bytes > deps_.options.max_queue_bytes;
  if (!queue_open_ || is_full) {
    ++dropped_messages_;
    return;
  }
  queue_.push_back(std::move(message));
  queued_bytes_ += bytes;
}

void PeerLink::Flush() {
  {
    absl::MutexLock lock(&mutex_);
    if (queue_.empty()) return;
  }
  if (flush_scheduled_.exchange(true)) return;
  if (deps_.loop->IsInLoopThread()) return deps_.loop->ScheduleFlush(this);
  scope_.poster().Post([this] { deps_.loop->ScheduleFlush(this); });
}

void PeerLink::OnDrained() {
  if (std::exchange(awaiting_drain_, false)) deps_.loop->ScheduleFlush(this);
}

void PeerLink::OnFlush() {
  // Clear the flag before reading the queue, so that any later call to Flush() schedules another
  // flush.
  flush_scheduled_.store(false);
  if (open_connection_ == nullptr) return;
  while (!open_connection_->is_send_buffer_full()) {
    const std::vector<paxos::Message> batch = TakeBatch();
    if (batch.empty()) return;
    open_connection_->SendMessages(batch);
  }
  awaiting_drain_ = true;
}

std::vector<paxos::Message> PeerLink::TakeBatch() {
  std::vector<paxos::Message> batch;
  size_t bytes = 0;
  absl::MutexLock lock(&mutex_);
  while (!queue_.empty() && (batch.empty() || bytes < kTargetEnvelopeBytes)) {
    bytes += SizeOf(queue_.front());
    batch.push_back(std::move(queue_.front()));
    queue_.pop_front();
  }
  queued_bytes_ -= bytes;
  return batch;
}

void PeerLink::SetQueueOpen(bool open) {
  absl::MutexLock lock(&mutex_);
  queue_open_ = open;
  dropped_messages_ += queue_.size();
  queue_.clear();
  queued_bytes_ = 0;
}

}  // namespace synod::peers
