// Converts durations to the logical ticks of the consensus core.
//
// A tick is a quarter of the heartbeat interval, so that randomized election timeouts have many
// distinct values. A follower draws its timeout from [1, 1.5) * election_ticks (replica.h).
// election_ticks is two thirds of --election-timeout, so a randomized timeout never exceeds the
// value of that flag.
//
// With etcd's defaults (100 ms and 1000 ms), a tick lasts 25 ms, and a silent leader is detected
// after 0.65 to 0.98 s. If the leader's process dies, its followers start their pre-votes without
// waiting for this timeout, one tick apart (see Replica::OnPeerDown()).
#ifndef SYNOD_SERVICES_GROUP_RUNTIME_TICKS_H_
#define SYNOD_SERVICES_GROUP_RUNTIME_TICKS_H_

#include <algorithm>
#include <cstdint>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/paxos/replica.h"

namespace synod::group {

class Ticks {
 public:
  static constexpr int kTicksPerHeartbeat = 4;

  // Precondition: election_timeout is at least five times heartbeat_interval.
  Ticks(absl::Duration heartbeat_interval, absl::Duration election_timeout)
      : tick_(heartbeat_interval / kTicksPerHeartbeat),
        election_ticks_(static_cast<int>(2 * election_timeout / (3 * tick_))),
        max_election_ticks_(static_cast<int>(election_timeout / tick_)) {}

  // Sets the tick duration and the election timeout in ticks directly.
  Ticks(absl::Duration tick, int election_ticks)
      : tick_(tick), election_ticks_(election_ticks), max_election_ticks_(3 * election_ticks / 2) {}

  absl::Duration tick() const { return tick_; }
  int election_ticks() const { return election_ticks_; }

  void ApplyTo(paxos::ReplicaOptions& options) const {
    options.heartbeat_ticks = kTicksPerHeartbeat;
    options.election_ticks = election_ticks_;
    options.log_stall_ticks = max_election_ticks_;
    options.slow_sync_ticks = kTicksPerHeartbeat;
  }

  // Returns the number of ticks that are due between `last_tick_time` and `now`, and advances
  // `last_tick_time` accordingly. The result is capped at half an election timeout. After a long
  // pause (for example, if the process was suspended), the core can therefore handle queued peer
  // messages before its election timer expires.
  int TakeDueTicks(MonotonicTime now, MonotonicTime& last_tick_time) const {
    if (now - last_tick_time < tick_) return 0;  // Fast path that avoids an expensive division.
    const auto due_ticks = (now - last_tick_time) / tick_;
    last_tick_time += due_ticks * tick_;
    return static_cast<int>(std::min<int64_t>(due_ticks, election_ticks_ / 2));
  }

 private:
  absl::Duration tick_;
  int election_ticks_;
  int max_election_ticks_;  // Upper bound of the randomized election timeout.
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_RUNTIME_TICKS_H_
