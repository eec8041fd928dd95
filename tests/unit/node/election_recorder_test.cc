// Runs elections on a real replica, and checks their record and its description.
#include "services/node/election_recorder.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/diagnosis/election.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::node {
namespace {

using paxos::BallotOf;
using paxos::ValueOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

std::vector<std::string> StepsOf(const cluster::v1::Election& election) {
  std::vector<std::string> steps;
  for (const auto& step : election.steps())
    steps.push_back(absl::StrCat(step.name(), " ", step.member()));
  return steps;
}

class ElectionRecorderTest : public ::testing::Test {
 protected:
  static constexpr paxos::Ballot kOldBallot = {1, NodeId(1)};
  static constexpr paxos::Ballot kNewBallot = {2, NodeId(2)};

  void Receive(uint64_t from, paxos::MessageBody body) {
    clock_.Advance(absl::Milliseconds(1));
    replica_.Receive(from, std::move(body));
    replica_.ProcessReady();
  }

  void Follow(paxos::Ballot ballot) {
    Receive(ballot.node.value(), paxos::Heartbeat{ballot, Slot(), 0, Slot()});
  }

  void TickUntilNextPreVote() {
    const auto is_pre_vote = [](const paxos::Message& message) {
      return std::holds_alternative<paxos::PreVote>(message.body);
    };
    while (std::ranges::none_of(replica_.ProcessReady(), is_pre_vote)) replica_->Tick();
  }

  // Makes n2 send Prepare at kNewBallot, after the leader n1 has died.
  void PrepareAfterCrash() {
    Follow(kOldBallot);
    replica_->OnPeerDown(NodeId(1));
    Receive(3, paxos::PreVoteReply{kNewBallot, true, kOldBallot, Slot()});
  }

  cluster::v1::Election Last() const { return recorder_->Report().last(); }

