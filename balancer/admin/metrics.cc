#include <prometheus/client_metric.h>
#include <prometheus/metric_type.h>

#include <algorithm>
#include <limits>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "balancer/admin/state.h"
#include "common/diagnosis/findings.h"
#include "common/etcd/shard_map.h"
#include "common/metrics/instruments.h"
#include "common/metrics/metrics_endpoint.h"

namespace synod::balancer {
namespace {

using prometheus::ClientMetric;
using prometheus::MetricFamily;
using prometheus::MetricType;

// Exports one bucket for each doubling from 62.5 us to 16 s.
ClientMetric MakeHistogram(const LatencyHistogram& latency) {
  ClientMetric metric;
  metric.histogram.sample_count = latency.Count();
  metric.histogram.sample_sum = static_cast<double>(latency.sum_us) / 1e6;
  for (size_t i = LatencyHistogram::BucketOf(62'500);
       i <= LatencyHistogram::BucketOf(16'384'000'000);
       i += LatencyHistogram::kBucketsPerDoubling) {
    metric.histogram.bucket.push_back(
        {latency.CountBelow(i), LatencyHistogram::LowerBoundSeconds(i)});
  }
  metric.histogram.bucket.push_back({latency.Count(), std::numeric_limits<double>::infinity()});
  return metric;
}

void AddCompletedCalls(const View& view, const ProxyCounters& counters,
                       std::vector<MetricFamily>& families) {
  // Backends that have the same name are merged, because every series must be unique.
  std::map<std::string, CallCountsByMethod> by_backend = {
      {kNoBackendLabel, counters.unrouted_calls}};
  for (const Backend& backend : view.backends) {
    for (const auto& [id, counts] : backend.stats->completed.Sum())
      by_backend[backend.name][id] += counts;
  }
  MetricFamily codes = CounterFamily(
      "synod_balancer_calls_completed_total",
      "Client calls by final gRPC status and by the backend of the last attempt, or none");
  MetricFamily durations{"synod_balancer_call_duration_seconds",
                         "Time from the end of a request to its final status, including retries; "
                         "excludes streams, blocking calls and canceled calls",
                         MetricType::Histogram,
                         {}};
  for (const auto& [backend, by_method] : by_backend) {
    for (const auto& [id, counts] : by_method) {
      const std::string method(MethodLabel(id, counters.generic_paths));
      if (method.empty()) continue;
      for (size_t code = 0; code < kStatusCodeCount; ++code) {
        if (counts.by_code[code] == 0) continue;
        const std::string name = absl::StatusCodeToString(static_cast<absl::StatusCode>(code));
        AddSample(codes, {{"method", method}, {"backend", backend}, {"code", name}},
                  counts.by_code[code]);
      }
      if (counts.latency.Count() == 0) continue;
      durations.metric.push_back(MakeHistogram(counts.latency));
      durations.metric.back().label = {{"method", method}, {"backend", backend}};
    }
  }
  families.push_back(std::move(codes));
  families.push_back(std::move(durations));
}

prometheus::MetricFamily ConditionMetrics(const TrafficHistory& traffic) {
  using cluster::v1::Condition;
  std::map<Condition::Kind, uint64_t> durations_ms = {{Condition::HIGH_ERROR_RATE, 0},
                                                      {Condition::SLOW_REQUESTS, 0}};
  for (const Condition& condition : traffic.Conditions())
    durations_ms[condition.kind()] = condition.duration_ms();
  prometheus::MetricFamily family = GaugeFamily(
      "synod_balancer_condition_duration_seconds",
      "How long an abnormal condition has lasted, up to 15 minutes, or 0 if it is absent");
  for (const auto& [kind, duration_ms] : durations_ms) {
    AddSample(family, {{"condition", absl::AsciiStrToLower(Condition::Kind_Name(kind))}},
              static_cast<double>(duration_ms) / 1000);
  }
  return family;
}

MetricFamily SheddingMetrics(const StateSource& source, const View& view) {
  MetricFamily family = CounterFamily("synod_balancer_shed_calls_total",
                                      "Calls rejected because of an overload or a rate limit");
  for (const RouteResult& result : source.own_routes()) {
    if (result.pool != view.pool) continue;
    for (size_t i = 0; i < kSheddingNames.size(); ++i)
      AddSample(family, {{"route", result.route}, {"reason", kSheddingNames[i]}},
                result.shed_calls[i]);
  }
  return family;
}

constexpr auto kCounter = MetricType::Counter;
constexpr auto kGauge = MetricType::Gauge;

void AddMetric(std::vector<MetricFamily>& families, std::string name, std::string help,
               MetricType type, double value) {
  families.push_back({std::move(name), std::move(help), type, {}});
  AddSample(families.back(), {}, value);
}

void AddShardMetrics(const View& root, std::vector<MetricFamily>& families) {
  const shardpb::ShardMap& map =
      root.shard_map ? *root.shard_map : shardpb::ShardMap::default_instance();
  AddMetric(families, "synod_balancer_shard_map_version",
            "Version of the shard map by which calls are routed, or 0 if there is none", kGauge,
            map.version());
  MetricFamily ranges =
      GaugeFamily("synod_balancer_shard_ranges", "Key ranges that are assigned to the shard");
  const auto add_shard = [&](const std::string& name) {
    AddSample(
        ranges, {{"shard", name}},
        std::count_if(map.ranges().begin(), map.ranges().end(),
                      [&name](const shardpb::Range& range) { return range.owner() == name; }));
  };
  add_shard(etcd::kRootShard);
  for (const auto& shard : root.shards) add_shard(shard->shard);
  families.push_back(std::move(ranges));
  const shardpb::Report* const report = root.shard_report.get();
  const bool is_copying = report != nullptr && etcd::FindMovingRange(map) != nullptr;
  AddMetric(families, "synod_balancer_shard_move_remaining_keys",
            "Keys that the running move has yet to copy", kGauge,
            is_copying ? std::max<int64_t>(report->total_keys() - report->copied_keys(), 0) : 0);
}

std::vector<MetricFamily> PoolMetrics(const StateSource& source, const View& view) {
  std::vector<MetricFamily> families = {ConditionMetrics(*source.traffic)};
  const auto add_per_backend_metric = [&](std::string name, std::string help, MetricType type,
                                          auto value) {
    MetricFamily family{std::move(name), std::move(help), type, {}};
    for (const Backend& backend : view.backends) {
      AddSample(family, {{"backend", backend.name}, {"address", backend.address}}, value(backend));
    }
    families.push_back(std::move(family));
  };
  add_per_backend_metric("synod_balancer_backend_calls_total", "Call attempts sent to the backend",
                         kCounter, [](const Backend& b) { return b.stats->calls_total.Sum(); });
  add_per_backend_metric("synod_balancer_backend_failures_total",
                         "Call attempts that failed with a server error or a connection error",
                         kCounter, [](const Backend& b) { return b.stats->failures_total.load(); });
  add_per_backend_metric("synod_balancer_backend_calls_in_flight", "Call attempts in flight",
                         kGauge, [](const Backend& b) { return b.stats->in_flight(); });
  add_per_backend_metric("synod_balancer_backend_ready", "1 if the backend is ready, otherwise 0",
                         kGauge, [](const Backend& b) { return b.state == BackendState::kReady; });
  add_per_backend_metric("synod_balancer_backend_draining",
                         "1 if an operator has drained the backend, otherwise 0", kGauge,
                         [](const Backend& b) { return b.state == BackendState::kDraining; });
  add_per_backend_metric("synod_balancer_backend_read_latency_seconds",
                         "Moving average of the read latency, or 0 if unknown", kGauge,
                         [](const Backend& b) {
                           return b.stats->ForClass(MethodClass::kRead).mean_latency_seconds.load();
                         });
  AddMetric(families, "synod_balancer_pool_generic",
            "1 if the pool's backends are your own service, or 0 if they are a Synod cluster",
            kGauge, view.generic);
  AddMetric(families, "synod_balancer_ready_backends",
            "Backends that are ready; also exported for a pool without backends", kGauge,
            std::ranges::count(view.backends, BackendState::kReady, &Backend::state));
  const cluster::v1::Diagnosis health = source.diagnosis();
  const auto has_problem = [&health](const char* kind) {
    return std::ranges::any_of(health.problems(),
                               [kind](const auto& problem) { return problem.kind() == kind; });
  };
  AddMetric(families, "synod_balancer_discovery_failing",
            "1 if the pool cannot follow its registry, DNS name or shard map, otherwise 0", kGauge,
            has_problem("discovery_failing"));
  AddMetric(families, "synod_balancer_registrations_expired",
            "1 if the pool uses backends whose keys have expired after an outage, otherwise 0",
            kGauge, has_problem("registrations_expired"));
  AddMetric(families, "synod_balancer_verdict",
            "Health of the backends: 0 healthy, 1 warning, 2 degraded, 3 critical", kGauge,
            static_cast<int>(diagnosis::ParseSeverity(health.verdict())));
  AddMetric(families, "synod_balancer_view_version",
            "Version of the routing view; increases with every routing change", kGauge,
            view.version);
  AddCompletedCalls(view, source.counters(), families);
  if (view.shard.empty()) families.push_back(SheddingMetrics(source, view));
  if (view.generic) {
    add_per_backend_metric("synod_balancer_backend_call_limit",
                           "Calls that a generic backend may have in flight, or 0 without a limit",
                           kGauge, [](const Backend& b) { return b.stats->gate.limit(); });
    return families;
  }

  if (view.shard.empty()) AddShardMetrics(view, families);
  add_per_backend_metric("synod_balancer_backend_leader",
                         "1 if the backend is the confirmed leader, otherwise 0", kGauge,
                         [&](const Backend& b) { return &b == view.ConfirmedLeader(); });
  add_per_backend_metric("synod_balancer_backend_applied_slot",
                         "Last applied slot reported by the backend", kGauge,
                         [](const Backend& b) { return b.applied_slot; });
  add_per_backend_metric(
      "synod_balancer_backend_write_latency_seconds",
      "Moving average of the write latency, or 0 if unknown", kGauge, [](const Backend& b) {
        return b.stats->ForClass(MethodClass::kWrite).mean_latency_seconds.load();
      });
  return families;
}

std::vector<MetricFamily> ProxyMetrics(const ProxyCounters& counters, bool has_cluster) {
  std::vector<MetricFamily> families = {
      BuildInfoMetric("synod_balancer_build_info"),
      LimitMetric("synod_balancer_limit_hits_total", counters.limits)};
  AddMetric(families, "synod_balancer_calls_total", "Calls received from clients", kCounter,
            counters.calls.total);
  AddMetric(families, "synod_balancer_rejections_total", "Calls rejected by the balancer", kCounter,
            counters.calls.rejections_total);
  AddMetric(families, "synod_balancer_replays_total",
            "Transparent retries of attempts that no backend processed", kCounter,
            counters.calls.replays_total);
  AddMetric(families, "synod_balancer_retries_total",
            "Retries of attempts that may have reached a backend", kCounter,
            counters.calls.retries_total);
  AddMetric(families, "synod_balancer_preemptions_total",
            "Calls preempted to free a stream for another client", kCounter,
            counters.calls.preemptions_total);
  AddMetric(families, "synod_balancer_connections_rejected_total",
            "Client connections rejected at the connection limit", kCounter,
            counters.connections.rejected_total);
  AddMetric(families, "synod_balancer_client_connections", "Open client connections", kGauge,
            counters.connections.open);
  AddMetric(families, "synod_balancer_connections_closed_for_abuse_total",
            "Client connections closed for sending HTTP/2 stream resets or frames too quickly",
            kCounter, counters.connections.closed_for_abuse_total);
  AddMetric(families, "synod_balancer_access_log_dropped_total",
            "Access log lines dropped because the output was too slow", kCounter,
            counters.access_log_dropped_total);
  AddMetric(families, "synod_balancer_streams_open", "Calls in flight", kGauge,
            counters.calls.open);
  AddMetric(families, "synod_balancer_buffer_bytes",
            "Memory that counts against --buffer-memory-bytes", kGauge,
            counters.connections.memory_bytes);
  if (!has_cluster) return families;
  AddMetric(families, "synod_balancer_moves_total", "Calls and streams moved to another backend",
            kCounter, counters.calls.moves_total);
  AddMetric(families, "synod_balancer_shard_redirects_total",
            "Call attempts that reached the wrong shard or a frozen range", kCounter,
            counters.calls.redirects_total);
  AddMetric(families, "synod_balancer_unprotected_writes_total",
            "Writes sent without a session, which cannot be retried safely", kCounter,
            counters.calls.unprotected_writes_total);
  return families;
}

}  // namespace

std::vector<MetricFamily> CollectMetrics(const std::vector<StateSource>& pools) {
  std::vector<MetricFamily> families = ProxyMetrics(
      pools.front().counters(),
      std::ranges::any_of(pools, [](const auto& pool) { return !pool.view()->generic; }));
  AddMetric(families, "synod_balancer_config_reload_failed",
            "1 if the last reload of the configuration file was rejected, otherwise 0", kGauge,
            pools.front().reload_failed);
  if (FindPool(pools, kEtcdPool).ok()) {
    if (const auto lag = FindPool(pools, kDefaultPool)->counters().standby_lag) {
      AddMetric(families, "synod_balancer_standby_lag_revisions",
                "Revisions by which the standby is behind the etcd at --etcd-endpoints", kGauge,
                static_cast<double>(*lag));
    }
  }
  for (const StateSource& pool : pools) {
    const std::shared_ptr<const View> view = pool.view();
    for (MetricFamily& family : PoolMetrics(pool, *view)) {
      auto merged = std::ranges::find(families, family.name, &MetricFamily::name);
      if (merged == families.end())
        merged = families.insert(merged, {family.name, family.help, family.type, {}});
      for (ClientMetric& metric : family.metric) {
        if (pools.size() > 1 || view->pool != kDefaultPool)
          metric.label.push_back({"pool", view->pool});
        merged->metric.push_back(std::move(metric));
      }
    }
  }
  return families;
}

}  // namespace synod::balancer
