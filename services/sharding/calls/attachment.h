// Attaches sharding to a node's client API. This is the entry point of the directory.
//
// Thread safety: see api/call/sharded_calls.h.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_ATTACHMENT_H_
#define SYNOD_SERVICES_SHARDING_CALLS_ATTACHMENT_H_

#include <memory>

#include "services/api/client_server.h"

namespace synod::sharding {

// The ShardedCallsFactory of a node. The result starts serving other shards at once.
std::unique_ptr<api::ShardedCalls> NewShardedCalls(api::CallEnvironment* environment);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_ATTACHMENT_H_
