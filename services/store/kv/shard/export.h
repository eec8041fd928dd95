// Reads the pages with which a range is copied to another shard. See Cursor in
// protos/synod/sharding/v1/state.proto. Replicas may end a page at different cursors, but each can
// continue from the cursor of any other.
//
// Thread safety: stateless. See mvcc/versions.h for status codes.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_EXPORT_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_EXPORT_H_

#include <cstddef>

#include "absl/status/status.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/shard/placement.h"

namespace synod::kv {

// Sets `page.keys` and `page.to` from `page.from`. The changes get up to `max_bytes`. New keys get
// the remainder, but at least a quarter of `max_bytes`, so that writes cannot stall the copy. Each
// part can exceed its share by one key.
//
// Preconditions: `range` has not changed after `last_revision`, and the cursor is neither compacted
// nor beyond that revision.
absl::Status FillExportPage(const Versions& versions, const Span& range, Revision last_revision,
                            size_t max_bytes, shardpb::Import& page);

// Returns false for the cursor with which a copy starts.
inline bool HasCopiedKeys(const shardpb::Cursor& cursor) {
  return cursor.has_all_keys() || !cursor.next_key().empty();
}

inline bool IsSameCursor(const shardpb::Cursor& a, const shardpb::Cursor& b) {
  return a.next_key() == b.next_key() && a.has_all_keys() == b.has_all_keys() &&
         a.revision() == b.revision() && a.sub_revision() == b.sub_revision() &&
         a.change_key() == b.change_key();
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_EXPORT_H_
