// A hash of all data that clients can still read from a replica. Members compare their hashes, so
// any change to the algorithm requires a new cluster version.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_STORE_KV_READ_STATE_HASH_H_
#define SYNOD_SERVICES_STORE_KV_READ_STATE_HASH_H_

#include <cstddef>
#include <cstdint>

#include "absl/status/statusor.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

// The hash covers everything that is readable at a revision in [compact_revision, revision].
struct HashedRange {
  Revision compact_revision = -1;
  Revision revision = 0;
};

// Returns the lower 32 bits of an XXH3 hash of the two revision numbers in `range`, the keys that
// are live at `revision`, and every change in (compact_revision, revision]. The hash does not
// depend on log slot numbers, the progress of garbage collection, changes after `revision`, or
// whether keys were deleted individually or in bulk. See mvcc/versions.h for the possible errors.
// A shard omits the keys and revisions whose history it does not have (mvcc/key_ownership.h).
// If `omitted` is not null, up to 1,000 lost values are recorded there instead of causing an error.
// Up to `max_threads` threads call Versions::ReadValues() at once.
absl::StatusOr<uint32_t> HashStore(const Versions& versions, HashedRange range,
                                   OmittedValues* omitted = nullptr, size_t max_threads = 1);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_STATE_HASH_H_
