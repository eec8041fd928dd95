// Tests for the conditions under which a single replica rejects requests or steps down.
#include "services/paxos/replica.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <set>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

template <class Body>
std::vector<Body> MessagesSentTo(const std::vector<Message>& messages, NodeId to) {
  std::vector<Body> matches;
  for (const Message& message : messages) {
    const auto* body = std::get_if<Body>(&message.body);
    if (body != nullptr && message.to == to) matches.push_back(*body);
  }
  return matches;
}

TEST(ReplicaTest, RejectsRequestsWithoutLeader) {
  ReplicaHarness replica(1);
  EXPECT_EQ(replica->Propose({{NodeId(1), 1}, "a"}), Admission::kNoLeader);
  EXPECT_EQ(replica->Read(1), Admission::kNoLeader);
}

TEST(ReplicaTest, OnlyVoterLeadsAfterOneTickUnlessItIsNew) {
  for (const Slot applied : {Slot(), Slot(1)}) {
    RecoveredState recovered = VoterState();
    recovered.configurations = ConfigurationHistory(testing::ConfigurationOf({NodeId(1)}));
    recovered.applied = applied;
    ReplicaHarness replica(1, std::move(recovered));
    replica->Tick();
    replica.ProcessReady();
    EXPECT_EQ(replica->status().leader_serving, applied > Slot());
  }
}

TEST(ReplicaTest, OnlyVoterKeepsLeadingWhileItsLogStallsBriefly) {
  RecoveredState recovered = VoterState();
  recovered.configurations = ConfigurationHistory(testing::ConfigurationOf({NodeId(1)}));
  recovered.applied = Slot(1);
  ReplicaHarness replica(1, std::move(recovered), {.self = NodeId(1), .log_stall_ticks = 10});
  replica->Tick();
  replica.ProcessReady();
  ASSERT_EQ(replica->Propose({{NodeId(1), 1}, "x"}), Admission::kAdmitted);
  ASSERT_NE(replica->TakeReady().token, 0u);  // This sync never finishes.
  for (int tick = 0; tick < 80; ++tick) replica->Tick();
  EXPECT_TRUE(replica->status().leader_serving);
  replica->Tick();
  EXPECT_FALSE(replica->status().leader_serving);
}

TEST(ReplicaTest, RejectsRequestsOverLimits) {
  ReplicaOptions options;
  options.max_pending_bytes = 1000;
  options.max_pending_reads = 2;
  ReplicaHarness replica(1, VoterState(), std::move(options));
  replica.BecomeLeader(2, Promise());
  EXPECT_EQ(replica->Propose({{NodeId(1), 1}, std::string(2000, 'x')}), Admission::kOverloaded);
  EXPECT_EQ(replica->Read(1), Admission::kAdmitted);
  EXPECT_EQ(replica->Read(2), Admission::kAdmitted);
  EXPECT_EQ(replica->Read(3), Admission::kOverloaded);
}

TEST(ReplicaTest, IgnoresBallotThatDoesNotBelongToSender) {
  ReplicaHarness replica(1);
  const Ballot receiver_ballot{1000, NodeId(1)};
  replica.Receive(2, Prepare{receiver_ballot, Slot()});
  replica.Receive(2, Accept{receiver_ballot, Slot(9), Value(), Slot(8)});
  replica.Receive(2, Heartbeat{receiver_ballot, Slot(9), 0, Slot(), false});
  EXPECT_EQ(replica->status().promised, Ballot());
  EXPECT_EQ(replica->status().leader_ballot, Ballot());
}

// By the time a node loses its state, all members listed in its command-line flags may have left
// the cluster. The node must therefore be able to catch up from any peer that contacts it.
TEST(ReplicaTest, CatchesUpFromAnySenderWhenStateIsMissing) {
  RecoveredState empty_state;
  empty_state.contacts = {NodeId(2)};
  ReplicaHarness replica(1, std::move(empty_state));
  replica.Receive(5, Heartbeat{{2, NodeId(5)}, Slot(9), 0, Slot(), false});
  std::set<NodeId> queried_peers;
  for (int tick = 0; tick < 20; ++tick) {
    replica->Tick();
    for (const Message& message : replica.ProcessReady()) {
      if (std::holds_alternative<LearnRequest>(message.body)) queried_peers.insert(message.to);
    }
  }
  EXPECT_EQ(queried_peers, (std::set{NodeId(2), NodeId(5)}));
}

// Returns the highest watermark that `messages` announce under a ballot. A follower would treat its
// votes at that ballot as chosen through this slot.
Slot AnnouncedWatermark(const std::vector<Message>& messages) {
  Slot watermark;
  for (const Accept& accept : MessagesSentTo<Accept>(messages, NodeId(2)))
    watermark = std::max(watermark, accept.chosen_through);
  for (const Heartbeat& heartbeat : MessagesSentTo<Heartbeat>(messages, NodeId(2)))
    watermark = std::max(watermark, heartbeat.chosen_through);
  return watermark;
}

