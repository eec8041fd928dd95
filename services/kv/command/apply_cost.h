// Estimates how long a request occupies the applier, from the request alone. Used to schedule
// writes before they are proposed (api/write_scheduler.h). It never affects a result.
//
// Thread-safety: pure function.
#ifndef SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
#define SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_

#include <cstdint>

#include "services/kv/types.h"

namespace synod::kv {

// The cost of about ten milliseconds of work, and of every request whose work depends so much on
// the store that it cannot be predicted.
inline constexpr int64_t kMaxApplyCost = 1024;

// Returns a cost from 1 to kMaxApplyCost. The unit is one put of a small value.
int64_t EstimateApplyCost(const Request& request);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_COMMAND_APPLY_COST_H_
