// Tests in-process clusters that use the real Paxos core, log, engine, transport and clock.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "common/base/random.h"
#include "services/node/node.h"
#include "tests/support/incompressible.h"
#include "tests/unit/node/corrupt_tables.h"
#include "tests/unit/node/test_cluster.h"

namespace synod::node {
namespace {

TEST_F(ClusterTest, EveryNodeServesWritesAndLinearizableReads) {
  DefineCluster(3);
  StartAll();
  kv::Revision last_revision = 1;
  for (size_t writer = 0; writer < 3; ++writer) {
    const std::string value = absl::StrCat("by ", writer);
    const kv::Revision revision = MustPut(writer, "key", value);
    EXPECT_GT(revision, std::exchange(last_revision, revision));
    for (size_t reader = 0; reader < 3; ++reader) EXPECT_EQ(Get(reader, "key"), value);
  }
}

TEST_F(ClusterTest, ReplicatesRequestIdToEveryLog) {
  DefineCluster(3);
  StartAll();
  const kv::Command put{kv::PutRequest{.key = "key"}, {.request_id = "order-17"}};
  group::Failure failure = group::Failure::kNone;
  do {
    absl::Notification done;
    backend(0).Propose({put}, backend(0).Now() + kLongTimeout,
                       [&](const group::ProposeOutcome& outcome) {
                         failure = outcome.failure;
                         done.Notify();
                       });
    done.WaitForNotification();
  } while (failure != group::Failure::kNone);
  for (size_t i = 0; i < 3; ++i) {
    AwaitServing(i);  // Once the put is applied, it is in this node's log.
    std::ifstream segment(options_[i].data_dir + "/log/segment-0000000000000001.log");
    std::string log(1 << 20, '\0');  // The rest of the segment is zeros.
    segment.read(log.data(), std::ssize(log));
    EXPECT_NE(log.find("order-17"), std::string::npos) << i;
  }
}

TEST_F(ClusterTest, MembersLearnClientUrlsOfPeers) {
  DefineCluster(3);
  for (size_t i = 0; i < 3; ++i) {
    options_[i].listen.advertised_client =
        *ParseServerUrlList(absl::StrCat("http://clients-of-n", i, ":1"));
  }
  StartAll();
  // A peer sends its client URLs before its first Paxos message, so the leader's URLs are known
  // once a write has succeeded.
  MustPut(0, "key", "value");
  const cluster::NodeStatus status = backend(0).Status();
  for (const cluster::Member& member : status.members) {
    if (member.id != status.leader) continue;
    EXPECT_THAT(member.client_urls,
                ::testing::ElementsAre(absl::StrCat("http://clients-of-", member.name, ":1")));
  }
}

TEST_F(ClusterTest, SingleNodeClusterServesRequests) {
  DefineCluster(1);
  StartAll();
  EXPECT_EQ(MustPut(0, "key", "value"), 2);
  EXPECT_EQ(Get(0, "key"), "value");
}

TEST_F(ClusterTest, WritesContinueAfterLeaderStops) {
  DefineCluster(3);
  StartAll();
  const size_t leader = AwaitLeader();
  MustPut(leader, "before", "1");
  nodes_[leader].reset();
  const size_t survivor = FirstRunningNode();
  MustPut(survivor, "after", "2");
  for (size_t i = 0; i < 3; ++i) {
    if (nodes_[i] == nullptr) continue;
    EXPECT_EQ(Get(i, "before"), "1");
    EXPECT_EQ(Get(i, "after"), "2");
  }
}

TEST_F(ClusterTest, StoppedNodeCatchesUp) {
  DefineCluster(3);
  StartAll();
  const size_t leader = AwaitLeader();
  const size_t stopped_node = (leader + 1) % 3;
  nodes_[stopped_node].reset();
  for (int i = 0; i < 50; ++i) {
    MustPut(leader, absl::StrCat("k", i), "v");
  }
  Start(stopped_node);
  EXPECT_EQ(Get(stopped_node, "k49"), "v");
  EXPECT_EQ(Get(stopped_node, "k0"), "v");
}

TEST_F(ClusterTest, FullRestartPreservesAcknowledgedWrites) {
  DefineCluster(3);
  StartAll();
  for (int i = 0; i < 20; ++i) {
    MustPut(i % 3, absl::StrCat("k", i), absl::StrCat(i));
  }
  Get(0, "k19");
  const kv::Revision revision = backend(0).View()->revision();
  for (auto& node : nodes_) node.reset();
  StartAll();
  for (int i = 0; i < 20; ++i) EXPECT_EQ(Get(i % 3, absl::StrCat("k", i)), absl::StrCat(i));
  EXPECT_EQ(backend(0).View()->revision(), revision);
  EXPECT_GT(MustPut(1, "more", "x"), revision);
}

TEST_F(ClusterTest, OnlyLocalReadsSucceedWithoutQuorum) {
  DefineCluster(3);
  StartAll();
  MustPut(0, "key", "value");
  ASSERT_EQ(Get(2, "key"), "value");
  nodes_[0].reset();
  nodes_[1].reset();
  // The first write may still be forwarded to the old leader, in which case its outcome is unknown.
  const group::Failure first_failure = Put(2, "key", "lost").failure;
  EXPECT_TRUE(first_failure == group::Failure::kNoLeader ||
              first_failure == group::Failure::kTimeoutLeaderFailed)
      << static_cast<int>(first_failure);
  EXPECT_EQ(AwaitReadable(2), group::Failure::kNoLeader);
  EXPECT_EQ(Put(2, "key", "lost").failure, group::Failure::kNoLeader);
  EXPECT_EQ(LocalGet(2, "key"), "value");
  EXPECT_FALSE(backend(2).Status().leader);
}

TEST_F(ClusterTest, LeaderTransfersLeadershipWhenItResigns) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  const size_t leader = AwaitLeader();
  // Retry, because leadership is transferred only to a responsive member, and an attempt may time
  // out on a busy machine.
  const MonotonicTime deadline = clock_.Monotonic() + kLongTimeout;
  while (backend(leader).Status().is_leader && clock_.Monotonic() < deadline)
    nodes_[leader]->Resign();
  EXPECT_TRUE(AwaitStatus(leader, [](const cluster::NodeStatus& status) {
    return !status.is_leader && status.leader && status.leader != status.self;
  }));
  MustPut(leader, "k", "v");
}

TEST_F(ClusterTest, ShutdownFailsPendingRequests) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(Start(0));  // Without a quorum, nothing is ever chosen.
  group::Failure failure = group::Failure::kNone;
  absl::Notification done;
  backend(0).Propose({kv::PutRequest{}}, backend(0).Now() + kLongTimeout,
                     [&](const group::ProposeOutcome& outcome) {
                       failure = outcome.failure;
                       done.Notify();
                     });
  nodes_[0]->RejectClients();
  done.WaitForNotification();
  EXPECT_EQ(failure, group::Failure::kStopped);
  EXPECT_EQ(Put(0, "k", "v").failure, group::Failure::kStopped);
  EXPECT_EQ(AwaitReadable(0), group::Failure::kStopped);
}

