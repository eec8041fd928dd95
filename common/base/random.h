// A small, deterministic pseudorandom number generator (xoshiro256**, Blackman and Vigna 2018). The
// seed is expanded with splitmix64.
//
// The standard library's distributions are implementation-defined, so the same seed could produce
// different runs on different machines. This generator produces the same sequence everywhere.
//
// Not cryptographically secure.
//
// Thread safety: none.
#ifndef SYNOD_COMMON_BASE_RANDOM_H_
#define SYNOD_COMMON_BASE_RANDOM_H_

#include <array>
#include <cstdint>

namespace synod {

// Returns a random number from the system's entropy source. Use it for values that must be unique.
uint64_t RandomNumber();

class Random {
 public:
  explicit Random(uint64_t seed);

  // Returns a uniformly distributed 64-bit value.
  uint64_t Next();

  // Returns a uniform value in [0, bound). Precondition: bound > 0.
  uint64_t Below(uint64_t bound);

  // Returns a uniform value in [low, high]. Precondition: low <= high, and the range has fewer than
  // 2^64 values.
  uint64_t Between(uint64_t low, uint64_t high);

  // Returns a uniform value in [0, 1) with 53 bits of precision.
  double NextDouble();

  // Returns true with the given probability.
  bool Chance(double probability);

  // Returns a new generator whose sequence is independent of this generator's later output.
  Random Fork();

 private:
  std::array<uint64_t, 4> state_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_RANDOM_H_
