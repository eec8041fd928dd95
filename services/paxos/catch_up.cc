#include "services/paxos/catch_up.h"

#include <algorithm>

namespace synod::paxos {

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
    OnResponse();
    return std::nullopt;
  }
  if (request_sent_tick_) {
    if (now - *request_sent_tick_ < static_cast<uint64_t>(retry_ticks_)) return std::nullopt;
    ++consecutive_timeouts_;
  }
  request_sent_tick_ = now;
  return consecutive_timeouts_ == 0 ? most_advanced_peer_
                                    : peers_[consecutive_timeouts_ % peers_.size()];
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

}  // namespace synod::paxos
