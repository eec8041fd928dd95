// Each function adds the RPCs of one etcd concurrency service to `methods`. `environment` and
// `watch_service` must outlive the registered methods.
#ifndef SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
#define SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_

#include "common/grpc/service.h"
#include "services/api/core/environment.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

// Lock and Unlock.
void RegisterLockService(const LoopEnvironment& environment, WatchService* watch_service,
                         GrpcMethods& methods);

// Campaign, Proclaim, Leader, Observe and Resign.
void RegisterElectionService(const LoopEnvironment& environment, WatchService* watch_service,
                             GrpcMethods& methods);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_LOCK_SERVICES_H_
