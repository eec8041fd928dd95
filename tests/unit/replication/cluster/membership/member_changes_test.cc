// Tests for the forwarding and ordering of membership changes. The resulting configurations are
// tested in membership_rules_test.cc. Each entry passed to PublishProgress() is {member,
// incarnation, chosen_through, ticks since last contact}. An incarnation is the ID of a member's
// log.
#include "services/replication/cluster/membership/member_changes.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "services/replication/cluster/membership/membership_tracker.h"
#include "tests/support/manual_clock.h"
#include "tests/support/manual_workers.h"
#include "tests/unit/replication/cluster/membership/members.h"

namespace synod::cluster {
namespace {

using group::Failure;
using paxos::ConfigMember;
using paxos::Configuration;
using paxos::ConfigurationChange;
using paxos::ConfigurationHistory;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

constexpr uint64_t kPipeliningWindow = 4;  // Slots until a chosen change takes effect.
constexpr absl::Duration kTestElectionTimeout = absl::Seconds(1);
constexpr absl::Duration kTestRequestTimeout = absl::Seconds(60);
const NodeId kSelf(1);

class MemberChangesTest : public ::testing::Test {
 protected:
  MemberChangesTest() {
    tasks_.Start();
    SetLeader(kSelf);
    status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 0}});
    for (const uint64_t id : {2, 3}) status_cache_.SetLinkState(NodeId(id), true, MonotonicTime());
  }

  // Publishes a status that names `leader` as the leader. NodeId() means that there is no leader.
  void SetLeader(NodeId leader) {
    paxos::ReplicaStatus status;
    status.leader = leader;
    status.leader_ballot = {++ballot_round_, leader};
    status.leader_serving = leader == kSelf;
    status.chosen_through = chosen_through_;
    if (is_sealed_) status.sealed_slot = members_.Get().latest().chosen_at;
    status_cache_.Publish(status, clock_.Monotonic());
    tasks_.OnStatus(status);
  }

  // Marks the last proposed change as chosen and applies it. Then advances the log to the slot in
  // which the change takes effect.
  void ApplyLastProposal() {
    ConfigurationHistory history = members_.Get();
    chosen_through_ = chosen_through_.next();
    ASSERT_TRUE(history.Choose(chosen_through_,
                               paxos::Value::FromCommands({{{kSelf, chosen_through_.value()},
                                                            proposals_.back().Encode(),
                                                            paxos::CommandKind::kConfiguration}}),
                               kPipeliningWindow));
    members_.Set(std::move(history));
    chosen_through_ = chosen_through_ + kPipeliningWindow;
    SetLeader(kSelf);
  }

  void AdvanceTime(absl::Duration duration) {
    clock_.Advance(duration);
    tasks_.RunAfter(absl::ZeroDuration(), [] {});  // Wakes the task worker.
    workers_.Run();
  }

  // Calls `start_operation` with a completion callback and advances the clock until that callback
  // runs. Returns the value passed to the callback.
  template <class Result, class StartOperation>
  Result Await(StartOperation start_operation) {
    std::optional<Result> result;
    start_operation([&result](Result value) { result = std::move(value); });
    while (!result) AdvanceTime(absl::Milliseconds(10));
    return *std::move(result);
  }

  MemberOutcome Change(const MemberChange& change, bool forwarded = false) {
    return Await<MemberOutcome>(
        [&](auto done) { changes_.Change(change, Deadline(), forwarded, done); });
  }
  TransferOutcome MoveLeader(NodeId transferee) {
    return Await<TransferOutcome>(
        [&](auto done) { changes_.MoveLeader(transferee, Deadline(), done); });
  }
  void Resign() {
    Await<bool>([&](auto done) { changes_.Resign(Deadline(), [done] { done(true); }); });
  }

  MonotonicTime Deadline() const { return clock_.Monotonic() + kTestRequestTimeout; }

  testing::ManualClock clock_;
  Logger log_{{}, &clock_, [](absl::string_view) {}};
  testing::ManualWorkers workers_;
  group::LeaderTasks tasks_{&clock_, workers_.New(group::WorkerKind::kLeaderTasks)};
  Slot chosen_through_{100};
  uint64_t ballot_round_ = 0;
  bool is_sealed_ = true;
  StatusCache status_cache_{NodeStatus()};
  AppliedMembers members_{kSelf,
                          ConfigurationHistory(Configuration({Voter(1), Voter(2), Voter(3)})), 0};

  std::function<void(const group::ReadCallback&)> on_read_ = [](const group::ReadCallback& done) {
    done(Failure::kNone);
  };
  std::function<Failure()> on_propose_ = [this] {
    ApplyLastProposal();
    return Failure::kNone;
  };
  std::function<void(NodeId)> on_transfer_ = [this](NodeId transferee) { SetLeader(transferee); };
  std::function<absl::StatusOr<MemberOutcome>()> on_forward_ = [] { return MemberOutcome(); };
  std::vector<ConfigurationChange> proposals_;
  std::vector<NodeId> transfer_targets_;
  std::vector<NodeId> forward_targets_;
  std::map<NodeId, absl::StatusOr<kv::HashResponse>> hashes_;  // The default is a hash of zero.
  std::function<void(NodeId, HashCallback)> on_hash_ = [this](NodeId id, HashCallback done) {
    done(hashes_.try_emplace(id, kv::HashResponse()).first->second);
  };
  MemberChanges changes_{
      {kSelf, kTestElectionTimeout, 10},  // A member is unresponsive after 10 silent ticks.
      {&tasks_, &members_, &status_cache_, &log_, &clock_},
      {[this](MonotonicTime, const group::ReadCallback& done) { on_read_(done); },
       [this](const std::string& payload, MonotonicTime, const group::ProposeCallback& done) {
         proposals_.push_back(*ConfigurationChange::Parse(payload));
         done({on_propose_(), {}});
       },
       [this](NodeId transferee) {
         transfer_targets_.push_back(transferee);
         on_transfer_(transferee);
       },
       [this](NodeId leader, const MemberChange&, MonotonicTime, const auto& done) {
         forward_targets_.push_back(leader);
         done(on_forward_());
       },
       [] { return uint64_t{0xf00d}; },  // Stands in for the random source of member IDs.
       [] { return kv::Revision{7}; },
       [this](HashQuery query, HashCallback done) { on_hash_(query.member, std::move(done)); }}};
};

