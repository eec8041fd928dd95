#include "services/kv/model/key_range.h"

#include <algorithm>
#include <utility>

namespace synod::kv {
namespace {

constexpr absl::string_view kUnboundedRangeEnd("\0", 1);

}  // namespace

bool Contains(const KeyRange& range, absl::string_view key) {
  if (range.range_end.empty()) return key == range.key;
  return key >= range.key && (range.range_end == kUnboundedRangeEnd || key < range.range_end);
}

Span SpanOf(const KeyRange& range) {
  std::string lower(range.key);
  if (range.range_end.empty()) return {lower, lower + '\0'};
  return {std::move(lower),
          std::string(range.range_end == kUnboundedRangeEnd ? "" : range.range_end)};
}

Span Intersect(const Span& a, const Span& b) {
  const bool a_ends_first = b.upper.empty() || (!a.upper.empty() && a.upper < b.upper);
  return {std::max(a.lower, b.lower), a_ends_first ? a.upper : b.upper};
}

}  // namespace synod::kv
