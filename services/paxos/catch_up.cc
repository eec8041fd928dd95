#include "services/paxos/catch_up.h"

namespace synod::paxos {

void CatchUp::ObservePeer(NodeId peer, Slot chosen_through) {
  // On a tie, prefer the peer that reported last, since it is the most likely to be alive.
  if (chosen_through < target_) return;
  target_ = chosen_through;
  furthest_ = peer;
}

std::optional<NodeId> CatchUp::PeerToQuery(Slot chosen_through, uint64_t now) {
  if (target_ <= chosen_through || peers_.empty()) {
    OnResponse();
    return std::nullopt;
  }
  if (requested_at_) {
    if (now - *requested_at_ < static_cast<uint64_t>(retry_ticks_)) return std::nullopt;
    ++consecutive_timeouts_;
  }
  requested_at_ = now;
  return consecutive_timeouts_ == 0 ? furthest_ : peers_[consecutive_timeouts_ % peers_.size()];
}

void CatchUp::OnResponse() {
  requested_at_.reset();
  consecutive_timeouts_ = 0;
}

}  // namespace synod::paxos
