// Bugs that can be injected to verify that the checkers detect them. Some bugs violate the rules
// for using the Paxos core (see paxos/ready.h and acceptor_log.h). Others emulate a broken core by
// modifying the core's inputs and outputs. The production code is never modified. See bug.cc for a
// description of each bug.
#ifndef SYNOD_TESTS_SIM_NODE_BUG_H_
#define SYNOD_TESTS_SIM_NODE_BUG_H_

#include <optional>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::sim {

enum class Bug {
  kNone,
  kReplyBeforeSync,
  kReportDurableBeforeSync,
  kIgnoreSyncs,
  kIgnoreDirectorySyncs,
  kReadErrorAsZeros,
  kDropPromiseRecords,
  kDropLearnedRecords,
  kForgetPromise,
  kForgetVotes,
  kHideVotes,
  kForgeAccepted,
  kReuseCommandIds,
  kProposeTwice,
  kAcknowledgeEarly,
  kReadWithoutQuorum,
  kReadBeforeApplied,
  kCatchUpFromStaleLog,
  kSkipCommand,
  kTruncateEarly,
  kReportDurableBeforeFlush,
  kAcceptBelowPromise,
  kPromiseLowerBallot,
  kUnderstateVotes,
  kLeaderOverstatesChosenThrough,
  kPromiseOverstatesChosenThrough,
  kCatchUpWithUnchosenValues,
  kCatchUpWithNoOps,
  kProposeTwoValuesInOneSlot,
  kForgeOneVote,
  kAssumeHeartbeatsAcknowledged,
  kReadIndexTooLow,
  kProcessDuplicateForwards,
  kSwapSlots,
  kLoseSlots,
  kHideLostVotes,
  kUnderstateLostVotes,
  kVoteImmediately,
  kReuseIncarnation,
  kForgetConfigurations,
  kWiderWindow,
  kOverstateSnapshotSlot,
  kReplayUnknownWrites,
  kReportUnknownAsNotExecuted,
  kLatestViewWins,
  kKeepDeadBackends,
  kIgnoreMinRevision,
  // Emulated bugs in the Paxos core.
  kReuseBallot,
  kDropAcceptedRecords,
  kIgnoreReportedVotes,
  kLowestVoteWins,
  kCountNonVoterInQuorum,
  kTreatAcceptedAsChosen,
  kReadAfterPause,
  // Bugs in the driver and its workers (services/replication/group).
  kLoseWakeUps,
  kReleaseBeforeSync,
  kReadOldView,
  // Connections between members.
  kRejectNewerMembers,
  // Snapshots.
  kInstallOlderSnapshot,
  kInstallSnapshotBeforeSync,
  kTruncateAfterSwap,
  kMixedSnapshot,
  kLossySnapshot,
  kReadCompactedRevision,
  // Leases.
  kRevokeWithoutBallot,
  kRevokeWithoutGrantId,
  kOverstateRenewal,
  // Locks.
  kLockWithoutSession,
  kLockOutOfOrder,
  // Watches.
  kWatchSkipsFirstRevision,
  kWatchStartsOneRevisionEarly,
  kProgressAheadOfEvents,
  // Retried writes.
  kForgetRequestIds,
  kForgetDedupHorizon,  // Forgets which request IDs were evicted from the deduplication table.
  // Failover in the balancer.
  kRetryUnderNewId,
  kRenewEvictedSession,
  kForwardRejectedRetry,
  kResumeOneRevisionLate,
  // Repair.
  kRepairWithWrongValue,
  kSkipRewrite,
  kNeverScrub,
  kInstallDamagedValues,
  kCompareLostValue,
  kHideLostValue,
  // Sharding.
  kServeBeforeCommit,
  kUnfreezeOnTimer,
  kImportSkipsDeletes,
  kImportDropsGrant,
  kHeaderAboveFinal,
  kProgressAboveFinal,
  kPurgeBeforeCompaction,
  kImportWithEvents,
  kOwnershipBeforeDedup,
  kAcceptOldRequestId,
  kSkipLeaseAudit,
  kEndNewestGrant,
  kReadWithoutOwnership,
  kRedirectToCurrentRevision,
  kPurgeOnlyOnce,
  kSkipLeaseFence,
  kIgnoreCallerClock,
  kUnconfirmedCheckpoint,
};

struct BugInfo {
  Bug bug;
  absl::string_view name;  // Value of --bug.
  absl::string_view description;
};

// Returns all bugs except kNone.
const std::vector<BugInfo>& Bugs();

std::optional<Bug> FindBug(absl::string_view name);

// Returns true if the bug can only be detected in a run with leases.
inline bool RequiresLeases(Bug bug) {
  return bug >= Bug::kRevokeWithoutBallot && bug <= Bug::kLockOutOfOrder;
}

// Returns true if the bug can only be detected in a run with request IDs.
inline bool RequiresRequestIds(Bug bug) {
  return bug == Bug::kForgetRequestIds || bug == Bug::kForgetDedupHorizon;
}

// Returns true if the bug can only be detected in a run in which balancers hide node failures.
inline bool RequiresFailureHiding(Bug bug) {
  return bug >= Bug::kRetryUnderNewId && bug <= Bug::kResumeOneRevisionLate;
}

// Returns true if the bug can only be detected in a run with damaged values.
inline bool RequiresDamage(Bug bug) {
  return bug >= Bug::kRepairWithWrongValue && bug <= Bug::kHideLostValue;
}

// Returns true if the bug can only be injected into a sharded run.
inline bool RequiresShards(Bug bug) {
  return bug >= Bug::kServeBeforeCommit;
}

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_BUG_H_
