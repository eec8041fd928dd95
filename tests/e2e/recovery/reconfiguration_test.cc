// Tests membership changes, disk loss and disk corruption in real clusters under load.
#include <signal.h>

#include <filesystem>
#include <fstream>
#include <iostream>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/time/clock.h"
#include "gmock/gmock.h"
#include "grpc/reflection/v1/reflection.grpc.pb.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr int kWriters = 4;
constexpr size_t kWritesPerPhase = 200;

// The longest time for which an election may pause writes, as documented in README.md.
constexpr absl::Duration kMaxElectionPause = absl::Seconds(2);

class MembershipTest : public ::testing::TestWithParam<Security> {};

INSTANTIATE_TEST_SUITE_P(With, MembershipTest, ::testing::Values(kPlain, kTlsAndExpiringTokens),
                         ::testing::PrintToStringParamName());

TEST_P(MembershipTest, GrowsFromOneToFiveAndBackToThreeUnderLoad) {
  Cluster cluster({.nodes = 1, .security = GetParam()});
  WriteLoad load(cluster.endpoint(), kWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  const absl::Time start_time = absl::Now();
  for (int size = 2; size <= 5; ++size) {
    ASSERT_EQ(cluster.AddVoter(kTimeout), size);  // Returns the number of the new node.
    ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout)) << "with " << size << " members";
  }
  // Remove the first member, and then the leader of the remaining members.
  ASSERT_TRUE(cluster.RemoveMember(1, kTimeout));
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);
  ASSERT_TRUE(cluster.RemoveMember(leader, kTimeout));
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  load.Stop();

  testing::ReportSpeed("longest pause", load.LongestPause(start_time), kMaxElectionPause);
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
  EXPECT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
}

// Sends SIGTERM to a node whose shutdown is delayed by an open stream, and removes the node from
// the cluster during that delay. Also checks that the node survives SIGHUP.
TEST(ReconfigurationTest, NodeRemovedDuringShutdownExitsCleanly) {
  Cluster cluster({});
  Client client(cluster.endpoint());
  const int node = cluster.Leader() == 3 ? 2 : 3;
  etcdserverpb::StatusResponse status;
  ASSERT_TRUE(Client(cluster.endpoint(node)).MemberStatus(kTimeout, &status).ok());
  const uint64_t id = status.header().member_id();
  // Membership changes are rejected until all members have been connected for a minimum time. Retry
  // a MemberAdd until it succeeds, so that the MemberRemove below succeeds on the first attempt.
  etcdserverpb::MemberAddResponse add_response;
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return client.MemberAdd("http://127.0.0.1:1", kTimeout, &add_response).ok();
  }));

  grpc::ClientContext context;
  const auto reflection = grpc::reflection::v1::ServerReflection::NewStub(
      grpc::CreateChannel(cluster.node_address(node), grpc::InsecureChannelCredentials()));
  const auto open_stream = reflection->ServerReflectionInfo(&context);
  grpc::reflection::v1::ServerReflectionRequest request;
  request.set_list_services("*");
  grpc::reflection::v1::ServerReflectionResponse response;
  ASSERT_TRUE(open_stream->Write(request) && open_stream->Read(&response));

  const auto await_log_message = [&](const char* text) {
    return testing::Await(kTimeout,
                          [&] { return cluster.LogOf(node).find(text) != std::string::npos; });
  };
  cluster.process(node).Signal(SIGHUP);
  ASSERT_TRUE(await_log_message("configuration reloaded"));
  cluster.process(node).Signal(SIGTERM);
  ASSERT_TRUE(await_log_message("stopping"));
  EXPECT_TRUE(client.MemberRemove(id, kTimeout).ok());
  EXPECT_EQ(cluster.process(node).WaitForExit(kTimeout), 0);
  EXPECT_THAT(cluster.LogOf(node), HasSubstr("stopped"));
}

// The old configuration chooses a few more slots after a removal. With two voters, those need the
// votes of the removed one, which its slow disk delays.
class NeededVoterTest : public ::testing::TestWithParam<Security> {
 protected:
  void SetUp() override {
    ASSERT_NE(leader_, 0);
    cluster_.SetSyncDelay(follower_, absl::Milliseconds(500));
    ASSERT_TRUE(Client(cluster_.endpoint(follower_)).MemberStatus(kTimeout, &status_).ok());
  }

