// Records this member's elections for `synodctl paxos trace --election` and the balancer's
// timeline. Only the winner observes an election. The other members fetch a copy of its record, so
// that any member can show it, even after the winner has failed.
//
// A record has a bounded size, contains no keys or values, and is kept only in memory.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_NODE_ELECTION_RECORDER_H_
#define SYNOD_SERVICES_NODE_ELECTION_RECORDER_H_

#include <cstddef>
#include <functional>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "services/paxos/election_observer.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::node {

class ElectionRecorder final : public paxos::ElectionObserver {
 public:
  // Leaves room for both replies of the largest number of voters. The oldest steps are dropped.
  static constexpr int kMaxSteps = 2 * paxos::Configuration::kMaxVoters + 16;
  static constexpr int kMaxSlotRanges = 32;
  // How long a new leader that is already serving still records late replies.
  static constexpr absl::Duration kLateReplyPeriod = absl::Seconds(5);

  // `name_of` must not call the recorder. `clock` must outlive the recorder.
  ElectionRecorder(NodeId self, std::function<std::string(NodeId)> name_of, const Clock* clock)
      : self_(self), name_of_(std::move(name_of)), clock_(*clock) {}

  cluster::v1::Elections Report() const;

  // Returns the ballot of the leader whose record should be fetched now, or nullopt if the copy is
  // complete or is already being fetched. The caller must pass the result to EndFetch().
  std::optional<paxos::Ballot> BeginFetch();
  void EndFetch(const paxos::Ballot& leader, absl::StatusOr<cluster::v1::Election> record);

  void OnFollow(const paxos::Ballot& leader) override;
  void OnTrigger(paxos::ElectionTrigger trigger) override;
  void OnPreVote(const paxos::PreVote& pre_vote,
                 const paxos::Configuration& configuration) override;
  void OnPrepare(const paxos::Prepare& prepare, const paxos::Configuration& configuration) override;
  void OnPreVoteReply(NodeId from, const paxos::PreVoteReply& reply) override;
  void OnPromise(NodeId from, const paxos::Promise& promise) override;
  void OnRejected(NodeId from, const paxos::BallotRejected& rejection) override;
  void OnElected() override;
  void OnRepropose(const paxos::Accept& accept, const paxos::Ballot& vote,
                   bool is_barrier) override;
  void OnServing() override;

 private:
  using Step = cluster::v1::Election::Step;

  // All attempts of this member to become the leader since it last knew a leader.
  struct Candidacy {
    cluster::v1::Election record = {};
    MonotonicTime start = {};
    std::vector<NodeId> voters = {};
    paxos::Ballot pre_vote = {};  // Unset unless a pre-vote is in progress.
    std::set<NodeId> pre_vote_replies = {};
    paxos::Ballot ballot = {};  // The ballot of the last Prepare.
    // The voters that have replied to that Prepare, and whether the reply left no votes out.
    std::map<NodeId, bool> prepare_replies = {};
    Slot next_slot = {};  // The first slot above the watermark that the record does not cover.
    bool is_elected = false;
    std::optional<MonotonicTime> serving_since = {};
  };

  Candidacy& StartAttempt(const paxos::Configuration& configuration)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Returns whether events at `ballot` belong in the record of the candidacy.
  bool IsRecording(const paxos::Ballot& ballot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // These methods require a candidacy.
  Step& AddStep(const char* name, NodeId member) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void AddSlots(cluster::v1::Election::Slots slots) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  cluster::v1::Election OwnRecord() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const char* Cause() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  std::string FormatBallot(const paxos::Ballot& ballot) const;

  const NodeId self_;
  const std::function<std::string(NodeId)> name_of_;
  const Clock& clock_;

  mutable absl::Mutex mutex_;
  paxos::Ballot leader_ ABSL_GUARDED_BY(mutex_);  // The last known leader, which may have failed.
  std::optional<paxos::ElectionTrigger> trigger_ ABSL_GUARDED_BY(mutex_);
  std::optional<Candidacy> candidacy_ ABSL_GUARDED_BY(mutex_);
  // The election of `leader_`, unless it is in `candidacy_`.
  std::optional<cluster::v1::Election> last_ ABSL_GUARDED_BY(mutex_);
  bool is_fetching_ ABSL_GUARDED_BY(mutex_) = false;  // From `leader_`.
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_ELECTION_RECORDER_H_