TEST_F(MemberChangesTest, LeaderProposesChangeBasedOnLatestConfiguration) {
  const MemberOutcome outcome = Change(AddMember{{PeerUrlOf(4)}, false});
  EXPECT_EQ(outcome.failure, Failure::kNone);
  EXPECT_EQ(outcome.rejection, MemberRejection::kNone);
  ASSERT_EQ(proposals_.size(), 1u);
  EXPECT_EQ(proposals_[0].base_slot, Slot());
  EXPECT_TRUE(proposals_[0].next.Contains(outcome.added_id));
  EXPECT_FALSE(proposals_[0].next.IsVoter(outcome.added_id));
  EXPECT_THAT(forward_targets_, IsEmpty());
}

TEST_F(MemberChangesTest, AcknowledgesRemovalOfVoterOnceItIsSealed) {
  is_sealed_ = false;
  std::optional<MemberOutcome> outcome;
  changes_.Change(RemoveMember{NodeId(3)}, Deadline(), false,
                  [&](MemberOutcome result) { outcome = std::move(result); });
  for (int i = 0; i < 100; ++i) AdvanceTime(absl::Milliseconds(100));
  ASSERT_EQ(proposals_.size(), 1u);
  EXPECT_FALSE(outcome);
  is_sealed_ = true;
  SetLeader(NodeId(2));  // The seal of a later leader counts too.
  AdvanceTime(absl::Milliseconds(100));
  ASSERT_TRUE(outcome);
  EXPECT_EQ(outcome->failure, Failure::kNone);
}

