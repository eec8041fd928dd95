// A simple input mutator for test runs without libFuzzer.
#ifndef SYNOD_TESTS_FUZZ_MUTATION_H_
#define SYNOD_TESTS_FUZZ_MUTATION_H_

#include <string>
#include <vector>

#include "common/base/random.h"

namespace synod::fuzz {

// Applies one to four random mutations to `input`. Each mutation flips a bit, sets a byte to a
// boundary value, deletes or duplicates a slice, or replaces a slice with part of another input
// from `corpus`.
// Precondition: `corpus` is not empty.
std::string Mutate(std::string input, const std::vector<std::string>& corpus, Random& random);

}  // namespace synod::fuzz

#endif  // SYNOD_TESTS_FUZZ_MUTATION_H_
