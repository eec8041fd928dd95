#include "balancer/admin/state.h"

#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "absl/strings/str_format.h"
#include "balancer/control/core/settings.h"
#include "balancer/policies/policy.h"
#include "common/base/version.h"

namespace synod::balancer {
namespace {

std::optional<double> LatencyUs(const Backend& backend, MethodClass method_class,
                                absl::Duration now) {
  const auto latency = EstimatedLatency(backend, method_class, now);
  if (!latency) return std::nullopt;
  return absl::ToDoubleMicroseconds(*latency);
}

template <class T>
nlohmann::json ToJsonOrNull(const std::optional<T>& value) {
  return value ? nlohmann::json(*value) : nlohmann::json(nullptr);
}

nlohmann::json BackendJson(const View& view, const Backend& backend, absl::Duration now) {
  return {
      {"name", backend.name},
      {"address", backend.address},
      {"role", std::string(BackendRoleName(backend.role))},
      {"zone", backend.zone},
      {"state", std::string(backend.StateName())},
      {"reason", backend.reason},
      {"unreachable", backend.is_unreachable},
      {"cluster_uuid", backend.cluster_uuid},
      {"release", backend.release},
      {"commit", backend.commit},
      {"leader", &backend == view.ConfirmedLeader()},
      {"weight", ToJsonOrNull(backend.weight)},
      {"calls_in_flight", backend.stats->in_flight()},
      {"calls_total", backend.stats->calls_total.Sum()},
      {"failures_total", backend.stats->failures_total.load(std::memory_order_relaxed)},
      {"read_latency_us", ToJsonOrNull(LatencyUs(backend, MethodClass::kRead, now))},
      {"write_latency_us", ToJsonOrNull(LatencyUs(backend, MethodClass::kWrite, now))},
      {"applied_slot", backend.applied_slot},
      {"quorum_contact_age_ms", absl::ToInt64Milliseconds(backend.quorum_contact_age)},
  };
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

void RemoveClusterFields(nlohmann::json& state) {
  for (const char* key : {"cluster_id", "cluster_uuid", "leader", "leader_ballot_round", "alarms"})
    state.erase(key);
  for (nlohmann::json& backend : state["backends"]) {
    for (const char* key : {"role", "cluster_uuid", "leader", "write_latency_us", "applied_slot",
                            "quorum_contact_age_ms", "release", "commit"})
      backend.erase(key);
  }
}

}  // namespace

std::optional<absl::Duration> EstimatedLatency(const Backend& backend, MethodClass method_class,
                                               absl::Duration now) {
  return backend.stats->ForClass(method_class).latency.Estimate(now);
}

void FillState(const View& view, absl::Duration now, v1::State* state) {
  state->set_release(BuildRelease());
  state->set_commit(BuildCommit());
  state->set_policy(view.policy);
  state->set_generic(view.generic);
  const absl::string_view routing = WriteRoutingName(view.write_routing);
  state->set_write_routing(routing.data(), routing.size());
  state->set_cluster_id(view.cluster_id);
  state->set_cluster_uuid(view.cluster_uuid);
  state->set_leader_ballot_round(view.leader_ballot_round);
  if (const Backend* leader = view.ConfirmedLeader()) state->set_leader(leader->name);
  for (const Backend& backend : view.backends) {
    v1::Backend* backend_proto = state->add_backends();
    backend_proto->set_name(backend.name);
    backend_proto->set_address(backend.address);
    const absl::string_view state_name = backend.StateName();
    backend_proto->set_state(state_name.data(), state_name.size());
    if (!view.generic) backend_proto->set_role(std::string(BackendRoleName(backend.role)));
    backend_proto->set_zone(backend.zone);
    backend_proto->set_reason(backend.reason);
    backend_proto->set_cluster_uuid(backend.cluster_uuid);
    backend_proto->set_release(backend.release);
    backend_proto->set_commit(backend.commit);
    backend_proto->set_leader(&backend == view.ConfirmedLeader());
    if (backend.weight) backend_proto->set_weight(*backend.weight);
    backend_proto->set_calls_in_flight(backend.stats->in_flight());
    backend_proto->set_calls_total(backend.stats->calls_total.Sum());
    backend_proto->set_failures_total(
        backend.stats->failures_total.load(std::memory_order_relaxed));
    backend_proto->set_read_latency_us(LatencyUs(backend, MethodClass::kRead, now).value_or(0));
    backend_proto->set_write_latency_us(LatencyUs(backend, MethodClass::kWrite, now).value_or(0));
    backend_proto->set_applied_slot(backend.applied_slot);
    backend_proto->set_quorum_contact_age_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(backend.quorum_contact_age)));
  }
}

std::string StateJson(const View& view, const cluster::v1::Diagnosis& diagnosis,
                      const ProxyCounters& counters, absl::Duration now) {
  const Backend* const leader = view.ConfirmedLeader();
  nlohmann::json backends = nlohmann::json::array();
  for (const Backend& backend : view.backends) backends.push_back(BackendJson(view, backend, now));
  nlohmann::json state = {
      {"release", BuildRelease()},
      {"commit", BuildCommit()},
      {"diagnosis", DiagnosisJson(diagnosis)},
      {"version", view.version},
      {"policy", view.policy},
      {"policies", PolicyNames()},
      {"write_routing", std::string(WriteRoutingName(view.write_routing))},
      {"zone", view.zone},
      {"generic", view.generic},  // True if the backends are arbitrary gRPC servers.
      {"cluster_id", absl::StrFormat("%016x", view.cluster_id)},
      {"cluster_uuid", view.cluster_uuid},
      {"leader", leader == nullptr ? "" : leader->name},
      {"leader_ballot_round", view.leader_ballot_round},
      {"alarms", view.alarms},
      {"min_active_backends", MinActiveBackends(view)},
      {"proxy",
       {{"client_connections", counters.connections.open},
        {"streams_open", counters.calls.open},
        {"calls_total", counters.calls.total},
        {"rejections_total", counters.calls.rejections_total},
        {"replays_total", counters.calls.replays_total},  // Retries of unprocessed attempts.
        {"retries_total", counters.calls.retries_total},
        {"preemptions_total", counters.calls.preemptions_total},
        {"connections_rejected_total", counters.connections.rejected_total},
        {"connections_closed_for_abuse_total", counters.connections.closed_for_abuse_total}}},
      {"backends", std::move(backends)},
  };
  if (view.generic) RemoveClusterFields(state);
  // Backends report their own names, which may be invalid UTF-8. Replace invalid bytes instead of
  // throwing.
  return state.dump(2, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

}  // namespace synod::balancer