TEST_F(MemberChangesTest, RemovalOfVoterAndItsRepetitionTimeOutWithoutSeal) {
  is_sealed_ = false;
  EXPECT_EQ(Change(RemoveMember{NodeId(3)}).failure, Failure::kTimeout);
  EXPECT_EQ(Change(RemoveMember{NodeId(3)}).failure, Failure::kSuperseded);
  is_sealed_ = true;
  SetLeader(kSelf);
  EXPECT_EQ(Change(RemoveMember{NodeId(3)}).rejection, MemberRejection::kNotFound);
}

class CheckedRemovalTest : public MemberChangesTest {
 protected:
  CheckedRemovalTest() { SetProgress(Slot(100), Slot(100)); }

  void SetProgress(Slot second, Slot third) {
    status_cache_.PublishProgress({{NodeId(2), 72, second, 0}, {NodeId(3), 73, third, 0}});
  }
  // Waits for earlier results to expire, and removes member 3.
  MemberRejection Prune(NodeId kept = NodeId(2)) {
    AdvanceTime(absl::Minutes(1));
    return Change(RemoveMember{NodeId(3), {kept}}).rejection;
  }
};

TEST_F(CheckedRemovalTest, RejectsLaggingVoterUnlessItIsRemoved) {
  SetProgress(Slot(99), Slot(100));
  EXPECT_EQ(Prune(), MemberRejection::kNotInSync);
  EXPECT_EQ(Prune(kSelf), MemberRejection::kUnhealthy);
  SetProgress(Slot(100), Slot(1));
  EXPECT_EQ(Prune(), MemberRejection::kNone);
  EXPECT_EQ(proposals_.size(), 1u);
}

TEST_F(CheckedRemovalTest, RejectsDamagedVoterUnlessItIsRemoved) {
  hashes_[NodeId(2)] = absl::DataLossError("unreadable");
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
  hashes_[NodeId(2)] = kv::HashResponse{.hash = 1};
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
  std::swap(hashes_[NodeId(2)], hashes_[NodeId(3)]);
  EXPECT_EQ(Prune(), MemberRejection::kNone);
  EXPECT_EQ(proposals_.size(), 1u);
}

TEST_F(CheckedRemovalTest, LostValueBlocksRemovalOnlyIfMemberMayHaveCopy) {
  const kv::HashResponse partial{.hash = 1, .omitted = {1, 77, "lost-key"}};
  hashes_[kSelf] = hashes_[NodeId(2)] = partial;
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
  const auto prune_with = [&](absl::StatusOr<kv::HashResponse> hash) {
    hashes_[NodeId(3)] = std::move(hash);
    AdvanceTime(absl::Minutes(1));
    return Change(RemoveMember{NodeId(3), {kSelf, NodeId(2)}});
  };
  EXPECT_THAT(prune_with(kv::HashResponse()).detail, ::testing::HasSubstr("lost-key"));
  EXPECT_THAT(prune_with(absl::UnavailableError("down")).detail, ::testing::HasSubstr("lost-key"));
  EXPECT_THAT(proposals_, IsEmpty());
  EXPECT_EQ(prune_with(partial).rejection, MemberRejection::kNone);
}

TEST_F(CheckedRemovalTest, LostValueDoesNotBlockReplacementOfEmptyDisk) {
  status_cache_.SetLinkState(NodeId(3), false, MonotonicTime());
  members_.Set(ConfigurationHistory(Configuration({Voter(1), Voter(2), Voter(3, "n3")})));
  hashes_[kSelf] = hashes_[NodeId(2)] = kv::HashResponse{.omitted = {1, 77, "lost-key"}};
  EXPECT_EQ(Change(JoinMember{NodeId(9), "n3", {PeerUrlOf(3)}, false, NodeId(3)}).rejection,
            MemberRejection::kNone);
}

