// What a recovery found in a data directory and what it kept.
#ifndef SYNOD_SERVICES_RECOVERY_REPORT_H_
#define SYNOD_SERVICES_RECOVERY_REPORT_H_

#include <cstddef>
#include <string>
#include <vector>

#include "common/base/ids.h"
#include "services/cluster/interface/member_change.h"
#include "services/kv/model/types.h"
#include "services/recovery/selection.h"

namespace synod::recovery {

struct Report {
  // The state of the store after a slot.
  struct Position {
    Slot slot;
    kv::Revision revision = 0;
  };

  ClusterId cluster;
  cluster::Member self;                       // Only the ID is set if the membership is unknown.
  std::vector<cluster::Member> other_voters;  // In the newest membership that the member knows.

  Position chosen;  // The end of the values that are known to be chosen.
  Position last;    // The end of all values that were kept.
  // The contents of the slots between these two positions.
  size_t accepted_commands = 0;
  size_t skipped_membership_changes = 0;

  Gap gap = Gap::kNone;
  size_t dropped_slots = 0;

  bool auth_enabled = false;
  std::vector<std::string> problems;  // Corruption and other problems that were worked around.
};

// Returns one line for each fact about the data that was kept.
std::vector<std::string> FormatSummary(const Report& report);
// Returns one line for each problem, followed by the risks of every recovery.
std::vector<std::string> FormatWarnings(const Report& report);

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_RECOVERY_REPORT_H_
