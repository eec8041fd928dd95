// Estimates how long it will take to apply a request. Only the request is examined, not the store.
// The estimate is used to schedule writes before they are proposed (api/core/write_scheduler.h) and
// never affects the result of a request.
//
// Thread safety: the function is stateless.
#ifndef SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
#define SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_

#include <cstdint>

#include "services/kv/model/types.h"

namespace synod::kv {

// The highest cost, which corresponds to about 10 ms of work. A request also gets this cost if the
// real cost cannot be predicted because it depends on the contents of the store.
inline constexpr int64_t kMaxApplyCost = 1024;

// Returns a cost from 1 to kMaxApplyCost. A put of a small value has a cost of 1.
int64_t EstimateApplyCost(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
