// The Store service (protos/synod/store/v1/store.proto).
//
// Thread safety: the functions are stateless.
#ifndef SYNOD_SERVICES_API_STORE_STORE_SERVICE_H_
#define SYNOD_SERVICES_API_STORE_STORE_SERVICE_H_

#include "services/api/call/registry.h"
#include "services/api/store/store_reads.h"

namespace synod::api {

// Returns the readers that the service's calls need in every shard.
StoreReads::Readers StoreServiceReaders();

// `reads` must outlive the calls.
void RegisterStoreService(const CallRegistry& calls, StoreReads* reads);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_STORE_SERVICE_H_
