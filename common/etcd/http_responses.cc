#include "common/etcd/http_responses.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "common/etcd/etcd_version.h"

namespace synod {
namespace {

HttpResponse MakeResponse(absl::string_view reason) {
  return {.status = reason.empty() ? 200 : 503,
          .content_type = "application/json",
          .body = absl::StrCat("{\"health\":\"", reason.empty() ? "true" : "false",
                               "\",\"reason\":\"", reason, "\"}")};
}

}  // namespace

bool HasParameter(const HttpQuery& query, const std::string& name, absl::string_view value) {
  const auto [begin, end] = query.equal_range(name);
  return std::any_of(begin, end, [&](const auto& parameter) { return parameter.second == value; });
}

HttpResponse MakeHealthResponse(
    const HttpQuery& query, absl::Span<const std::string> alarms,
    absl::FunctionRef<std::string(bool serializable)> unhealthy_reason) {
  for (const std::string& alarm : alarms) {
    if (!HasParameter(query, "exclude", alarm)) return MakeResponse("ALARM " + alarm);
  }
  return MakeResponse(unhealthy_reason(HasParameter(query, "serializable", "true")));
}

HttpResponse MakeVersionResponse() {
  return {.content_type = "application/json",
          .body = absl::StrCat("{\"etcdserver\":\"", kEtcdVersion, "\",\"etcdcluster\":\"",
                               kEtcdVersion, "\"}")};
}

}  // namespace synod
