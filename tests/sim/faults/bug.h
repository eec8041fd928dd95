// Bugs injected on purpose, to prove that the checks can fail. Each bends one rule that a driver of
// the core must keep (ready.h, acceptor_log.h), or makes its core look broken to the others by what
// goes in and out of it; the production code is untouched.
#ifndef SYNOD_TESTS_SIM_FAULTS_BUG_H_
#define SYNOD_TESTS_SIM_FAULTS_BUG_H_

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
  // What a core would do that is broken inside.
  kReuseBallot,
  kDropAcceptedRecords,
  kIgnoreReportedVotes,
  kLowestVoteWins,
  kNonVoterCounts,
  kAcceptedIsChosen,
  kReadAfterPause,
  // What the driver and its workers would do (services/group).
  kLoseWakeUps,
  kReleaseBeforeSync,
  kReadOldView,
  // Snapshots.
  kInstallOlder,
  kInstallEarly,
  kTruncateAfterSwap,
  kMixedSnapshot,
  kLossySnapshot,
  kReadBelowFloor,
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
  // Writes that their clients repeat.
  kForgetRequestIds,
  kForgetDedupHorizon,
};

struct BugInfo {
  Bug bug;
  absl::string_view name;  // for --bug
  absl::string_view description;
};

// All but kNone.
const std::vector<BugInfo>& Bugs();

std::optional<Bug> FindBug(absl::string_view name);

// Whether only a run with leases can show it.
inline bool RequiresLeases(Bug bug) {
  return bug >= Bug::kRevokeWithoutBallot && bug <= Bug::kLockOutOfOrder;
}

// Whether only a run with named writes can show it.
inline bool RequiresRequestIds(Bug bug) {
  return bug == Bug::kForgetRequestIds || bug == Bug::kForgetDedupHorizon;
}

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_FAULTS_BUG_H_
