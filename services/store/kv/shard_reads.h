// The reads of the sharding protocol. Each does a bounded amount of work unless it has a visitor.
// Precondition of all functions: view.shard_state() is not null.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_SHARD_READS_H_
#define SYNOD_SERVICES_STORE_KV_SHARD_READS_H_

#include <cstddef>
#include <optional>
#include <string>

#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/read_view.h"
#include "services/store/kv/shard/placement.h"
#include "synod/sharding/v1/shard.pb.h"

namespace synod::kv {

// Returns the page of about `max_bytes` that follows `request.from`. A page holds the changes to
// the copied keys, and then further keys if there is room. Returns kWrongShard unless this shard is
// the source of that copy, and kFutureRevision if the view is older than the cursor. For
// `lost_key`, see ReadLimits.
ReadResult<shardpb::ExportResponse> ExportPage(const ReadView& view,
                                               const shardpb::ExportRequest& request,
                                               size_t max_bytes, std::string* lost_key = nullptr);

// Returns the command that erases about `max_keys` more records, or nullopt if the purge is
// complete. Returns kWrongShard unless the map requires this purge of this shard.
ReadResult<std::optional<shardpb::Purge>> PlanPurge(const ReadView& view,
                                                    const shardpb::PurgeRequest& request,
                                                    int max_keys);

// Examines up to `max_grants` grants, and returns those with a live key in the shard's own ranges.
ReadResult<shardpb::ListGrantsResponse> ListGrants(const ReadView& view,
                                                   const shardpb::ListGrantsRequest& request,
                                                   int max_grants);

// Visits the live keys of `grant` that are in `span` and in the shard's own ranges, in ascending
// order, until `visit` returns false.
enum class FrozenKeys : uint8_t { kSkip, kInclude };
Error WalkGrantKeys(const ReadView& view, LeaseGrantId grant, const Span& span,
                    FrozenKeys frozen_keys, IsCancelled is_cancelled,
                    absl::FunctionRef<bool(absl::string_view key)> visit);

// Returns the record of a lease, whose grant ID is 0 if the lease does not exist.
ReadResult<LeaseRecord> FindLeaseRecord(const ReadView& root_view, int64_t id);

// Returns true if the root, whose view may be stale, has issued `grant` and no longer holds it.
ReadResult<bool> HasGrantEnded(const ReadView& root_view, LeaseGrantId grant);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_SHARD_READS_H_