// In the next three tests, the leader has proposed its barrier, a no-op, in slot 1.
TEST(ReplicaTest, LeaderStepsDownWhenItLearnsAnotherValueForItsProposal) {
  ReplicaHarness replica(1);
  replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica.Receive(3, Learned{{{Slot(1), ValueOf("from a higher ballot")}}, Slot(1)});
  EXPECT_EQ(replica->status().chosen_through, Slot(1));
  EXPECT_EQ(replica->status().role, Role::kFollower);
  EXPECT_EQ(AnnouncedWatermark(replica.ProcessReady()), Slot());
}

TEST(ReplicaTest, LeaderStepsDownWhenSnapshotCoversItsProposal) {
  ReplicaHarness replica(1);
  replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica->OnSnapshotInstalled(Slot(1), ConfigurationHistory(kThreeVoters));
  EXPECT_EQ(replica->status().chosen_through, Slot(1));
  EXPECT_EQ(replica->status().role, Role::kFollower);
  EXPECT_EQ(AnnouncedWatermark(replica.ProcessReady()), Slot());
}

TEST(ReplicaTest, LeaderContinuesWhenItLearnsItsOwnProposal) {
  ReplicaHarness replica(1);
  replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica.Receive(3, Learned{{{Slot(1), Value()}}, Slot(1)});
  EXPECT_EQ(replica->status().role, Role::kLeader);
  EXPECT_EQ(AnnouncedWatermark(replica.ProcessReady()), Slot(1));
}

TEST(ReplicaTest, DropsMessagesForOtherNodes) {
  ReplicaHarness replica(1);
  replica->Step({NodeId(2), NodeId(3), Prepare{{1000, NodeId(2)}, Slot()}});
  EXPECT_EQ(replica->status().promised, Ballot());
}

TEST(ReplicaTest, RejectedForwardedCommandsAreReportedAndNeverProposed) {
  ReplicaHarness replica(1);
  const Ballot ballot = replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica.Receive(2, Accepted{ballot, Slot(1)});
  const Forward forward{ballot, 1, 1, {{{NodeId(2), 7}, "a"}, {{NodeId(2), 8}, "b"}}};
  replica->SetRejectCommands(true);
  replica.Receive(2, forward);
  const std::vector<CommandsRejected> rejections =
      MessagesSentTo<CommandsRejected>(replica.ProcessReady(), NodeId(2));
  ASSERT_EQ(rejections.size(), 1u);
  EXPECT_EQ(rejections[0].sequences, (std::vector<uint64_t>{7, 8}));

  replica->SetRejectCommands(false);
  replica.Receive(2, forward);
  replica.Receive(2, Forward{ballot, 1, 2, {{{NodeId(2), 9}, "c"}}});
  const std::vector<Accept> accepts = MessagesSentTo<Accept>(replica.ProcessReady(), NodeId(2));
  ASSERT_EQ(accepts.size(), 1u);
  EXPECT_EQ(accepts[0].value, Value::FromCommands({{{NodeId(2), 9}, "c"}}));
}

TEST(ReplicaTest, ReadRequestFromFollowerConfirmsLeadership) {
  ReplicaHarness replica(1);
  const Ballot ballot = replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica.Receive(2, Accepted{ballot, Slot(1)});
  const auto count_replies = [&](uint64_t from, const ReadRequest& request) {
    replica.Receive(from, request);
    return MessagesSentTo<ReadReply>(replica.ProcessReady(), NodeId(from)).size();
  };
  EXPECT_EQ(count_replies(2, {ballot, 1, true}), 1u);  // {ballot, read_id, confirms_leader}
  EXPECT_EQ(count_replies(2, {ballot, 2, false}), 0u) << "the follower may have lost a promise";
  EXPECT_EQ(count_replies(2, {BallotOf(ballot.round + 1, 3), 3, true}), 0u)
      << "the follower has a different leader";
  EXPECT_EQ(count_replies(4, {ballot, 4, true}), 0u) << "the sender is not a voter";
}

// A follower's promise says that some slots are chosen. The follower then fails, and no other node
// has the values of those slots. A quorum keeps acknowledging heartbeats, but the leader can never
// serve requests and must step down.
TEST(ReplicaTest, LeaderStepsDownWhenCatchUpStalls) {
  ReplicaHarness replica(1);
  const Ballot ballot =
      replica.BecomeLeader(2, {.ballot = {}, .chosen_through = Slot(5), .accepted = {}});
  ASSERT_EQ(replica->status().role, Role::kLeader);
  for (int tick = 0; tick < 20 && replica->status().role == Role::kLeader; ++tick) {
    replica->Tick();
    replica.ProcessReady();
    replica.Receive(3, HeartbeatReply{ballot, 1, Slot(), Slot()});
  }
  EXPECT_NE(replica->status().role, Role::kLeader);
}

// Returns a replica that follows node 1.
ReplicaHarness FollowerOfNode1(uint64_t self) {
  ReplicaHarness replica(self, VoterState(BallotOf(1)));
  replica.Receive(1, Heartbeat{BallotOf(1), Slot(), 0, Slot()});
  return replica;
}

