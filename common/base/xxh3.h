// The XXH3-64 hash for checksums of bulk data.
//
// Thread-safe.
#ifndef SYNOD_COMMON_BASE_XXH3_H_
#define SYNOD_COMMON_BASE_XXH3_H_

#include <xxhash.h>

#include <cstdint>
#include <memory>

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

[[gnu::target("avx")]] inline void UpdateXxh3WithAvx(XXH3_state_t* state, absl::string_view bytes) {
  XXH3_64bits_update_dispatch(state, bytes.data(), bytes.size());
  __builtin_ia32_vzeroupper();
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

// Computes the Xxh3() of bytes that come in several pieces. Not thread-safe.
class Xxh3Stream {
 public:
  Xxh3Stream() { XXH3_64bits_reset(state_.get()); }

  void Add(absl::string_view bytes) {
#ifdef SYNOD_HAS_XXH3_DISPATCH
    if (__builtin_cpu_supports("avx")) return UpdateXxh3WithAvx(state_.get(), bytes);
#endif
    XXH3_64bits_update(state_.get(), bytes.data(), bytes.size());
  }
  uint64_t Digest() const { return XXH3_64bits_digest(state_.get()); }

 private:
  const std::unique_ptr<XXH3_state_t, XXH_errorcode (*)(XXH3_state_t*)> state_{XXH3_createState(),
                                                                               XXH3_freeState};
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_XXH3_H_
