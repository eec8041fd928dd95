#include "services/node/http_endpoints.h"

#include <memory>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/steady_wait.h"
#include "common/etcd/http_responses.h"
#include "common/metrics/metrics_endpoint.h"
#include "services/api/status/view_service.h"

namespace synod::node {
namespace {

constexpr absl::Duration kHealthReadTimeout = absl::Seconds(1);

// Attempts a linearizable read. Returns the reason for the failure, or an empty string on success.
std::string CheckLinearizableRead(cluster::Backend& backend) {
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

HttpResponse HandleHealth(cluster::Backend& backend, const HttpQuery& query) {
  const std::vector<std::string> alarms = api::ActiveAlarms(*backend.View());
  return MakeHealthResponse(query, alarms, [&](bool serializable) {
    return serializable ? "" : CheckLinearizableRead(backend);
  });
}

HttpResponse HandleMetrics(std::vector<prometheus::MetricFamily> metrics) {
  metrics.push_back(BuildInfoMetric("synod_build_info"));
  AppendProcessMetrics(metrics);
  return MakeMetricsResponse(metrics);
}

HttpResponse HandleLivez(cluster::Backend& backend) {
  backend.View();  // Checks only that the state can be accessed without blocking forever.
  return {.body = "ok\n"};
}

HttpResponse HandleReadyz(const Node& node, const HttpQuery& query) {
  std::string failures;
  const auto check = [&](absl::string_view name, const auto& failure_reason) {
    if (HasParameter(query, "exclude", name)) return;
    const std::string reason = failure_reason();
    if (!reason.empty()) absl::StrAppend(&failures, "[-]", name, ": ", reason, "\n");
  };
  // The read comes first, so that the other checks see the current state.
  check("linearizable_read", [&] { return CheckLinearizableRead(node.backend()); });
  // A rolling restart must not move on to the next voter while this one is still missing.
  check("non_learner",
        [&] { return node.membership().AwaitsPromotion() ? "AWAITING PROMOTION" : ""; });
  check("data_corruption", [&] {
    const auto result = node.backend().View()->Alarms(kv::AlarmType::kCorrupt);
    return result.response.alarms.empty() ? "" : "ALARM CORRUPT";
  });
  if (failures.empty()) return {.body = "ok\n"};
  return {.status = 503, .body = failures};
}

}  // namespace

std::map<std::string, HttpHandler> NodeEndpoints(Node* node) {
  return {
      {"/metrics", [node](const HttpQuery&) { return HandleMetrics(node->metrics()); }},
      {"/health", [node](const HttpQuery& query) { return HandleHealth(node->backend(), query); }},
      {"/livez", [node](const HttpQuery&) { return HandleLivez(node->backend()); }},
      {"/readyz", [node](const HttpQuery& query) { return HandleReadyz(*node, query); }},
      {"/version", [](const HttpQuery&) { return MakeVersionResponse(); }},
  };
}

bool IsActiveMember(const Node& node) {
  return HandleReadyz(node, {{"exclude", "data_corruption"}}).status == 200;
}

std::map<std::string, HttpHandler> StartupEndpoints() {
  const auto health = [](const HttpQuery& query) {
    return MakeHealthResponse(query, {}, [](bool) { return std::string("NOT STARTED"); });
  };
  const auto ready = [](const HttpQuery&) {
    return HttpResponse{.status = 503, .body = "[-]member: NOT STARTED\n"};
  };
  return {{"/metrics", [](const HttpQuery&) { return HandleMetrics({}); }},
          {"/health", health},
          {"/livez", [](const HttpQuery&) { return HttpResponse{.body = "ok\n"}; }},
          {"/readyz", ready}};
}

}  // namespace synod::node
