// Tests members whose reads or writes fail, although no stored byte is damaged.
#include <fcntl.h>
#include <unistd.h>

#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

class ReadErrorsTest : public ::testing::Test {
 protected:
  static constexpr int kKeys = 100;

  static void WriteKeysAndKill(Cluster& cluster) {
    Client client(cluster.endpoint());
    for (int i = 0; i < kKeys; ++i)
      ASSERT_EQ(CodeAndMessage(client.Put(absl::StrCat("key", i), "value", kTimeout)), "0 ");
    for (const int node : cluster.members()) cluster.KillNode(node);
  }

  static bool AwaitLogText(const Cluster& cluster, int node, const std::string& text) {
    return testing::Await(kTimeout, [&] { return absl::StrContains(cluster.LogOf(node), text); });
  }

  static void ExpectAllKeys(const Cluster& cluster) {
    ASSERT_TRUE(cluster.AwaitServing(kTimeout));
    etcdserverpb::RangeResponse keys;
    Client client(cluster.endpoint());
    ASSERT_EQ(CodeAndMessage(client.List("key", Read::kLinearizable, kTimeout, &keys)), "0 ");
    EXPECT_EQ(keys.kvs_size(), kKeys);
  }
};

TEST_F(ReadErrorsTest, OutageOnAllMembersLosesNoKey) {
  Cluster cluster({.allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  for (const int node : cluster.members()) {
    cluster.SetDiskFault(node, "fail read segment-0000000000000001");
    cluster.StartNode(node);
  }
  for (const int node : cluster.members())
    ASSERT_TRUE(AwaitLogText(cluster, node, "the log is damaged"));
  for (const int node : cluster.members()) cluster.SetDiskFault(node, "");
  // A member exits when its records are readable again, unless its peers have repaired it.
  for (const int node : {1, 2}) EXPECT_EQ(cluster.process(node).WaitForExit(kTimeout), 1);
  for (const int node : {1, 2}) cluster.StartNode(node);
  ExpectAllKeys(cluster);
}

TEST_F(ReadErrorsTest, SingleMemberServesEveryKeyAfterErrorAndRestart) {
  Cluster cluster({.nodes = 1, .allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  cluster.SetDiskFault(1, "fail read segment-0000000000000001");
  cluster.StartNode(1);
  ASSERT_TRUE(AwaitLogText(cluster, 1, "the log is damaged"));
  cluster.KillNode(1);
  cluster.SetDiskFault(1, "");
  cluster.StartNode(1);
  ExpectAllKeys(cluster);
}

TEST_F(ReadErrorsTest, PeersRepairPermanentlyUnreadableSegment) {
  Cluster cluster({.allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  cluster.SetDiskFault(1, "fail read segment-0000000000000001");
  for (const int node : cluster.members()) cluster.StartNode(node);
  ASSERT_TRUE(AwaitLogText(cluster, 1, "repaired the log"));
  cluster.KillNode(2);
  ExpectAllKeys(cluster);
}

TEST_F(ReadErrorsTest, ScrubberRepairsValueAfterMediumError) {
  Cluster cluster(
      {.nodes = 1, .node_flags = {"--scrub-interval=100ms"}, .allow_sync_delays = true});
  const int probe =
      open((cluster.data_dir(1) + "/log/identity").c_str(), O_RDONLY | O_DIRECT | O_CLOEXEC);
  if (probe < 0) GTEST_SKIP() << "the file system has no direct I/O";
  close(probe);
  ASSERT_EQ(CodeAndMessage(Client(cluster.endpoint()).Put("key", std::string(1000, 'v'), kTimeout)),
            "0 ");
  cluster.StopNodes();  // Writes the value to its file.
  cluster.SetDiskFault(1, "medium read values-");
  cluster.StartNode(1);
  EXPECT_TRUE(AwaitLogText(cluster, 1, "repaired a damaged value"));
}

TEST_F(ReadErrorsTest, ShortageOfMemoryIsNotReportedAsDataLoss) {
  Cluster cluster({.nodes = 1, .allow_sync_delays = true});
  const std::string value(1000, 'v');
  ASSERT_EQ(CodeAndMessage(Client(cluster.endpoint()).Put("key", value, kTimeout)), "0 ");
  cluster.StopNodes();  // Writes the value to its file.
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  const auto run = [&](std::vector<std::string> arguments) {
    arguments.push_back("--command-timeout=1s");
    return testing::RunToCompletion(cluster.CtlCommand(Program("synodctl"), 1, arguments),
                                    kTimeout);
  };

  cluster.SetDiskFault(1, "starve read values-");
  Client client(cluster.endpoint(1));
  etcdserverpb::RangeResponse response;
  EXPECT_EQ(client.Get("key", Read::kLinearizable, kTimeout, &response).error_code(),
            grpc::UNAVAILABLE);
  etcdserverpb::TxnRequest txn;
  etcdserverpb::Compare& compare = *txn.add_compare();
  compare.set_key("key");
  compare.set_target(etcdserverpb::Compare::VALUE);
  compare.set_value(value);
  txn.add_success()->mutable_request_put()->set_key("other");
  EXPECT_EQ(client.Call(&etcdserverpb::KV::Stub::Txn, txn, {kTimeout}).error_code(),
            grpc::UNAVAILABLE);
  EXPECT_EQ(
      client
          .Call(&etcdserverpb::Maintenance::Stub::HashKV, etcdserverpb::HashKVRequest(), {kTimeout})
          .error_code(),
      grpc::UNAVAILABLE);
  const testing::TempDir directory;
  EXPECT_THAT(run({"snapshot", "save", directory / "backup"}).error,
              ::testing::HasSubstr("the member's log has the cause"));
  EXPECT_TRUE(AwaitLogText(cluster, 1, "Cannot allocate memory"));

  cluster.SetDiskFault(1, "");
  EXPECT_EQ(run({"get", "key", "--print-value-only"}).output, value + "\n");
}

class NoSpaceTest : public ReadErrorsTest, public ::testing::WithParamInterface<const char*> {};

TEST_P(NoSpaceTest, MemberWaitsAndContinues) {
  Cluster cluster({.nodes = 1, .node_flags = {"--snapshot-count=10"}, .allow_sync_delays = true});
  cluster.SetDiskFault(1, absl::StrCat("full write ", GetParam()));
  Client client(cluster.endpoint());
  for (int i = 0; i < kKeys; ++i)
    ASSERT_EQ(CodeAndMessage(client.Put(absl::StrCat("key", i), std::string(1000, 'v'), kTimeout)),
              "0 ");
  ASSERT_TRUE(AwaitLogText(cluster, 1, "cannot write the database; waiting"));
  cluster.SetDiskFault(1, "");
  ASSERT_TRUE(AwaitLogText(cluster, 1, "resumed writing the database"));
  ExpectAllKeys(cluster);
  cluster.StopNodes();
}

INSTANTIATE_TEST_SUITE_P(Files, NoSpaceTest, ::testing::Values("values-", ".sst"));

TEST_F(ReadErrorsTest, StartOnFullDiskExitsWithTheCause) {
  Cluster cluster({.nodes = 1, .allow_sync_delays = true});
  ASSERT_NO_FATAL_FAILURE(WriteKeysAndKill(cluster));
  cluster.SetDiskFault(1, "full write /state/");
  cluster.StartNode(1);
  EXPECT_EQ(cluster.process(1).WaitForExit(kTimeout), 1);
  EXPECT_TRUE(AwaitLogText(cluster, 1, "No space left on device"));
  cluster.SetDiskFault(1, "");
  cluster.StartNode(1);
  ExpectAllKeys(cluster);
}

}  // namespace
}  // namespace synod::e2e
