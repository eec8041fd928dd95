// Decides which read replicas (non-voting members) have caught up with the voters.
//
// The nodes report their applied slots at different moments, so the difference between two reports
// depends mostly on the write rate. The lag is therefore measured as a time, in rounds, as in
// section 4.2.1 of Ongaro's thesis. A round begins by noting the voters' highest applied slot, and
// ends when the replica reports that slot. A replica has caught up once it completes a round within
// kCaughtUpLag. It has fallen behind once a round takes longer than kFallenBehindLag. The gap
// between the two limits keeps a replica from alternating between the states.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_REPLICA_TRACKER_H_
#define SYNOD_BALANCER_CONTROL_CORE_REPLICA_TRACKER_H_

#include <cstdint>
#include <map>
#include <string>

#include "absl/time/time.h"
#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class ReplicaTracker {
 public:
  static constexpr absl::Duration kCaughtUpLag = absl::Seconds(1);
  static constexpr absl::Duration kFallenBehindLag = absl::Seconds(3);

  // Marks each ready or ejected read replica in `view` as unhealthy unless it has caught up. A
  // replica in any other state must catch up again later. `view` must have been built from
  // `observed`.
  void Update(const ObservedBackends& observed, MonotonicTime now, View& view);

 private:
  struct Progress {
    uint64_t target_slot = 0;  // The slot that ends the current round.
    MonotonicTime round_start_time;
    bool is_caught_up = false;
  };

  static void Advance(const ObservedBackend& replica, uint64_t voter_slot, MonotonicTime now,
                      Progress& progress);

  std::map<std::string, Progress> progress_;  // Keyed by address.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_REPLICA_TRACKER_H_
