// Generates text that compresses about as well as Kubernetes objects do. A part of 4 to 16 KiB
// shrinks about three times with zstd at level 1, and about twice with LZ4.
//
// Thread safety: the function keeps no state.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_OBJECT_TEXT_H_
#define SYNOD_SERVICES_TOOLS_BENCH_OBJECT_TEXT_H_

#include <cstddef>
#include <string>

namespace synod::bench {

// Returns `size` bytes. The result depends only on `size`.
std::string GenerateObjectText(size_t size);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_OBJECT_TEXT_H_
