// The size of the database over the last day. The samples start five seconds apart, and are thinned
// out as the history grows.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_SIZE_HISTORY_H_
#define SYNOD_SERVICES_NODE_SIZE_HISTORY_H_

#include <cstddef>
#include <cstdint>
#include <deque>

#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::node {

class SizeHistory {
 public:
  static constexpr size_t kMaxSamples = 300;
  static constexpr absl::Duration kRetention = absl::Hours(24);

  // Records the size, unless the last sample is too recent.
  void Add(MonotonicTime now, uint64_t bytes);

  // Appends the samples to `response`, oldest first.
  void AppendTo(MonotonicTime now, cluster::v1::GrowthResponse& response) const;

 private:
  struct Sample {
    MonotonicTime time;
    uint64_t bytes = 0;
  };

  absl::Duration interval_ = absl::Seconds(5);
  std::deque<Sample> samples_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_SIZE_HISTORY_H_
