// Store.Changes and Store.ListLeases. See services/store/kv/change_feed.h for the order of changes.
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_SERVICES_API_STORE_FEED_CALLS_H_
#define SYNOD_SERVICES_API_STORE_FEED_CALLS_H_

#include "services/api/call/registry.h"
#include "services/api/store/store_reads.h"

namespace synod::api {

// The StoreReader for `request.change_page`.
ShardResult ReadShardChanges(const shardpb::Request& request, const kv::ReadView& view,
                             kv::ReadLimits limits);

// `reads` must outlive the calls.
void RegisterFeedCalls(const CallRegistry& calls, StoreReads* reads);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_FEED_CALLS_H_
