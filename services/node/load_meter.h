// Measures the load of this node over roughly the last second. Balancers use the measurements to
// decide how much traffic to send to each node.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_NODE_LOAD_METER_H_
#define SYNOD_SERVICES_NODE_LOAD_METER_H_

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/replication/interface/node_status.h"

namespace synod::node {

class LoadMeter {
 public:
  // `core_count` is the number of CPU cores available to this process.
  explicit LoadMeter(int core_count) : core_count_(core_count) {}

  // Totals since the process started.
  struct Totals {
    absl::Duration cpu_time;
    double requests = 0;
    double errors = 0;
  };

  // Returns the rates for the latest sampling interval. A new sample is taken at most once per
  // second. The caller must set the report's `requests_in_flight` field.
  cluster::LoadReport Report(MonotonicTime now, const Totals& totals);

 private:
  const int core_count_;

  absl::Mutex mutex_;
  bool has_sample_ ABSL_GUARDED_BY(mutex_) = false;
  MonotonicTime last_sample_time_ ABSL_GUARDED_BY(mutex_);
  Totals last_sample_ ABSL_GUARDED_BY(mutex_);
  cluster::LoadReport report_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_LOAD_METER_H_
