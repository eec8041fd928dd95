// etcd's services, as far as they are served: each function adds the methods of one to those of the
// client port. The environment outlives them.
#ifndef SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
#define SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_

#include "common/grpc/service.h"
#include "services/api/core/call.h"

namespace synod::api {

// Range, RangeStream, Put, DeleteRange, Txn and Compact.
void ServeKv(const LoopEnvironment& environment, GrpcMethods& methods);

// All of them; leases end by themselves (group/leader/lease_keeper.h).
void ServeLease(const LoopEnvironment& environment, GrpcMethods& methods);

// The members, and changes of them.
void ServeCluster(const LoopEnvironment& environment, GrpcMethods& methods);

// All of them.
void ServeAuth(const LoopEnvironment& environment, GrpcMethods& methods);

// Status, Defragment, Hash, HashKV and MoveLeader of this member, Alarm and Downgrade of the
// cluster.
void ServeMaintenance(const LoopEnvironment& environment, GrpcMethods& methods);

// Lock and Unlock.
void ServeLock(const LoopEnvironment& environment, GrpcMethods& methods);

// Campaign, Proclaim, Leader, Observe and Resign.
void ServeElection(const LoopEnvironment& environment, GrpcMethods& methods);

// The backup that Maintenance gives (services/backup).
void ServeSnapshot(const LoopEnvironment& environment, GrpcMethods& methods);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