TEST_F(ClusterTest, HonorsDeadlineWithoutLeader) {
  DefineCluster(3);
  options_[0].election_timeout = absl::Seconds(40);
  ASSERT_NO_FATAL_FAILURE(Start(0));
  EXPECT_EQ(Put(0, "key", "value", absl::Milliseconds(50)).failure, group::Failure::kTimeout);
  EXPECT_EQ(AwaitReadable(0, absl::Milliseconds(50)), group::Failure::kTimeout);
}

TEST_F(ClusterTest, StatusChangeCallbackRunsUntilCleared) {
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(Start(0));
  auto notified = std::make_shared<absl::Notification>();
  backend(0).SetStatusChangeCallback([notified, member = &backend(0)] {
    if (member->Status().is_leader && !notified->HasBeenNotified()) notified->Notify();
  });
  if (!backend(0).Status().is_leader) {
    EXPECT_TRUE(notified->WaitForNotificationWithTimeout(kLongTimeout));
  }
  backend(0).SetStatusChangeCallback(nullptr);
  EXPECT_EQ(notified.use_count(), 1) << "the callback must be released";
}

TEST_F(ClusterTest, DefragmentAfterCompactionReclaimsSpace) {
  constexpr size_t kValueBytes = 1 << 20;
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(StartAll());
  Random random(7);
  kv::Revision last_revision = 0;
  for (int i = 0; i < 4; ++i) {
    std::string random_value(kValueBytes, '\0');
    for (char& byte : random_value) byte = static_cast<char>(random.Next());
    last_revision = MustPut(0, "k", random_value);
  }
  ASSERT_GT(backend(0).Size().bytes, 4 * kValueBytes);

  EXPECT_EQ(Propose(0, kv::CompactRequest{last_revision}).failure, group::Failure::kNone);
  const auto defragment_status = AwaitResult<absl::Status>(
      [&](auto done) { backend(0).Defragment(std::make_shared<std::atomic<bool>>(false), done); });
  EXPECT_TRUE(defragment_status.ok()) << defragment_status;
  EXPECT_LT(backend(0).Size().bytes, 2 * kValueBytes);
}

