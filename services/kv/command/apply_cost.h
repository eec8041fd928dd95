// Estimates how long a request occupies the applier, from the request alone. The estimate is used
// to schedule writes before they are proposed (api/core/write_scheduler.h) and never affects a
// result.
//
// Thread safety: the function is stateless.
#ifndef SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
#define SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_

#include <cstdint>

#include "services/kv/model/types.h"

namespace synod::kv {

// Corresponds to about 10 ms of work. Also used for requests whose cost depends on the contents of
// the store and cannot be predicted.
inline constexpr int64_t kMaxApplyCost = 1024;

// Returns a cost from 1 to kMaxApplyCost. The unit is one put of a small value.
int64_t EstimateApplyCost(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
