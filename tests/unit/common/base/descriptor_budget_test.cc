#include "common/limits/descriptor_budget.h"

#include "gtest/gtest.h"

namespace synod {
namespace {

TEST(DescriptorBudgetTest, SharesSumToLessThanLimit) {
  for (const size_t limit : {512, 1024, 4096, 65'536, 1 << 20}) {
    for (const int threads : {1, 2, 16}) {
      const DescriptorBudget budget = DescriptorBudget::Divide(limit, threads);
      const size_t connections = budget.client_connections + 2 * budget.control_connections;
      const size_t rejections = connections / kConnectionsPerRejection;
      EXPECT_LT(connections + rejections + budget.reserved + 4 * threads, limit) << limit;
      EXPECT_LT(2 * budget.engine_files, budget.reserved) << limit;
      EXPECT_GE(budget.control_connections, 30u) << limit;
    }
  }
}

TEST(DescriptorBudgetTest, TinyLimitStillAdmitsConnections) {
  const DescriptorBudget budget = DescriptorBudget::Divide(64, 256);
  EXPECT_GT(budget.client_connections, 0u);
  EXPECT_GT(budget.control_connections, 0u);
}

}  // namespace
}  // namespace synod
