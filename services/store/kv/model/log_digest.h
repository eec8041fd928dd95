// A fingerprint of the slots that a state has applied. Members have different digests at one slot
// only if a voter has forgotten its votes, for example because its volume was rolled back.
//
// Thread safety: a plain value type.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_LOG_DIGEST_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_LOG_DIGEST_H_

#include <cstdint>

#include "common/base/ids.h"

namespace synod::kv {

struct LogDigest {
  // Busy members are rarely at the same slot, but usually in the same interval of this length.
  static constexpr uint64_t kIntervalSlots = 256;

  uint64_t latest = 0;
  uint64_t interval_start = 0;  // As of the last multiple of kIntervalSlots.
};

// Returns true if two states that have applied `a_slot` and `b_slot` come from different logs. The
// result is false if that is unknown.
inline bool HaveDifferentLogs(Slot a_slot, const LogDigest& a, Slot b_slot, const LogDigest& b) {
  if (a_slot == b_slot) return a.latest != b.latest;
  return a_slot.value() / LogDigest::kIntervalSlots == b_slot.value() / LogDigest::kIntervalSlots &&
         a.interval_start != b.interval_start;
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_LOG_DIGEST_H_
