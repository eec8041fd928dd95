// How far the log is truncated when it takes more room than it may, so that a member that stays
// away does not fill the others' disks: it gets a snapshot when it returns.
#ifndef SYNOD_SERVICES_GROUP_LOG_BUDGET_H_
#define SYNOD_SERVICES_GROUP_LOG_BUDGET_H_

#include <cstdint>

#include "common/base/ids.h"

namespace synod::group {

struct LogUsage {
  Slot truncated_through;  // of what it holds: the slots above this one ...
  Slot chosen_through;     // ... through this one
  uint64_t bytes = 0;
};

// The slot to truncate through so that about half of `max_bytes` is kept, were all slots of one
// size; `use.truncated_through` when the log fits.
inline Slot TruncateToFit(const LogUsage& usage, uint64_t max_bytes) {
  if (usage.bytes <= max_bytes || usage.chosen_through <= usage.truncated_through) {
    return usage.truncated_through;
  }
  const uint64_t slots = usage.chosen_through - usage.truncated_through;
  // Slots times bytes does not fit into 64 bits.
  const double fraction = static_cast<double>(max_bytes) / 2 / static_cast<double>(usage.bytes);
  return usage.truncated_through +
         (slots - static_cast<uint64_t>(static_cast<double>(slots) * fraction));
}

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_LOG_BUDGET_H_
