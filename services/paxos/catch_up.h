// Decides when and from which peer to request the chosen values that this node has missed. At most
// one request is outstanding, and it goes to the peer that is furthest ahead. After a timeout, the
// peers are tried in round-robin order, because another peer may still have the values.
//
// Large transfers are pipelined. Each request then grants the peer a window of as many bytes as
// arrived recently. The window grows until the link is full, and it stays small on a slow link.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_CATCH_UP_H_
#define SYNOD_SERVICES_PAXOS_CATCH_UP_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/message.h"

namespace synod::paxos {

class CatchUp {
 public:
  explicit CatchUp(int retry_ticks, std::vector<NodeId> peers = {})
      : peers_(std::move(peers)), retry_ticks_(retry_ticks) {}

  // Sets the peers that may be queried.
  void SetPeers(std::vector<NodeId> peers) { peers_ = std::move(peers); }
  void AddPeer(NodeId peer);

  // Records that `peer` knows the chosen value of every slot up to `chosen_through`.
  void ObservePeer(NodeId peer, Slot chosen_through);

  // Returns true if a peer has reported chosen slots above `chosen_through`.
  bool IsBehind(Slot chosen_through) const { return max_peer_chosen_through_ > chosen_through; }
  // Returns true if this node has asked the leader to pause its Accept messages.
  bool is_far_behind() const { return last_notice_.pauses_accepts; }

  // Returns the peer to query for the slots above `chosen_through`, or nullopt if no request is due
  // at `now` (in ticks).
  std::optional<NodeId> PeerToQuery(Slot chosen_through, uint64_t now);
  // Returns LearnRequest::window_bytes for the request that PeerToQuery() has just allowed.
  uint64_t window_bytes() const { return window_bytes_; }
  // Like PeerToQuery(), but for a node that has no state and knows nothing about its peers' logs.
  std::optional<NodeId> PeerToQueryForSnapshot(uint64_t now);

  // At most one snapshot is fetched at a time, and no request is due during the fetch.
  // Returns false if the offer of `peer` should be ignored.
  bool TryStartSnapshotFetch(NodeId peer);
  void EndSnapshotFetch(bool is_installed);

  // Records a response, which allows the next request to be sent immediately.
  void OnResponse();
  // Like OnResponse(), but also adapts the timeout to the time that `learned` took to arrive.
  void OnLearned(const Learned& learned, uint64_t now);

  struct Position {
    bool has_state = false;
    Slot chosen_through;
    Slot durable_chosen;           // `chosen_through` after a crash.
    uint64_t max_slots_ahead = 0;  // How far beyond `chosen_through` the acceptor logs proposals.
  };
  // Returns the notice to send to all of peers(), or nullopt if none is due at `now`.
  std::optional<CatchUpNotice> TakeNotice(const Position& position, uint64_t now);
  const std::vector<NodeId>& peers() const { return peers_; }

 private:
  struct Arrival {
    uint64_t tick = 0;
    uint64_t wait_ticks = 0;  // Since the preceding request.
    size_t bytes = 0;
  };

  uint64_t TimeoutTicks() const;
  bool IsRecent(const Arrival& arrival, uint64_t now) const;

  std::vector<NodeId> peers_;
  int retry_ticks_;
  Slot max_peer_chosen_through_;  // Highest `chosen_through` reported by any peer.
  NodeId most_advanced_peer_;
  std::optional<uint64_t> request_sent_tick_;
  size_t consecutive_timeouts_ = 0;
  size_t snapshot_queries_ = 0;
  bool is_fetching_snapshot_ = false;
  bool is_after_snapshot_ = false;   // From the installation of a snapshot until caught up.
  uint64_t first_request_tick_ = 0;  // Like `request_sent_tick_`, but not updated by retries.
  uint64_t transfer_ticks_ = 0;   // Duration of the last request if its response was large, or 0.
  std::deque<Arrival> arrivals_;  // The latest responses. Empty unless a large transfer is running.
  NodeId queried_peer_;
  uint64_t window_bytes_ = 0;
  CatchUpNotice last_notice_;
  uint64_t notice_period_start_tick_ = 0;
};

// The sender's side of a transfer to one member. Tracks the unacknowledged responses.
class CatchUpWindow {
 public:
  // Records the fields of a LearnRequest.
  void OnRequest(Slot first_slot, uint64_t window_bytes);

  // Return the first slot and the size limit of the next response. The limit is 0 if no further
  // response may be sent.
  Slot next_slot() const;
  size_t NextResponseBytes() const;

  // Precondition: `learned` is not empty and starts at next_slot().
  void OnSent(const Learned& learned);

 private:
  struct Response {
    Slot last_slot;
    size_t bytes = 0;
  };

  Slot first_slot_;
  uint64_t window_bytes_ = 0;
  std::deque<Response> in_flight_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_CATCH_UP_H_
