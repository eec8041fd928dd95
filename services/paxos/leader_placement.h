// Decides when the leader hands over to a voter with a higher priority. Safety does not depend on
// this class.
//
// Priorities do not decide elections, because waiting for a preferred voter would prolong an
// outage. Instead, any leader transfers its leadership once a preferred voter has been fit to lead
// and caught up for a hold time. That time doubles with each of the voter's recent terms that was
// short or never began, so a voter that fails whenever it leads is tried less and less often. Every
// replica counts those terms, because any of them may be the next leader.
//
// A voter with priority 0 is an arbiter. It also lets the other voters campaign first (replica.cc).
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_PAXOS_LEADER_PLACEMENT_H_
#define SYNOD_SERVICES_PAXOS_LEADER_PLACEMENT_H_

#include <cstdint>
#include <map>
#include <utility>
#include <vector>

#include "services/paxos/replica.h"

namespace synod::paxos {

// Returns whether a log sync of `ticks` is slow, and much slower than one of `other_ticks`.
bool IsMuchSlowerSync(uint64_t ticks, uint64_t other_ticks, const ReplicaOptions& options);

class LeaderPlacement {
 public:
  // These times are multiples of ReplicaOptions::election_ticks. By default, they are about five
  // seconds and one minute.
  static constexpr int kMinHoldTime = 8;
  static constexpr int kStableTermTime = 90;
  static constexpr int kMaxHoldDoublings = 7;
  static constexpr int kMaxSlowLogDoublings = 5;
  static constexpr int kSlowLogMemoryTime = 60 * kStableTermTime;

  // `options` must outlive this object.
  explicit LeaderPlacement(const ReplicaOptions* options) : options_(*options) {}

  // Must be called on each tick, with the highest ballot that this node has promised or followed.
  void Tick(const Ballot& ballot, const Configuration& configuration);

  // Returns the voter that should take over now, or NodeId() if there is none. Must be called after
  // Tick() whenever this node could transfer its leadership. A tick without a call restarts the
  // hold times.
  NodeId ChooseSuccessor(const std::vector<MemberProgress>& members,
                         const Configuration& configuration, uint64_t own_sync_ticks);

  // Returns how often the time doubles for which this node tolerates a slow log as the leader. Each
  // recent transfer for that reason adds one, because every disk may be slow under a leader's load.
  int SlowLogDoublings() const;
  void OnSlowLogTransfer();

 private:
  const ReplicaOptions& options_;
  uint64_t now_ = 0;
  Ballot ballot_;
  uint64_t ballot_tick_ = 0;            // When `ballot_` last changed.
  std::map<NodeId, int> recent_terms_;  // Since the voter's last stable term.
  NodeId successor_;                    // Its next term is already counted.
  int slow_log_doublings_ = 0;
  uint64_t slow_log_transfer_tick_ = 0;
  // The first and the last tick of each candidate's latest period of fitness.
  std::map<NodeId, std::pair<uint64_t, uint64_t>> fit_periods_;
};

}  // namespace synod::paxos

#endif  // SYNOD_SERVICES_PAXOS_LEADER_PLACEMENT_H_
