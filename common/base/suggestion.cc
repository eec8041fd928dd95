#include "common/base/suggestion.h"

#include <algorithm>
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

// The ways in which a name can resemble a typed word, the most convincing first.
enum class Resemblance { kTypo, kStartOfWord, kStartOfPart, kSubstring, kTyposInShortWord };

// Returns a rank that is lower for a better match, or nullopt if `name` does not resemble `typed`.
std::optional<std::pair<Resemblance, size_t>> RankName(const std::string& typed,
                                                       const std::string& name) {
  constexpr size_t kMaxTypos = 2;
  constexpr size_t kMinSubstringLength = 3;
  constexpr size_t kMinLengthPerTypo = 3;
  // Characters beyond this length cannot be part of a typo. This bounds the work for a huge word.
  const size_t max_length = name.size() + kMaxTypos + 1;
  const size_t distance = EditDistance(absl::string_view(typed).substr(0, max_length), name);
  const bool is_typo = distance <= kMaxTypos && distance < typed.size();
  if (is_typo && distance * kMinLengthPerTypo <= typed.size())
    return std::pair(Resemblance::kTypo, distance);
  if (name.size() >= kMinSubstringLength && typed.starts_with(name))
    return std::pair(Resemblance::kStartOfWord, typed.size() - name.size());
  if (typed.size() >= kMinSubstringLength && absl::StrContains(name, typed)) {
    const bool starts_part = absl::StrContains("-" + name, "-" + typed);
    return std::pair(starts_part ? Resemblance::kStartOfPart : Resemblance::kSubstring, distance);
  }
  if (is_typo) return std::pair(Resemblance::kTyposInShortWord, distance);
  return std::nullopt;
}

}  // namespace

std::optional<std::string> SuggestName(absl::string_view word,
                                       const std::vector<std::string>& candidates) {
  const std::string typed = NormalizeName(word);
  std::optional<std::string> best;
  std::optional<std::pair<Resemblance, size_t>> best_rank;
  for (const std::string& candidate : candidates) {
    const auto rank = RankName(typed, NormalizeName(candidate));
    if (rank && (!best_rank || *rank < *best_rank)) {
      best = candidate;
      best_rank = rank;
    }
  }
  return best;
}

bool IsTypoOfAny(absl::string_view word, const std::vector<std::string>& candidates) {
  return std::ranges::any_of(candidates, [typed = NormalizeName(word)](const std::string& name) {
    const auto rank = RankName(typed, NormalizeName(name));
    return rank && rank->first == Resemblance::kTypo;
  });
}

}  // namespace synod
