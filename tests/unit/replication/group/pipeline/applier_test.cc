#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/store/kv/command/command.h"
#include "tests/support/memory_engine.h"
#include "tests/unit/replication/group/empty_state.h"
#include "tests/unit/replication/group/group_harness.h"

namespace synod::group {
namespace {

// A failed transaction grows the log but not the state. If flushes were paced by the state alone,
// the log could fill the disk during a flush.
TEST(ApplierTest, ReportsFailedTransactionsAsLogGrowth) {
  AppliedState state(EmptyState());
  GroupHarness group(&state, /*reject_threshold_bytes=*/32 << 20,
                     /*drop_threshold_bytes=*/128 << 20,
                     testing::ConfigurationOf({GroupHarness::kSelf}));
  for (int i = 0; i < 30; ++i) group.AdvanceTime(absl::Milliseconds(100));
  const kv::Revision initial_revision = state.View()->revision();

  const std::string value(4096, 'v');
  const kv::TxnRequest txn{.compare = {{.target = kv::CompareTarget::kValue, .key = "missing"}},
                           .success = {kv::PutRequest{.key = "k", .value = value}}};
  group->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(txn),
                 MonotonicTime::InfiniteFuture(), [](const ProposeOutcome&) {});
  group.Run();

  EXPECT_EQ(state.View()->revision(), initial_revision);
  EXPECT_GE(storage::AppliedLogBytes(*state.Get()->engine), value.size());
}

TEST(ApplierTest, DeferredReadPrecedesCompactionThatIsAlreadyChosen) {
  AppliedState state(EmptyState());
  GroupHarness group(&state, /*reject_threshold_bytes=*/32 << 20,
                     /*drop_threshold_bytes=*/128 << 20,
                     testing::ConfigurationOf({GroupHarness::kSelf}));
  for (int i = 0; i < 30; ++i) group.AdvanceTime(absl::Milliseconds(100));
  const std::string value(8000, 'v');
  kv::TxnRequest txn{.success = std::vector<kv::Operation>(10, kv::RangeRequest{.key = "k"})};
  txn.success.emplace_back(kv::DeleteRangeRequest{.key = "k", .prev_kv = true});
  const kv::Request requests[] = {kv::PutRequest{.key = "k", .value = value}, txn,
                                  kv::CompactRequest{3}};
  std::vector<kv::Result> results(std::size(requests));
  group->applier().Pause();
  for (size_t i = 0; i < results.size(); ++i) {
    group->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(requests[i], {.client_hash = 1}),
                   MonotonicTime::InfiniteFuture(),
                   [&, i](const ProposeOutcome& outcome) { results[i] = outcome.result; });
    group.Run();
  }
  group->applier().Resume();
  group.Run();

  ASSERT_EQ(state.View()->compact_revision(), 3);
  ASSERT_NE(results[1].view, nullptr);
  const auto& deletion = std::get<kv::TxnResponse>(results[1].response).responses.back();
  const auto read = results[1].view->Range(*std::get<kv::DeleteRangeResponse>(deletion).deferred);
  ASSERT_EQ(read.error_or(kv::Error::kNone), kv::Error::kNone);
  EXPECT_EQ(read.value().kvs.at(0).value, value);
}

}  // namespace
}  // namespace synod::group
