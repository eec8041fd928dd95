// Detects nodes that are connected but have stopped sending views, for example because the process
// is paused or its packets are being dropped.
//
// A node's silence is measured by the arrival times of the other nodes' views, not by the clock. If
// the balancer or the whole machine pauses, no views arrive, so no node is considered silent.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CORE_SILENCE_DETECTOR_H_
#define SYNOD_BALANCER_CONTROL_CORE_SILENCE_DETECTOR_H_

#include <map>
#include <set>
#include <string>

#include "absl/time/time.h"
#include "balancer/control/core/observed.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class SilenceDetector {
 public:
  // Nodes send a view every 200 ms (BackendMonitorOptions::view_interval).
  static constexpr absl::Duration kTimeout = absl::Milliseconds(700);
  // A period in which no node's view arrives counts as at most this much silence.
  static constexpr absl::Duration kMaxCountedGap = absl::Milliseconds(250);

  // Returns the addresses of the connected nodes that have been silent for at least kTimeout. A
  // node stays in the result until its next view arrives or it disconnects.
  std::set<std::string> Update(const ObservedBackends& observed);

 private:
  struct Record {
    MonotonicTime view_receive_time;
    absl::Duration silence;  // Counted since `view_receive_time`.
  };

  std::map<std::string, Record> records_;  // Keyed by address.
  MonotonicTime latest_receive_time_;      // Arrival time of the latest view from any node.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_SILENCE_DETECTOR_H_
