#include "common/limits/descriptor_budget.h"

#include "gtest/gtest.h"

namespace synod {
namespace {

TEST(DescriptorBudgetTest, AllocationsSumToLessThanDescriptorLimit) {
  for (const size_t descriptor_limit : {512, 1024, 4096, 65'536, 1 << 20}) {
    for (const int threads : {1, 2, 16}) {
      const DescriptorBudget budget = DescriptorBudget::Divide(descriptor_limit, threads);
      const size_t connection_count = budget.client_connections + 2 * budget.control_connections;
      const size_t rejected_connection_count = connection_count / kConnectionsPerPendingRejection;
      EXPECT_LT(connection_count + rejected_connection_count + budget.reserved + 4 * threads,
                descriptor_limit)
          << descriptor_limit;
      EXPECT_LT(2 * budget.engine_files, budget.reserved) << descriptor_limit;  // Two open engines.
      EXPECT_GE(budget.control_connections, 30u) << descriptor_limit;
    }
  }
}

TEST(DescriptorBudgetTest, TinyLimitStillAdmitsConnections) {
  const DescriptorBudget budget = DescriptorBudget::Divide(64, 256);
  EXPECT_GT(budget.client_connections, 0u);
  EXPECT_GT(budget.control_connections, 0u);
}

TEST(DescriptorBudgetTest, ClientsGetMostOfLargeLimit) {
  EXPECT_GT(DescriptorBudget::Divide(20'000, 16).client_connections, 13'000u);
}

}  // namespace
}  // namespace synod
