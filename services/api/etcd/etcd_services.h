// Each function registers the methods of one etcd service in `methods`. `environment` must outlive
// the registered methods.
#ifndef SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
#define SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_

#include "common/grpc/service.h"
#include "services/api/core/environment.h"

namespace synod::api {

// Range, RangeStream, Put, DeleteRange, Txn and Compact.
void RegisterKvService(const LoopEnvironment& environment, GrpcMethods& methods);

// All Lease methods. Expiry is handled by the leader (see cluster/lease/lessor.h).
void RegisterLeaseService(const LoopEnvironment& environment, GrpcMethods& methods);

// MemberList, MemberAdd, MemberRemove, MemberUpdate and MemberPromote.
void RegisterClusterService(const LoopEnvironment& environment, GrpcMethods& methods);

// All Auth methods.
void RegisterAuthService(const LoopEnvironment& environment, GrpcMethods& methods);

// All Maintenance methods except Snapshot. Alarm and Downgrade apply to the whole cluster. The
// other methods apply to this member.
void RegisterMaintenanceService(const LoopEnvironment& environment, GrpcMethods& methods);

// The Identify and OpenSession methods, which extend etcd's API for balancers.
void RegisterSessionMethods(const LoopEnvironment& environment, GrpcMethods& methods);

// The FinalizeUpgrade, RecordBackup and TraceWrite methods, which extend etcd's API for synodctl.
void RegisterOperatorMethods(const LoopEnvironment& environment, GrpcMethods& methods);

// The Snapshot method of the Maintenance service (see services/backup).
void RegisterSnapshotMethod(const LoopEnvironment& environment, GrpcMethods& methods);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
