// Functions that corrupt a specific record in the acceptor log of a crashed node.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_DISK_DAMAGE_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_DISK_DAMAGE_H_

#include <string>

#include "common/base/ids.h"
#include "services/storage/log/record_codec.h"
#include "tests/support/disk/fault_env.h"

namespace synod::scenarios {

// The location and owner of an acceptor log.
struct LogLocation {
  storage::FaultEnv& disk;
  std::string dir;
  ClusterId cluster;
  NodeId node;
};

// Flips a bit in the value of the newest record for `slot`. Recovery can then still determine the
// record's slot and ballot, but cannot read its value. Returns false if the log has no such record.
bool CorruptValue(const LogLocation& log, Slot slot);

// Zeroes the batch that contains the newest record for `slot`. Unless `keep_identifiers` is set,
// also zeroes the batch's identifiers (storage::RecordIdentifier), which are backup copies of its
// metadata. Without them, recovery cannot determine which slots the batch covered. Returns false if
// the log has no such record.
bool EraseRecord(const LogLocation& log, Slot slot, bool keep_identifiers = false);

// Flips a bit in both copies of the log's manifest, the file that stores the node's Paxos promises.
void CorruptPromises(const LogLocation& log);

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_DISK_DAMAGE_H_