// Advances the clock and returns the number of pre-votes that the replica has started.
size_t CountPreVotes(ReplicaHarness& replica, int ticks) {
  for (int tick = 0; tick < ticks; ++tick) replica->Tick();
  return MessagesSentTo<PreVote>(replica.ProcessReady(), NodeId(1)).size();
}

TEST(ReplicaTest, FollowersOfDeadLeaderStartPreVotesInOrderOfId) {
  ReplicaHarness first = FollowerOfNode1(2);
  ReplicaHarness second = FollowerOfNode1(3);
  first->OnPeerDown(NodeId(1));
  second->OnPeerDown(NodeId(1));
  EXPECT_EQ(CountPreVotes(first, 0), 1u);
  EXPECT_EQ(CountPreVotes(second, 0), 0u);
  EXPECT_EQ(CountPreVotes(second, 1), 1u);
}

TEST(ReplicaTest, LaggingFollowerOfDeadLeaderStartsPreVoteLast) {
  ReplicaHarness replica = FollowerOfNode1(2);
  replica.Receive(1, Heartbeat{BallotOf(1), Slot(9), 0, Slot()});
  replica->OnPeerDown(NodeId(1));
  EXPECT_EQ(CountPreVotes(replica, 2), 0u);
  EXPECT_EQ(CountPreVotes(replica, 1), 1u);
}

TEST(ReplicaTest, FollowerThatFetchesSnapshotLetsOthersCampaignFirst) {
  for (const bool is_leader_down : {false, true}) {
    ReplicaHarness replica = FollowerOfNode1(2);
    replica.Receive(3, SnapshotOffer{Slot(9)});
    replica.Receive(1, Heartbeat{BallotOf(1), Slot(9), 0, Slot()});
    if (is_leader_down) replica->OnPeerDown(NodeId(1));
    const int timeout = ReplicaOptions().election_ticks;
    EXPECT_EQ(CountPreVotes(replica, 2 * timeout - 1), 0u);
    EXPECT_FALSE(replica->status().leader);
    EXPECT_GT(CountPreVotes(replica, 3 * timeout / 2), 0u);
  }
}

TEST(ReplicaTest, RepeatsEarlyPreVoteOnlyForLimitedTime) {
  ReplicaHarness replica = FollowerOfNode1(3);
  replica->OnPeerDown(NodeId(1));
  EXPECT_EQ(CountPreVotes(replica, 8), 8u);
  EXPECT_EQ(CountPreVotes(replica, 8), 0u);
}

TEST(ReplicaTest, GrantsPreVoteOnlyWhileLeaderIsReportedDown) {
  ReplicaHarness replica = FollowerOfNode1(3);
  const auto grants_pre_vote = [&] {
    replica.Receive(2, PreVote{BallotOf(2, 2), Slot()});
    return MessagesSentTo<PreVoteReply>(replica.ProcessReady(), NodeId(2)).at(0).granted;
  };
  replica->OnPeerDown(NodeId(2));
  EXPECT_FALSE(grants_pre_vote()) << "node 2 is not the leader";
  replica->OnPeerDown(NodeId(1));
  EXPECT_TRUE(grants_pre_vote());
  EXPECT_EQ(CountPreVotes(replica, 5), 0u) << "node 3 must not compete with node 2";
  replica.Receive(1, Heartbeat{BallotOf(1), Slot(), 0, Slot()});
  EXPECT_FALSE(grants_pre_vote());
}

TEST(ReplicaTest, ReadRoundsSkipNonVotingMembers) {
  std::vector<ConfigMember> members = kThreeVoters.members();
  members.push_back({NodeId(4), false, 0, ""});
  RecoveredState recovered = VoterState();
  recovered.configurations = ConfigurationHistory(Configuration(std::move(members)));
  ReplicaHarness replica(1, std::move(recovered));
  const Ballot ballot = replica.BecomeLeader(2, Promise());
  replica.ProcessReady();
  replica.Receive(2, Accepted{ballot, Slot(1)});

  // The first round also announces the new watermark, which node 4 needs for its read.
  replica.Receive(4, ReadRequest{ballot, 1, false});
  const auto announcements = MessagesSentTo<Heartbeat>(replica.ProcessReady(), NodeId(4));
  ASSERT_EQ(announcements.size(), 1u);
  EXPECT_EQ(announcements[0].chosen_through, Slot(1));
  EXPECT_EQ(announcements[0].read_round, 0u);
  replica.Receive(2, HeartbeatReply{ballot, 2, Slot(1), Slot()});
  EXPECT_EQ(MessagesSentTo<ReadReply>(replica.ProcessReady(), NodeId(4)).size(), 1u);

  replica.Receive(4, ReadRequest{ballot, 2, false});
  const std::vector<Message> sent = replica.ProcessReady();
  EXPECT_EQ(MessagesSentTo<Heartbeat>(sent, NodeId(2)).size(), 1u);
  EXPECT_EQ(MessagesSentTo<Heartbeat>(sent, NodeId(4)).size(), 0u);
}

}  // namespace
}  // namespace synod::paxos
