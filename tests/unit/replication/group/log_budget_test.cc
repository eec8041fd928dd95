
#include <gtest/gtest.h>

#include "services/replication/group/pipeline/driver.h"

namespace synod::group {
namespace {

constexpr uint64_t kMaxBytes = 1000;  // Limit on the log size. See LogUsage in driver.h.

TEST(LogBudgetTest, DoesNotTruncateWithinLimit) {
  EXPECT_EQ(TruncationSlotForLimit({Slot(3), Slot(90), kMaxBytes}, kMaxBytes), Slot(3));
  EXPECT_EQ(TruncationSlotForLimit({Slot(3), Slot(3), 2 * kMaxBytes}, kMaxBytes), Slot(3))
      << "there is nothing to truncate";
}

TEST(LogBudgetTest, TruncatesToHalfOfLimit) {
  EXPECT_EQ(TruncationSlotForLimit({Slot(100), Slot(300), 2 * kMaxBytes}, kMaxBytes), Slot(250));
  EXPECT_EQ(TruncationSlotForLimit({Slot(100), Slot(300), 200 * kMaxBytes}, kMaxBytes), Slot(300))
      << "the number of slots to keep should be rounded down";
}

// Simulates a node that starts with 100 billion slots in its log. The size limit is set to its
// maximum.
TEST(LogBudgetTest, DoesNotOverflowWithLargeValues) {
  const uint64_t slot_count = 100'000'000'000;
  const uint64_t max_bytes = uint64_t{1} << 40;
  EXPECT_EQ(TruncationSlotForLimit({Slot(), Slot(slot_count), 2 * max_bytes}, max_bytes),
            Slot(slot_count / 4 * 3));
}

}  // namespace
}  // namespace synod::group
