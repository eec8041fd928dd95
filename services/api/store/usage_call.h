// Store.Usage. Each shard reports its largest children, and the root merges them. If a shard may
// have omitted its part of a child that is a candidate for the response, a second round asks for
// that part.
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_SERVICES_API_STORE_USAGE_CALL_H_
#define SYNOD_SERVICES_API_STORE_USAGE_CALL_H_

#include "services/api/call/registry.h"
#include "services/api/store/store_reads.h"

namespace synod::api {

// The StoreReader for shardpb::UsageRequest.
ShardResult ReadShardUsage(const shardpb::Request& request, const kv::ReadView& view,
                           kv::ReadLimits limits);

// `reads` must outlive the calls.
void RegisterUsageCall(const CallRegistry& calls, StoreReads* reads);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_USAGE_CALL_H_
