// Reads the leases of a view. See lease/leases.h for how they are stored.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_LEASE_READS_H_
#define SYNOD_SERVICES_STORE_KV_LEASE_READS_H_

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/store/kv/read_view.h"

namespace synod::kv {

// Returns the lease with this ID, or nullopt if there is none.
ReadResult<std::optional<Lease>> FindLease(const ReadView& view, int64_t id);

// Returns up to `limit` leases with IDs above `after_id`. IDs are ordered as unsigned numbers and
// are never 0.
ReadResult<std::vector<Lease>> ListLeases(const ReadView& view, int64_t after_id, size_t limit);

// Returns the keys attached to the lease, in ascending order. Omits the keys of other shards.
ReadResult<std::vector<std::string>> KeysOfLease(const ReadView& view, int64_t id,
                                                 ReadLimits limits);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_LEASE_READS_H_
