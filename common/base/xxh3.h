// Include this header instead of <xxhash.h> to checksum bulk data. On x86-64, the library's plain
// XXH3 functions use only SSE2. This header redirects them to variants that select AVX2 or AVX-512
// at run time. The hash values are the same.
#ifndef SYNOD_COMMON_BASE_XXH3_H_
#define SYNOD_COMMON_BASE_XXH3_H_

#include <xxhash.h>

#if defined(__x86_64__) && __has_include(<xxh_x86dispatch.h>)
#include <xxh_x86dispatch.h>
#endif

#endif  // SYNOD_COMMON_BASE_XXH3_H_
