#include "services/storage/log/sequence_ranges.h"

#include <algorithm>
#include <utility>

namespace synod::storage {

void SequenceRanges::Add(SequenceRange range) {
  if (range.first >= range.end) return;
  std::vector<SequenceRange> merged;
  for (const SequenceRange& existing : ranges_) {
    if (existing.end < range.first || existing.first > range.end) {
      merged.push_back(existing);
    } else {
      range = {std::min(range.first, existing.first), std::max(range.end, existing.end)};
    }
  }
  const auto position =
      std::find_if(merged.begin(), merged.end(),
                   [&range](const SequenceRange& other) { return other.first > range.end; });
  merged.insert(position, range);
  ranges_ = std::move(merged);
}

bool SequenceRanges::Contains(SequenceRange range) const {
  return std::any_of(ranges_.begin(), ranges_.end(), [&range](const SequenceRange& existing) {
    return existing.first <= range.first && range.end <= existing.end;
  });
}

uint64_t SequenceRanges::NextAbsent(uint64_t sequence) const {
  for (const SequenceRange& range : ranges_) {
    if (range.first <= sequence && sequence < range.end) return range.end;
  }
  return sequence;
}

void SequenceRanges::EraseBelow(uint64_t sequence) {
  std::vector<SequenceRange> remaining;
  for (const SequenceRange& range : ranges_) {
    if (range.end > sequence) remaining.push_back({std::max(range.first, sequence), range.end});
  }
  ranges_ = std::move(remaining);
}

}  // namespace synod::storage
