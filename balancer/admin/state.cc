#include "balancer/admin/state.h"

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "absl/strings/strip.h"
#include "balancer/control/core/settings.h"
#include "balancer/policies/policy.h"
#include "common/base/version.h"
#include "common/diagnosis/findings.h"
#include "common/etcd/shard_map.h"

namespace synod::balancer {
namespace {

// Backends report their own names, which may be invalid UTF-8. Replaces invalid bytes instead of
// throwing.
std::string Serialize(const nlohmann::json& json, int indent) {
  return json.dump(indent, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

// Rounds up, because zero means that there is no measurement.
int64_t ToWholeMicroseconds(absl::Duration latency) {
  return absl::ToInt64Microseconds(absl::Ceil(latency, absl::Microseconds(1)));
}

double RoundRate(double rate) {
  return std::round(rate * 100) / 100;
}

nlohmann::json TrafficJson(const Traffic& traffic, bool generic) {
  nlohmann::json json = {{"calls_per_second", RoundRate(traffic.calls_per_second)},
                         {"errors_per_second", RoundRate(traffic.errors_per_second)},
                         {"errors_by_code", nlohmann::json::object()}};
  for (const auto& [code, rate] : traffic.errors_per_second_by_code)
    json["errors_by_code"][absl::StatusCodeToString(code)] = RoundRate(rate);
  const auto add_latency = [&](const std::string& prefix,
                               const std::optional<Percentiles>& latency) {
    json[prefix + "_us"] = latency ? nlohmann::json(ToWholeMicroseconds(latency->p50)) : nullptr;
    json[prefix + "_p99_us"] =
        latency ? nlohmann::json(ToWholeMicroseconds(latency->p99)) : nullptr;
  };
  add_latency("read_latency", traffic.read_latency);
  if (!generic) add_latency("write_latency", traffic.write_latency);
  return json;
}

void FillTraffic(const Traffic& traffic, v1::Backend* backend) {
  if (traffic.read_latency) {
    backend->set_read_latency_us(ToWholeMicroseconds(traffic.read_latency->p50));
    backend->set_read_latency_p99_us(ToWholeMicroseconds(traffic.read_latency->p99));
  }
  if (traffic.write_latency) {
    backend->set_write_latency_us(ToWholeMicroseconds(traffic.write_latency->p50));
    backend->set_write_latency_p99_us(ToWholeMicroseconds(traffic.write_latency->p99));
  }
}

template <class T>
nlohmann::json ToJsonOrNull(const std::optional<T>& value) {
  return value ? nlohmann::json(*value) : nlohmann::json(nullptr);
}

// Returns what determines the share of a ready backend.
std::string ExplainShare(const View& view, const Backend& backend, const ProxyCounters& counters) {
  if (backend.state != BackendState::kReady) return "";
  if (view.ownership) {
    const bool is_owner = std::ranges::binary_search(view.ownership->owners, backend.address);
    if (view.ownership->is_elected) return is_owner ? "has won the election" : "standby";
    return is_owner ? "" : "owns no keys";
  }
  std::vector<std::string> reasons;
  if (&backend == view.ConfirmedLeader() && view.write_routing == WriteRouting::kLeader)
    reasons.push_back("receives all writes");
  if (!view.zone.empty() && backend.zone != view.zone) reasons.push_back("in another zone");
  if (backend.slow_start_time) reasons.push_back("in slow start");
  const Score& score = backend.score;
  const PolicyNeeds needs = NeedsOfPolicy(view.policy);
  if (backend.weight == 0u)
    reasons.push_back("weight 0, so used only if no other backend is ready");
  if (backend.weight > 1u && !needs.weights)
    reasons.push_back("the policy does not use its weight");
  if (needs.costs) {
    reasons.push_back(score.relative_latency == 1
                          ? "typical latency"
                          : absl::StrFormat("%.2fx typical latency", score.relative_latency));
  } else if (backend.weight && needs.weights) {
    reasons.push_back(view.static_weights.empty() ? "weight from reported load" : "static weight");
  } else if (needs.load_weights) {
    reasons.push_back("no weight, and no load report with a rate and a utilization");
  }
  for (size_t id = 0; id < kMethodIdCount; ++id) {
    if (!backend.avoided_methods[id]) continue;
    reasons.push_back(absl::StrCat("avoided for ",
                                   MethodLabel(static_cast<MethodId>(id), counters.generic_paths),
                                   " calls, which keep failing here"));
  }
  if (score.excess_error_rate > 0)
    reasons.push_back(
        absl::StrFormat("error rate %.1f points above the others", 100 * score.excess_error_rate));
  return absl::StrJoin(reasons, "; ");
}

std::string ShardLabel(const View& view) {
  return view.shards.empty() ? view.shard : etcd::kRootShard;
}

bool CoversShards(const StateSource& source, const View& view) {
  return source.cluster_traffic != nullptr && !view.shards.empty();
}

double UnroutedRate(const TrafficSample& recent) {
  return RoundRate(recent.Of(kNoBackendLabel).calls_per_second);
}

// Returns each backend's fraction of the calls. Omits the backends that receive no new calls, even
// if they have completed some recently. The remainder is the fraction that reaches no backend.
std::map<std::string, double> SharesByAddress(const View& view, const TrafficSample& recent) {
  const std::set<std::string> rotation = BackendsInRotation(view);
  std::map<std::string, double> shares;
  double total = recent.Of(kNoBackendLabel).calls_per_second;
  for (const Backend& backend : view.backends) {
    const double rate = recent.Of(backend.name).calls_per_second;
    if (rate == 0 || !rotation.contains(backend.address)) continue;
    shares[backend.address] += rate;
    total += rate;
  }
  for (auto& [address, share] : shares) share /= total;
  return shares;
}

struct ListedBackend {
  const Backend& backend;
  uint32_t calls_in_flight;
};

// Returns the pool's backends, and then those that have left it but still have open calls. If a
// backend has returned, its earlier calls count toward its new entry.
std::vector<ListedBackend> ListBackends(const View& view) {
  std::vector<ListedBackend> listed;
  for (const Backend& backend : view.backends)
    listed.push_back({backend, backend.stats->in_flight()});
  std::map<absl::string_view, size_t> departed_indexes;
  for (const Backend& backend : view.departed_backends) {
    const uint32_t calls = backend.stats->in_flight();
    if (calls == 0) continue;
    const Backend* const returned = view.Find(backend.address);
    const size_t index =
        returned != nullptr
            ? static_cast<size_t>(returned - view.backends.data())
            : departed_indexes.try_emplace(backend.address, listed.size()).first->second;
    if (index == listed.size()) listed.push_back({backend, 0});
    listed[index].calls_in_flight += calls;
  }
  return listed;
}

nlohmann::json BackendJson(const View& view, const Backend& backend,
                           const ProxyCounters& counters) {
  return {
      {"name", backend.name},
      {"address", backend.address},
      {"role", std::string(BackendRoleName(backend.role))},
      {"zone", backend.zone},
      {"state", std::string(backend.StateName())},
      {"reason", backend.reason},
      {"share_reason", ExplainShare(view, backend, counters)},
      {"unreachable", backend.is_unreachable},
      {"drained", backend.is_drained},
      {"cluster_uuid", backend.cluster_uuid},
      {"release", backend.release},
      {"commit", backend.commit},
      {"leader", &backend == view.ConfirmedLeader()},
      {"weight", ToJsonOrNull(backend.weight)},
      {"calls_total", backend.stats->calls_total.Sum()},
      {"failures_total", backend.stats->failures_total.load(std::memory_order_relaxed)},
      {"lag_slots", backend.lag_slots},
      {"applied_slot", backend.applied_slot},
      {"quorum_contact_age_ms", absl::ToInt64Milliseconds(backend.quorum_contact_age)},
  };
}

nlohmann::json BackendsJson(const View& view, const TrafficSample& recent,
                            const ProxyCounters& counters) {
  std::map<std::string, double> shares = SharesByAddress(view, recent);
  nlohmann::json backends = nlohmann::json::array();
  for (const auto& [backend, calls_in_flight] : ListBackends(view)) {
    nlohmann::json& json = backends.emplace_back(BackendJson(view, backend, counters));
    json["calls_in_flight"] = calls_in_flight;
    json["share"] = shares[backend.address];
    json.update(TrafficJson(recent.Of(backend.name), view.generic));
  }
  return backends;
}

nlohmann::json DiagnosisJson(const cluster::v1::Diagnosis& diagnosis) {
  nlohmann::json problems = nlohmann::json::array();
  for (const cluster::v1::Problem& problem : diagnosis.problems()) {
    problems.push_back({{"kind", problem.kind()},
                        {"severity", problem.severity()},
                        {"member", problem.member()},
                        {"title", problem.title()},
                        {"detail", problem.detail()},
                        {"remedy", problem.remedy()},
                        {"duration_ms", nullptr}});
    if (problem.has_duration_ms()) problems.back()["duration_ms"] = problem.duration_ms();
  }
  return {{"verdict", diagnosis.verdict()},
          {"summary", diagnosis.summary()},
          {"problems", std::move(problems)}};
}

nlohmann::json ShardJson(const std::string& name, const StateSource& source,
                         const shardpb::Report& report) {
  const std::shared_ptr<const View> view = source.view();
  const Backend* const leader = view->ConfirmedLeader();
  const TrafficSample recent = source.traffic->Recent();
  nlohmann::json json = {{"name", name},
                         {"pool", view->pool},
                         {"cluster_uuid", view->cluster_uuid},
                         {"leader", leader == nullptr ? "" : leader->name},
                         {"alarms", view->alarms},
                         {"db_size_bytes", nullptr},
                         {"leader_ballot_round", view->leader_ballot_round},
                         {"policy", view->policy},
                         {"static_weights", view->static_weights},
                         {"diagnosis", DiagnosisJson(source.shard_diagnosis())},
                         {"unrouted_calls_per_second", UnroutedRate(recent)},
                         {"backends", BackendsJson(*view, recent, source.counters())}};
  for (const shardpb::Report::ShardState& state : report.shards()) {
    if (state.name() == name && state.error().empty())
      json["db_size_bytes"] = state.db_size_bytes();
  }
  json.update(TrafficJson(recent.total, /*generic=*/false));
  return json;
}

nlohmann::json MoveJson(const shardpb::ShardMap& map, const shardpb::Report* report) {
  const shardpb::Move& move = map.move();
  if (move.state() == shardpb::Move::NONE) return nullptr;
  nlohmann::json json = {{"prefix", absl::CHexEscape(move.prefix())},
                         {"source", move.source()},
                         {"destination", move.destination()},
                         {"state", absl::AsciiStrToLower(shardpb::Move::State_Name(move.state()))},
                         {"error", move.error()},
                         {"progress", nullptr}};
  if (report != nullptr && etcd::FindMovingRange(map) != nullptr) {
    json["progress"] = {{"total_keys", report->total_keys()},
                        {"copied_keys", report->copied_keys()},
                        {"copied_bytes", report->copied_bytes()},
                        {"lag_revisions", report->lag_revisions()}};
  }
  return json;
}

nlohmann::json ShardingJson(const View& root, const std::vector<StateSource>& pools) {
  const shardpb::ShardMap& map = *root.shard_map;
  nlohmann::json json = {{"map_version", map.version()},
                         {"shards", nlohmann::json::array()},
                         {"ranges", nlohmann::json::array()},
                         {"move", MoveJson(map, root.shard_report.get())}};
  const shardpb::Report& report =
      root.shard_report ? *root.shard_report : shardpb::Report::default_instance();
  const auto add_shard = [&](const std::string& name, const std::string& pool) {
    if (const absl::StatusOr<StateSource> source = FindPool(pools, pool); source.ok())
      json["shards"].push_back(ShardJson(name, *source, report));
  };
  add_shard(etcd::kRootShard, root.pool);
  for (const auto& shard : root.shards) add_shard(shard->shard, shard->pool);
  for (const shardpb::Range& range : map.ranges()) {
    json["ranges"].push_back(
        {{"prefix", absl::CHexEscape(range.prefix())},
         {"owner", range.owner()},
         {"phase", absl::AsciiStrToLower(shardpb::Range::Phase_Name(range.phase()))},
         {"other", range.other()},
         {"final_revision", range.final_revision()}});
  }
  return json;
}

void RemoveClusterFields(nlohmann::json& state) {
  for (const char* key :
       {"cluster_id", "cluster_uuid", "leader", "leader_ballot_round", "alarms", "has_voucher"})
    state.erase(key);
  for (nlohmann::json& backend : state["backends"]) {
    for (const char* key : {"role", "cluster_uuid", "leader", "lag_slots", "applied_slot",
                            "quorum_contact_age_ms", "release", "commit"})
      backend.erase(key);
  }
}

// Returns the timeline of `source`, merged with those of its shards if it covers them.
nlohmann::json EventsJson(const StateSource& source, const std::vector<StateSource>& pools) {
  const std::shared_ptr<const View> view = source.view();
  const bool covers_shards = CoversShards(source, *view);
  std::vector<std::pair<std::string, Transition>> events;  // With the shard that each concerns.
  for (Transition& event : source.timeline->events()) {
    // The root also records the verdicts and the moves of the whole cluster.
    if (event.kind == "verdict" && !view->shards.empty() && !covers_shards) continue;
    const bool is_labeled = covers_shards && event.kind != "verdict" && event.kind != "shard";
    events.emplace_back(is_labeled ? etcd::kRootShard : "", std::move(event));
  }
  for (const std::shared_ptr<const View>& shard : view->shards) {
    const absl::StatusOr<StateSource> pool = FindPool(pools, shard->pool);
    if (!covers_shards || !pool.ok()) continue;
    for (Transition& event : pool->timeline->events()) {
      if (event.kind != "verdict") events.emplace_back(shard->shard, std::move(event));
    }
  }
  if (covers_shards)
    std::ranges::stable_sort(events, {}, [](const auto& entry) { return entry.second.time; });

  nlohmann::json json = nlohmann::json::array();
  for (const auto& [shard, event] : events) {
    json.push_back({{"time_ms", absl::ToUnixMillis(event.time)},
                    {"shard", shard},
                    {"kind", std::string(event.kind)},
                    {"severity", event.severity},
                    {"title", event.title},
                    {"detail", event.detail}});
  }
  return json;
}

}  // namespace

absl::StatusOr<StateSource> FindPool(const std::vector<StateSource>& pools,
                                     absl::string_view name) {
  std::vector<std::string> names;
  for (const StateSource& pool : pools) {
    if (name.empty() || names.emplace_back(pool.view()->pool) == name) return pool;
  }
  return absl::NotFoundError(
      absl::StrCat("unknown pool \"", name, "\"; valid pools: ", ListNames(names)));
}

absl::StatusOr<StateSource> FindPoolOrRoot(const std::vector<StateSource>& pools,
                                           absl::string_view name) {
  if (!absl::ConsumeSuffix(&name, absl::StrCat("/", etcd::kRootShard)))
    return FindPool(pools, name);
  absl::StatusOr<StateSource> root = FindPool(pools, name);
  if (root.ok()) {
    root->diagnosis = root->shard_diagnosis;
    root->cluster_traffic = nullptr;
  }
  return root;
}

std::string CombinedDiagnosisJson(const std::vector<StateSource>& pools) {
  // The client port serves the result, and the error of a reload may quote the configuration file.
  const auto serialize = [](cluster::v1::Diagnosis diagnosis) {
    for (cluster::v1::Problem& problem : *diagnosis.mutable_problems()) {
      if (problem.kind() == "reload_rejected") problem.set_detail("see synodctl lb status");
    }
    return Serialize(DiagnosisJson(diagnosis), /*indent=*/2);
  };
  if (pools.size() == 1) return serialize(pools.front().diagnosis());
  cluster::v1::Diagnosis combined = diagnosis::Summarize(
      {}, absl::StrCat("the backends of all ", pools.size(), " pools are ready"));
  bool has_rejected_reload = false;
  for (const StateSource& pool : pools) {
    if (!pool.view()->shard.empty()) continue;  // The root's diagnosis covers the shard.
    const cluster::v1::Diagnosis part = pool.diagnosis();
    const std::string suffix = absl::StrCat(" (pool ", pool.view()->pool, ")");
    for (const cluster::v1::Problem& problem : part.problems()) {
      // Every pool reports a rejected reload, which concerns the whole balancer.
      if (problem.kind() != "reload_rejected") {
        (*combined.add_problems() = problem).mutable_title()->append(suffix);
      } else if (!std::exchange(has_rejected_reload, true)) {
        *combined.add_problems() = problem;
      }
    }
    if (diagnosis::ParseSeverity(part.verdict()) <= diagnosis::ParseSeverity(combined.verdict()))
      continue;
    combined.set_verdict(part.verdict());
    const bool is_about_pool = part.problems(0).kind() != "reload_rejected";
    combined.set_summary(is_about_pool ? part.summary() + suffix : part.summary());
  }
  return serialize(std::move(combined));
}

void FillState(const StateSource& source, v1::State* state) {
  const std::shared_ptr<const View> latest_view = source.view();
  const View& view = *latest_view;
  const TrafficSample recent = source.traffic->Recent();
  const ProxyCounters counters = source.counters();
  std::map<std::string, double> shares = SharesByAddress(view, recent);
  *state->mutable_diagnosis() = source.diagnosis();
  state->set_release(BuildRelease());
  state->set_commit(BuildCommit());
  state->set_pool(view.pool);
  state->set_shard(ShardLabel(view));
  for (const RouteResult& result : source.own_routes()) {
    v1::RouteResult& route = *state->add_routes();
    route.set_route(result.route);
    route.set_pool(result.pool);
    route.set_calls(result.calls);
    route.set_errors(result.errors);
    route.set_last_error(result.last_error);
  }
  state->set_policy(view.policy);
  state->set_generic(view.generic);
  const absl::string_view routing = WriteRoutingName(view.write_routing);
  state->set_write_routing(routing.data(), routing.size());
  state->set_cluster_id(view.cluster_id);
  state->set_cluster_uuid(view.cluster_uuid);
  state->set_leader_ballot_round(view.leader_ballot_round);
  if (const Backend* leader = view.ConfirmedLeader()) state->set_leader(leader->name);
  for (const auto& [backend, calls_in_flight] : ListBackends(view)) {
    v1::Backend* backend_proto = state->add_backends();
    backend_proto->set_name(backend.name);
    backend_proto->set_address(backend.address);
    const absl::string_view state_name = view.HasStopped() && backend.state == BackendState::kReady
                                             ? "stopped"
                                             : backend.StateName();
    backend_proto->set_state(state_name.data(), state_name.size());
    if (!view.generic) backend_proto->set_role(std::string(BackendRoleName(backend.role)));
    backend_proto->set_zone(backend.zone);
    backend_proto->set_reason(backend.reason);
    backend_proto->set_cluster_uuid(backend.cluster_uuid);
    backend_proto->set_release(backend.release);
    backend_proto->set_commit(backend.commit);
    backend_proto->set_leader(&backend == view.ConfirmedLeader());
    if (backend.weight) backend_proto->set_weight(*backend.weight);
    backend_proto->set_calls_in_flight(calls_in_flight);
    backend_proto->set_calls_total(backend.stats->calls_total.Sum());
    backend_proto->set_failures_total(
        backend.stats->failures_total.load(std::memory_order_relaxed));
    backend_proto->set_share(shares[backend.address]);
    backend_proto->set_share_reason(ExplainShare(view, backend, counters));
    FillTraffic(recent.Of(backend.name), backend_proto);
    backend_proto->set_applied_slot(backend.applied_slot);
    backend_proto->set_quorum_contact_age_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(backend.quorum_contact_age)));
  }
}

std::string StateJson(const StateSource& source, const std::vector<StateSource>& pools) {
  const std::shared_ptr<const View> latest_view = source.view();
  const View& view = *latest_view;
  const TrafficSample recent = source.traffic->Recent();
  const ProxyCounters counters = source.counters();
  const Backend* const leader = view.ConfirmedLeader();
  const bool covers_shards = CoversShards(source, view);
  nlohmann::json state = {
      {"release", BuildRelease()},
      {"commit", BuildCommit()},
      {"diagnosis", DiagnosisJson(source.diagnosis())},
      {"pool", view.pool},
      {"shard", covers_shards ? "" : ShardLabel(view)},
      {"version", view.version},
      {"policy", view.policy},
      {"policies", PolicyNames()},
      {"static_weights", view.static_weights},
      {"console_controls", source.console_controls},
      {"requires_login",
       std::ranges::any_of(pools,
                           [](const StateSource& pool) { return pool.view()->auth_enabled; })},
      {"console_data", source.console_data},
      {"write_routing", std::string(WriteRoutingName(view.write_routing))},
      {"zone", view.zone},
      {"generic", view.generic},  // True if the backends are arbitrary gRPC servers.
      {"cluster_id", absl::StrFormat("%016x", view.cluster_id)},
      {"cluster_uuid", view.cluster_uuid},
      {"leader", leader == nullptr ? "" : leader->name},
      {"leader_ballot_round", view.leader_ballot_round},
      {"alarms", view.alarms},
      {"has_voucher", !view.voucher.empty()},
      {"min_active_backends", MinActiveBackends(view)},
      {"proxy",
       {{"client_connections", counters.connections.open},
        {"streams_open", counters.calls.open},
        {"calls_total", counters.calls.total},
        {"rejections_total", counters.calls.rejections_total},
        {"replays_total", counters.calls.replays_total},  // Retries of unprocessed attempts.
        {"retries_total", counters.calls.retries_total},
        {"redirects_total", counters.calls.redirects_total},
        {"preemptions_total", counters.calls.preemptions_total},
        {"connections_rejected_total", counters.connections.rejected_total},
        {"connections_closed_for_abuse_total", counters.connections.closed_for_abuse_total}}},
      {"unrouted_calls_per_second", UnroutedRate(recent)},
      {"backends", BackendsJson(view, recent, counters)},
  };
  for (const StateSource& pool : pools) {
    const std::shared_ptr<const View> other = pool.view();
    state["pools"].push_back({{"name", other->pool},
                              {"shard", ShardLabel(*other)},
                              {"verdict", pool.diagnosis().verdict()}});
    if (!other->shards.empty())
      state["pools"].back()["root_verdict"] = pool.shard_diagnosis().verdict();
  }
  state["routes"] = nlohmann::json::array();
  for (const RouteResult& result : source.routes()) {
    state["routes"].push_back({{"route", result.route},
                               {"pool", result.pool},
                               {"weight", result.weight},
                               {"total_weight", result.total_weight},
                               {"calls", result.calls},
                               {"errors", result.errors},
                               {"last_error", result.last_error},
                               {"is_failing", result.is_failing}});
    for (size_t i = 0; i < kSheddingNames.size(); ++i)
      state["routes"].back()["shed_calls"][kSheddingNames[i]] = result.shed_calls[i];
  }
  state["proxy"].update(TrafficJson(
      covers_shards ? source.cluster_traffic->Recent().total : recent.total, view.generic));
  if (!view.shards.empty()) state["sharding"] = ShardingJson(view, pools);
  if (view.generic) RemoveClusterFields(state);
  return Serialize(state, /*indent=*/2);
}

std::string BalancerListJson(const v1::BalancerList& list) {
  nlohmann::json balancers = nlohmann::json::array();
  for (const v1::Balancer& balancer : list.balancers()) {
    balancers.push_back(
        {{"name", balancer.name()},
         {"release", balancer.release()},
         {"shortfall", balancer.shortfall()},
         {"differences", std::vector<std::string>(std::from_range, balancer.differences())},
         {"routes_version", balancer.routes_version()}});
  }
  return Serialize({{"balancers", std::move(balancers)},
                    {"overrides", std::vector<std::string>(std::from_range, list.overrides())},
                    {"local_reason", list.local_reason()},
                    {"error", list.error()}},
                   /*indent=*/2);
}

std::string HistoryJson(const StateSource& source, const std::vector<StateSource>& pools,
                        const Clock& clock) {
  const absl::Time now = clock.Wall();
  const MonotonicTime monotonic_now = clock.Monotonic();
  const std::shared_ptr<const View> view = source.view();
  const bool covers_shards = CoversShards(source, *view);
  const TrafficHistory& history = covers_shards ? *source.cluster_traffic : *source.traffic;
  nlohmann::json samples = nlohmann::json::array();
  for (const TrafficSample& sample : history.samples()) {
    nlohmann::json& json = samples.emplace_back(TrafficJson(sample.total, view->generic));
    json["time_ms"] = absl::ToUnixMillis(now - (monotonic_now - sample.end_time));
    nlohmann::json rates = nlohmann::json::object();
    for (const auto& [name, traffic] : sample.by_backend)
      rates[name] = RoundRate(traffic.calls_per_second);
    json[covers_shards ? "calls_by_shard" : "calls_by_backend"] = std::move(rates);
  }
  return Serialize({{"time_ms", absl::ToUnixMillis(now)},
                    {"interval_ms", absl::ToInt64Milliseconds(TrafficHistory::kSampleInterval)},
                    {"samples", std::move(samples)},
                    {"events", EventsJson(source, pools)}},
                   /*indent=*/-1);
}

}  // namespace synod::balancer
