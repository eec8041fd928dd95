#include "services/replication/group/requests/pending_table.h"

#include <gtest/gtest.h>

#include <map>

#include "tests/support/manual_workers.h"
#include "tests/support/time_points.h"

namespace synod::group {
namespace {

class PendingTableTest : public ::testing::Test {
 protected:
  // Adds a proposal that records its outcome in `outcomes_`. Returns its sequence number, or 0 if
  // the table is full.
  uint64_t Add(MonotonicTime deadline, std::unique_ptr<LateResultHandler> late_handler = nullptr) {
    const uint64_t expected_sequence = next_sequence_++;
    ProposeCallback done = [this, expected_sequence](ProposeOutcome outcome) {
      EXPECT_TRUE(outcomes_.emplace(expected_sequence, std::move(outcome)).second)
          << "the proposal completed twice";
    };
    const auto id = table_.Add(deadline, done, [](paxos::CommandId) { return true; },
                               {std::move(late_handler)});
    if (!id) return 0;
    EXPECT_EQ(id->origin, NodeId(7));
    EXPECT_EQ(id->sequence, expected_sequence);
    return id->sequence;
  }

  // Adds a proposal whose handler needs the entire memory limit.
  uint64_t AddWithLateHandler() {
    auto handler = std::make_unique<LateResultHandler>();
    handler->done = [this](const ProposeOutcome& outcome) { late_.push_back(outcome.sequence); };
    handler->bytes = PendingTable::kMaxLateHandlerBytes;
    return Add(AtSecond(1), std::move(handler));
  }

  void Run() { workers_.Run(); }

  void SetUp() override { completions_.Start(); }
  Failure FailureOf(uint64_t sequence) { return outcomes_.at(sequence).failure; }

