#include "common/limits/memory_budget.h"

#include <gtest/gtest.h>

#include <deque>

namespace synod {
namespace {

TEST(MemoryBudgetTest, EachClientLeavesMemoryForOthers) {
  MemoryBudget budget(800);
  std::deque<MemoryShare> calls;  // Each element is the memory reserved by one RPC.
  const auto acquire_until_rejected = [&](ClientId client) {
    while (calls.emplace_back(&budget, client).Resize(10)) continue;
    return budget.HeldBy(client);
  };
  EXPECT_EQ(acquire_until_rejected(ClientId{1}), 600u);
  EXPECT_EQ(budget.shortage_count(), 0u)
      << "reaching a client's own limit must not count as a memory shortage";
  EXPECT_EQ(acquire_until_rejected(ClientId{2}), 100u);
  EXPECT_EQ(budget.shortage_count(), 1u)
      << "the second client is denied memory that the first client holds";
  calls.clear();
  EXPECT_EQ(acquire_until_rejected(ClientId{2}), 600u);
}

TEST(MemoryBudgetTest, LargeCallDoesNotStarveOtherCallsOfSameClient) {
  MemoryBudget budget(192);
  MemoryShare large_call(&budget, ClientId{1});
  EXPECT_TRUE(large_call.Resize(128));
  EXPECT_TRUE(MemoryShare(&budget, ClientId{1}).Resize(16));
}

TEST(MemoryBudgetTest, SingleCallMayUseWholeBudget) {
  MemoryBudget budget(800);
  MemoryShare call(&budget, ClientId{1});
  EXPECT_TRUE(call.Resize(700));
  EXPECT_TRUE(call.Resize(800));
  EXPECT_FALSE(call.Resize(801));
  EXPECT_EQ(call.charged_bytes(), 800u);
  EXPECT_EQ(budget.shortage_count(), 1u);
}

}  // namespace
}  // namespace synod
