// Computes the truncation point for a log that exceeds its size limit. Members normally retain the
// slots that a lagging member still needs. Without a limit, one member being down would eventually
// fill the disks of the others. A member that needs truncated slots catches up from a snapshot
// instead.
#ifndef SYNOD_SERVICES_GROUP_PIPELINE_LOG_BUDGET_H_
#define SYNOD_SERVICES_GROUP_PIPELINE_LOG_BUDGET_H_

#include <cstdint>

#include "common/base/ids.h"

namespace synod::group {

struct LogUsage {
  Slot truncated_through;  // The log holds the slots in (truncated_through, chosen_through].
  Slot chosen_through;
  uint64_t bytes = 0;
};

// Returns the slot up to which the log must be truncated to shrink it to about half of `max_bytes`.
// The estimate assumes that all slots have the same size. Returns `usage.truncated_through` if the
// log is within the limit.
inline Slot TruncationSlotForLimit(const LogUsage& usage, uint64_t max_bytes) {
  if (usage.bytes <= max_bytes || usage.chosen_through <= usage.truncated_through) {
    return usage.truncated_through;
  }
  const uint64_t slots = usage.chosen_through - usage.truncated_through;
  // Use floating point because slots * bytes can overflow 64 bits.
  const double retained_fraction =
      static_cast<double>(max_bytes) / 2 / static_cast<double>(usage.bytes);
  return usage.truncated_through +
         (slots - static_cast<uint64_t>(static_cast<double>(slots) * retained_fraction));
}

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_PIPELINE_LOG_BUDGET_H_
