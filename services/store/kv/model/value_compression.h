// Compresses the values of a request, from cluster version 2 on.
//
// The member that receives a write compresses its values once, before it proposes the command. The
// peers, the logs and the value log then carry the same bytes, and only a read decompresses them.
//
// Invariants:
//   1. A compressed value is one LZ4 block, and is shorter than the plain value.
//   2. A repair rewrites a record in place, so it needs a copy of the same size. Replicas store the
//      same bytes, except for the values of a restore or a move, which each replica compresses
//      itself. If their LZ4 releases then disagree, such a value cannot be repaired in place.
//   3. Limits, comparisons, hashes and request IDs use only the plain value.
//
// Thread safety: the functions keep no state.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_VALUE_COMPRESSION_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_VALUE_COMPRESSION_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// Replaces `*block` with the compressed value. Returns false if `plain` is too small, or does not
// shrink enough.
bool Compress(absl::string_view plain, std::string* block);

// Applies Compress() to the values of all puts in `request`.
void CompressValues(Request& request);
// Reverses CompressValues(). Leaves a malformed value as it is.
void DecompressValues(Request& request);

// Returns whether a block of `block_size` bytes can hold a value of `plain_size` bytes. This bounds
// the memory that Decompress() allocates.
bool IsValidPlainSize(size_t block_size, int64_t plain_size);

// Replaces `*plain` with the value. Returns false unless `block` holds exactly `plain_size` bytes.
bool Decompress(absl::string_view block, int64_t plain_size, std::string* plain);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_VALUE_COMPRESSION_H_
