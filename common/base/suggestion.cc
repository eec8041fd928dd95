#include "common/base/suggestion.h"

#include <algorithm>
#include <limits>
#include <numeric>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"

namespace synod {
namespace {

// Returns the Levenshtein distance between `a` and `b`.
size_t EditDistance(absl::string_view a, absl::string_view b) {
  std::vector<size_t> row(b.size() + 1);
  std::iota(row.begin(), row.end(), size_t{0});
  for (size_t i = 0; i < a.size(); ++i) {
    size_t diagonal = std::exchange(row[0], i + 1);
    for (size_t j = 0; j < b.size(); ++j) {
      const size_t substitution_cost = diagonal + (a[i] == b[j] ? 0 : 1);
      diagonal = row[j + 1];
      row[j + 1] = std::min({substitution_cost, diagonal + 1, row[j] + 1});
    }
  }
  return row.back();
}

std::string NormalizeName(absl::string_view name) {
  std::string normalized = absl::AsciiStrToLower(name);
  std::replace(normalized.begin(), normalized.end(), '_', '-');
  return normalized.erase(0, normalized.find_first_not_of('-'));
}

}  // namespace

std::optional<std::string> SuggestName(absl::string_view word,
                                       const std::vector<std::string>& candidates) {
  constexpr size_t kMaxTypos = 2;
  constexpr size_t kMinSubstringLength = 3;
  const std::string typed = NormalizeName(word);
  std::optional<std::string> best;
  size_t best_distance = std::numeric_limits<size_t>::max();
  for (const std::string& candidate : candidates) {
    const std::string name = NormalizeName(candidate);
    if (typed.size() > name.size() + kMaxTypos) continue;  // Also bounds the work for a huge word.
    const size_t distance = EditDistance(typed, name);
    const bool is_typo = distance <= kMaxTypos && distance < typed.size();
    const bool is_substring = typed.size() >= kMinSubstringLength && absl::StrContains(name, typed);
    if ((is_typo || is_substring) && distance < best_distance) {
      best = candidate;
      best_distance = distance;
    }
  }
  return best;
}

}  // namespace synod