TEST_F(CheckedRemovalTest, UnconfirmedHashDoesNotVerifyVoter) {
  hashes_[kSelf] = hashes_[NodeId(3)] = absl::UnavailableError("restarting");
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
}

TEST_F(CheckedRemovalTest, StuckVoterDoesNotPreventItsRemoval) {
  on_hash_ = [](NodeId id, const HashCallback& done) {
    if (id != NodeId(3)) done(kv::HashResponse());
  };
  EXPECT_EQ(Change(RemoveMember{NodeId(3), {kSelf, NodeId(2)}}).rejection, MemberRejection::kNone);
}

TEST_F(CheckedRemovalTest, CompactionInvalidatesVerification) {
  hashes_[kSelf] = kv::HashResponse{.compact_revision = 5};
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
}

TEST_F(CheckedRemovalTest, NewShardMapInvalidatesVerification) {
  hashes_[kSelf] = kv::HashResponse{.map_version = 5};
  EXPECT_EQ(Prune(), MemberRejection::kNotVerified);
}

TEST_F(CheckedRemovalTest, VerificationOutlastsRequestsAndExpires) {
  std::vector<HashCallback> pending;
  on_hash_ = [&](NodeId, HashCallback done) { pending.push_back(std::move(done)); };
  const auto complete_round = [&] {
    for (int i = 0; i < 3; ++i) {
      ASSERT_EQ(Prune(), MemberRejection::kVerifying);
      ASSERT_EQ(pending.size(), 1u);
      std::exchange(pending, {}).front()(kv::HashResponse());
    }
  };
  complete_round();
  complete_round();
  EXPECT_EQ(Change(RemoveMember{NodeId(3), {kSelf}}).rejection, MemberRejection::kNone);
}

TEST_F(CheckedRemovalTest, JoinReplacesVoterOnlyIfOthersAreInSyncAndVerified) {
  status_cache_.SetLinkState(NodeId(3), false, MonotonicTime());
  members_.Set(ConfigurationHistory(Configuration({Voter(1), Voter(2), Voter(3, "n3")})));
  const JoinMember join{NodeId(9), "n3", {PeerUrlOf(3)}, false, NodeId(3)};
  SetProgress(Slot(99), Slot(100));
  EXPECT_EQ(Change(join).rejection, MemberRejection::kNotInSync);
  SetProgress(Slot(100), Slot(100));
  hashes_[NodeId(2)] = kv::HashResponse{.hash = 1};
  EXPECT_EQ(Change(join).rejection, MemberRejection::kNotVerified);
  hashes_[NodeId(2)] = absl::DataLossError("awaits a rebuild");
  AdvanceTime(absl::Minutes(1));
  EXPECT_EQ(Change(join).rejection, MemberRejection::kNone);
  EXPECT_EQ(proposals_.size(), 1u);
}

TEST_F(MemberChangesTest, FloodOfJoinsLeavesRoomForOtherChanges) {
  std::vector<group::ReadCallback> pending_reads;
  on_read_ = [&](const group::ReadCallback& done) { pending_reads.push_back(done); };
  for (int i = 0; i < 1000; ++i) {
    changes_.Change(JoinMember{NodeId(9), "n9", {PeerUrlOf(9)}}, Deadline(), false, [](auto) {});
  }
  EXPECT_EQ(pending_reads.size(), 8u);
  changes_.Change(RemoveMember{NodeId(3)}, Deadline(), false, [](auto) {});
  EXPECT_EQ(pending_reads.size(), 9u);
  for (const group::ReadCallback& done : pending_reads) done(Failure::kStopped);
}

