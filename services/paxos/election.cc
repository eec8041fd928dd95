#include "services/paxos/election.h"

#include <algorithm>
#include <utility>

namespace synod::paxos {
namespace {

// An early pre-vote is denied by the followers that have not yet noticed the leader's failure, so
// it is repeated up to this many times.
constexpr int kMaxEarlyPreVotes = 8;

int RandomizedTimeout(int election_ticks, Random& random) {
  const auto ticks = static_cast<uint64_t>(election_ticks);
  return static_cast<int>(random.Between(ticks, ticks + (ticks + 1) / 2));
}

}  // namespace

Election::Election(const ConfigurationHistory* configurations, NodeId self, int election_ticks,
                   Ballot promised, Random random)
    : configurations_(configurations),
      self_(self),
      election_ticks_(election_ticks),
      random_(std::move(random)),
      timeout_ticks_(RandomizedTimeout(election_ticks, random_)),
      highest_round_(promised.round) {}

bool Election::HasLiveLeader() const {
  return leader_ballot_ && (role_ == Role::kLeader || ticks_since_contact_ < election_ticks_);
}

bool Election::Tick() {
  if (role_ == Role::kLeader) return false;
  ++ticks_since_contact_;
  ++elapsed_ticks_;
  if (early_pre_votes_left_ > 0 && elapsed_ticks_ >= early_timeout_ticks_) {
    --early_pre_votes_left_;
    early_timeout_ticks_ = 1;
    return true;
  }
  return elapsed_ticks_ >= timeout_ticks_;
}

void Election::ScheduleEarlyPreVotes(int delay_ticks) {
  early_pre_votes_left_ = kMaxEarlyPreVotes;
  early_timeout_ticks_ = delay_ticks;
}

void Election::ObserveBallot(const Ballot& ballot) {
  highest_round_ = std::max(highest_round_, ballot.round);
}

PreVote Election::StartPreVote(Slot chosen_through) {
  role_ = Role::kPreVoting;
  leader_ballot_ = Ballot();
  elapsed_ticks_ = 0;
  timeout_ticks_ = RandomizedTimeout(election_ticks_, random_);
  pre_vote_ballot_ = {highest_round_ + 1, self_};
  granted_by_ = Tally();
  return {pre_vote_ballot_, chosen_through};
}

bool Election::OnPreVoteReply(NodeId from, const PreVoteReply& reply, Slot chosen_through) {
  ObserveBallot(reply.promised);
  if (role_ != Role::kPreVoting || reply.ballot != pre_vote_ballot_ || !reply.granted) return false;
  granted_by_.Add(from);
  return configurations_->IsQuorumInAllConfigurations(granted_by_, chosen_through);
}

Ballot Election::StartPrepare() {
  role_ = Role::kPreparing;
  leader_ballot_ = Ballot();
  elapsed_ticks_ = 0;
  CancelEarlyPreVotes();
  ++highest_round_;
  return {highest_round_, self_};
}

void Election::OnElected(const Ballot& ballot) {
  role_ = Role::kLeader;
  leader_ballot_ = ballot;
  ticks_since_contact_ = 0;
}

void Election::OnLeaderMessage(const Ballot& ballot) {
  ObserveBallot(ballot);
  ticks_since_contact_ = 0;
  CancelEarlyPreVotes();
  BecomeFollower(ballot);
}

void Election::OnPromised(const Ballot& ballot) {
  ObserveBallot(ballot);
  if (ballot.node == self_) return;
  ticks_since_contact_ = 0;
  CancelEarlyPreVotes();
  BecomeFollower(ballot == leader_ballot_ ? ballot : Ballot());
}

void Election::StepDown(int ticks_since_contact) {
  ticks_since_contact_ = ticks_since_contact;
  timeout_ticks_ = RandomizedTimeout(election_ticks_, random_);
  BecomeFollower(Ballot());
}

void Election::BecomeFollower(const Ballot& leader_ballot) {
  role_ = Role::kFollower;
  leader_ballot_ = leader_ballot;
  elapsed_ticks_ = 0;
}

}  // namespace synod::paxos
