#include "services/node/http_pages.h"

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd_version.h"
#include "common/http/health_page.h"
#include "common/metrics/metrics_page.h"
#include "common/steady_wait.h"
#include "services/api/status/view_service.h"

namespace synod::node {
namespace {

constexpr absl::Duration kReadTimeout = absl::Seconds(1);

// Why a linearizable read is not possible; empty when it is.
std::string WhyNotReadable(Node& node) {
  if (!node.Status().leader) return "NO LEADER";
  // Shared, because the answer may come after we have stopped waiting.
  struct Answer {
    Event come;
    group::Failure failure = group::Failure::kNone;
  };
  const auto answer = std::make_shared<Answer>();
  node.AwaitReadable(node.Now() + kReadTimeout, [answer](group::Failure failure) {
    answer->failure = failure;
    answer->come.Notify();
  });
  // The node keeps the deadline itself; the margin is for its clock's tick.
  if (!answer->come.WaitWithTimeout(2 * kReadTimeout)) return "NOT RESPONDING";
  return answer->failure == group::Failure::kNone ? "" : "LINEARIZABLE READ FAILED";
}

HttpResponse Health(Node& node, const HttpQuery& query) {
  const std::vector<std::string> alarms = api::RaisedAlarms(*node.View());
  return HealthPage(query, alarms,
                    [&](bool serializable) { return serializable ? "" : WhyNotReadable(node); });
}

HttpResponse Live(Node& node) {
  node.View();
  return {.body = "ok\n"};
}

HttpResponse Ready(Node& node) {
  const std::string reason = WhyNotReadable(node);
  if (reason.empty()) return {.body = "ok\n"};
  return {.status = 503, .body = absl::StrCat("[-]linearizable_read: ", reason, "\n")};
}

}  // namespace

std::map<std::string, HttpHandler> NodePages(Node* node) {
  return {
      {"/metrics", [node](const HttpQuery&) { return MetricsPage(node->metrics()); }},
      {"/health", [node](const HttpQuery& query) { return Health(*node, query); }},
      {"/livez", [node](const HttpQuery&) { return Live(*node); }},
      {"/readyz", [node](const HttpQuery&) { return Ready(*node); }},
      {"/version", [](const HttpQuery&) { return VersionPage(); }},
  };
}

}  // namespace synod::node
