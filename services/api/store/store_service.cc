#include "services/api/store/store_service.h"

#include "services/api/store/feed_calls.h"
#include "services/api/store/history_calls.h"
#include "services/api/store/usage_call.h"

namespace synod::api {

StoreReads::Readers StoreServiceReaders() {
  return {
      {shardpb::Request::kUsage, ReadShardUsage},
      {shardpb::Request::kChangePage, ReadShardChanges},
      {shardpb::Request::kHistory, ReadShardHistory},
      {shardpb::Request::kRevisionAt, ReadShardRevisionAt},
      {shardpb::Request::kTimeOfRevision, ReadTimeOfRevision},
  };
}

void RegisterStoreService(const CallRegistry& calls, StoreReads* reads) {
  RegisterUsageCall(calls, reads);
  RegisterFeedCalls(calls, reads);
  RegisterHistoryCalls(calls, reads);
}

}  // namespace synod::api
