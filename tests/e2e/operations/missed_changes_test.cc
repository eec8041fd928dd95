// Tests members that were down while the membership changed.
#include <algorithm>
#include <csignal>
#include <cstdint>
#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/operations/auto_cluster.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

class MissedChangesTest : public AutoCluster {
 protected:
  explicit MissedChangesTest(bool tls = false) : AutoCluster(tls) {}

  bool AwaitCtl(int node, const std::vector<std::string>& arguments) const {
    return testing::Await(kTimeout, [&] { return Ctl(node, arguments).exit_code == 0; });
  }

  // Ctl() would wait long for each member that is down.
  std::string Doctor(int node) const {
    return testing::RunToCompletion({.argv = {Program("synodctl"), "doctor", "--dial-timeout=3s",
                                              "--endpoints=" + endpoint(node).address}},
                                    kTimeout)
        .output;
  }

  void JoinAsVoter(int node, const std::map<std::string, std::string>& flags = {}) {
    Start(node, flags);
    ASSERT_TRUE(AwaitReady({node}));
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return std::ranges::count(MemberNames(node), absl::StrCat("n", node)) == 1;
    }));
  }

  // Returns once `nodes` know that all earlier changes are in effect. A change waits for the
  // previous one.
  void SettleMembership(const std::vector<int>& nodes) {
    const int node = nodes.front();
    ASSERT_TRUE(AwaitCtl(
        node, {"member", "update", absl::StrCat("n", node), "--peer-urls=" + peer_url(node)}));
    for (const int reader : nodes) ASSERT_TRUE(AwaitCtl(reader, {"get", "key"}));
  }

  // Stops n3, and then adds n4 and n5.
  void GrowWithoutThirdMember(const std::map<std::string, std::string>& flags = {}) {
    ASSERT_NO_FATAL_FAILURE(Bootstrap(flags));
    process(3).Signal(stop_signal_);
    ASSERT_TRUE(process(3).WaitForExit(kTimeout).has_value());
    ASSERT_NO_FATAL_FAILURE(JoinAsVoter(4, flags));
    ASSERT_NO_FATAL_FAILURE(JoinAsVoter(5, flags));
    ASSERT_TRUE(AwaitCtl(4, {"put", "key", "missed"}));
  }

  void ExpectThirdMemberServes() {
    ASSERT_TRUE(AwaitReady({3}));
    EXPECT_TRUE(AwaitCtl(3, {"put", "other", "value"}));
    EXPECT_THAT(Ctl(3, {"get", "key"}).output, HasSubstr("missed"));
  }

  void ExpectMajorityOfFiveServes() {
    ASSERT_NO_FATAL_FAILURE(GrowWithoutThirdMember());
    ASSERT_NO_FATAL_FAILURE(SettleMembership({4, 5}));
    process(1).Kill();
    process(2).Kill();
    Start(3);
    ASSERT_NO_FATAL_FAILURE(ExpectThirdMemberServes());
    EXPECT_THAT(MemberNames(3), ElementsAre("n1", "n2", "n3", "n4", "n5"));
  }

  // A killed n3 has not flushed its state, so it takes its first configuration from its flags.
  int stop_signal_ = SIGKILL;
};

class SecureMissedChangesTest : public MissedChangesTest {
 protected:
  SecureMissedChangesTest() : MissedChangesTest(/*tls=*/true) {}
};

// Tier: default
TEST_F(MissedChangesTest, StaleVoterFormsQuorumWithNewMembers) {
  ExpectMajorityOfFiveServes();
  const std::string report = Doctor(4);
  EXPECT_THAT(report, HasSubstr("n1 down"));
  EXPECT_THAT(report, Not(HasSubstr("n3 down")));
  EXPECT_THAT(report, Not(HasSubstr("no quorum")));
}

TEST_F(SecureMissedChangesTest, StaleVoterFormsQuorumWithNewMembers) {
  ExpectMajorityOfFiveServes();
}

TEST_F(MissedChangesTest, StaleVoterServesAfterAllMembersAndItsAddressHaveChanged) {
  constexpr int kUnusedNode = 6;
  const std::string url = peer_url(kUnusedNode);
  stop_signal_ = SIGTERM;
  ASSERT_NO_FATAL_FAILURE(GrowWithoutThirdMember({{"--strict-reconfig-check", "false"}}));
  ASSERT_TRUE(AwaitCtl(4, {"member", "update", "n3", "--peer-urls=" + url}));
  for (const int node : {1, 2}) {
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      const std::string name = absl::StrCat("n", node);
      Ctl(4, {"member", "remove", name});
      return std::ranges::count(MemberNames(4), name) == 0;
    }));
    ASSERT_EQ(process(node).WaitForExit(kTimeout), 0);
  }
  ASSERT_NO_FATAL_FAILURE(SettleMembership({4, 5}));
  process(5).Kill();

  Start(3, {{"--listen-peer-urls", url},
            {"--initial-advertise-peer-urls", url},
            {"--initial-cluster", absl::StrCat(InitialCluster({1, 2}), ",n3=", url)}});
  ASSERT_NO_FATAL_FAILURE(ExpectThirdMemberServes());
  EXPECT_THAT(MemberNames(3), ElementsAre("n3", "n4", "n5"));
}