TEST_F(MemberChangesTest, RemovedVoterIsDialedOnlyWhileItStillVotes) {
  clock_.Advance(5 * kTestElectionTimeout);
  ASSERT_EQ(Change(RemoveMember{NodeId(3)}).rejection, MemberRejection::kNone);
  const MembershipTracker tracker({ClusterId(1), kSelf}, {&status_cache_, &log_, &clock_}, {});
  const Slot last_vote(members_.Get().latest().effective_from.value() - 1);
  EXPECT_EQ(tracker.PeersOf(members_.Get(), Slot(last_vote.value() - 1)).at(NodeId(3)),
            *ParseUrlList(PeerUrlOf(3)));
  EXPECT_EQ(tracker.PeersOf(members_.Get(), last_vote),
            (PeerUrls{{NodeId(2), *ParseUrlList(PeerUrlOf(2))}, {NodeId(3), {}}}));
}

TEST_F(MemberChangesTest, RejectsInvalidChangeWithoutProposing) {
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).rejection, MemberRejection::kNotFound);
  EXPECT_THAT(proposals_, IsEmpty());
}

// As in etcd, a member counts as healthy only after it has been connected for five seconds.
TEST_F(MemberChangesTest, RecentlyReconnectedVoterCountsAsUnhealthy) {
  status_cache_.SetLinkState(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  status_cache_.SetLinkState(NodeId(2), true, clock_.Monotonic());
  // Reporting the same link state again does not reset the age of the connection.
  status_cache_.SetLinkState(NodeId(2), true, clock_.Monotonic() + absl::Seconds(4));
  clock_.Advance(5 * kTestElectionTimeout - absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  clock_.Advance(absl::Nanoseconds(1));
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).rejection, MemberRejection::kNone);
}

// Right after an election, a dead member still appears responsive, because the new leader has only
// just started to track responses. However, the member is not connected, so it can be removed, as
// in etcd.
TEST_F(MemberChangesTest, AllowsRemovingDeadVoterRightAfterElection) {
  status_cache_.PublishProgress({{NodeId(2), 0, Slot(), 3}, {NodeId(3), 73, Slot(95), 0}});
  status_cache_.SetLinkState(NodeId(2), false, clock_.Monotonic());
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).rejection, MemberRejection::kNone);
}

// Member 3 has failed just before the request, so it still counts as connected.
TEST_F(MemberChangesTest, RemovalRequiresResponsesFromRemainingMajority) {
  clock_.Advance(5 * kTestElectionTimeout);
  const MonotonicTime failed_at = clock_.Monotonic();
  on_read_ = [&](const group::ReadCallback& done) {
    const int ticks = static_cast<int>((clock_.Monotonic() - failed_at) / absl::Milliseconds(70));
    status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), ticks}});
    done(Failure::kNone);
  };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).rejection, MemberRejection::kUnhealthy);
  EXPECT_THAT(proposals_, IsEmpty());
}

// The leader must not accept or reject a change based on stale state.
TEST_F(MemberChangesTest, PerformsLinearizableReadBeforeValidatingChange) {
  on_read_ = [](const group::ReadCallback& done) { done(Failure::kTimeout); };
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).failure, Failure::kTimeout);
  EXPECT_EQ(Change(RemoveMember{NodeId(9)}).failure, Failure::kTimeout);
  EXPECT_THAT(proposals_, IsEmpty());
}

TEST_F(MemberChangesTest, ChangeIsForwardedAtMostOnce) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return MemberOutcome{{}, MemberRejection::kUnhealthy, {}, {}}; };
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).rejection, MemberRejection::kUnhealthy);
  EXPECT_THAT(forward_targets_, ElementsAre(NodeId(3)));
  // A forwarded change is not forwarded again. The originating node locates the leader itself.
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}, /*forwarded=*/true).failure,
            Failure::kNoLeader);
  EXPECT_EQ(forward_targets_.size(), 1u);
  EXPECT_THAT(proposals_, IsEmpty());
}

TEST_F(MemberChangesTest, RetriesWhenForwardedToNonLeader) {
  SetLeader(NodeId(3));
  on_forward_ = [this]() -> absl::StatusOr<MemberOutcome> {
    if (forward_targets_.size() == 1) return absl::FailedPreconditionError("not the leader");
    if (forward_targets_.size() == 2) return MemberOutcome{Failure::kNoLeader, {}, {}, {}};
    return MemberOutcome();
  };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNone);
  EXPECT_EQ(forward_targets_.size(), 3u);
}

