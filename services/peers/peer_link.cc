#include "services/peers/peer_link.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "services/peers/dialed_connection.h"

namespace synod::peers {
namespace {

absl::Status Replaced() {
  return absl::UnavailableError("a newer connection has replaced this one");
}

}  // namespace

PeerLink::PeerLink(const LinkDeps& deps, NodeId peer)
    : deps_(deps),
      peer_(peer),
      reporter_([this](const absl::Status& status) { deps_.options.link_changed(peer_, status); }),
      dialer_(deps, peer,
              {.dial = [this](const DialTarget& target) { Dial(target); },
               .lookup_failed = [this](const absl::Status& reason) { OnDialFailed(reason); }}),
      scope_(deps.loop) {}

void PeerLink::SetUrls(std::vector<Url> urls) {
  if (!dialer_.SetUrls(std::move(urls)) || open_ != nullptr) return;
  Discard(std::move(dialing_), Replaced());
  dialer_.Schedule();
}

void PeerLink::Dial(const DialTarget& target) {
  auto connection = DialPeer(deps_, peer_, target, this);
  if (connection.ok()) {
    dialing_ = *std::move(connection);
  } else {
    OnDialFailed(connection.status());
    dialer_.Schedule();
  }
}

void PeerLink::OnDialFailed(const absl::Status& reason) {
  reporter_.Update({reason.code(), absl::StrCat(dialer_.url().ToString(), ": ", reason.message())},
                   deps_.loop->now());
}

void PeerLink::Accept(std::unique_ptr<PeerConnection> connection) {
  Discard(std::exchange(accepting_, std::move(connection)), Replaced());
  if (dialing_ != nullptr && deps_.options.self > peer_) {
    Discard(std::move(dialing_), Replaced());
    dialer_.Schedule();  // In case the peer does not complete the handshake.
  }
}

void PeerLink::OnOpen(PeerConnection* connection) {
  auto opened = std::move(connection == dialing_.get() ? dialing_ : accepting_);
  if (open_ != nullptr) open_->Close(Replaced());
  StopConnecting();
  open_ = std::move(opened);
  blocked_ = false;
  SetQueueOpen(true);
  reporter_.Update(absl::OkStatus(), deps_.loop->now());
}

void PeerLink::OnClosed(PeerConnection* connection, const absl::Status& reason) {
  if (connection == accepting_.get()) {
    deps_.loop->DeleteLater(std::move(accepting_));
  } else if (connection == dialing_.get()) {
    deps_.loop->DeleteLater(std::move(dialing_));
    OnDialFailed(reason);
    dialer_.Schedule();
  } else if (connection == open_.get()) {
    deps_.loop->DeleteLater(std::move(open_));
    SetQueueOpen(false);
    reporter_.Update(reason, deps_.loop->now());
    if (!retired_) dialer_.Schedule();
  }
}

void PeerLink::Retire() {
  retired_ = true;
  StopConnecting();
  SetQueueOpen(false);
  if (open_ != nullptr) {
    open_->Retire();
    reporter_.Update(absl::UnavailableError("the peer is no longer a member"), deps_.loop->now());
  }
  reporter_.Stop();
}

void PeerLink::Close(const absl::Status& reason) {
  StopConnecting();
  SetQueueOpen(false);
  Discard(std::move(open_), reason);
}

void PeerLink::StopConnecting() {
  dialer_.Cancel();
  Discard(std::move(dialing_), Replaced());
  Discard(std::move(accepting_), Replaced());
}

void PeerLink::Discard(std::unique_ptr<PeerConnection> connection, const absl::Status& reason) {
  if (connection == nullptr) return;
  connection->Close(reason);
  deps_.loop->DeleteLater(std::move(connection));
}

void PeerLink::Send(paxos::Message message) {
  const size_t bytes = SizeOf(message);
  absl::MutexLock lock(&mutex_);
  if (!queue_open_) return;
  // An empty queue accepts a message of any size. Otherwise an oversized message could never be
  // sent.
  if (!queue_.empty() && queued_bytes_ + bytes > deps_.options.max_queue_bytes) return;
  queue_.push_back(std::move(message));
  queued_bytes_ += bytes;
}

void PeerLink::Flush() {
  {
    absl::MutexLock lock(&mutex_);
    if (queue_.empty()) return;
  }
  if (flush_wanted_.exchange(true)) return;
  if (deps_.loop->IsInLoopThread()) return deps_.loop->ScheduleFlush(this);
  scope_.poster().Post([this] { deps_.loop->ScheduleFlush(this); });
}

void PeerLink::OnDrained() {
  if (std::exchange(blocked_, false)) deps_.loop->ScheduleFlush(this);
}

void PeerLink::OnFlush() {
  // Cleared before reading the queue, so that a message queued later schedules another flush.
  flush_wanted_.store(false);
  if (open_ == nullptr) return;
  while (!open_->full()) {
    const std::vector<paxos::Message> batch = TakeBatch();
    if (batch.empty()) return;
    open_->SendMessages(batch);
  }
  blocked_ = true;
}

std::vector<paxos::Message> PeerLink::TakeBatch() {
  std::vector<paxos::Message> batch;
  size_t bytes = 0;
  absl::MutexLock lock(&mutex_);
  while (!queue_.empty() && (batch.empty() || bytes < kEnvelopeBytes)) {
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
  queue_.clear();
  queued_bytes_ = 0;
}

}  // namespace synod::peers
