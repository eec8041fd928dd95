// Prometheus metrics of a node. All metrics are thread-safe.
#ifndef SYNOD_SERVICES_NODE_METRICS_H_
#define SYNOD_SERVICES_NODE_METRICS_H_

#include <prometheus/counter.h>
#include <prometheus/family.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <array>
#include <atomic>
#include <cstdint>

#include "services/api/core/call_observer.h"
#include "services/group/runtime/metrics.h"
#include "services/kv/read_view.h"

namespace synod::node {

// The name of the histograms that --metrics=basic omits.
inline constexpr char kCallLatencyMetric[] = "synod_call_seconds";

// Records the count, status code and latency of client calls, by method.
class CallMetrics final : public api::CallObserver {
 public:
  // `registry` must outlive this object.
  explicit CallMetrics(prometheus::Registry& registry);

  void OnCallStarted(api::Method method) override;
  void OnCallFinished(api::Method method, const absl::Status& status,
                      absl::Duration latency) override;

  uint64_t finished_total() const { return finished_total_.load(std::memory_order_relaxed); }
  // Returns the number of failed calls, excluding errors that are the client's fault.
  uint64_t errors_total() const { return errors_total_.load(std::memory_order_relaxed); }
  uint32_t in_flight() const;

 private:
  struct MethodMetrics {
    prometheus::Counter* successful_calls = nullptr;
    prometheus::Histogram* latency_seconds = nullptr;
  };

  prometheus::Family<prometheus::Counter>& calls_;
  std::array<MethodMetrics, api::kObservedMethodCount> methods_;
  std::atomic<uint64_t> started_total_{0};
  std::atomic<uint64_t> finished_total_{0};
  std::atomic<uint64_t> errors_total_{0};
};

struct NodeMetrics {
  NodeMetrics();

  // Sets the metrics that are part of the replicated state.
  void Update(const kv::ReadView& view);

  prometheus::Registry registry;  // Owns the metrics below.

  CallMetrics calls;
  group::GroupMetrics group;

  prometheus::Gauge& log_bytes;          // Size of the Paxos log.
  prometheus::Gauge& log_backlog_bytes;  // Paxos log records waiting to be synced.
  prometheus::Gauge& database_bytes;
  prometheus::Gauge& cpu_seconds;        // CPU time of the whole process.
  prometheus::Gauge& log_lines_dropped;  // Lines that the logger has dropped.
  prometheus::Gauge& cluster_version;
  prometheus::Gauge& max_cluster_version;  // Highest version that this release supports.
  prometheus::Gauge& last_backup_time;
  prometheus::Gauge& last_backup_revision;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_METRICS_H_
