// Prometheus metrics of a node. A metric that etcd also has uses etcd's name and labels.
// docs/reference/metrics.md is generated from the help strings.
//
// Thread safety: all metrics are thread-safe.
#ifndef SYNOD_SERVICES_NODE_METRICS_H_
#define SYNOD_SERVICES_NODE_METRICS_H_

#include <prometheus/gauge.h>
#include <prometheus/metric_family.h>
#include <prometheus/registry.h>

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/metrics/instruments.h"
#include "services/api/telemetry/call_observer.h"
#include "services/replication/group/runtime/metrics.h"
#include "services/replication/interface/backend.h"
#include "services/replication/peers/peer_transport.h"
#include "services/replication/repair/drain.h"
#include "services/store/kv/read_view.h"

namespace synod::node {

// Records the count, status code, traffic and latency of client calls, by method. Recording only
// increments atomic counters. The names and labels are those of etcd's gRPC middleware.
class CallMetrics final : public api::CallObserver {
 public:
  void AppendCounters(std::vector<prometheus::MetricFamily>& families) const;
  void AppendStoreUsage(std::vector<prometheus::MetricFamily>& families) const;
  void AppendLatencies(std::vector<prometheus::MetricFamily>& families) const;

  GrpcMethodStats* StatsFor(api::Method method) override;
  void OnCallStarted(api::Method method) override;
  void OnCallFinished(api::Method method, const absl::Status& status,
                      absl::Duration latency) override;
  void OnSlowCall() override { slow_total_.fetch_add(1, std::memory_order_relaxed); }
  void OnWatcherCount(size_t count) override { watcher_count_ = count; }

  uint64_t finished_total() const { return finished_total_.load(std::memory_order_relaxed); }
  // Returns the number of failed calls, excluding errors that are the client's fault.
  uint64_t errors_total() const { return errors_total_.load(std::memory_order_relaxed); }
  uint64_t slow_total() const { return slow_total_.load(std::memory_order_relaxed); }
  uint64_t write_errors_total() const {
    return write_errors_total_.load(std::memory_order_relaxed);
  }
  uint32_t in_flight() const;
  // Returns the reads and backups in progress, which a damaged member lets finish before it stops.
  repair::Readers readers() const;

 private:
  // Both are indexed by method.
  std::vector<GrpcMethodStats> stats_ = std::vector<GrpcMethodStats>(etcd::AllMethods().size());
  std::array<AtomicHistogram, api::kObservedMethodCount> latencies_;
  // The totals for the load report, which covers only the observed methods.
  std::atomic<uint64_t> started_total_{0};
  std::atomic<uint64_t> finished_total_{0};
  std::atomic<uint64_t> errors_total_{0};
  std::atomic<uint64_t> write_errors_total_{0};
  std::atomic<uint64_t> slow_total_{0};
  std::atomic<size_t> watcher_count_{0};
};

// Exports the revisions and the number of keys.
class StoreMetrics {
 public:
  // May block on the disk. Scrapes need no authentication, so the last count of the keys is reused
  // whenever counting again would take more than 1% of the time.
  void Append(const kv::ReadView& view, const Clock& clock,
              std::vector<prometheus::MetricFamily>& families);

 private:
  std::atomic<int64_t> key_count_{0};
  absl::Mutex mutex_;
  MonotonicTime next_count_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
};

struct NodeMetrics {
  NodeMetrics();

  // Sets the metrics that are part of the replicated state.
  void Update(const kv::ReadView& view);

  CallMetrics calls;
  StoreMetrics store;

  prometheus::Registry registry;  // Owns the metrics below.
  group::GroupMetrics group;

  prometheus::Gauge& log_bytes;          // Size of the Paxos log.
  prometheus::Gauge& log_backlog_bytes;  // Paxos log records waiting to be synced.
  SampledCounter log_lines_dropped;      // Lines that the logger has dropped.
  prometheus::Gauge& cluster_version;
  prometheus::Gauge& max_cluster_version;  // Highest version that this release supports.
  prometheus::Gauge& last_backup_time;
  prometheus::Gauge& last_backup_revision;
};

// Appends the member's identity, the size of the cluster, and the size and quota of the database.
void AppendMemberMetrics(const cluster::NodeStatus& status, const cluster::DatabaseSize& size,
                         std::vector<prometheus::MetricFamily>& families);

// Appends the traffic counters. As in etcd, the labels To and From hold hexadecimal member IDs.
void AppendPeerMetrics(const std::map<NodeId, peers::PeerTraffic>& traffic,
                       std::vector<prometheus::MetricFamily>& families);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_METRICS_H_