  bool RemoveFollowerAt(int node) {
    Client client(cluster_.endpoint(node));
    return testing::Await(
        kTimeout, [&] { return client.MemberRemove(status_.header().member_id(), kTimeout).ok(); });
  }
  bool AwaitPutAtLeader() {
    Client client(cluster_.endpoint(leader_));
    return testing::Await(kTimeout, [&] { return client.Put("key", "value", kTimeout).ok(); });
  }

  Cluster cluster_{{.nodes = 2,
                    .node_flags = {"--quorum-stop-timeout=2m"},
                    .security = GetParam(),
                    .allow_sync_delays = true}};
  const int leader_ = cluster_.Leader();
  const int follower_ = 3 - leader_;
  etcdserverpb::StatusResponse status_;
};

INSTANTIATE_TEST_SUITE_P(With, NeededVoterTest, ::testing::Values(kPlain, kTlsAndExpiringTokens),
                         ::testing::PrintToStringParamName());

TEST_P(NeededVoterTest, MayBeKilledOnceItsRemovalIsAcknowledged) {
  ASSERT_TRUE(RemoveFollowerAt(follower_));
  cluster_.KillNode(follower_);
  EXPECT_TRUE(AwaitPutAtLeader());
}

TEST_P(NeededVoterTest, MayBeKilledOncePruneSucceedsAfterTimeout) {
  // The call ends between the sync of the removal and that of the following slots.
  cluster_.SetSyncDelay(follower_, absl::Seconds(3));
  const testing::ProcessResult result = testing::RunToCompletion(
      cluster_.CtlCommand(
          Program("synodctl"), leader_,
          {"member", "prune", "--keep=n" + std::to_string(leader_), "--command-timeout=4s"}),
      kTimeout);
  ASSERT_EQ(result.exit_code, 0) << result.error;
  cluster_.KillNode(follower_);
  EXPECT_TRUE(AwaitPutAtLeader());
}

TEST_P(NeededVoterTest, DelaysItsShutdownUntilItsRemovalIsSealed) {
  cluster_.process(follower_).Signal(SIGTERM);
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster_.LogOf(follower_), "delaying the shutdown");
  }));
  EXPECT_TRUE(RemoveFollowerAt(leader_));
  EXPECT_EQ(cluster_.process(follower_).WaitForExit(kTimeout), 0);
  EXPECT_TRUE(AwaitPutAtLeader());
}

TEST(ReconfigurationTest, JoiningNodeExitsOnSigtermWhilePeersAreUnreachable) {
  const testing::TempDir directory;
  const std::vector<int> ports = testing::FreePorts(3);
  const auto url = [&](int i) { return "http://" + testing::Loopback(ports[i]); };
  const std::string log = directory.path() + "/log";
  testing::Process node(
      {.argv = {Program("synod-node"), "--name=n2", "--data-dir=" + directory.path() + "/n2",
                "--listen-client-urls=" + url(0), "--listen-peer-urls=" + url(1),
                "--initial-cluster=n1=" + url(2) + ",n2=" + url(1),
                "--initial-cluster-state=existing"}},
      log);
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return absl::StrContains(testing::ReadFile(log), "starting"); }));
  node.Signal(SIGTERM);
  EXPECT_EQ(node.WaitForExit(absl::Seconds(5)), 0);  // Joining times out after 20 s.
  EXPECT_FALSE(fs::exists(directory.path() + "/n2"));
}

