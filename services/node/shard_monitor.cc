#include "services/node/shard_monitor.h"

#include <algorithm>
#include <string>
#include <utility>

#include "absl/strings/ascii.h"
#include "common/metrics/instruments.h"
#include "services/replication/interface/sharding.h"
#include "services/store/kv/shard/placement.h"

namespace synod::node {
namespace {

using MetricFamilies = std::vector<prometheus::MetricFamily>;

constexpr absl::Duration kRootProbeTimeout = absl::Seconds(3);

template <class Number>
void AppendUnlabeled(prometheus::MetricFamily family, Number value, MetricFamilies& families) {
  AddSample(families.emplace_back(std::move(family)), {}, static_cast<double>(value));
}

void AppendMapMetrics(const shardpb::ShardState& state, MetricFamilies& families) {
  families.push_back(GaugeFamily("synod_shard_info", "Always 1; the label is this member's shard"));
  AddSample(families.back(), {{"shard", state.name()}}, 1);
  AppendUnlabeled(GaugeFamily("synod_shard_map_version", "Version of this member's shard map"),
                  state.map().version(), families);
  AppendUnlabeled(GaugeFamily("synod_shard_checkpoint",
                              "Number of checkpoints that this shard has received from the root"),
                  state.checkpoint().sequence(), families);
  families.push_back(GaugeFamily("synod_shard_ranges", "Number of ranges in the shard map"));
  const auto& ranges = state.map().ranges();
  for (int phase = 0; phase <= shardpb::Range::Phase_MAX; ++phase) {
    const auto count = std::count_if(ranges.begin(), ranges.end(),
                                     [&](const auto& range) { return range.phase() == phase; });
    AddSample(families.back(),
              {{"phase", absl::AsciiStrToLower(shardpb::Range::Phase_Name(phase))}},
              static_cast<double>(count));
  }
}

void AppendCoordinatorMetrics(const shardpb::Report& report, const shardpb::Move& move,
                              MetricFamilies& families) {
  families.push_back(GaugeFamily("synod_shard_reachable",
                                 "1 if a shard responds to the root's leader, 0 otherwise"));
  for (const shardpb::Report::ShardState& shard : report.shards())
    AddSample(families.back(), {{"target_shard", shard.name()}}, shard.error().empty());
  families.push_back(
      GaugeFamily("synod_shard_move_state", "1 for the state of the latest move, 0 otherwise"));
  for (const auto state :
       {shardpb::Move::RUNNING, shardpb::Move::COMPLETED, shardpb::Move::ABORTED}) {
    AddSample(families.back(), {{"state", absl::AsciiStrToLower(shardpb::Move::State_Name(state))}},
              move.state() == state);
  }
  const auto add_gauge = [&](const char* name, const char* help, int64_t value) {
    AppendUnlabeled(GaugeFamily(name, help), value, families);
  };
  add_gauge("synod_shard_move_failures", "Number of failed attempts of the latest move",
            move.failures());
  add_gauge("synod_shard_move_keys", "Number of keys in the moving range", report.total_keys());
  add_gauge("synod_shard_move_copied_keys", "Number of keys that the running move has copied",
            report.copied_keys());
  add_gauge("synod_shard_move_copied_bytes", "Size of the data that the running move has copied",
            report.copied_bytes());
  add_gauge("synod_shard_move_lag_revisions",
            "Number of revisions by which the copy is behind its source", report.lag_revisions());
}

void AppendTransportMetrics(const sharding::ShardTransport::Totals& totals,
                            MetricFamilies& families) {
  families.push_back(
      CounterFamily("synod_shard_calls_total", "Total number of calls to other shards"));
  for (const auto& [key, count] : totals.calls) {
    const auto* kind = shardpb::Request::descriptor()->FindFieldByNumber(key.first);
    AddSample(families.back(),
              {{"code", absl::StatusCodeToString(key.second)}, {"kind", std::string(kind->name())}},
              static_cast<double>(count));
  }
  AppendUnlabeled(
      CounterFamily("synod_shard_sent_bytes_total", "Total size of the requests to other shards"),
      totals.sent_bytes, families);
  AppendUnlabeled(CounterFamily("synod_shard_received_bytes_total",
                                "Total size of the responses from other shards"),
                  totals.received_bytes, families);
}

}  // namespace

ShardSample ShardMonitor::Poll() {
  const auto view = backend_.View();
  const shardpb::ShardState* const state = view->shard_state();
  if (kv::HasStopped(state)) return {.has_stopped = true};
  if (!kv::IsSharded(state)) return {};
  const absl::Duration frozen = MeasureFreeze(state->map());
  if (!backend_.Status().is_leader || etcd::FindShard(state->map(), state->name()) == nullptr) {
    ResetProbes();
    return {};
  }
  ShardSample sample;
  if (state->frozen_revision() != 0) sample.frozen = frozen;
  if (!kv::IsRoot(state)) {
    sample.root_unreachable = ProbeRoot();
  } else if (const auto report = backend_.sharding()->report()) {
    for (const shardpb::Report::ShardState& shard : report->shards()) {
      if (!shard.error().empty() && !shard.has_stop() && shard.name() != etcd::kRootShard)
        sample.unreachable_shards[shard.name()] = absl::Milliseconds(shard.unreachable_ms());
    }
  }
  return sample;
}

void ShardMonitor::AppendMetrics(MetricFamilies& families) {
  const auto view = backend_.View();
  const shardpb::ShardState* const state = view->shard_state();
  if (!kv::IsSharded(state)) return;
  AppendMapMetrics(*state, families);
  AppendUnlabeled(GaugeFamily("synod_shard_frozen_seconds",
                              "How long the moving range has been frozen, or 0 if none is frozen"),
                  absl::ToDoubleSeconds(MeasureFreeze(state->map())), families);
  AppendTransportMetrics(transport_.totals(), families);
  if (const auto report = backend_.sharding()->report())
    AppendCoordinatorMetrics(*report, state->map().move(), families);
}

absl::Duration ShardMonitor::MeasureFreeze(const shardpb::ShardMap& map) {
  const shardpb::Range* const range = etcd::FindMovingRange(map);
  if (range == nullptr || range->phase() != shardpb::Range::FROZEN) return absl::ZeroDuration();
  absl::MutexLock lock(&mutex_);
  if (range->phase_version() > freeze_version_) {
    freeze_version_ = range->phase_version();
    freeze_time_ = backend_.Now();
  }
  return backend_.Now() - freeze_time_;
}

// The probe needs what a put with a lease needs: a connection, credentials and the root's quorum.
absl::Duration ShardMonitor::ProbeRoot() {
  const MonotonicTime now = backend_.Now();
  absl::Duration silence;
  {
    absl::MutexLock lock(&mutex_);
    if (!first_probe_time_) first_probe_time_ = now;
    silence = now - *first_probe_time_;
    if (std::exchange(is_probing_, true)) return silence;
  }
  shardpb::Request request;
  request.mutable_check_leases();
  const auto on_response = [this, token = lifetime_.token()](const auto& response) {
    token.RunIfAlive([&] {
      absl::MutexLock lock(&mutex_);
      is_probing_ = false;
      if (response.ok()) first_probe_time_.reset();
    });
  };
  backend_.sharding()->Call(etcd::kRootShard, std::move(request), now + kRootProbeTimeout,
                            on_response);
  return silence;
}

void ShardMonitor::ResetProbes() {
  absl::MutexLock lock(&mutex_);
  first_probe_time_.reset();
}

}  // namespace synod::node