TEST_F(MissedChangesTest, RemovedMemberCannotReturnThroughStaleVoter) {
  ASSERT_NO_FATAL_FAILURE(GrowWithoutThirdMember({{"--strict-reconfig-check", "false"}}));
  ASSERT_NO_FATAL_FAILURE(SettleMembership({4, 5}));
  ASSERT_EQ(Stop(5), 0);
  ASSERT_TRUE(AwaitCtl(4, {"member", "remove", "n5"}));
  ASSERT_NO_FATAL_FAILURE(SettleMembership({1, 2, 4}));
  for (const int node : {1, 2, 4}) ASSERT_EQ(Stop(node), 0);

  // Neither of these nodes knows of the removal.
  for (const int node : {3, 5}) Start(node);
  ASSERT_TRUE(AwaitLog(3, "peer connected"));

  for (const int node : {1, 4}) Start(node);
  EXPECT_EQ(process(5).WaitForExit(kTimeout), 0);
  ASSERT_NO_FATAL_FAILURE(ExpectThirdMemberServes());
  EXPECT_THAT(MemberNames(3), ElementsAre("n1", "n2", "n3", "n4"));
}

TEST_F(MissedChangesTest, StaleVoterRejectsNewerMembersOfAnotherCluster) {
  // A young cluster that has only its initial members would stop as a duplicate of the other one.
  ASSERT_NO_FATAL_FAILURE(Bootstrap({{"--strict-reconfig-check", "false"}}));
  ASSERT_TRUE(AwaitCtl(3, {"member", "add", "n7", "--learner", "--peer-urls=" + peer_url(7)}));
  ASSERT_TRUE(AwaitCtl(3, {"put", "key", "value"}));
  ASSERT_EQ(Stop(3), 0);
  const std::string original_dir = data_dir(3) + ".original";
  std::filesystem::rename(data_dir(3), original_dir);
  for (const int node : {1, 2}) Wipe(node);

  // The same flags give the second cluster the same cluster ID and initial member IDs.
  ASSERT_NO_FATAL_FAILURE(GrowWithoutThirdMember());
  process(1).Kill();
  process(2).Kill();
  Start(3, {{"--data-dir", original_dir}});
  ASSERT_TRUE(AwaitLog(4, "the nodes belong to different clusters"));
  EXPECT_THAT(testing::ReadFile(LogPath(3)), Not(HasSubstr("peer connected")));
  EXPECT_THAT(Doctor(4), HasSubstr("n3 down or unreachable"));
}

TEST_F(MissedChangesTest, StaleVotersDoNotMakeNewerMemberDiscardItsLog) {
  initial_members_ = {1, 2, 3, 4, 5};
  ASSERT_NO_FATAL_FAILURE(Bootstrap());
  for (const int node : {1, 2}) {
    ASSERT_TRUE(AwaitCtl(node, {"put", "key", "value"}));
    ASSERT_EQ(Stop(node), 0);
  }
  ASSERT_NO_FATAL_FAILURE(JoinAsVoter(6));
  const uint64_t id = MemberId(6);
  for (const int node : {3, 4, 5, 6}) process(node).Kill();
  for (const auto& entry : std::filesystem::directory_iterator(data_dir(6))) {
    if (entry.path().filename() != "log") std::filesystem::remove_all(entry);
  }

  // Without its database, n6 must ask for the membership. Only n1 and n2 respond.
  for (const int node : {1, 2}) {
    Start(node);
    ASSERT_TRUE(testing::Await(kTimeout, [&] { return Probe(node, "/livez") == 200; }));
  }
  Start(6);
  ASSERT_TRUE(process(6).WaitForExit(kTimeout).has_value());
  ASSERT_TRUE(std::filesystem::exists(data_dir(6) + "/log"));

  for (const int node : {3, 4}) Start(node);
  ASSERT_TRUE(AwaitReady({3, 4}));
  Start(6);
  ASSERT_TRUE(AwaitReady({6}));
  EXPECT_EQ(MemberId(6), id);
}

}  // namespace
}  // namespace synod::e2e
