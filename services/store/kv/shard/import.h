// Adds and erases the keys of a range that the shard does not own. Neither writes history, so
// watches see no events.
//
// A bucket's deletions apply to all older versions (mvcc/buckets.h), but never hide an import. A
// deletion covers only keys that were writable when it was made, and its bucket is never merged. A
// version that it hides was therefore deleted before the range left this shard.
//
// Thread safety: all functions are stateless. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_H_

#include "absl/status/status.h"
#include "services/store/kv/mvcc/write_set.h"
#include "services/store/kv/shard/placement.h"

namespace synod::kv {

// Replaces or erases the record of a key.
absl::Status ImportKey(WriteSet& writes, const shardpb::Import::Key& imported,
                       const ClusterVersionRules& rules);

// Erases the records in `span`, except those that the sweeper erases at `compact_revision`. All
// replicas thus erase the same number of records, however far they have swept.
absl::Status PurgeKeys(WriteSet& writes, const Span& span, Revision compact_revision);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_IMPORT_H_
