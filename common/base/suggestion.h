// Finds the name that a user probably meant to type, for "did you mean" hints.
#ifndef SYNOD_COMMON_BASE_SUGGESTION_H_
#define SYNOD_COMMON_BASE_SUGGESTION_H_

#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod {

// Returns the candidate that is most similar to `word`, or nullopt if none is similar. A candidate
// is similar if it differs by a typo or two, if `word` starts with it ("revision" suggests "rev"),
// or if it contains `word` ("quota" suggests "quota-backend-bytes"), in this order of preference.
// Two typos in a short word rank last. Case, leading dashes and the difference between '-' and '_'
// are ignored. The first candidate wins a tie.
std::optional<std::string> SuggestName(absl::string_view word,
                                       const std::vector<std::string>& candidates);

// Returns whether `word` differs from one of the candidates by no more than a typo or two.
bool IsTypoOfAny(absl::string_view word, const std::vector<std::string>& candidates);

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_SUGGESTION_H_