  uint64_t next_sequence_ = 100;
  testing::ManualWorkers workers_;
  CompletionPool completions_{workers_, 1};
  PendingTable table_{NodeId(7), 100, /*max_pending=*/3, &completions_};
  std::map<uint64_t, ProposeOutcome> outcomes_;
  std::vector<uint64_t> late_;
};

TEST_F(PendingTableTest, OnlySmallResultGoesToCallersExecutor) {
  struct InlineExecutor final : CompletionExecutor {
    void Post(std::vector<Completion> completions) override {
      for (Completion& completion : completions) completion();
    }
  } executor;
  std::vector<uint64_t> completed;
  for (int i = 0; i < 2; ++i) {
    ProposeCallback done = [&](ProposeOutcome outcome) { completed.push_back(outcome.sequence); };
    table_.Add(AtSecond(1), done, [](paxos::CommandId) { return true; }, {.executor = &executor});
  }
  constexpr size_t kLargeBytes = PendingTable::kMaxSmallResultBytes + 1;
  ASSERT_TRUE(table_.ReserveMemory(kLargeBytes));
  table_.Resolve({{100, {}, kLargeBytes}, {101, {}, 0}});
  EXPECT_EQ(completed, std::vector<uint64_t>({101}));
  Run();
  EXPECT_EQ(completed, std::vector<uint64_t>({101, 100}));
}

TEST_F(PendingTableTest, LateHandlerRunsOnceAndOnlyAfterFailure) {
  table_.Resolve({{AddWithLateHandler(), {}}});
  const uint64_t expired = AddWithLateHandler();
  table_.Expire(AtSecond(1));
  EXPECT_EQ(table_.size(), 0u);
  EXPECT_TRUE(table_.ArePending({paxos::CommandId{NodeId(7), expired}})[0]);
  table_.Resolve({{expired, {}}});
  const uint64_t orphaned = AddWithLateHandler();
  table_.FailThrough(orphaned, Failure::kTimeoutLeaderFailed);
  table_.Resolve({{expired, {}}, {orphaned, {}}});
  Run();
  EXPECT_EQ(FailureOf(expired), Failure::kTimeout);
  EXPECT_EQ(late_, (std::vector<uint64_t>{expired, orphaned}));
}

TEST_F(PendingTableTest, LateHandlersAreLimitedInTimeAndMemory) {
  const uint64_t lost = AddWithLateHandler();
  table_.Expire(AtSecond(1));
  table_.Expire(AtSecond(1) + PendingTable::kMaxLateResultWait);
  const uint64_t kept = AddWithLateHandler();
  const uint64_t over_limit = AddWithLateHandler();
  table_.FailAll(Failure::kStopped);
  table_.Resolve({{lost, {}}, {kept, {}}, {over_limit, {}}});
  Run();
  EXPECT_EQ(late_, std::vector<uint64_t>{kept});
}

TEST_F(PendingTableTest, ResolveDeliversResult) {
  const uint64_t first = Add(AtSecond(1));
  const uint64_t second = Add(AtSecond(1));
  kv::Result result;
  result.revision = 9;
  table_.Resolve({{second, result}, {555, result}});
  Run();
  EXPECT_EQ(outcomes_.size(), 1u);
  EXPECT_EQ(FailureOf(second), Failure::kNone);
  EXPECT_EQ(outcomes_.at(second).result.revision, 9);
  EXPECT_EQ(table_.size(), 1u);
  table_.Resolve({{second, result}});
  Run();
  EXPECT_EQ(outcomes_.size(), 1u)
      << "a proposal must not complete again if its command is reapplied after a restart";
  table_.Fail({first, second}, Failure::kOverloaded);
  Run();
  EXPECT_EQ(FailureOf(first), Failure::kOverloaded);
}

TEST_F(PendingTableTest, LimitsMemoryOfUndeliveredResults) {
  constexpr size_t kLimitBytes = PendingTable::kMaxUndeliveredResultBytes;
  const uint64_t sequence = Add(AtSecond(1));
  EXPECT_TRUE(table_.ReserveMemory(kLimitBytes));
  EXPECT_FALSE(table_.ReserveMemory(1));
  table_.Resolve({{sequence, {}, kLimitBytes}});
  EXPECT_FALSE(table_.ReserveMemory(1)) << "the result has not been delivered yet";
  Run();
  EXPECT_TRUE(table_.ReserveMemory(kLimitBytes));
  table_.Resolve({{sequence, {}, kLimitBytes}});
  EXPECT_TRUE(table_.ReserveMemory(kLimitBytes))
      << "a result that nobody waits for should release its memory";
}

TEST_F(PendingTableTest, RejectsProposalsOverLimit) {
  ProposeCallback done = [](const ProposeOutcome&) {};
  const auto reject = [](paxos::CommandId) { return false; };
  EXPECT_EQ(table_.Add(AtSecond(1), done, reject), std::nullopt);
  for (int i = 0; i < 3; ++i) EXPECT_NE(Add(AtSecond(1)), 0u);
  EXPECT_EQ(table_.Add(AtSecond(1), done, [](paxos::CommandId) { return true; }), std::nullopt);
  EXPECT_TRUE(done) << "the callback must not be consumed";
}

TEST_F(PendingTableTest, ExpiresExactlyAtDeadline) {
  const uint64_t late_proposal = Add(AtSecond(3));
  const uint64_t early_proposal = Add(AtSecond(1));
  table_.Expire(AtSecond(1) - absl::Nanoseconds(1));
  Run();
  EXPECT_TRUE(outcomes_.empty());
  table_.Expire(AtSecond(1));
  Run();
  EXPECT_EQ(FailureOf(early_proposal), Failure::kTimeout);
  EXPECT_EQ(outcomes_.count(late_proposal), 0u);
  table_.Expire(AtSecond(3));
  Run();
  EXPECT_EQ(FailureOf(late_proposal), Failure::kTimeout);
  EXPECT_EQ(table_.failed_total(), 2u);
}

TEST_F(PendingTableTest, ExpiresProposalAddedAfterEarlierOneExpired) {
  Add(AtSecond(1));
  table_.Expire(AtSecond(1));
  const uint64_t later_proposal = Add(AtSecond(2));
  table_.Expire(AtSecond(2));
  Run();
  EXPECT_EQ(FailureOf(later_proposal), Failure::kTimeout);
}

TEST_F(PendingTableTest, FailsOnlyProposalsUpToGivenSequenceNumber) {
  const uint64_t first = Add(AtSecond(1));
  const uint64_t second = Add(AtSecond(1));
  const uint64_t third = Add(AtSecond(1));
  table_.FailThrough(second, Failure::kTimeoutLeaderFailed);
  Run();
  EXPECT_EQ(FailureOf(first), Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(FailureOf(second), Failure::kTimeoutLeaderFailed);
  EXPECT_EQ(outcomes_.count(third), 0u);
  table_.FailAll(Failure::kStopped);
  Run();
  EXPECT_EQ(FailureOf(third), Failure::kStopped);
  EXPECT_EQ(table_.size(), 0u);
}

}  // namespace
}  // namespace synod::group
