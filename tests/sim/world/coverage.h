// Coverage points are situations that the simulation must reach at least once in a sweep (a series
// of runs over a range of seeds). For example, a sweep that never isolates a leader proves nothing
// about that case. Each run counts how often it reaches each point. With --coverage, the sweep
// fails if any point is never reached.
#ifndef SYNOD_TESTS_SIM_WORLD_COVERAGE_H_
#define SYNOD_TESTS_SIM_WORLD_COVERAGE_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::sim {

enum class CoveragePoint {
  // Elections.
  kTwoLeadersAlive,            // Two nodes act as leader at the same time.
  kMinorityLeaderSteppedDown,  // A leader without a quorum steps down.
  kStalledLeaderSteppedDown,   // A leader with a stalled log steps down.
  kPriorityTransfer,           // A leader hands over to a voter with a higher priority.
  kLeaderPaused,               // A leader's process is paused.
  kDuelingProposers,           // Two nodes run phase 1 at the same time.
  kPrepareRejected,            // A candidate learns of a higher ballot.
  kLeaderCrashed,
  kLeaderReportedDown,  // A follower is notified that its leader is down.
  // A promise was too large for one message, and the candidate requests the next part.
  kPromiseRemainderRequested,
  // Phase 2 and learning.
  kValueReproposed,  // A new leader proposes a value reported in a promise.
  kGapFilled,        // A no-op fills a gap between slots reported in promises.
  kVoteReplaced,     // An acceptor votes again in a slot, at a higher ballot.
  kLearnedFromPeer,  // Chosen values are fetched from a peer.
  kAcceptRetransmitted,
  kForwardReceivedTwice,
  // Crashes and disks.
  kWriteTorn,   // A crash leaves a sector partially written.
  kSectorLost,  // A crash loses an unsynced write.
  kDirectoryEntryLost,
  kWriteFailed,  // A write fails and the process stops.
  kSyncFailed,
  kDiskFull,
  kCrashDuringRecovery,  // A process dies before it finishes recovery.
  kAllNodesDown,         // No process is running.
  kLogTruncated,         // Log segments are freed.
  // Membership, snapshots, and repair.
  kNonVoterAdded,
  kMemberPromoted,
  kMemberRemoved,
  kLeaderRemovalRequested,  // A proposed configuration excludes the leader.
  kChangeSuperseded,        // A membership change is ignored because another was chosen first.
  kChangeForwarded,         // A follower forwards a membership change to the leader.
  kChangeRejected,          // The leader's safety checks reject a membership change.
  kMemberPromotedAutomatically,
  kLeadershipTransferred,  // A leader starts a leadership transfer.
  kSnapshotInstalled,
  kSnapshotWithNewConfiguration,  // The snapshot's configuration is new to the receiver.
  kSnapshotStreamBroken,
  kDownloadResumed,            // A download continues on a new stream, skipping finished files.
  kDownloadResumedByNewFetch,  // A later fetch resumes a download, possibly after a restart.
  kSnapshotExpired,            // The sender no longer has the snapshot.
  kCorruptFileRejected,        // A downloaded file does not match its checksum.
  kCorruptSnapshotRejected,    // A fully downloaded snapshot cannot be opened.
  kSnapshotObsolete,           // The node catches up while it is fetching a snapshot.
  kCrashBeforeTruncation,      // A crash after a download, but before log truncation.
  kCrashBeforeSwap,            // A crash after log truncation, but before the state is replaced.
  kFetchFailed,                // An attempt to fetch a snapshot fails.
  kStateCorrupted,             // A corrupt state directory is replaced with an empty one.
  kStateControlFileCorrupted,  // The file that names the active state directory is corrupt.
  kLostVotesInKnownSlots,      // Recovery finds that votes were lost and knows their slots.
  kLostVotesInUnknownSlots,    // Votes were lost, and recovery cannot tell in which slots.
  kLogRepaired,                // A node repairs its log and stops reporting lost votes.
  kLostVotesInPromise,         // A promise reports lost votes.
  kWipedNodeStopped,           // A node whose disk was wiped stops instead of rejoining.
  kStateEngineLost,            // A node's key-value state is erased, but its log is kept.
  kApplyStalled,
  // Clients.
  kClientTimedOut,
  kLateResponse,           // A response arrives after the client timed out.
  kAmbiguousWriteApplied,  // An unacknowledged write is in the log.
  kReadByFollower,         // A follower serves a linearizable read.
  kStaleReadServed,        // A serializable read returns an old revision.
  kCompactedReadRejected,
  kValueMoved,
  kValueFileDeleted,
  kOverloaded,   // A request is rejected because a queue is full.
  kStoreHashed,  // A store is hashed for the leader's corruption check.
  kLeaseQueryForwarded,
  // Request IDs.
  kRetryDeduplicated,
  kEvictedRequestIdRejected,
  kWatcherSkippedEmptyRevision,  // A watcher skips a revision that has no changes.
  // Balancers.
  kBalancersDisagree,            // Two balancers report different leaders.
  kWriteRoutedToStaleLeader,     // A write is routed to a former leader.
  kWriteForwardedByStaleLeader,  // A former leader forwards a write, which succeeds.
  kUnprocessedCallRetried,       // A call that no node processed is retried.
  kLostReadRetried,              // A read is retried after its connection breaks.
  kLostWriteNotRetried,          // A write is not retried after its connection breaks.
  kBackendEjected,
  kNoBackendAvailable,
  kBalancerCrashedWithCalls,  // A balancer crashes while calls are in flight.
  kReadWaitedForMinRevision,  // A serializable read waits for the node to catch up.
  kCallWaited,                // A call waits before its next attempt.
  kCallMoved,                 // An attempt is abandoned for one on another backend.
  kSessionWriteDeduplicated,
  kSessionExpired,       // A balancer learns that its session has been evicted.
  kStoredErrorReturned,  // The retry of a write returns an error that its session has stored.
  // Watchers.
  kWatcherRestored,   // A balancer recreates a watcher on another node.
  kWatcherResumed,    // A watcher reconnects and resumes.
  kWatcherBlocked,    // A watcher temporarily stops reading.
  kWatcherCompacted,  // A watcher needs a revision that has been compacted.

