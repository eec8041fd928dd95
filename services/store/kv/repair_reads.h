// The reads that detect damage, supply good copies to peers, and save the data that is still
// readable. See mvcc/damage.h for how an ordinary read handles damage.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_REPAIR_READS_H_
#define SYNOD_SERVICES_STORE_KV_REPAIR_READS_H_

#include <cstdint>
#include <string>
#include <vector>

#include "services/store/kv/read/scrub.h"
#include "services/store/kv/read_view.h"

namespace synod::kv {

// Whether a lost value fails a hash, or is listed in HashResponse::omitted.
enum class LostValues : uint8_t { kFail, kOmit };

// Computes a hash that covers the keys at `revision` and every change from the compaction
// revision up to `revision`. A `revision` <= 0 means the newest revision. Replicas with the same
// compaction revision return the same hash for the same `revision`, regardless of what they have
// applied since. The hash is not compatible with etcd's. The function reads the whole store but
// uses constant memory. It returns kCompacted if `revision` has been compacted. Shards must
// also have the same HashResponse::map_version. If `max_threads` is greater than 1,
// `limits.is_cancelled` must be thread-safe.
ReadResult<HashResponse> HashStore(const ReadView& view, Revision revision, ReadLimits limits,
                                   LostValues lost_values = LostValues::kFail,
                                   size_t max_threads = 1);

// These functions run their namesakes in read/scrub.h. They return DataLoss to the caller instead
// of reporting it to the DamageHandler.
absl::StatusOr<uint64_t> ScrubValues(const ReadView& view, ScrubCursor& cursor);
absl::StatusOr<std::string> ReadVersion(const ReadView& view, const VersionId& id, bool repair);

// The damaged data that WalkReadableKeys() has omitted, in ascending order.
struct SkippedKeys {
  std::vector<std::string> keys{};  // The keys whose values are lost.
  std::vector<Span> ranges{};       // Each extends from unreadable records to the end of a bucket.

  bool empty() const { return keys.empty() && ranges.empty(); }
  friend bool operator==(const SkippedKeys&, const SkippedKeys&) = default;
};

// Visits the keys of `span` that are live at `revision`, with their values and in ascending order,
// until `visit` returns false. Uses constant memory. Skips damaged data, and adds it to `*skipped`.
Error WalkReadableKeys(const ReadView& view, const Span& span, Revision revision,
                       VersionVisitor visit, IsCancelled is_cancelled, SkippedKeys* skipped);

// Like WalkReadableKeys(), but reads no value from the value log. The caller can reorder the
// versions before it passes them to FetchReadableValues().
Error WalkReadableVersions(const ReadView& view, const Span& span, Revision revision,
                           VersionVisitor visit, IsCancelled is_cancelled, SkippedKeys* skipped);

// Calls `visit` with the value of each version that `walk` passes to its argument. Adds the keys of
// lost values to `skipped->keys` instead, and sorts that list.
Error FetchReadableValues(const ReadView& view, absl::FunctionRef<void(VersionVisitor)> walk,
                          ValueForm form, VersionVisitor visit, IsCancelled is_cancelled,
                          SkippedKeys* skipped);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_REPAIR_READS_H_
