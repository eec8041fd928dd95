// Tests that a group never proposes a command that cannot be decoded. If such a command were
// chosen, every replica would stop when it tried to apply the command.
#include <gtest/gtest.h>

#include <memory>
#include <optional>
#include <string>

#include "services/store/kv/command/command.h"
#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::group {
namespace {

// Runs a single-voter group with a real state machine.
class UndecodableCommandsTest : public ::testing::Test {
 protected:
  UndecodableCommandsTest() {
    for (int i = 0; i < 30; ++i) group_.AdvanceTime(absl::Milliseconds(100));
  }

  std::optional<kv::Error> Propose(const kv::Request& request) {
    const auto error = std::make_shared<std::optional<kv::Error>>();
    group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request),
                    MonotonicTime::InfiniteFuture(), [error](const ProposeOutcome& outcome) {
                      if (outcome.failure == Failure::kNone) *error = outcome.result.error;
                    });
    group_.Run();
    return *error;
  }

  AppliedState state_{EmptyState()};
  GroupHarness group_{&state_, 32 << 20, 128 << 20,
                      testing::ConfigurationOf({GroupHarness::kSelf})};
};

TEST_F(UndecodableCommandsTest, RejectsLocalRequestBeforeProposing) {
  ASSERT_EQ(Propose(kv::PutRequest{.key = "k"}), kv::Error::kNone);
  const Slot applied_slot = state_.View()->applied();

  const kv::Compare compare_with_unknown_target{.target = static_cast<kv::CompareTarget>(99),
                                                .key = "k"};
  EXPECT_EQ(Propose(kv::TxnRequest{.compare = {compare_with_unknown_target}}),
            kv::Error::kUndecodable);
  kv::TxnRequest deeply_nested_txn;
  for (int i = 0; i < kv::kMaxTxnDepth; ++i)
    deeply_nested_txn = kv::TxnRequest{.success = {deeply_nested_txn}};
  EXPECT_EQ(Propose(deeply_nested_txn), kv::Error::kUndecodable);

  EXPECT_EQ(state_.View()->applied(), applied_slot);
}

TEST_F(UndecodableCommandsTest, DropsUndecodableForwardedCommands) {
  ASSERT_EQ(Propose(kv::PutRequest{.key = "k"}), kv::Error::kNone);
  size_t result_count = 0;
  group_.SetResultObserver(
      [&](absl::Span<const kv::Result> batch) { result_count += batch.size(); });

  const NodeId follower(2);
  const paxos::Ballot first_ballot{1, GroupHarness::kSelf};
  const paxos::Command undecodable_command{{follower, 1}, "nonsense"};
  const paxos::Command put{{follower, 2}, kv::EncodeCommand(kv::PutRequest{.key = "k"})};
  group_.Receive(follower, {paxos::Forward{first_ballot, 1, 1, {undecodable_command, put}}});
  group_.Run();

  EXPECT_EQ(result_count, 1u);
  EXPECT_EQ(state_.View()->revision(), 3);
}

}  // namespace
}  // namespace synod::group
