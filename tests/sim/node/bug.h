// Bugs that can be injected to verify that the checkers detect them. Some bugs violate the rules
// for using the Paxos core (see paxos/ready.h and acceptor_log.h). Others emulate a broken core by
// modifying the core's inputs and outputs. The production code is never modified. bug.cc describes
// each bug.
#ifndef SYNOD_TESTS_SIM_NODE_BUG_H_
#define SYNOD_TESTS_SIM_NODE_BUG_H_

#include <optional>
#include <vector>

#include "absl/strings/string_view.h"

namespace synod::sim {

enum class Bug {
  kNone,
  kReplyBeforeSync,
  kPersistedBeforeSync,
  kIgnoreSyncs,
  kIgnoreDirectorySyncs,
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
  kDurableEarly,
  kAcceptBelowPromise,
  kPromiseBelowPromise,
  kUnderstateVotes,
  kWatermarkTooHigh,
  kPromiseTooHigh,
  kCatchUpTooFar,
  kCatchUpWithNoOps,
  kTwoValues,
  kForgeOneVote,
  kConfirmAnyRound,
  kReadSlotEarly,
  kForgetForwards,
  kSwapSlots,
  kLoseSlots,
  kHideLostVotes,
  kUnderstateLostVotes,
  kVoteImmediately,
  kSameIncarnation,
  kForgetConfigurations,
  kWiderWindow,
  kInstallTooFar,
  kReplayUnknownWrites,
  kDenyLostWrites,
  kLatestViewWins,
  kKeepDeadBackends,
  kIgnoreMinRevision,
  // Emulated bugs in the Paxos core.
  kReuseBallot,
  kDropAcceptedRecords,
  kIgnoreReportedVotes,
  kLowestVoteWins,
  kNonVoterCounts,
  kAcceptedIsChosen,
  kReadAfterPause,
  // Bugs in the driver and its workers (services/group).
  kLoseWakeUps,
  kReleaseBeforeSync,
  kReadOldView,
  // Snapshots.
  kInstallOlder,
  kInstallEarly,
  kTruncateAfterSwap,
  kMixedSnapshot,
  kLossySnapshot,
  kReadCompactedRevision,
  // Leases.
  kRevokeWithoutBallot,
  kExpireAnyGrant,
  kOverstateRenewal,
  // Locks.
  kLockWithoutSession,
  kLockOutOfOrder,
  // Watches.
  kWatchTooLate,
  kWatchTwice,
  kProgressTooFar,
  // Retried writes.
  kForgetRequestIds,
  kForgetDedupHorizon,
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

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_BUG_H_
