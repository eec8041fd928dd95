#include "services/store/kv/mvcc/key_ownership.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace synod::kv {

const KeyOwnership::Part& KeyOwnership::PartAt(absl::string_view key) const {
  return *std::prev(std::ranges::partition_point(
      parts, [key](const Part& part) { return part.span.lower <= key; }));
}

std::vector<Span> SpansWithHistory(const KeyOwnership* ownership, const Span& span,
                                   Position read_bound) {
  if (ownership == nullptr) return {span};
  std::vector<Span> spans;
  for (const KeyOwnership::Part& part : ownership->parts) {
    if (part.history_start > read_bound) continue;
    if (Span common = Intersect(part.span, span); !common.empty())
      spans.push_back(std::move(common));
  }
  return spans;
}

}  // namespace synod::kv
