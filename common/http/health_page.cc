#include "common/http/health_page.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod {
namespace {

bool Has(const HttpQuery& query, const std::string& name, absl::string_view value) {
  const auto [begin, end] = query.equal_range(name);
  return std::any_of(begin, end, [&](const auto& parameter) { return parameter.second == value; });
}

HttpResponse Page(absl::string_view reason) {
  return {.status = reason.empty() ? 200 : 503,
          .content_type = "application/json",
          .body = absl::StrCat("{\"health\":\"", reason.empty() ? "true" : "false",
                               "\",\"reason\":\"", reason, "\"}")};
}

}  // namespace

HttpResponse HealthPage(const HttpQuery& query, absl::Span<const std::string> alarms,
                        absl::FunctionRef<std::string(bool serializable)> why_not) {
  for (const std::string& alarm : alarms) {
    if (!Has(query, "exclude", alarm)) return Page("ALARM " + alarm);
  }
  return Page(why_not(Has(query, "serializable", "true")));
}

}  // namespace synod
