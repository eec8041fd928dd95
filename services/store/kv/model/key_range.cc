#include "services/store/kv/model/key_range.h"

#include <algorithm>
#include <cstdint>
#include <iterator>
#include <utility>

namespace synod::kv {
namespace {

constexpr absl::string_view kUnboundedRangeEnd("\0", 1);

// Returns true if `key` <= `upper`, treating an empty `upper` as infinity.
bool ExtendsTo(absl::string_view upper, absl::string_view key) {
  return upper.empty() || key <= upper;
}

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

void KeySet::Add(Span span) {
  if (span.empty()) return;
  auto it = ranges_.upper_bound(span.lower);
  if (it != ranges_.begin() && ExtendsTo(std::prev(it)->second, span.lower)) --it;
  while (it != ranges_.end() && ExtendsTo(span.upper, it->first)) {
    span.lower = std::min(span.lower, it->first);
    if (it->second.empty() || !ExtendsTo(span.upper, it->second)) span.upper = it->second;
    it = ranges_.erase(it);
  }
  ranges_.emplace(std::move(span.lower), std::move(span.upper));
}

void KeySet::Add(const KeySet& other) {
  for (const auto& [lower, upper] : other.ranges_) Add(Span{lower, upper});
}

KeySet::Ranges::const_iterator KeySet::Find(absl::string_view key) const {
  const auto next = ranges_.upper_bound(key);
  if (next == ranges_.begin()) return ranges_.end();
  const auto previous = std::prev(next);
  return previous->second.empty() || key < previous->second ? previous : ranges_.end();
}

bool KeySet::Contains(absl::string_view key) const {
  return Find(key) != ranges_.end();
}

std::optional<Span> KeySet::NextGap(absl::string_view from) const {
  if (const auto range = Find(from); range != ranges_.end()) {
    if (range->second.empty()) return std::nullopt;
    from = range->second;
  }
  const auto next = ranges_.upper_bound(from);
  return Span{std::string(from), next == ranges_.end() ? std::string() : next->first};
}

std::vector<Span> KeySet::Within(const Span& span, size_t limit) const {
  std::vector<Span> parts;
  auto range = Find(span.lower);
  if (range == ranges_.end()) range = ranges_.upper_bound(span.lower);
  for (; range != ranges_.end() && parts.size() < limit; ++range) {
    Span part = Intersect({range->first, range->second}, span);
    if (part.empty()) break;
    parts.push_back(std::move(part));
  }
  return parts;
}

bool KeySet::Covers(const Span& span) const {
  const auto range = Find(span.lower);
  if (range == ranges_.end()) return false;
  return span.upper.empty() ? range->second.empty() : ExtendsTo(range->second, span.upper);
}

bool KeySetUnion::Covers(const Span& span) const {
  if (std::ranges::any_of(sets_, [&](const KeySet* set) { return set->Covers(span); })) return true;
  return sets_.size() > 1 && Clip(span).Covers(span);
}

KeySet KeySetUnion::Clip(const Span& span) const {
  KeySet merged;
  for (const KeySet* set : sets_) {
    for (Span& part : set->Within(span, SIZE_MAX)) merged.Add(std::move(part));
  }
  return merged;
}

}  // namespace synod::kv
