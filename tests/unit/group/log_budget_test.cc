#include "services/group/log_budget.h"

#include <gtest/gtest.h>

namespace synod::group {
namespace {

constexpr uint64_t kMax = 1000;

TEST(LogBudgetTest, DoesNotTruncateWithinLimit) {
  EXPECT_EQ(TruncateToFit({Slot(3), Slot(90), kMax}, kMax), Slot(3));
  EXPECT_EQ(TruncateToFit({Slot(3), Slot(3), 2 * kMax}, kMax), Slot(3))
      << "there is nothing to truncate";
}

TEST(LogBudgetTest, TruncatesToHalfOfLimit) {
  EXPECT_EQ(TruncateToFit({Slot(100), Slot(300), 2 * kMax}, kMax), Slot(250));
  EXPECT_EQ(TruncateToFit({Slot(100), Slot(300), 200 * kMax}, kMax), Slot(300))
      << "a partial slot is rounded down";
}

// Simulates a node that starts with 100 billion slots and the largest allowed limit.
TEST(LogBudgetTest, DoesNotOverflowWithLargeValues) {
  const uint64_t slots = 100'000'000'000;
  const uint64_t max = uint64_t{1} << 40;
  EXPECT_EQ(TruncateToFit({Slot(), Slot(slots), 2 * max}, max), Slot(slots / 4 * 3));
}

}  // namespace
}  // namespace synod::group
