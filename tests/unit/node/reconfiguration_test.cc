// Tests adding, removing and recovering members of in-process clusters.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "tests/unit/node/test_cluster.h"

namespace synod::node {
namespace {

using cluster::AddMember;
using cluster::MemberRejection;
using cluster::RemoveMember;
using group::Failure;
using ::testing::HasSubstr;

class ReconfigurationTest : public ClusterTest {
 protected:
  void Remove(size_t via_node, NodeId id) {
    const cluster::MemberOutcome outcome = ChangeMembershipWhenHealthy(via_node, RemoveMember{id});
    ASSERT_EQ(outcome.failure, Failure::kNone);
    ASSERT_EQ(outcome.rejection, MemberRejection::kNone);
  }

  cluster::TransferOutcome MoveLeader(size_t via_node, NodeId transferee) {
    return AwaitResult<cluster::TransferOutcome>([&](auto done) {
      backend(via_node).MoveLeader(transferee, backend(via_node).Now() + kLongTimeout, done);
    });
  }
};

TEST_F(ReconfigurationTest, GrowsAndShrinksWithoutDataLoss) {
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "first", "1");
  ASSERT_NO_FATAL_FAILURE(AddVoter());
  MustPut(1, "second", "2");
  ASSERT_NO_FATAL_FAILURE(AddVoter());
  MustPut(2, "third", "3");
  for (size_t i = 0; i < 3; ++i) {
    EXPECT_EQ(Get(i, "first"), "1");
    EXPECT_EQ(Get(i, "second"), "2");
    EXPECT_EQ(Get(i, "third"), "3");
    EXPECT_TRUE(AwaitStatus(i, [](const cluster::NodeStatus& status) {
      return status.members.size() == 3 && status.configuration_version > 1;
    }));
  }

  ASSERT_NO_FATAL_FAILURE(Remove(0, backend(2).Status().self));
  ASSERT_TRUE(AwaitExit(2));
  EXPECT_TRUE(TakeExitStatus(2).ok()) << "a removed member must exit cleanly";
  nodes_[2].reset();
  MustPut(1, "fourth", "4");
  EXPECT_EQ(Get(0, "fourth"), "4");
}

// Tier: full
TEST_F(ReconfigurationTest, RemovedLeaderTransfersLeadershipBeforeExiting) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "k", "v");
  const size_t leader = AwaitLeader();
  ASSERT_NO_FATAL_FAILURE(Remove(leader, backend(leader).Status().self));
  ASSERT_TRUE(AwaitExit(leader));
  EXPECT_TRUE(TakeExitStatus(leader).ok());
  nodes_[leader].reset();
  const size_t other_node = (leader + 1) % 3;
  MustPut(other_node, "k", "w");
  EXPECT_EQ(Get(other_node, "k"), "w");
}

// Tier: full
TEST_F(ReconfigurationTest, MemberRemovedWhileOfflineStopsOnRestart) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t offline_node = (AwaitLeader() + 1) % 3;
  const NodeId id = backend(offline_node).Status().self;
  nodes_[offline_node].reset();
  ASSERT_NO_FATAL_FAILURE(Remove(FirstRunningNode(), id));
  ASSERT_NO_FATAL_FAILURE(Start(offline_node));
  ASSERT_TRUE(AwaitExit(offline_node));
  EXPECT_TRUE(TakeExitStatus(offline_node).ok());
}

// Tier: full
TEST_F(ReconfigurationTest, StartupErrorOfNonMemberSuggestsMemberAdd) {
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t non_member = DefineJoiningNode();
  const auto start_result = Node::Start(options_[non_member], &log_, &clock_, {});
  EXPECT_EQ(start_result.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(start_result.status().message()), HasSubstr("etcdctl member add n1"));
  EXPECT_FALSE(std::filesystem::exists(options_[non_member].data_dir))
      << "the data directory must not be created";
}

// Tier: full
TEST_F(ReconfigurationTest, WipedMemberDoesNotVote) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "k", "v");
  nodes_[1].reset();
  std::filesystem::remove_all(options_[1].data_dir);
  ASSERT_NO_FATAL_FAILURE(Start(1));
  ASSERT_TRUE(AwaitExit(1));
  EXPECT_THAT(std::string(TakeExitStatus(1).message()), HasSubstr("member remove"));
  MustPut(0, "k", "w");
}

// Tier: full
TEST_F(ReconfigurationTest, ClusterUuidSurvivesStateLoss) {
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const ClusterUuid uuid = AwaitClusterUuid(0);
  ASSERT_NO_FATAL_FAILURE(AddVoter());
  EXPECT_EQ(backend(1).Status().cluster_uuid, uuid);
  nodes_[1].reset();
  std::filesystem::remove_all(options_[1].data_dir + "/state");
  std::filesystem::remove_all(options_[1].data_dir + "/state-2");
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_EQ(backend(1).Status().cluster_uuid, uuid);
}

// Tier: full
TEST_F(ReconfigurationTest, RejectsStateFromAnotherClusterWithSameFlags) {
  DefineCluster(1);
  const std::string data_dir = options_[0].data_dir;
  for (const char* copy : {"/first", "/second"}) {
    ASSERT_NO_FATAL_FAILURE(StartAll());
    AwaitClusterUuid(0);
    nodes_[0].reset();
    std::filesystem::rename(data_dir, dir_ + copy);
  }
  std::filesystem::rename(dir_ + "/second", data_dir);
  std::filesystem::remove_all(data_dir + "/state");
  std::filesystem::rename(dir_ + "/first/state", data_dir + "/state");
  const auto node = Node::Start(options_[0], &log_, &clock_, {[](auto, const auto&) {}, [] {}});
  EXPECT_THAT(std::string(node.status().message()), HasSubstr("the log belongs to cluster"));
}

