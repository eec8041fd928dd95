// What a member compacts by itself, and when.
#include "services/group/leader/compactor.h"

#include <gtest/gtest.h>

#include <memory>
#include <optional>

#include "services/kv/command.h"
#include "tests/unit/group/empty_state.h"
#include "tests/unit/group/lone_group.h"

namespace synod::group {
namespace {

// One member, which leads, and writes one revision after another.
class CompactorTest : public ::testing::Test {
 protected:
  void Keep(const Compactor::Kept& kept) { compactor_.emplace(kept, &*group_); }

  void Write(const kv::Request& request) {
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    absl::InfiniteDuration(), [](const ProposeOutcome&) {});
    group_.Run();
  }
  void Put() { Write(kv::PutRequest{.key = "k"}); }
  // Each minute a revision.
  void PassMinutes(int minutes) {
    for (int i = 0; i < minutes; ++i) {
      Put();
      group_.Pass(absl::Minutes(1));
    }
  }
  kv::Revision floor() const { return state_.View()->compact_revision(); }
  kv::Revision revision() const { return state_.View()->revision(); }

  AppliedState state_{EmptyState()};
  LoneGroup group_{&state_, 32 << 20, 128 << 20,
                   paxos::Configuration({{LoneGroup::kSelf, true, 0, {}}})};
  std::optional<Compactor> compactor_;
};

TEST_F(CompactorTest, KeepsATime) {
  Keep({.time = absl::Minutes(10)});
  PassMinutes(9);
  EXPECT_EQ(floor(), -1);
  PassMinutes(2);
  EXPECT_GT(floor(), 0);
  for (int round = 0; round < 5; ++round) {
    const kv::Revision before = floor();
    PassMinutes(11);
    EXPECT_GT(floor(), before);
    EXPECT_LE(floor(), revision() - 10) << "ten minutes can be read";
  }
}

TEST_F(CompactorTest, ALongTimeIsCompactedEachHour) {
  Keep({.time = absl::Hours(5)});
  PassMinutes(5 * 60 - 1);
  EXPECT_EQ(floor(), -1);
  PassMinutes(10);
  const kv::Revision first = floor();
  EXPECT_GT(first, 0);
  PassMinutes(50);
  EXPECT_EQ(floor(), first);
  PassMinutes(20);
  EXPECT_GT(floor(), first);
  EXPECT_LE(floor(), revision() - 5 * 60);
}

TEST_F(CompactorTest, KeepsRevisions) {
  Keep({.revisions = 100});
  PassMinutes(90);
  EXPECT_EQ(floor(), -1);
  PassMinutes(30);
  EXPECT_GT(floor(), 0);
  EXPECT_LE(floor(), revision() - 100);
}

TEST_F(CompactorTest, NeedsNoUserWhereClientsMustSignIn) {
  Keep({.revisions = 10});
  PassMinutes(5);
  for (int i = 0; i < 30; ++i) Put();
  Write(kv::RightsRequest{kv::AddUser{"root"}});
  Write(kv::RightsRequest{kv::GrantRole{"root", "root"}});
  Write(kv::RightsRequest{kv::EnableAuth{"secret"}});
  ASSERT_TRUE(state_.View()->rights().enabled());
  ASSERT_EQ(floor(), -1);
  group_.Pass(absl::Minutes(10));
  EXPECT_GT(floor(), 0);
}

}  // namespace
}  // namespace synod::group
