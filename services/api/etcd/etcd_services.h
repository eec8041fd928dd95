// Each function registers the methods of one etcd service.
#ifndef SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
#define SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_

#include "services/api/call/admitted_call.h"

namespace synod::api {

// Range, RangeStream, Put, DeleteRange, Txn and Compact.
void RegisterKvService(const CallRegistry& calls);

// All Lease methods. Expiry is handled by the leader (see cluster/lease/lessor.h).
void RegisterLeaseService(const CallRegistry& calls);

// MemberList, MemberAdd, MemberRemove, MemberUpdate and MemberPromote.
void RegisterClusterService(const CallRegistry& calls);

// All Auth methods.
void RegisterAuthService(const CallRegistry& calls);

// All Maintenance methods except Snapshot. Alarm and Downgrade apply to the whole cluster. The
// other methods apply to this member.
void RegisterMaintenanceService(const CallRegistry& calls);

// The Identify and OpenSession methods, which extend etcd's API for balancers.
void RegisterSessionMethods(const CallRegistry& calls);

// The FinalizeUpgrade, RecordBackup and TraceWrite methods, which extend etcd's API for synodctl.
void RegisterOperatorMethods(const CallRegistry& calls);

// The Snapshot method of the Maintenance service (see services/backup).
void RegisterSnapshotMethod(const CallRegistry& calls);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
