// Selects the values of one member's log that a recovered cluster keeps.
//
// One acceptor cannot know which of its latest votes were chosen, so recovery keeps every vote that
// may belong to an acknowledged write. It stops at the first slot whose value is unknown, because a
// later write must not survive without an earlier one. See "Recovery from one member" in
// docs/internals/protocol.md.
//
// Thread safety: pure function.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_SELECTION_H_
#define SYNOD_SERVICES_NODE_RECOVERY_SELECTION_H_

#include <cstddef>
#include <vector>

#include "common/base/ids.h"
#include "services/paxos/message.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::recovery {

// Why the slot after the last selected slot cannot be used.
enum class Gap {
  kNone,          // The log ends there.
  kMissing,       // The member never received the slot's value.
  kCorrupt,       // The slot's newest record was lost or may have been lost.
  kNewerLeader,   // A newer leader proposed the slot and may have replaced the preceding votes.
  kOverruled,     // A deposed leader proposed the slot, and a newer leader discarded its proposals.
  kDamagedState,  // The slot cannot be applied. SelectValues() never returns this.
};

struct Selection {
  // The values of consecutive slots, starting after the applied slot. The first `chosen_count`
  // values are known to be chosen.
  std::vector<paxos::ChosenValue> values;
  size_t chosen_count = 0;

  Gap gap = Gap::kNone;
  size_t dropped_count = 0;  // The number of values in the log that follow `values`.
};

// `values` holds the log's values after `applied` in slot order, and `log` describes that log.
Selection SelectValues(const storage::LogState& log, Slot applied,
                       std::vector<paxos::AcceptedValue> values);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_SELECTION_H_
