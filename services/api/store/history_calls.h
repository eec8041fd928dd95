// The History and RevisionAt calls of the Store service. See "Time index" in
// docs/internals/storage.md.
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_SERVICES_API_STORE_HISTORY_CALLS_H_
#define SYNOD_SERVICES_API_STORE_HISTORY_CALLS_H_

#include "services/api/call/registry.h"
#include "services/api/store/store_query.h"

namespace synod::api {

// The StoreReaders for `history`, `revision_at` and `time_of_revision`.
ShardResult ReadShardHistory(const shardpb::Request& request, const kv::ReadView& view,
                             kv::ReadLimits limits);
ShardResult ReadShardRevisionAt(const shardpb::Request& request, const kv::ReadView& view,
                                kv::ReadLimits limits);
ShardResult ReadTimeOfRevision(const shardpb::Request& request, const kv::ReadView& view,
                               kv::ReadLimits limits);

// `reads` must outlive the calls.
void RegisterHistoryCalls(const CallRegistry& calls, StoreReads* reads);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_HISTORY_CALLS_H_
