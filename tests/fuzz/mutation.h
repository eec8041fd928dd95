// Small changes of the kind that break parsers: for the runs that have no libFuzzer.
#ifndef SYNOD_TESTS_FUZZ_MUTATION_H_
#define SYNOD_TESTS_FUZZ_MUTATION_H_

#include <string>
#include <vector>

#include "common/base/random.h"

namespace synod::fuzz {

// One to four changes: bits flipped, bytes replaced by those at the edges of numbers, pieces cut
// out, doubled, or taken from one of `others`. Precondition: `others` is not empty.
std::string Mutate(std::string input, const std::vector<std::string>& others, Random& random);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_MUTATION_H_
