// One number for all that a replica can still be asked about.
#ifndef SYNOD_SERVICES_KV_READ_STATE_HASH_H_
#define SYNOD_SERVICES_KV_READ_STATE_HASH_H_

#include <cstdint>

#include "absl/status/statusor.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/types.h"

namespace synod::kv {

// Which part of the history counts: everything that can be read at a revision of [floor, revision].
struct HashedRange {
  Revision floor = -1;
  Revision revision = 0;
};

// Over the bounds, the keys live at `revision` and every change above the floor up to it; not over
// slots, dropped history, swept keys or what came later, nor over how a delete is stored. XXH3,
// lower 32 bits. Status codes: versions.h.
absl::StatusOr<uint32_t> HashStore(const Versions& versions, HashedRange range);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_STATE_HASH_H_
