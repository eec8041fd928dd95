// Tests automatic compaction.
#include "services/replication/cluster/maintenance/compactor.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>

#include "services/store/kv/command/command.h"
#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::cluster {
namespace {

// Runs a single-member group, so the member is always the leader.
class CompactorTest : public ::testing::Test {
 protected:
  void StartCompactor(const Compactor::Retention& retention) {
    compactor_.emplace(retention, &*group_);
  }

  void Write(const kv::Request& request) {
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    MonotonicTime::InfiniteFuture(), [](const group::ProposeOutcome&) {});
    group_.Run();
  }
  void Put() { Write(kv::PutRequest{.key = "k"}); }
  // Advances time by `minutes` and creates one revision per minute.
  void AdvanceMinutes(int minutes) {
    for (int i = 0; i < minutes; ++i) {
      Put();
      group_.AdvanceTime(absl::Minutes(1));
    }
  }
  kv::Revision compact_revision() const { return state_.View()->compact_revision(); }
  kv::Revision revision() const { return state_.View()->revision(); }

  group::AppliedState state_{group::EmptyState()};
  group::GroupHarness group_{&state_, 32 << 20, 128 << 20,
                             paxos::Configuration({{group::GroupHarness::kSelf, true, 0, {}}})};
  std::optional<Compactor> compactor_;
};

TEST_F(CompactorTest, RetainsHistoryForConfiguredPeriod) {
  StartCompactor({.period = absl::Minutes(10)});
  AdvanceMinutes(9);
  EXPECT_EQ(compact_revision(), -1);
  AdvanceMinutes(2);
  EXPECT_GT(compact_revision(), 0);
  for (int round = 0; round < 5; ++round) {
    const kv::Revision previous_compact_revision = compact_revision();
    AdvanceMinutes(11);
    EXPECT_GT(compact_revision(), previous_compact_revision);
    EXPECT_LE(compact_revision(), revision() - 10) << "the last ten minutes must remain readable";
  }
}

TEST_F(CompactorTest, CompactsHourlyWhenRetentionPeriodIsLong) {
  StartCompactor({.period = absl::Hours(5)});
  AdvanceMinutes(5 * 60 - 1);
  EXPECT_EQ(compact_revision(), -1);
  AdvanceMinutes(10);
  const kv::Revision first_compact_revision = compact_revision();
  EXPECT_GT(first_compact_revision, 0);
  AdvanceMinutes(50);
  EXPECT_EQ(compact_revision(), first_compact_revision);
  AdvanceMinutes(20);
  EXPECT_GT(compact_revision(), first_compact_revision);
  EXPECT_LE(compact_revision(), revision() - 5 * 60);
}

TEST_F(CompactorTest, RetainsConfiguredNumberOfRevisions) {
  StartCompactor({.revisions = 100});
  AdvanceMinutes(90);
  EXPECT_EQ(compact_revision(), -1);
  AdvanceMinutes(30);
  EXPECT_GT(compact_revision(), 0);
  EXPECT_LE(compact_revision(), revision() - 100);
}

TEST_F(CompactorTest, CompactsWithAuthEnabled) {
  StartCompactor({.revisions = 10});
  AdvanceMinutes(5);
  for (int i = 0; i < 30; ++i) Put();
  Write(kv::AuthRequest{kv::AddUser{"root"}});
  Write(kv::AuthRequest{kv::GrantRole{"root", "root"}});
  Write(kv::AuthRequest{kv::EnableAuth{"secret"}});
  ASSERT_TRUE(state_.View()->auth().enabled());
  ASSERT_EQ(compact_revision(), -1);
  group_.AdvanceTime(absl::Minutes(10));
  EXPECT_GT(compact_revision(), 0);
}

}  // namespace
}  // namespace synod::cluster