TEST_F(MemberChangesTest, DoesNotRetryAfterLostResponse) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return absl::UnavailableError("connection reset"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(forward_targets_.size(), 1u);
}

TEST_F(MemberChangesTest, ReportsStoppedWhenShutdownCancelsForwarding) {
  SetLeader(NodeId(3));
  on_forward_ = [] { return absl::CancelledError("shutting down"); };
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kStopped);
}

TEST_F(MemberChangesTest, WaitsForLeaderUntilDeadline) {
  SetLeader(NodeId());
  const MonotonicTime deadline = Deadline();
  EXPECT_EQ(Change(RemoveMember{NodeId(2)}).failure, Failure::kNoLeader);
  EXPECT_EQ(clock_.Monotonic(), deadline);
}

TEST_F(MemberChangesTest, RecomputesChangeAfterConflict) {
  on_propose_ = [this] {
    if (proposals_.size() == 1) {
      const ConfigurationChange original_change = proposals_[0];
      proposals_[0] = {Slot(), Configuration({Voter(1), Voter(3)})};
      ApplyLastProposal();
      proposals_[0] = original_change;
      return Failure::kSuperseded;
    }
    ApplyLastProposal();
    return Failure::kNone;
  };
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).failure, Failure::kNone);
  ASSERT_EQ(proposals_.size(), 2u);
  EXPECT_EQ(proposals_[1].base_slot, Slot(101));
  EXPECT_FALSE(proposals_[1].next.Contains(NodeId(2)))
      << "the concurrent removal of member 2 must be preserved";
}

TEST_F(MemberChangesTest, WaitsUntilPreviousChangeIsSealed) {
  is_sealed_ = false;
  proposals_ = {{Slot(), Configuration({Voter(1), Voter(3)})}};
  ApplyLastProposal();
  proposals_.clear();
  int read_count = 0;
  on_read_ = [&](const group::ReadCallback& done) {
    if (++read_count == 3) {
      EXPECT_THAT(proposals_, IsEmpty());
      is_sealed_ = true;
      SetLeader(kSelf);
    }
    done(Failure::kNone);
  };
  EXPECT_EQ(Change(AddMember{{PeerUrlOf(4)}, false}).failure, Failure::kNone);
  EXPECT_EQ(proposals_.size(), 1u);
}

TEST_F(MemberChangesTest, LeaderTransfersLeadershipBeforeOwnRemoval) {
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_THAT(transfer_targets_, ElementsAre(NodeId(3)))
      << "must transfer to the most up-to-date voter";
  EXPECT_THAT(forward_targets_, ElementsAre(NodeId(3)));
  EXPECT_THAT(proposals_, IsEmpty());
}

TEST_F(MemberChangesTest, DoesNotTransferToUnresponsiveMember) {
  status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 0}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  EXPECT_THAT(transfer_targets_, ElementsAre(NodeId(2)));
}

TEST_F(MemberChangesTest, PrefersUnimpairedSuccessor) {
  status_cache_.SetImpairedPeers({NodeId(3)});
  Resign();
  EXPECT_THAT(transfer_targets_, ElementsAre(NodeId(2)));
}

TEST_F(MemberChangesTest, TransfersToImpairedMemberIfThereIsNoOther) {
  status_cache_.SetImpairedPeers({NodeId(2), NodeId(3)});
  Resign();
  EXPECT_THAT(transfer_targets_, ElementsAre(NodeId(3)));
}

TEST_F(MemberChangesTest, ResignSkipsTransferIfNoVoterIsResponsive) {
  status_cache_.PublishProgress({{NodeId(2), 72, Slot(90), 11}, {NodeId(3), 73, Slot(95), 11}});
  Resign();
  SetLeader(NodeId(2));
  Resign();
  EXPECT_THAT(transfer_targets_, IsEmpty());
}

