// Ends the open calls that new routes or a new view no longer permit:
//
//   - The caller has lost its access.
//   - An operator has drained the backend, and asked for its calls to end.
//   - The backend no longer owns the call (see Ownership in view/view.h).
//
// Not thread-safe. Must run on the pool's worker.
#ifndef SYNOD_BALANCER_PROXY_CALL_REVIEW_H_
#define SYNOD_BALANCER_PROXY_CALL_REVIEW_H_

#include "balancer/proxy/worker.h"

namespace synod::balancer {

// Handles the second case, also for hedges and for calls from another pool. May miss a call, so it
// must be repeated.
void EndCallsToClosedBackends(PoolContext& pool);

// Handles the other cases.
// Returns true if some calls have been given time to finish, so that another review must follow.
bool ReviewCalls(PoolContext& pool);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_REVIEW_H_
