#include "services/paxos/catch_up.h"

#include <algorithm>

namespace synod::paxos {
namespace {

// A response of this size can occupy a slow link for longer than the normal timeout. A retry would
// then send the same values again, so the timeout grows to several transfer times.
constexpr size_t kLargeResponseBytes = 128 << 10;
constexpr uint64_t kTransfersPerTimeout = 4;
constexpr uint64_t kMaxRetryFactor = 64;

// Accepts resume once the lag is this many times smaller than the lag at which they are paused.
constexpr uint64_t kResumeLagDivisor = 4;

// The window is the amount that arrived in this many retry periods. That time bounds both the round
// trip that the window can cover and the delay that it adds to other messages.
constexpr uint64_t kWindowRetryPeriods = 2;
constexpr uint64_t kMinWindowBytes = 1 << 20;   // Also the size of a response without a window.
constexpr uint64_t kMaxWindowBytes = 24 << 20;  // Well below the limits of the message queues.
constexpr size_t kPipelinedResponseBytes = kMinWindowBytes / 2;
constexpr size_t kMinArrivals = 4;  // The timeout considers at least this many responses.

size_t ValueBytes(const Learned& learned) {
  size_t bytes = 0;
  for (const ChosenValue& chosen : learned.values) bytes += chosen.value.bytes().size();
  return bytes;
}

}  // namespace

void CatchUp::AddPeer(NodeId peer) {
  if (std::find(peers_.begin(), peers_.end(), peer) == peers_.end()) peers_.push_back(peer);
}

void CatchUp::ObservePeer(NodeId peer, Slot chosen_through) {
  // On a tie, prefer the peer that sent the most recent message, because it is probably alive.
  if (chosen_through < max_peer_chosen_through_) return;
  max_peer_chosen_through_ = chosen_through;
  most_advanced_peer_ = peer;
}

std::optional<NodeId> CatchUp::PeerToQuery(Slot chosen_through, uint64_t now) {
  if (is_fetching_snapshot_) return std::nullopt;
  if (!IsBehind(chosen_through) || peers_.empty()) {
    is_after_snapshot_ = false;
    transfer_ticks_ = 0;
    arrivals_.clear();
    OnResponse();
    return std::nullopt;
  }
  if (request_sent_tick_) {
    if (now - *request_sent_tick_ < TimeoutTicks()) return std::nullopt;
    ++consecutive_timeouts_;
    // The only peer with an intact state may have joined after this node's last configuration.
    if (consecutive_timeouts_ > peers_.size()) AddPeer(most_advanced_peer_);
  } else {
    first_request_tick_ = now;
  }
  request_sent_tick_ = now;
  const NodeId peer = consecutive_timeouts_ == 0 ? most_advanced_peer_
                                                 : peers_[consecutive_timeouts_ % peers_.size()];
  window_bytes_ = 0;
  if (peer == queried_peer_ && consecutive_timeouts_ == 0 && !arrivals_.empty()) {
    for (const Arrival& arrival : arrivals_) {
      if (IsRecent(arrival, now)) window_bytes_ += arrival.bytes;
    }
    window_bytes_ = std::max(window_bytes_, kMinWindowBytes);
  }
  queried_peer_ = peer;
  return peer;
}

uint64_t CatchUp::TimeoutTicks() const {
  // Pipelined responses arrive in bursts, so the last wait alone may be far below a round trip.
  uint64_t wait_ticks = transfer_ticks_;
  for (const Arrival& arrival : arrivals_) wait_ticks = std::max(wait_ticks, arrival.wait_ticks);
  const auto retry_ticks = static_cast<uint64_t>(retry_ticks_);
  const uint64_t min_ticks = arrivals_.empty() ? retry_ticks : kWindowRetryPeriods * retry_ticks;
  return std::clamp(kTransfersPerTimeout * wait_ticks, min_ticks, kMaxRetryFactor * retry_ticks);
}

bool CatchUp::IsRecent(const Arrival& arrival, uint64_t now) const {
  return now - arrival.tick < kWindowRetryPeriods * static_cast<uint64_t>(retry_ticks_);
}

std::optional<NodeId> CatchUp::PeerToQueryForSnapshot(uint64_t now) {
  const bool is_due = now % static_cast<uint64_t>(retry_ticks_) == 0;
  if (!is_due || is_fetching_snapshot_ || peers_.empty()) return std::nullopt;
  return peers_[snapshot_queries_++ % peers_.size()];
}

void CatchUp::OnResponse() {
  request_sent_tick_.reset();
  consecutive_timeouts_ = 0;
}

void CatchUp::OnLearned(const Learned& learned, uint64_t now) {
  const size_t bytes = ValueBytes(learned);
  if (bytes >= kLargeResponseBytes || !arrivals_.empty()) {
    arrivals_.push_back({now, now - request_sent_tick_.value_or(now), bytes});
    while (arrivals_.size() > kMinArrivals && !IsRecent(arrivals_.front(), now)) {
      arrivals_.pop_front();
    }
  }
  transfer_ticks_ =
      request_sent_tick_ && bytes >= kLargeResponseBytes ? now - first_request_tick_ : 0;
  OnResponse();
}

bool CatchUp::TryStartSnapshotFetch(NodeId peer) {
  // A retry may reach a peer that has a short log. Ask all peers before starting over.
  if (is_after_snapshot_ && peer != most_advanced_peer_ && consecutive_timeouts_ <= peers_.size()) {
    return false;
  }
  return !std::exchange(is_fetching_snapshot_, true);
}

void CatchUp::EndSnapshotFetch(bool is_installed) {
  is_fetching_snapshot_ = false;
  is_after_snapshot_ = is_installed;
  arrivals_.clear();
  if (is_installed) OnResponse();
}

std::optional<CatchUpNotice> CatchUp::TakeNotice(const Position& position, uint64_t now) {
  const uint64_t max_lag =
      position.max_slots_ahead / (last_notice_.pauses_accepts ? kResumeLagDivisor : 1);
  const bool is_far_behind =
      !position.has_state || is_fetching_snapshot_ || IsBehind(position.chosen_through + max_lag);
  const bool was_behind = static_cast<bool>(last_notice_.first_needed);
  // A node cannot know that it has caught up before a peer has reported its watermark.
  const bool is_behind =
      is_far_behind || IsBehind(position.chosen_through) || (was_behind && !most_advanced_peer_);
  // A small gap that closes within one period causes no notice.
  if (is_behind && is_far_behind == last_notice_.pauses_accepts &&
      now - notice_period_start_tick_ < static_cast<uint64_t>(retry_ticks_)) {
    return std::nullopt;
  }
  notice_period_start_tick_ = now;
  if (!is_behind && !was_behind) return std::nullopt;
  last_notice_ = {is_behind ? position.durable_chosen.next() : Slot(), is_far_behind};
  return last_notice_;
}

void CatchUpWindow::OnRequest(Slot first_slot, uint64_t window_bytes) {
  first_slot_ = first_slot;
  window_bytes_ = std::min(window_bytes, kMaxWindowBytes);
  if (window_bytes == 0) in_flight_.clear();
  while (!in_flight_.empty() && in_flight_.front().last_slot < first_slot) in_flight_.pop_front();
}

Slot CatchUpWindow::next_slot() const {
  return in_flight_.empty() ? first_slot_ : in_flight_.back().last_slot.next();
}

size_t CatchUpWindow::NextResponseBytes() const {
  if (window_bytes_ == 0) return in_flight_.empty() ? kMinWindowBytes : 0;
  uint64_t bytes = 0;
  for (const Response& response : in_flight_) bytes += response.bytes;
  return bytes < window_bytes_ ? kPipelinedResponseBytes : 0;
}

void CatchUpWindow::OnSent(const Learned& learned) {
  // The minimum cost bounds the number of responses, even if the values are empty.
  in_flight_.push_back(
      {learned.values.back().slot, std::max(ValueBytes(learned), kLargeResponseBytes)});
}

}  // namespace synod::paxos
