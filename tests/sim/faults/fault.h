// Fault types and fault schedules. A schedule is plain data that can be generated from a seed,
// written to a file, parsed, and reduced to the faults that are needed to reproduce a failure
// (shrink.h).
//
// Each planned fault is self-contained, so removing one fault does not change the others.
#ifndef SYNOD_TESTS_SIM_FAULTS_FAULT_H_
#define SYNOD_TESTS_SIM_FAULTS_FAULT_H_

#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/random.h"

namespace synod::sim {

enum class Fault {
  // Processes and clocks.
  kKill,       // kill -9
  kPowerLoss,  // Unsynced data is lost.
  kBlackout,   // All nodes lose power at once.
  kPause,      // SIGSTOP or a frozen virtual machine.
  kClockJump,  // The node's clock jumps forward.
  // Disks.
  kSlowDisk,    // Syncs take 10 to 640 times as long.
  kDiskErrors,  // Writes or syncs fail.
  kDiskFull,    // Files cannot be created or extended.
  kDamageLog,   // The log is corrupted (see damage.h). The process may also be killed.
  kWipe,        // The whole disk is erased.
  kLoseEngine,  // The storage engine's files are erased, but the log is kept.
  // Administrative operations.
  kAddMember,
  kPromote,
  kRemoveMember,
  kTransferLeadership,
  // Network links. `node` and `other_node` are the endpoints.
  kPartition,   // Splits the cluster into two disconnected groups.
  kOneWayCut,   // Cuts one direction of one link.
  kPartialCut,  // Cuts both directions of one link.
  kIsolate,     // Cuts all links of one node.
  kBridge,      // Splits the cluster into two groups; only one node can reach both.
  kChain,       // Connects each node only to the nodes with adjacent IDs.
  kClog,        // Delays all messages in one direction of one link.
  kSwizzle,     // Applies kClog to several nodes' links at staggered, random times.
  kStorm,       // Causes heavy loss, duplication, and delay on one link.
  // Balancers. The fault's `seed` selects the balancer.
  kBalancerCrash,  // The balancer restarts with no state.
  kBalancerStall,  // All traffic between the balancer and one node is delayed.
  kStaleViews,     // One node's status updates to the balancer are delayed.
  // State and snapshot files.
  kDamageState,         // A state or snapshot file is corrupted.
  kCrashDuringInstall,  // The node crashes partway through its next snapshot installation.
  kDamageSnapshot,  // The next snapshot that the node sends, downloads, or installs is corrupted.
  // Threads.
  kStallApply,  // The thread that applies commands stalls while the node keeps voting.
  // Damage that a running node must repair.
  kDamageValues,           // Some values of one node.
  kDamageDifferentValues,  // Independently selected values on every node.
  kDamageOtherCopies,      // The same values on all nodes except `node`.
  kDamageAllCopies,        // The same values on all nodes.
  kDamageTable,  // A table, or values that cannot be rewritten. The node needs a new state.
  // Damage that may leave no node intact.
  kDamageEveryTable,  // A different key or history record on every node.
  // Reads fail for a while, but no data is damaged. The nodes may restart in the meantime.
  kReadErrors,        // On one node.
  kSharedReadErrors,  // On several nodes, and often on all.
  // Sharded runs only (sharding/shard_nemesis.h).
  kIsolateShard,  // Cuts one or both directions between a shard and all other shards.
  kNoSpace,       // A shard has a NOSPACE alarm.
  kStaleMap,      // A balancer receives no new shard maps.
};
inline constexpr int kNumFaults = static_cast<int>(Fault::kStaleMap) + 1;
inline constexpr int kFirstBalancerFault = static_cast<int>(Fault::kBalancerCrash);
inline constexpr int kFirstStateFault = static_cast<int>(Fault::kDamageState);
inline constexpr int kFirstThreadFault = static_cast<int>(Fault::kStallApply);
inline constexpr int kFirstRepairFault = static_cast<int>(Fault::kDamageValues);
inline constexpr int kFirstSharedFault = static_cast<int>(Fault::kDamageEveryTable);

absl::string_view NameOf(Fault fault);

struct PlannedFault {
  absl::Duration start_time;  // Time since the start of the run.
  Fault fault = Fault::kKill;
  absl::Duration duration;
  NodeId node;
  NodeId other_node;  // A node other than `node`.
  uint64_t seed = 0;  // Seed for the fault's other random choices.
};

using Schedule = std::vector<PlannedFault>;  // Sorted by start time.

struct ScheduleOptions {
  uint64_t allowed_faults = 0;  // Bit set indexed by Fault.
  int num_nodes = 3;
  uint64_t faulty_disks = 0;                        // Bit set of nodes whose disks may lose data.
  absl::Duration mean_interval = absl::Seconds(1);  // Mean time between faults.
  absl::Duration mean_duration = absl::Seconds(2);  // Mean duration of a fault.
  absl::Duration length = absl::Seconds(20);        // Total length of the schedule.

  bool Allows(Fault fault) const { return (allowed_faults >> static_cast<int>(fault) & 1) != 0; }
};

Schedule DrawSchedule(const ScheduleOptions& options, Random random);  // Generates a schedule.

// The text format has one fault per line. A '#' starts a comment.
std::string FormatSchedule(const Schedule& schedule);
absl::StatusOr<Schedule> ParseSchedule(absl::string_view text);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_FAULT_H_
