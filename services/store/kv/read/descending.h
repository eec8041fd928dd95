// Walks keys in descending order. The engine iterates only forward, so the walk reads one bucket
// (mvcc/buckets.h) at a time and reverses it.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_STORE_KV_READ_DESCENDING_H_
#define SYNOD_SERVICES_STORE_KV_READ_DESCENDING_H_

#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// Like WalkLiveKeysInSpan(), but starts at the last key. Uses a few MiB of memory at most.
absl::Status WalkLiveKeysDescending(const Versions& versions, Span span, ReadBound read_bound,
                                    VersionVisitor visit);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_DESCENDING_H_
