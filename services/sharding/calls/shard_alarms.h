// Extends the Alarm method to all shards.
//
// Through a balancer, a call that names no shard also covers the other shards. The root knows only
// the types of their alarms, so it lists them with member ID 0, and cannot deactivate them.
//
// Thread safety: the function must run on the thread that is handling the call.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SHARD_ALARMS_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SHARD_ALARMS_H_

#include "etcd/maintenance.pb.h"
#include "services/api/call/call.h"

namespace synod::sharding {

// See api::ShardedCalls::RespondWithAlarms().
void RespondWithShardAlarms(api::Call& call, const etcdserverpb::AlarmRequest& request,
                            etcdserverpb::AlarmResponse response, kv::Revision revision);

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARD_ALARMS_H_
