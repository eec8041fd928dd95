// The XXH3-64 hash for checksums of bulk data.
//
// Thread-safe.
#ifndef SYNOD_COMMON_BASE_XXH3_H_
#define SYNOD_COMMON_BASE_XXH3_H_

#include <xxhash.h>

#include <cstdint>

#include "absl/strings/string_view.h"

#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#define XXH_DISPATCH_DISABLE_REPLACE
#include <xxh_x86dispatch.h>
#define SYNOD_HAS_XXH3_DISPATCH
#endif

namespace synod {

#ifdef SYNOD_HAS_XXH3_DISPATCH
// The library's variants for AVX2 return without clearing the upper halves of the vector registers.
// The next SSE instruction would then stall for longer than it takes to hash 4 KiB.
[[gnu::target("avx")]] inline uint64_t Xxh3WithAvx(absl::string_view bytes, uint64_t seed) {
  const uint64_t hash = XXH3_64bits_withSeed_dispatch(bytes.data(), bytes.size(), seed);
  __builtin_ia32_vzeroupper();
  return hash;
}
#endif

// Returns the same value as XXH3_64bits_withSeed(), which uses only SSE2 on x86-64, but uses the
// widest vector instructions of the CPU.
inline uint64_t Xxh3(absl::string_view bytes, uint64_t seed = 0) {
#ifdef SYNOD_HAS_XXH3_DISPATCH
  if (__builtin_cpu_supports("avx")) return Xxh3WithAvx(bytes, seed);
#endif
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_XXH3_H_
