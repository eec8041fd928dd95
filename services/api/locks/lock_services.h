// etcd's Lock and Election services. See candidates.h for the keys that they use.
#ifndef SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
#define SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_

#include "services/api/call/registry.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

// Registers the methods of both services. `watch_service` must outlive the calls.
void RegisterLockServices(const CallRegistry& calls, WatchService* watch_service);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