// Tier: default
TEST_P(MembershipTest, WipedMemberExitsAndCanBeReplaced) {
  Cluster cluster({.security = GetParam()});
  WriteLoad load(cluster.endpoint(), kWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  cluster.KillNode(2);
  fs::remove_all(cluster.data_dir(2));
  cluster.StartNode(2);
  const auto exit_code = cluster.process(2).WaitForExit(kTimeout);
  ASSERT_TRUE(exit_code.has_value());
  EXPECT_NE(*exit_code, 0);
  EXPECT_THAT(cluster.LogOf(2), HasSubstr("member remove"));

  ASSERT_TRUE(cluster.RemoveMember(2, kTimeout));
  EXPECT_EQ(cluster.AddVoter(kTimeout), 4);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  load.Stop();
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
}

// --- Disk corruption while the node is down ------------------------------------------------------

std::vector<fs::path> FilesWithExtension(const std::string& dir, const std::string& extension) {
  std::vector<fs::path> files;
  for (const auto& entry : fs::directory_iterator(dir)) {
    if (entry.path().extension() == extension) files.push_back(entry.path());
  }
  std::sort(files.begin(), files.end());
  return files;
}

void FlipBit(const fs::path& file, std::streamoff offset) {
  std::fstream stream(file, std::ios::in | std::ios::out | std::ios::binary);
  stream.seekg(offset);
  const int byte = stream.get();
  stream.seekp(offset);
  stream.put(static_cast<char>(byte ^ 1));
}

// Returns the offset of the first occurrence of `text` in `file`.
std::streamoff OffsetOf(const std::string& text, const fs::path& file) {
  const size_t offset = testing::ReadFile(file).find(text);
  EXPECT_NE(offset, std::string::npos) << file;
  return static_cast<std::streamoff>(offset);
}

struct DamageCase {
  const char* name;
  void (*apply_damage)(const std::string& data_dir);
  const char* expected_log_text;  // Text that the node's log output must contain.
  bool is_fatal = false;          // Whether the node exits instead of repairing the damage.
};

class DamageTest : public ::testing::TestWithParam<DamageCase> {};

TEST_P(DamageTest, MemberRecoversOrExitsWithoutDataLoss) {
  Cluster cluster({});
  WriteLoad load(cluster.endpoint(), kWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  cluster.KillNode(2);
  GetParam().apply_damage(cluster.data_dir(2));
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  cluster.StartNode(2);
  if (GetParam().is_fatal) {
    const auto exit_code = cluster.process(2).WaitForExit(kTimeout);
    ASSERT_TRUE(exit_code.has_value()) << cluster.LogOf(2);
    EXPECT_NE(*exit_code, 0);
    EXPECT_THAT(cluster.LogOf(2), HasSubstr("synod-node: "));
  }
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesPerPhase, kTimeout));
  load.Stop();
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
  if (!GetParam().is_fatal) {
    EXPECT_TRUE(cluster.AwaitEqualRevisions(kTimeout)) << cluster.LogOf(2);
  }
  EXPECT_THAT(cluster.LogOf(2), HasSubstr(GetParam().expected_log_text));
}

INSTANTIATE_TEST_SUITE_P(
    OfflineDamage, DamageTest,
    ::testing::Values(
        DamageCase{"BitFlipInLogEntry",
                   [](const std::string& dir) {
                     const fs::path file = FilesWithExtension(dir + "/log", ".log").front();
                     FlipBit(file, OffsetOf("value of written/", file));
                   },
                   "the value does not match its checksum"},
        DamageCase{"BitFlipInOneManifest",
                   [](const std::string& dir) { FlipBit(dir + "/log/manifest-a", 40); },
                   "recovered"},
        DamageCase{"BitFlipInBothManifests",
                   [](const std::string& dir) {
                     FlipBit(dir + "/log/manifest-a", 40);
                     FlipBit(dir + "/log/manifest-b", 40);
                   },
                   "both copies of this node's promises are damaged", true},
        DamageCase{"TruncatedLogSegment",
                   [](const std::string& dir) {
                     fs::resize_file(FilesWithExtension(dir + "/log", ".log").front(), 8192);
                   },
                   "the file has 8192 bytes"},
        DamageCase{"MissingLogSegment",
                   [](const std::string& dir) {
                     fs::remove(FilesWithExtension(dir + "/log", ".log").front());
                   },
                   "the file is missing"},
        DamageCase{"MissingLogDirectory",
                   [](const std::string& dir) { fs::remove_all(dir + "/log"); }, "log/ is missing",
                   true},
        DamageCase{"MissingStateDirectory",
                   [](const std::string& dir) { fs::remove_all(dir + "/state"); }, "recovered"}),
    [](const auto& parameter) { return std::string(parameter.param.name); });

}  // namespace
}  // namespace synod::e2e
