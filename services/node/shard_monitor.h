// Measures a member's contact with other shards, and exports the metrics of sharding.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_NODE_SHARD_MONITOR_H_
#define SYNOD_SERVICES_NODE_SHARD_MONITOR_H_

#include <prometheus/metric_family.h>

#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/base/lifetime_guard.h"
#include "services/node/shard_sample.h"
#include "services/replication/interface/backend.h"
#include "services/sharding/transport/shard_transport.h"

namespace synod::node {

class ShardMonitor {
 public:
  // Both arguments must outlive the monitor.
  ShardMonitor(cluster::Backend* backend, const sharding::ShardTransport* transport)
      : backend_(*backend), transport_(*transport) {}

  // Returns the latest measurements. On the leader of a shard other than the root, also sends a
  // probe to the root unless one is outstanding. Never blocks.
  ShardSample Poll();

  // Appends nothing unless the cluster is sharded.
  void AppendMetrics(std::vector<prometheus::MetricFamily>& families);

 private:
  // Returns the time since the freeze in `map` was first sampled, or zero if nothing is frozen.
  absl::Duration MeasureFreeze(const shardpb::ShardMap& map);
  // Returns for how long the probes have been without success.
  absl::Duration ProbeRoot();
  void ResetProbes();

  cluster::Backend& backend_;
  const sharding::ShardTransport& transport_;
  absl::Mutex mutex_;
  int64_t freeze_version_ ABSL_GUARDED_BY(mutex_) = 0;
  MonotonicTime freeze_time_ ABSL_GUARDED_BY(mutex_);
  bool is_probing_ ABSL_GUARDED_BY(mutex_) = false;
  // When the first probe after the last successful one was sent.
  std::optional<MonotonicTime> first_probe_time_ ABSL_GUARDED_BY(mutex_);
  LifetimeGuard lifetime_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_SHARD_MONITOR_H_
