#include "services/node/metrics.h"

#include <string>

#include "common/etcd/outcome.h"
#include "common/metrics/instruments.h"

namespace synod::node {
namespace {

prometheus::Labels LabelsOf(api::Method method, absl::StatusCode code) {
  return {{"method", std::string(api::MethodName(method))},
          {"code", absl::StatusCodeToString(code)}};
}

}  // namespace

CallMetrics::CallMetrics(prometheus::Registry& registry)
    : calls_(prometheus::BuildCounter()
                 .Name("synod_calls_total")
                 .Help("Total number of completed client calls, by method and status code")
                 .Register(registry)) {
  auto& latency_histograms = prometheus::BuildHistogram()
                                 .Name(kCallLatencyMetric)
                                 .Help("Latency of client calls, by method")
                                 .Register(registry);
  prometheus::Histogram::BucketBoundaries bounds;
  for (double bound = 0.000125; bound < 10; bound *= 2) bounds.push_back(bound);
  for (int i = 0; i < api::kObservedMethodCount; ++i) {
    const auto method = static_cast<api::Method>(i);
    methods_[i].successful_calls = &calls_.Add(LabelsOf(method, absl::StatusCode::kOk));
    methods_[i].latency_seconds =
        &latency_histograms.Add({{"method", std::string(api::MethodName(method))}}, bounds);
  }
}

void CallMetrics::OnCallStarted(api::Method) {
  started_total_.fetch_add(1, std::memory_order_relaxed);
}

void CallMetrics::OnCallFinished(api::Method method, const absl::Status& status,
                                 absl::Duration latency) {
  finished_total_.fetch_add(1, std::memory_order_relaxed);
  const MethodMetrics& method_metrics = methods_[static_cast<size_t>(method)];
  method_metrics.latency_seconds->Observe(absl::ToDoubleSeconds(latency));
  if (status.ok()) {
    method_metrics.successful_calls->Increment();
    return;
  }
  // Balancers send less traffic to a node that reports errors, so do not count errors that are the
  // client's fault.
  if (etcd::OutcomeOf(status).fault != etcd::Fault::kClient) {
    errors_total_.fetch_add(1, std::memory_order_relaxed);
  }
  calls_.Add(LabelsOf(method, status.code())).Increment();
}

uint32_t CallMetrics::in_flight() const {
  // The two counters are read separately and may be inconsistent, so guard against underflow.
  const uint64_t finished = finished_total_.load(std::memory_order_relaxed);
  const uint64_t started = started_total_.load(std::memory_order_relaxed);
  return started > finished ? static_cast<uint32_t>(started - finished) : 0;
}

NodeMetrics::NodeMetrics()
    : calls(registry),
      group(registry),
      log_bytes(NewGauge(registry, "synod_log_bytes", "Size of the acceptor log in bytes")),
      log_backlog_bytes(NewGauge(registry, "synod_log_backlog_bytes",
                                 "Size in bytes of log records waiting to be synced")),
      database_bytes(NewGauge(registry, "synod_database_bytes", "Size of the database in bytes")),
      cpu_seconds(NewGauge(registry, "process_cpu_seconds_total",
                           "Total user and system CPU time in seconds")),
      log_lines_dropped(
          NewGauge(registry, "synod_log_lines_dropped_total",
                   "Total number of log lines dropped because the log output was too slow")),
      cluster_version(NewGauge(registry, "synod_cluster_version",
                               "Cluster version, which determines the formats and limits in use")),
      max_cluster_version(NewGauge(registry, "synod_cluster_version_max_supported",
                                   "Highest cluster version that this member supports")),
      last_backup_time(
          NewGauge(registry, "synod_backup_last_success_timestamp_seconds",
                   "Unix time of the cluster's last successful backup, or 0 if there is none")),
      last_backup_revision(
          NewGauge(registry, "synod_backup_last_success_revision",
                   "Revision of the cluster's last successful backup, or 0 if there is none")) {
  max_cluster_version.Set(kv::kNewestClusterVersion);
}

void NodeMetrics::Update(const kv::ReadView& view) {
  cluster_version.Set(view.cluster_version());
  const kv::ReadResult<kv::BackupRecord> backup = view.LastBackup();
  if (backup.error != kv::Error::kNone) return;
  last_backup_time.Set(static_cast<double>(backup.response.unix_time_ms) / 1000);
  last_backup_revision.Set(static_cast<double>(backup.response.revision));
}

}  // namespace synod::node
