#include "common/base/memory_budget.h"

#include <gtest/gtest.h>

#include <deque>

namespace synod {
namespace {

TEST(MemoryBudgetTest, EachClientLeavesMemoryForOthers) {
  MemoryBudget budget(800);
  std::deque<MemoryShare> calls;
  const auto take_all = [&](ClientId client) {
    while (calls.emplace_back(&budget, client).Resize(10)) continue;
    return budget.HeldBy(client);
  };
  EXPECT_EQ(take_all(ClientId{1}), 600u);
  EXPECT_EQ(budget.shortages(), 0u) << "a client at its own limit is not a shortage";
  EXPECT_EQ(take_all(ClientId{2}), 100u);
  EXPECT_EQ(budget.shortages(), 1u) << "the first client causes a shortage";
  calls.clear();
  EXPECT_EQ(take_all(ClientId{2}), 600u);
}

TEST(MemoryBudgetTest, LargeCallDoesNotStarveSameClient) {
  MemoryBudget budget(192);
  MemoryShare list(&budget, ClientId{1});
  EXPECT_TRUE(list.Resize(128));
  EXPECT_TRUE(MemoryShare(&budget, ClientId{1}).Resize(16));
}

TEST(MemoryBudgetTest, SingleCallMayUseWholeBudget) {
  MemoryBudget budget(800);
  MemoryShare call(&budget, ClientId{1});
  EXPECT_TRUE(call.Resize(700));
  EXPECT_TRUE(call.Resize(800));
  EXPECT_FALSE(call.Resize(801));
  EXPECT_EQ(call.taken(), 800u);
  EXPECT_EQ(budget.shortages(), 1u);
}

}  // namespace
}  // namespace synod
