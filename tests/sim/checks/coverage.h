// Situations that a sweep must reach: a sweep in which nobody was ever cut off while it led says
// nothing about that. Runs count them, sweeps add them up and can fail for those that never came.
#ifndef SYNOD_TESTS_SIM_CHECKS_COVERAGE_H_
#define SYNOD_TESTS_SIM_CHECKS_COVERAGE_H_

#include <array>
#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::sim {

enum class CoveragePoint {
  // Elections.
  kTwoLeadersAlive,        // two processes that both think they lead
  kMinorityLeaderStopped,  // a leader without a quorum steps down
  kStalledLeaderStopped,   // a leader whose log hangs steps down
  kLeaderPaused,           // a leader's process is frozen
  kDuelingProposers,       // two nodes prepare at the same time
  kPrepareRejected,        // a candidate learns of a higher ballot
  kLeaderCrashed,
  kPromiseRemainderRequested,  // a leader has got further, and asks for votes that had found no
                               // room
  // Phase 2 and learning.
  kValueReproposed,      // a new leader proposes what a promise reported
  kGapFilled,            // a no-op between slots that promises reported
  kVoteReplaced,         // an acceptor accepts at a higher ballot in a slot it voted in before
  kLearnedFromPeer,      // chosen values are fetched from a peer
  kAcceptRetransmitted,  // an Accept is sent again
  kForwardedTwice,       // a Forward arrives twice
  // Crashes and disks.
  kWriteTorn,   // a crash leaves half a sector's write
  kSectorLost,  // a crash loses a write that no sync covered
  kDirectoryEntryLost,
  kWriteFailed,  // and the process stops
  kSyncFailed,
  kDiskFull,
  kCrashInRecovery,  // a process dies before it has joined
  kAllDown,          // no process runs
  kLogTruncated,     // segments of the log are freed
  // Members, snapshots, repair.
  kNonVotingAdded,
  kPromoted,
  kMemberRemoved,
  kLeaderRemovalRequested,  // a leader that the newest configuration leaves out
  kChangeSuperseded,        // a change of configuration that came too late
  kTransferred,             // a leader asked another to lead
  kSnapshotInstalled,
  kSnapshotWithNewConfiguration,  // one that brings a configuration its receiver had not seen
  kSnapshotStreamBroken,
  kDownloadResumed,          // by the next stream, with the whole files of the one before
  kDownloadResumedLater,     // ... by a later fetch, perhaps of a later life
  kSnapshotExpired,          // its giver has forgotten it
  kCorruptFileRejected,      // a file of a download does not match its checksum
  kCorruptSnapshotRejected,  // a complete download cannot be opened any more
  kSnapshotObsolete,         // the state caught up while its successor was fetched
  kCrashBeforeTruncation,    // ... of the log, with a complete download: the next start goes on
  kCrashBeforeSwap,          // ... of the states, with the log truncated: likewise
  kFetchFailed,
  kStateDamaged,         // an engine's files are damaged; it begins anew
  kStateControlDamaged,  // nobody knows which state counts; the operator removes both
  kLostVoteReported,     // a log opens and names votes it has lost
  kLostSlotsReported,    // ... and does not even know in which slots
  kRepaired,             // and may forget that
  kRepairInElection,     // a promise names lost votes
  kWipedNodeStopped,
  kEngineLost,
  kApplyStalled,
  // Clients.
  kClientTimedOut,
  kLateResponse,           // for a client that has given up
  kAmbiguousWriteApplied,  // a write without an answer is in the log
  kReadByFollower,         // a linearizable read answered by a node that does not lead
  kStaleReadServed,        // a serializable read shows an old revision
  kCompactedReadRejected,
  kOverloaded,     // a bounded queue refuses
  kStoreCompared,  // for a leader that compares its members
  // Request IDs.
  kRetryDeduplicated,
  kEvictedRequestIdRejected,
  kWatchedEmptyRevision,  // a watcher passes a revision that only made room for request IDs
  // Balancers.
  kBalancersDisagree,       // two know different leaders
  kStaleLeaderRouted,       // a write goes to a leader that is none any more
  kStaleLeaderForwarded,    // and is done by way of the new one
  kUnprocessedCallRetried,  // nobody took the call, so that another node may
  kLostReadRetried,         // a read is repeated when its connection broke
  kLostWriteNotRetried,     // and a write is not
  kBackendEjected,
  kNoBackendAvailable,  // no node to send a call to
  kBalancerCrashedWithCalls,
  kReadWaited,  // a serializable read whose node is behind what its client has seen
  // Watchers.
  kWatcherMoved,      // goes on at another node
  kWatcherBlocked,    // does not read for a while
  kWatcherCompacted,  // and misses what was compacted
};
inline constexpr size_t kNumCoveragePoints =
    static_cast<size_t>(CoveragePoint::kWatcherCompacted) + 1;

absl::string_view NameOf(CoveragePoint point);

class Coverage {
 public:
  void Hit(CoveragePoint point) { ++counts_[static_cast<size_t>(point)]; }
  void Add(const Coverage& other);

  uint64_t Count(CoveragePoint point) const { return counts_[static_cast<size_t>(point)]; }
  // A line per situation: how often, and its name.
  std::string Table() const;
  // Names of those that never came, separated by commas.
  std::string Missing() const;

 private:
  std::array<uint64_t, kNumCoveragePoints> counts_{};
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_COVERAGE_H_
