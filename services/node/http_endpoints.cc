#include "services/node/http_endpoints.h"

#include <functional>
#include <memory>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/steady_wait.h"
#include "common/etcd/http_responses.h"
#include "common/metrics/metrics_endpoint.h"
#include "services/api/status/view_service.h"
#include "services/store/kv/alarms.h"
#include "services/store/kv/shard/placement.h"

namespace synod::node {
namespace {

constexpr absl::Duration kHealthReadTimeout = absl::Seconds(1);

// Attempts a linearizable read. Returns the reason for the failure, or an empty string on success.
std::string CheckLinearizableRead(cluster::Backend& backend) {
  if (backend.Status().drop_out_cause) return "DROPPED OUT";
  if (!backend.has_leader()) return "NO LEADER";
  // Shared with the callback, which may run after the wait has timed out.
  struct PendingRead {
    Event done;
    group::Failure failure = group::Failure::kNone;
  };
  const auto pending = std::make_shared<PendingRead>();
  backend.AwaitReadable(backend.Now() + kHealthReadTimeout, [pending](group::Failure failure) {
    pending->failure = failure;
    pending->done.Notify();
  });
  // The node enforces the deadline, but checks it only once per timer tick. Wait for twice the
  // timeout before concluding that the node is not responding.
  if (!pending->done.WaitWithTimeout(2 * kHealthReadTimeout)) return "NOT RESPONDING";
  return pending->failure == group::Failure::kNone ? "" : "LINEARIZABLE READ FAILED";
}

HttpResponse HandleHealth(const Node& node, const HttpQuery& query) {
  if (node.health().IsStalled()) {
    return MakeHealthResponse(query, {}, [](bool) { return std::string("STALLED"); });
  }
  cluster::Backend& backend = node.backend();
  const std::vector<std::string> alarms = api::ActiveAlarms(*backend.View());
  return MakeHealthResponse(query, alarms, [&](bool serializable) -> std::string {
    if (backend.Status().damage.is_draining) return "DAMAGED";
    return serializable ? "" : CheckLinearizableRead(backend);
  });
}

HttpResponse HandleMetrics(std::vector<prometheus::MetricFamily> metrics) {
  metrics.push_back(BuildInfoMetric("synod_build_info"));
  AppendProcessMetrics(metrics);
  return MakeMetricsResponse(metrics);
}

struct ProbeCheck {
  std::string name;
  std::function<std::string()> failure_reason;  // Returns an empty string if the check passes.
};

HttpResponse RunChecks(const std::vector<ProbeCheck>& checks, const HttpQuery& query) {
  HttpResponse response;
  for (const ProbeCheck& check : checks) {
    if (HasParameter(query, "exclude", check.name)) continue;
    if (const std::string reason = check.failure_reason(); reason.empty()) {
      absl::StrAppend(&response.body, "[+]", check.name, " ok\n");
    } else {
      absl::StrAppend(&response.body, "[-]", check.name, " failed: ", reason, "\n");
      response.status = 503;
    }
  }
  if (response.status != 200) return response;
  return {.body = absl::StrCat(query.contains("verbose") ? response.body : "", "ok\n")};
}

// Serves all checks at `path`, and each check at `path`/NAME.
void AddProbe(const std::string& path, const std::vector<ProbeCheck>& checks,
              std::map<std::string, HttpHandler>& handlers) {
  handlers[path] = std::bind_front(RunChecks, checks);
  for (const ProbeCheck& check : checks) {
    handlers[absl::StrCat(path, "/", check.name)] = std::bind_front(RunChecks, std::vector{check});
  }
}

// Checks only that the state can be accessed without blocking forever.
ProbeCheck LivenessCheck(const Node* node) {
  const auto read_locally = [node] {
    if (node != nullptr) node->backend().View();
    return "";
  };
  return {"serializable_read", read_locally};
}

std::vector<ProbeCheck> ReadinessChecks(const Node* node) {
  const auto check_alarm = [node] {
    if (node->backend().Status().damage.is_draining) return "DAMAGED";
    const auto view = node->backend().View();
    if (kv::HasStopped(view->shard_state())) return "alarm activated: STOPPED";
    return view->alarms().active().corrupt ? "alarm activated: CORRUPT" : "";
  };
  std::vector<ProbeCheck> checks = {
      // This read comes first, so that the other checks see the current state.
      {"linearizable_read", [node] { return CheckLinearizableRead(node->backend()); }},
      LivenessCheck(node),
      // A rolling restart must not move on to the next voter while this one is still missing.
      {"non_learner",
       [node] { return node->membership().AwaitsPromotion() ? "AWAITING PROMOTION" : ""; }},
      {"data_corruption", check_alarm}};
  // The checks read the store, which would block the handler on a stalled member.
  for (ProbeCheck& check : checks) {
    check.failure_reason = [node, run = std::move(check.failure_reason)]() -> std::string {
      if (node == nullptr) return "NOT STARTED";
      return node->health().IsStalled() ? "STALLED" : run();
    };
  }
  return checks;
}

// Adds /livez and /readyz. `node` is null if the process does not run a member yet.
std::map<std::string, HttpHandler> WithProbes(const Node* node,
                                              std::map<std::string, HttpHandler> handlers) {
  AddProbe("/livez", {LivenessCheck(node)}, handlers);
  AddProbe("/readyz", ReadinessChecks(node), handlers);
  return handlers;
}

}  // namespace

std::map<std::string, HttpHandler> NodeEndpoints(Node* node) {
  return WithProbes(
      node, {{"/metrics", [node](const HttpQuery&) { return HandleMetrics(node->metrics()); }},
             {"/health", [node](const HttpQuery& query) { return HandleHealth(*node, query); }},
             {"/version", [](const HttpQuery&) { return MakeVersionResponse(); }}});
}

bool IsActiveMember(const Node& node) {
  return RunChecks(ReadinessChecks(&node), {{"exclude", "data_corruption"}}).status == 200;
}

std::map<std::string, HttpHandler> StartupEndpoints() {
  const auto health = [](const HttpQuery& query) {
    return MakeHealthResponse(query, {}, [](bool) { return std::string("NOT STARTED"); });
  };
  return WithProbes(nullptr, {{"/metrics", [](const HttpQuery&) { return HandleMetrics({}); }},
                              {"/health", health}});
}

}  // namespace synod::node
