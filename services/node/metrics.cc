#include "services/node/metrics.h"

#include <algorithm>
#include <limits>
#include <numeric>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/etcd/etcd_version.h"
#include "common/grpc/outcome.h"
#include "services/store/kv/metadata_reads.h"

namespace synod::node {
namespace {

using prometheus::MetricFamily;

// The status codes as grpc-go spells them.
constexpr std::array<const char*, GrpcMethodStats::kCodeCount> kCodeNames = {
    "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
    "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
    "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
    "DataLoss", "Unauthenticated"};

const char* GrpcTypeOf(api::Method method) {
  using enum api::Method;
  switch (method) {
    case kLeaseKeepAlive:
    case kWatch:
    case kReflection:
    case kReflectionV1Alpha:
      return "bidi_stream";
    case kRangeStream:
    case kObserve:
    case kSnapshot:
    case kWatchView:
    case kHealthWatch:
      return "server_stream";
    default:
      return "unary";
  }
}

MetricLabels LabelsOf(api::Method method) {
  const std::pair<std::string, std::string> name = absl::StrSplit(api::MethodName(method), '/');
  return {{"grpc_method", name.second},
          {"grpc_service", name.first},
          {"grpc_type", GrpcTypeOf(method)}};
}

// The names of some of etcd's gauges end in _total, which Prometheus reserves for counters.
void AppendUntyped(const char* name, const char* help, double value,
                   std::vector<MetricFamily>& families) {
  families.push_back({name, help, prometheus::MetricType::Untyped, {}});
  families.back().metric.emplace_back().untyped.value = value;
}

}  // namespace

void CallMetrics::AppendCounters(std::vector<MetricFamily>& families) const {
  MetricFamily started = CounterFamily("grpc_server_started_total",
                                       "Total number of client calls and streams started");
  MetricFamily handled = CounterFamily("grpc_server_handled_total",
                                       "Total number of client calls and streams completed");
  double received_bytes = 0;
  double sent_bytes = 0;
  for (size_t i = 0; i < stats_.size(); ++i) {
    const GrpcMethodStats& stats = stats_[i];
    const MetricLabels labels = LabelsOf(static_cast<api::Method>(i));
    // rate() misses the first error unless the series already exists with the value 0. Unused
    // methods export only OK, which saves hundreds of series.
    const size_t code_count = stats.started > 0 ? kCodeNames.size() : 1;
    for (size_t code = 0; code < code_count; ++code) {
      MetricLabels code_labels = labels;
      code_labels.insert(code_labels.begin(), {"grpc_code", kCodeNames[code]});
      AddSample(handled, std::move(code_labels), static_cast<double>(stats.handled[code]));
    }
    // Read after `handled`, so that the difference, the number of open calls, is never negative.
    AddSample(started, labels, static_cast<double>(stats.started));
    received_bytes += static_cast<double>(stats.received_bytes);
    sent_bytes += static_cast<double>(stats.sent_bytes);
  }
  families.push_back(std::move(started));
  families.push_back(std::move(handled));
  families.push_back(CounterFamily("etcd_network_client_grpc_received_bytes_total",
                                   "Total size of the gRPC messages received from clients"));
  AddSample(families.back(), {}, received_bytes);
  families.push_back(CounterFamily("etcd_network_client_grpc_sent_bytes_total",
                                   "Total size of the gRPC messages sent to clients"));
  AddSample(families.back(), {}, sent_bytes);
  families.push_back(
      CounterFamily("synod_slow_requests_total",
                    "Total number of requests that took at least --slow-request-threshold"));
  AddSample(families.back(), {}, static_cast<double>(slow_total()));
}

void CallMetrics::AppendStoreUsage(std::vector<MetricFamily>& families) const {
  using enum api::Method;
  const auto successes = [this](api::Method method) {
    return static_cast<double>(stats_[static_cast<size_t>(method)].handled[0]);
  };
  families.push_back(CounterFamily("etcd_mvcc_range_total",
                                   "Total number of range requests that this member has served"));
  AddSample(families.back(), {}, successes(kRange) + successes(kRangeStream));
  families.push_back(CounterFamily("etcd_mvcc_txn_total",
                                   "Total number of transactions that this member has served"));
  AddSample(families.back(), {}, successes(kTxn));
  const GrpcMethodStats& watches = stats_[static_cast<size_t>(kWatch)];
  uint64_t ended_streams = 0;
  for (const auto& count : watches.handled) ended_streams += count;
  AppendUntyped("etcd_debugging_mvcc_watch_stream_total", "Number of open watch streams",
                static_cast<double>(watches.started - ended_streams), families);
  AppendUntyped("etcd_debugging_mvcc_watcher_total", "Number of watchers",
                static_cast<double>(watcher_count_), families);
}

void CallMetrics::AppendLatencies(std::vector<MetricFamily>& families) const {
  MetricFamily family{"grpc_server_handling_seconds",
                      "Latency of unary etcd calls, except Lock and Campaign, which wait for other "
                      "clients; omitted with --metrics=basic",
                      prometheus::MetricType::Histogram,
                      {}};
  for (size_t i = 0; i < latencies_.size(); ++i) {
    const auto method = static_cast<api::Method>(i);
    if (etcd::GetMethodInfo(method).kind == etcd::MethodKind::kStream) continue;
    prometheus::ClientMetric& metric = family.metric.emplace_back();
    metric.label = LabelsOf(method);
    metric.histogram = latencies_[i].Collect();
  }
  families.push_back(std::move(family));
}

GrpcMethodStats* CallMetrics::StatsFor(api::Method method) {
  return &stats_[static_cast<size_t>(method)];
}

void CallMetrics::OnCallStarted(api::Method) {
  started_total_.fetch_add(1, std::memory_order_relaxed);
}

void CallMetrics::OnCallFinished(api::Method method, const absl::Status& status,
                                 absl::Duration latency) {
  finished_total_.fetch_add(1, std::memory_order_relaxed);
  latencies_[static_cast<size_t>(method)].Observe(latency);
  if (status.ok()) return;
  // Balancers send less traffic to a node that reports errors, so do not count errors that are the
  // client's fault.
  if (rpc::OutcomeOf(status).fault != rpc::Fault::kClient) {
    errors_total_.fetch_add(1, std::memory_order_relaxed);
    if (etcd::GetMethodInfo(method).kind == etcd::MethodKind::kWrite) {
      write_errors_total_.fetch_add(1, std::memory_order_relaxed);
    }
  }
}

repair::Readers CallMetrics::readers() const {
  using api::Method;
  const auto is_running = [this](Method method) {
    const GrpcMethodStats& stats = stats_[static_cast<size_t>(method)];
    const uint64_t handled =
        std::accumulate(stats.handled.begin(), stats.handled.end(), uint64_t{0});
    return stats.started > handled;
  };
  return {.has_reads = is_running(Method::kRange) || is_running(Method::kRangeStream) ||
                       is_running(Method::kTxn),
          .has_backups = is_running(Method::kSnapshot),
          .backup_bytes = stats_[static_cast<size_t>(Method::kSnapshot)].sent_bytes.load()};
}

uint32_t CallMetrics::in_flight() const {
  // The two counters are read separately and may be inconsistent, so guard against underflow.
  const uint64_t finished = finished_total_.load(std::memory_order_relaxed);
  const uint64_t started = started_total_.load(std::memory_order_relaxed);
  return started > finished ? static_cast<uint32_t>(started - finished) : 0;
}

void StoreMetrics::Append(const kv::ReadView& view, const Clock& clock,
                          std::vector<MetricFamily>& families) {
  // Report the previous count if another scrape is counting, because counting reads every key.
  if (mutex_.TryLock()) {
    if (const MonotonicTime start = clock.Monotonic(); start >= next_count_time_) {
      const std::string all_keys(1, '\0');
      const auto result = view.Range({.key = all_keys, .range_end = all_keys, .count_only = true});
      if (result) key_count_ = result->count;
      next_count_time_ = start + 100 * (clock.Monotonic() - start);
    }
    mutex_.Unlock();
  }
  AppendUntyped("etcd_debugging_mvcc_keys_total", "Number of keys", static_cast<double>(key_count_),
                families);
  families.push_back(GaugeFamily("etcd_debugging_mvcc_current_revision", "Revision of the store"));
  AddSample(families.back(), {}, static_cast<double>(view.revision()));
  families.push_back(GaugeFamily("etcd_debugging_mvcc_compact_revision",
                                 "Revision of the last compaction, or -1 if there was none"));
  AddSample(families.back(), {}, static_cast<double>(view.compact_revision()));
  families.push_back(
      GaugeFamily("etcd_debugging_auth_revision", "Revision of the users and roles"));
  AddSample(families.back(), {}, static_cast<double>(view.auth().revision()));
}

NodeMetrics::NodeMetrics()
    : group(registry),
      log_bytes(NewGauge(registry, "synod_log_bytes", "Size of the acceptor log in bytes")),
      log_backlog_bytes(NewGauge(registry, "synod_log_backlog_bytes",
                                 "Size in bytes of log records waiting to be synced")),
      log_lines_dropped(
          NewCounter(registry, "synod_log_lines_dropped_total",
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
  const kv::ReadResult<kv::BackupRecord> backup = kv::LastBackup(view);
  if (!backup) return;
  last_backup_time.Set(static_cast<double>(backup->unix_time_ms) / 1000);
  last_backup_revision.Set(static_cast<double>(backup->revision));
}

void AppendMemberMetrics(const cluster::NodeStatus& status, const cluster::DatabaseSize& size,
                         std::vector<MetricFamily>& families) {
  const auto add_gauge = [&](const char* name, const char* help, auto value) {
    AddSample(families.emplace_back(GaugeFamily(name, help)), {}, static_cast<double>(value));
  };
  add_gauge("etcd_mvcc_db_total_size_in_bytes", "Size of the database in bytes", size.bytes);
  add_gauge("etcd_mvcc_db_total_size_in_use_in_bytes",
            "Estimated size of the live data in the database in bytes", size.in_use_bytes);
  // Alerts divide by the quota, so 0 would make every database appear full.
  add_gauge("etcd_server_quota_backend_bytes", "Database size limit, or +Inf if there is none",
            status.db_size_quota_bytes > 0 ? static_cast<double>(status.db_size_quota_bytes)
                                           : std::numeric_limits<double>::infinity());
  add_gauge("etcd_server_is_learner", "1 if this member does not vote, 0 otherwise",
            std::ranges::any_of(status.members, [&](const cluster::Member& member) {
              return member.id == status.self && member.non_voting;
            }));
  add_gauge("synod_cluster_voters", "Number of voting members in the cluster",
            std::ranges::count(status.members, false, &cluster::Member::non_voting));
  const auto add_counter = [&](const char* name, const char* help, uint64_t value) {
    AddSample(families.emplace_back(CounterFamily(name, help)), {}, static_cast<double>(value));
  };
  add_gauge("synod_lost_values", "Number of damaged values of which no member had a good copy",
            status.damage.lost_values);
  add_counter("synod_repairs_total", "Total number of damaged values and files that were repaired",
              status.damage.repaired_total);
  add_counter("synod_scrub_passes_total", "Total number of completed passes of the scrubber",
              status.damage.scrub_passes_total);
  add_counter("synod_scrubbed_bytes_total", "Total size of the data that the scrubber has verified",
              status.damage.scrubbed_bytes_total);
  families.push_back(GaugeFamily("etcd_server_id", "Always 1; the label is this member's ID"));
  AddSample(families.back(), {{"server_id", HexId(status.self)}}, 1);
  families.push_back(
      GaugeFamily("etcd_server_version", "Always 1; the label is the version of the etcd API"));
  AddSample(families.back(), {{"server_version", std::string(kEtcdVersion)}}, 1);
  families.push_back(GaugeFamily("etcd_cluster_version",
                                 "Always 1; the label is the minor version of the etcd API"));
  AddSample(families.back(), {{"cluster_version", absl::StrCat(kEtcdMajor, ".", kEtcdMinor)}}, 1);
}

void AppendPeerMetrics(const std::map<NodeId, peers::PeerTraffic>& traffic,
                       std::vector<MetricFamily>& families) {
  const auto add_counter = [&](const char* name, const char* help, const char* label, auto field) {
    MetricFamily& family = families.emplace_back(CounterFamily(name, help));
    for (const auto& [peer, totals] : traffic) {
      AddSample(family, {{label, HexId(peer)}}, static_cast<double>(totals.*field));
    }
  };
  add_counter("etcd_network_peer_sent_bytes_total",
              "Total size of the messages and snapshots sent to a peer", "To",
              &peers::PeerTraffic::sent_bytes);
  add_counter("etcd_network_peer_received_bytes_total",
              "Total size of the messages and snapshots received from a peer", "From",
              &peers::PeerTraffic::received_bytes);
  add_counter("etcd_network_peer_sent_failures_total",
              "Total number of messages dropped because the peer was disconnected or too slow",
              "To", &peers::PeerTraffic::dropped_messages);
}

}  // namespace synod::node