TEST_F(MemberChangesTest, LeaderRemovesItselfWhenTransferFails) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kTestElectionTimeout); };
  EXPECT_EQ(Change(RemoveMember{kSelf}).failure, Failure::kNone);
  EXPECT_EQ(transfer_targets_.size(), 1u);
  ASSERT_EQ(proposals_.size(), 1u);
  EXPECT_FALSE(proposals_[0].next.Contains(kSelf));
}

TEST_F(MemberChangesTest, AutoPromotesCaughtUpLearner) {
  proposals_ = {{Slot(), Configuration({Voter(1), Voter(2), Voter(3),
                                        NonVotingMember(4, /*auto_promote=*/true)})}};
  ApplyLastProposal();
  proposals_.clear();
  status_cache_.SetPeerMetadata(NodeId(4), {"n4", {}});
  status_cache_.SetLinkState(NodeId(4), true, clock_.Monotonic());
  status_cache_.PublishProgress({{NodeId(4), 74, chosen_through_, 0}});
  AdvanceTime(kTestElectionTimeout / 4);
  EXPECT_THAT(proposals_, IsEmpty());
  status_cache_.PublishProgress({{NodeId(4), 74, chosen_through_, 0, /*follows_live_log=*/true}});
  AdvanceTime(kTestElectionTimeout / 4);
  ASSERT_EQ(proposals_.size(), 1u);
  EXPECT_TRUE(proposals_[0].next.IsVoter(NodeId(4)));
  EXPECT_EQ(proposals_[0].next.Find(NodeId(4))->incarnation, 74u);
}

TEST_F(MemberChangesTest, MovesLeader) {
  EXPECT_EQ(MoveLeader(NodeId(9)), TransferOutcome::kBadTransferee);
  EXPECT_EQ(MoveLeader(kSelf), TransferOutcome::kDone);
  EXPECT_THAT(transfer_targets_, IsEmpty());
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kDone);
  EXPECT_THAT(transfer_targets_, ElementsAre(NodeId(2)));
  EXPECT_EQ(MoveLeader(NodeId(3)), TransferOutcome::kNotLeader);
}

TEST_F(MemberChangesTest, MoveLeaderTimesOutWithoutNewLeader) {
  on_transfer_ = [this](NodeId) { clock_.Advance(kTestElectionTimeout); };
  EXPECT_EQ(MoveLeader(NodeId(2)), TransferOutcome::kTimeout);
}

TEST_F(MemberChangesTest, ShutdownFailsPendingAndLaterChanges) {
  SetLeader(NodeId());
  std::vector<Failure> failures;
  const auto record_failure = [&](const MemberOutcome& outcome) {
    failures.push_back(outcome.failure);
  };
  changes_.Change(RemoveMember{NodeId(2)}, Deadline(), false, record_failure);
  EXPECT_THAT(failures, IsEmpty());
  tasks_.Shutdown();
  changes_.Change(RemoveMember{NodeId(3)}, Deadline(), false, record_failure);
  EXPECT_THAT(failures, ElementsAre(Failure::kStopped, Failure::kStopped));
}

// The number of pending changes is limited because each of them polls for progress on the same
// LeaderTasks worker.
TEST_F(MemberChangesTest, RejectsTooManyPendingChanges) {
  SetLeader(NodeId());
  std::vector<Failure> results;
  const auto change = [&] {
    changes_.Change(RemoveMember{NodeId(2)}, Deadline(), /*forwarded=*/false,
                    [&](const MemberOutcome& outcome) { results.push_back(outcome.failure); });
  };
  for (int i = 0; i < 257; ++i) change();
  EXPECT_THAT(results, ElementsAre(Failure::kOverloaded));
  AdvanceTime(kTestRequestTimeout);
  EXPECT_EQ(results.size(), 257);
  change();
  EXPECT_EQ(results.size(), 257) << "a new change must be queued, not rejected";
  AdvanceTime(kTestRequestTimeout);
}

}  // namespace
}  // namespace synod::cluster
