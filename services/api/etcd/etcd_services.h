// Each function registers the methods of one etcd service.
#ifndef SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
#define SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_

#include "services/api/call/registry.h"
#include "services/api/etcd/unfenced_etcd_reports.h"

namespace synod::api {

// Range, RangeStream, Put, DeleteRange, Txn and Compact.
void RegisterKvService(const CallRegistry& calls);

// All Lease methods. Expiry is handled by the leader (see cluster/lease/lessor.h).
void RegisterLeaseService(const CallRegistry& calls);

// MemberList, MemberAdd, MemberRemove, MemberUpdate and MemberPromote.
void RegisterClusterService(const CallRegistry& calls);

// All Auth methods.
void RegisterAuthService(const CallRegistry& calls);

// All Maintenance methods. Alarm and Downgrade apply to the whole cluster. The other methods apply
// to this member.
void RegisterMaintenanceService(const CallRegistry& calls);

// Identify, OpenSession, FinalizeUpgrade, RecordBackup and TraceWrite, which extend etcd's API.
void RegisterExtensionMethods(const CallRegistry& calls);

// The calls that let the cluster follow etcd and take over from it. `reports` must outlive them.
void RegisterStandbyService(const CallRegistry& calls, UnfencedEtcdReports* reports);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_ETCD_SERVICES_H_