  testing::ManualClock clock_;
  const std::shared_ptr<ElectionRecorder> recorder_ = std::make_shared<ElectionRecorder>(
      NodeId(2), [](NodeId id) { return absl::StrCat("n", id.value()); }, &clock_);
  paxos::ReplicaHarness replica_{2, paxos::VoterState(), {.self = {}, .observer = recorder_}};
};

TEST_F(ElectionRecorderTest, RecordsPromisesAndRecoveredSlots) {
  Receive(1, paxos::Accept{kOldBallot, Slot(2), ValueOf("secret"), Slot()});
  PrepareAfterCrash();
  Receive(3,
          paxos::Promise{kNewBallot,
                         Slot(1),
                         {{Slot(3), kOldBallot, ValueOf("b")}, {Slot(5), kOldBallot, ValueOf("c")}},
                         Slot(1)});
  Receive(3, paxos::Learned{{{Slot(1), ValueOf("a")}}, Slot(1)});
  for (Slot slot(2); slot <= Slot(6); ++slot) Receive(3, paxos::Accepted{kNewBallot, slot});

  EXPECT_THAT(StepsOf(Last()), ElementsAre("pre-vote n2", "granted n3", "prepare n2", "promise n2",
                                           "promise n3", "elected n2", "accept n2", "serving n2"));
  EXPECT_EQ(diagnosis::SummarizeElection(Last()),
            "n2 lost its connection to the leader, n1. "
            "Prepare at 1.000 ms: ballot 2.n2, for all slots after 0. "
            "Promise from n2 at 1.000 ms: chosen through slot 0; accepted 1 value in slot 2 at "
            "ballot 1.n1. "
            "Promise from n3 at 2.000 ms: chosen through slot 1; accepted 2 values in slots 3-5 at "
            "ballots up to 1.n1. No reply from n1. "
            "Recovery: slot 1 learned, slots 2-3 re-proposed (2 commands from ballot 1.n1), slot 4 "
            "no-op, slot 5 re-proposed (1 command from ballot 1.n1), slot 6 barrier. "
            "Serving at 8.000 ms.");
  EXPECT_THAT(Last().SerializeAsString(), ::testing::Not(HasSubstr("secret")));
  EXPECT_FALSE(recorder_->Report().has_candidacy());
}

TEST_F(ElectionRecorderTest, RecordsLatePromiseOnceAndThenStopsChanging) {
  PrepareAfterCrash();
  Receive(3, paxos::Promise{kNewBallot, Slot(), {}});
  Receive(3, paxos::Accepted{kNewBallot, Slot(1)});
  for (int i = 0; i < 2; ++i) Receive(1, paxos::Promise{kNewBallot, Slot(), {}});
  ASSERT_EQ(Last().steps_size(), 9);
  EXPECT_TRUE(Last().steps(8).late());
  EXPECT_THAT(Last().silent_voters(), ElementsAre());
  EXPECT_FALSE(Last().complete());

  clock_.Advance(ElectionRecorder::kLateReplyPeriod);
  Receive(1, paxos::BallotRejected{kNewBallot, BallotOf(9)});
  EXPECT_TRUE(Last().complete());
  EXPECT_EQ(Last().steps_size(), 9);

  // The record survives the loss of the leadership, until there is another leader.
  TickUntilNextPreVote();
  EXPECT_EQ(Last().steps_size(), 9);
  EXPECT_EQ(recorder_->Report().candidacy().cause(), "stepped-down");
  Follow(BallotOf(9));
  EXPECT_EQ(recorder_->Report().ByteSizeLong(), 0);
}

TEST_F(ElectionRecorderTest, KeepsRejectionOfEarlierBallot) {
  PrepareAfterCrash();
  Receive(3, paxos::BallotRejected{kNewBallot, BallotOf(4, 3)});
  TickUntilNextPreVote();
  Receive(1, paxos::PreVoteReply{BallotOf(5, 2), false, {}, {}});
  Receive(3, paxos::PreVoteReply{BallotOf(5, 2), true, {}, {}});
  Receive(3, paxos::Promise{BallotOf(5, 2), Slot(), {}});

  EXPECT_THAT(StepsOf(Last()),
              ElementsAre("pre-vote n2", "granted n3", "prepare n2", "promise n2", "rejected n3",
                          "pre-vote n2", "denied n1", "granted n3", "prepare n2", "promise n2",
                          "promise n3", "elected n2", "accept n2"));
  EXPECT_EQ(Last().ballot().round(), 5);
  EXPECT_THAT(diagnosis::SummarizeElection(Last()),
              HasSubstr("Rejection from n3 at 2.000 ms: has promised the higher ballot 4.n3."));
}

TEST_F(ElectionRecorderTest, TransferSkipsPreVote) {
  Follow(kOldBallot);
  Receive(1, paxos::TakeOver{kOldBallot});
  const cluster::v1::Election candidacy = recorder_->Report().candidacy();
  EXPECT_EQ(diagnosis::DescribeCause(candidacy), "The leader, n1, asked n2 to take over.");
  EXPECT_THAT(StepsOf(candidacy), ElementsAre("prepare n2", "promise n2"));
}

TEST_F(ElectionRecorderTest, KeepsOnlyLatestPreVoteWithoutQuorum) {
  Follow(kOldBallot);
  for (int i = 0; i < 100; ++i) {
    TickUntilNextPreVote();
    Receive(3, paxos::PreVoteReply{kNewBallot, false, {}, {}});
  }
  const cluster::v1::Election candidacy = recorder_->Report().candidacy();
  EXPECT_EQ(candidacy.cause(), "timeout");
  EXPECT_THAT(StepsOf(candidacy), ElementsAre("pre-vote n2", "denied n3"));
  EXPECT_EQ(candidacy.failed_pre_votes(), 99);
  EXPECT_THAT(candidacy.silent_voters(), ElementsAre("n1"));
}

TEST_F(ElectionRecorderTest, BoundsStepsAndSlotRanges) {
  for (uint64_t round = 1; round <= 100; ++round) {
    TickUntilNextPreVote();
    Receive(3, paxos::PreVoteReply{BallotOf(round, 2), true, {}, {}});
  }
  paxos::Promise promise{BallotOf(100, 2), Slot(), {}};
  for (uint64_t slot = 2; slot <= 100; slot += 2)
    promise.accepted.push_back({Slot(slot), kOldBallot, ValueOf("a")});
  Receive(3, promise);

  const cluster::v1::Election last = Last();
  EXPECT_EQ(last.steps_size(), ElectionRecorder::kMaxSteps);
  EXPECT_EQ(last.omitted_steps(), 403 - ElectionRecorder::kMaxSteps);
  ASSERT_EQ(last.slots_size(), ElectionRecorder::kMaxSlotRanges + 1);
  EXPECT_THAT(diagnosis::SummarizeElection(last),
              HasSubstr("slot 31 no-op, slots 32-100 mixed, slot 101 barrier."));
}

TEST_F(ElectionRecorderTest, FollowerFetchesRecordUntilItIsComplete) {
  EXPECT_EQ(recorder_->BeginFetch(), std::nullopt);
  Follow(kOldBallot);
  cluster::v1::Election record;
  record.mutable_ballot()->set_node(1);
  for (const uint64_t round : {7, 1}) {
    ASSERT_EQ(recorder_->BeginFetch(), kOldBallot);
    EXPECT_EQ(recorder_->BeginFetch(), std::nullopt);
    record.mutable_ballot()->set_round(round);
    recorder_->EndFetch(kOldBallot, record);
    EXPECT_EQ(recorder_->Report().has_last(), round == kOldBallot.round);
  }
  ASSERT_EQ(recorder_->BeginFetch(), kOldBallot);
  record.set_complete(true);
  recorder_->EndFetch(kOldBallot, record);
  EXPECT_EQ(recorder_->BeginFetch(), std::nullopt);

  // The copy outlives the leader.
  replica_->OnPeerDown(NodeId(1));
  EXPECT_TRUE(Last().complete());
}

TEST_F(ElectionRecorderTest, RepeatsFailedFetchAndIgnoresOutdatedOne) {
  Follow(kOldBallot);
  recorder_->EndFetch(recorder_->BeginFetch().value(), absl::UnavailableError(""));
  EXPECT_EQ(recorder_->BeginFetch(), kOldBallot);

  Follow(BallotOf(2, 3));
  recorder_->EndFetch(kOldBallot, absl::UnavailableError(""));
  EXPECT_EQ(recorder_->BeginFetch(), BallotOf(2, 3));
}

}  // namespace
}  // namespace synod::node
