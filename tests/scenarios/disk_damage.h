// Damage to one record of a crashed node's acceptor log, found by what the record is about.
#ifndef SYNOD_TESTS_SCENARIOS_DISK_DAMAGE_H_
#define SYNOD_TESTS_SCENARIOS_DISK_DAMAGE_H_

#include <string>

#include "common/base/ids.h"
#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/fault_env.h"

namespace synod::scenarios {

// Whose log it is, and in which directory of the disk.
struct LogLocation {
  storage::FaultEnv& disk;
  std::string dir;
  ClusterId cluster;
  NodeId node;
};

// Flips a bit in the value of the newest record of the slot: the record is named, and unreadable.
// False when the log has none.
bool CorruptValue(const LogLocation& log, Slot slot);

// Zeroes the batch that holds it and, unless they are kept, all identifiers of the batch: then
// nothing tells any more which slots it was about. False when the log has none.
bool EraseRecord(const LogLocation& log, Slot slot, bool keep_identifiers = false);

// Flips a bit in each copy of the promises.
void CorruptPromises(const LogLocation& log);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_DISK_DAMAGE_H_