  // Regression tests. Each comment describes a defect that the situation once exposed.
  // The balancer forwarded the rejection, and the client wrote twice.
  kTokenExpiredBetweenAttempts,
  // The log forgot which slots were lost with a missing segment.
  kTruncatedAfterFileLoss,
  // The log scan mistook an unreadable sector for zeros.
  kUnreadableLogOpened,
  // The leader waited for a command of its earlier ballot and never expired leases.
  kReelectedAfterLostCheckpoint,
  // The simulated disk returned bytes that had been replaced.
  kMisreadAfterMisdirectedWrite,
  // The watch checker applied a command that the nodes ignore.
  kStaleLeaseCommandIgnored,
  // The operator reused the ID of a former member.
  kFormerMemberNotReused,
  // The change turned the healed nodes into a minority.
  kHealedDuringMembershipChange,
  // L3 started timing the election too early.
  kHealedDuringSlowSync,
  // L3 allowed no time for the additional messages.
  kSplitPromiseAfterHealing,
  // L1 expected a write from a node that was not yet a voter.
  kPromotedAfterHealing,
  // L3 expected a leader.
  kBootstrapFailed,
  // B2 ignored that the view makes the node look alive.
  kLateViewOfDeadNode,

  // Damage, stalls and verification.
  kValueRepaired,
  kValueNotRewritable,
  kValueFetchTimedOut,
  kValueLostEverywhere,
  kReadFoundDamage,
  kWatchFoundDamage,
  kResponseLost,
  kApplierAwaitedValue,
  kSnapshotHadDamagedValue,
  kDamagedStateReplaced,
  kDamagedStateDiscarded,
  kRepairedWhileIdle,
  kStalledLeaderHandedOver,
  kDamagedLeaderHandedOver,
  kVerifiedRemoval,
  kUnverifiedRemovalRejected,
  kNoIntactVoter,

  // Read errors that pass.
  kReadFailed,
  kStartedWithUnreadVotes,
  kMajorityHasUnreadVotes,
  kExitedAfterFailedRead,

  // Connections between members.
  kNewerMemberAdmitted,  // A node admits a member that its configuration does not list yet.
  kRemovalReportedByPeer,

  kAllowanceExceeded,
  kAllowanceExceededWithRequestId,
  kAllowanceExceededInSession,
  kClusterVersionRaised,
};
inline constexpr size_t kNumCoveragePoints =
    static_cast<size_t>(CoveragePoint::kClusterVersionRaised) + 1;

absl::string_view NameOf(CoveragePoint point);

class Coverage {
 public:
  void Hit(CoveragePoint point) { ++counts_[static_cast<size_t>(point)]; }
  void Add(const Coverage& other);

  uint64_t Count(CoveragePoint point) const { return counts_[static_cast<size_t>(point)]; }
  // Returns one line per coverage point, with its count and name.
  std::string FormatTable() const;
  // Returns the comma-separated names of the points that were never reached.
  std::string FormatMissingPoints() const;

 private:
  std::array<uint64_t, kNumCoveragePoints> counts_{};
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_WORLD_COVERAGE_H_