// Tier: full
TEST_F(ReconfigurationTest, RebuildsLostStateFromLog) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  MustPut(0, "k", "v");
  EXPECT_EQ(Get(1, "k"), "v");
  nodes_[1].reset();
  std::filesystem::remove_all(options_[1].data_dir + "/state");
  ASSERT_NO_FATAL_FAILURE(Start(1));
  EXPECT_EQ(Get(1, "k"), "v");
}

TEST_F(ReconfigurationTest, LaggingMemberReceivesSnapshotAfterLogTruncation) {
  DefineCluster(3);
  for (NodeOptions& options : options_) {
    options.snapshot_count = 5;
    options.max_log_bytes = 1;  // Drop entries once they are applied and flushed.
  }
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t offline_node = (AwaitLeader() + 1) % 3;
  // The node writes `control_file` when it receives a snapshot, so the file shows that one was
  // sent. Triggering a snapshot may take several rounds, because members try to truncate their logs
  // only about once per second.
  const std::string control_file = options_[offline_node].data_dir + "/state-control";
  int round = 0;
  do {
    nodes_[offline_node].reset();
    ++round;
    const MonotonicTime deadline = clock_.Monotonic() + absl::Seconds(4);
    while (clock_.Monotonic() < deadline) MustPut(FirstRunningNode(), "k0", absl::StrCat(round));
    ASSERT_NO_FATAL_FAILURE(Start(offline_node));
    EXPECT_EQ(Get(offline_node, "k0"), absl::StrCat(round));
    ASSERT_LT(round, 5) << "no member truncated its log";
  } while (!std::filesystem::exists(control_file));
  EXPECT_EQ(Get(offline_node, "k0"), absl::StrCat(round));
  MustPut(offline_node, "k0", "after");
  EXPECT_EQ(LocalGet(offline_node, "k0"), "after");

  // The installed snapshot survives a restart.
  nodes_[offline_node].reset();
  ASSERT_NO_FATAL_FAILURE(Start(offline_node));
  EXPECT_EQ(Get(offline_node, "k0"), "after");
}

// Tier: full
TEST_F(ReconfigurationTest, OnlyLeaderAcceptsMoveLeader) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t leader = AwaitLeader();
  const size_t other_node = (leader + 1) % 3;
  EXPECT_EQ(MoveLeader(other_node, backend(other_node).Status().self),
            cluster::TransferOutcome::kNotLeader);
  EXPECT_EQ(MoveLeader(leader, NodeId(12345)), cluster::TransferOutcome::kBadTransferee);
  EXPECT_EQ(MoveLeader(leader, backend(other_node).Status().self), cluster::TransferOutcome::kDone);
  EXPECT_TRUE(
      AwaitStatus(other_node, [](const cluster::NodeStatus& status) { return status.is_leader; }));
}

// Tier: full
TEST_F(ReconfigurationTest, WritesDoNotFailDuringLeadershipTransfer) {
  constexpr size_t kWritersPerNode = 8;
  DefineCluster(3);
  // Use a long election timeout so that a busy machine does not trigger extra elections.
  for (NodeOptions& options : options_) options.election_timeout = absl::Seconds(5);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  size_t leader = AwaitLeader();
  std::atomic<bool> stop{false};
  std::atomic<int> acknowledged_writes{0};
  std::atomic<int> failed_writes{0};
  std::vector<std::thread> writers;
  for (size_t i = 0; i < 3 * kWritersPerNode; ++i) {
    writers.emplace_back([&, i] {
      while (!stop) {
        const bool succeeded = Put(i % 3, absl::StrCat(i), "v").failure == Failure::kNone;
        ++(succeeded ? acknowledged_writes : failed_writes);
      }
    });
  }
  for (int moves = 0; moves < 20; ++moves) {
    const int acknowledged_before = acknowledged_writes;
    EXPECT_TRUE(testing::Await(kLongTimeout,
                               [&] { return acknowledged_writes > acknowledged_before + 200; }));
    const NodeId transferee_id = backend((leader + 1) % 3).Status().self;
    if (moves % 2 == 0) {
      EXPECT_EQ(MoveLeader(leader, transferee_id), cluster::TransferOutcome::kDone);
    } else {
      nodes_[leader]->Resign();
    }
    const size_t previous_leader = std::exchange(leader, AwaitLeader());
    EXPECT_NE(leader, previous_leader);
  }
  stop = true;
  for (std::thread& writer : writers) writer.join();
  EXPECT_EQ(failed_writes, 0) << "acknowledged writes: " << acknowledged_writes;
}

// Tier: full
TEST_F(ClusterTest, ReadReplicasServeReadsAndAreNotNeededForWritesOrChanges) {
  DefineCluster(1);
  options_[0].max_learners = 2;
  ASSERT_NO_FATAL_FAILURE(StartAll());
  for (int i = 0; i < 2; ++i) {
    const size_t replica = DefineJoiningNode();
    ASSERT_EQ(
        ChangeMembershipWhenHealthy(0, cluster::AddMember{{PeerUrl(replica)}, true}).rejection,
        cluster::MemberRejection::kNone);
    ASSERT_NO_FATAL_FAILURE(Start(replica));
    AwaitServing(replica);
  }
  EXPECT_EQ(ChangeMembership(0, cluster::AddMember{{"http://127.0.0.1:1"}, true}).rejection,
            cluster::MemberRejection::kTooManyNonVoting);

  nodes_[2].reset();
  MustPut(0, "key", "value");
  EXPECT_EQ(Get(1, "key"), "value");
  ASSERT_NO_FATAL_FAILURE(AddVoter());
}

}  // namespace
}  // namespace synod::node
