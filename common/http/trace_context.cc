#include "common/http/trace_context.h"

#include <algorithm>
#include <cstddef>

namespace synod {
namespace {

constexpr size_t kTraceparentBytes = 55;  // VERSION-TRACE_ID-SPAN_ID-FLAGS

bool IsLowerHex(absl::string_view text) {
  return std::ranges::all_of(
      text, [](char c) { return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'f'); });
}

bool IsNonzeroId(absl::string_view id) {
  return IsLowerHex(id) && id.find_first_not_of('0') != absl::string_view::npos;
}

}  // namespace

std::optional<TraceContext> ParseTraceparent(absl::string_view value) {
  if (value.size() < kTraceparentBytes || value[2] != '-' || value[35] != '-' || value[52] != '-') {
    return std::nullopt;
  }
  const absl::string_view version = value.substr(0, 2);
  const absl::string_view trace_id = value.substr(3, 32);
  const absl::string_view span_id = value.substr(36, 16);
  const absl::string_view flags = value.substr(53, 2);
  if (!IsLowerHex(version) || version == "ff" || !IsNonzeroId(trace_id) || !IsNonzeroId(span_id) ||
      !IsLowerHex(flags)) {
    return std::nullopt;
  }
  // Only later versions may append fields (section 3.2.4).
  if (value.size() > kTraceparentBytes && (version == "00" || value[kTraceparentBytes] != '-')) {
    return std::nullopt;
  }
  const int bits = flags[1] >= 'a' ? flags[1] - 'a' + 10 : flags[1] - '0';
  return TraceContext{trace_id, span_id, (bits & 1) != 0, (bits & 2) != 0};
}

std::optional<TraceContext> FindTraceContext(const HeaderList& headers) {
  if (!headers.Has(kTraceparentKey) && !headers.Has(kGatewayTraceparentKey)) return std::nullopt;
  std::optional<absl::string_view> value;
  for (size_t i = 0; i < headers.size(); ++i) {
    if (!IsTraceparent(headers.name(i))) continue;
    if (value) return std::nullopt;
    value = headers.value(i);
  }
  return value ? ParseTraceparent(*value) : std::nullopt;
}

}  // namespace synod