// RocksDB opens successfully despite corrupt blocks, so the node finds the corruption only when it
// applies log entries. Without a repair, the node would fail in the same way on every start.
TEST_F(ClusterTest, RestartRepairsCorruptionFoundDuringApply) {
  DefineCluster(3);
  StartAll();
  // A new cluster raises its version, which flushes the state. That must not happen between the
  // puts, because the node would then find the corruption while it starts.
  ASSERT_EQ(Propose(2, kv::RaiseClusterVersionRequest{2}).failure, group::Failure::kNone);
  nodes_[2].reset();
  Start(2);
  AwaitServing(2);
  const std::string long_key(1000, 'k');  // Long enough for the keys alone to fill entire blocks.
  const auto put_all = [&](const std::string& value) {
    for (int i = 0; i < 10; ++i) MustPut(0, absl::StrCat(i, long_key), value);
  };
  put_all(std::string(2000, 'v'));
  AwaitServing(2);
  nodes_[2].reset();
  CorruptTables(options_[2].data_dir + "/state");
  put_all("new");
  Start(2);
  ASSERT_TRUE(AwaitExit(2));
  EXPECT_TRUE(absl::IsDataLoss(TakeExitStatus(2)));
  nodes_[2].reset();
  Start(2);
  EXPECT_EQ(Get(2, "0" + long_key), "new");
  EXPECT_EQ(Get(2, "9" + long_key), "new");
  EXPECT_TRUE(std::filesystem::exists(options_[2].data_dir + "/state.damaged-1"));
}

TEST_F(ClusterTest, ReadRepairsTruncatedValueLog) {
  DefineCluster(3);
  StartAll();
  const std::string value = testing::IncompressibleText(2000);
  MustPut(2, "key", value);
  nodes_[2].reset();
  std::filesystem::resize_file(options_[2].data_dir + "/state/" + storage::ValueFileName(1), 1000);
  Start(2);
  EXPECT_EQ(Get(2, "key"), value);
  EXPECT_FALSE(std::filesystem::exists(options_[2].data_dir + "/state.damaged-1"));
}

TEST_F(ClusterTest, MembersStoreAndRepairCompressedValue) {
  DefineCluster(3);
  StartAll();
  ASSERT_EQ(Propose(2, kv::RaiseClusterVersionRequest{2}).failure, group::Failure::kNone);
  const std::string value(100'000, 'v');
  MustPut(2, "key", value);
  for (const int node : {0, 1}) EXPECT_TRUE(Get(node, "key") == value);
  nodes_[2].reset();
  const std::string file = options_[2].data_dir + "/state/" + storage::ValueFileName(1);
  EXPECT_LT(std::filesystem::file_size(file), 1000u);

  std::filesystem::resize_file(file, 100);
  Start(2);
  EXPECT_TRUE(Get(2, "key") == value);
  EXPECT_FALSE(std::filesystem::exists(options_[2].data_dir + "/state.damaged-1"));
}

TEST_F(ClusterTest, RejectsDataDirOfAnotherMember) {
  DefineCluster(3);
  ASSERT_NO_FATAL_FAILURE(Start(0));
  const auto in_use_result = Node::Start(options_[0], &log_, &clock_, {});
  EXPECT_THAT(std::string(in_use_result.status().message()),
              ::testing::HasSubstr("another process"));
  nodes_[0].reset();
  NodeOptions other_member_options = options_[1];
  other_member_options.data_dir = options_[0].data_dir;
  EXPECT_EQ(Node::Start(other_member_options, &log_, &clock_, {}).status().code(),
            absl::StatusCode::kFailedPrecondition);
  NodeOptions other_cluster_options = options_[0];
  other_cluster_options.initial_cluster_token = "another";
  EXPECT_EQ(Node::Start(other_cluster_options, &log_, &clock_, {}).status().code(),
            absl::StatusCode::kFailedPrecondition);
  Start(0);
}

TEST_F(ClusterTest, CannotJoinWithoutDataDirOrPeers) {
  DefineCluster(1);
  options_[0].join_existing = true;
  EXPECT_EQ(Node::Start(options_[0], &log_, &clock_, {}).status().code(),
            absl::StatusCode::kFailedPrecondition);
  EXPECT_FALSE(std::filesystem::exists(options_[0].data_dir))
      << "the data directory must not be created";
  options_[0].join_existing = false;
  ASSERT_NO_FATAL_FAILURE(Start(0));
  nodes_[0].reset();
  options_[0].join_existing = true;
  Start(0);
}

TEST_F(ClusterTest, ReportsPeerPortInUse) {
  DefineCluster(1);
  ASSERT_NO_FATAL_FAILURE(Start(0));
  NodeOptions second_options = options_[0];
  second_options.data_dir += "-second";
  const auto start_result = Node::Start(second_options, &log_, &clock_, {});
  EXPECT_EQ(start_result.status().code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(start_result.status().message()),
              ::testing::HasSubstr(second_options.listen.peer[0].address.ToString()));
}

}  // namespace
}  // namespace synod::node
