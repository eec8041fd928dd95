// Each function registers the methods of one etcd concurrency service. `watch_service` must outlive
// the calls.
#ifndef SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
#define SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_

#include "services/api/call/admitted_call.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

// Lock and Unlock.
void RegisterLockService(const CallRegistry& calls, WatchService* watch_service);

// Campaign, Proclaim, Leader, Observe and Resign.
void RegisterElectionService(const CallRegistry& calls, WatchService* watch_service);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
