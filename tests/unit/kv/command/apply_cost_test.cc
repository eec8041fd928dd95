#include "services/kv/command/apply_cost.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace synod::kv {
namespace {

TxnRequest TxnWithCopiesOf(size_t count, const Operation& operation) {
  return {.success = std::vector<Operation>(count, operation)};
}

TEST(ApplyCostTest, GrowsWithOperationsAndBytes) {
  EXPECT_EQ(EstimateApplyCost(PutRequest{.key = "a", .prev_kv = true}), 1);
  EXPECT_EQ(EstimateApplyCost(PutRequest{.key = "a", .value = std::string(1 << 20, 'v')}), 129);
  EXPECT_EQ(EstimateApplyCost(DeleteRangeRequest{.key = std::string(1 << 20, 'k')}), 129);
  EXPECT_EQ(EstimateApplyCost(TxnRequest{.compare = {{.key = std::string(1 << 20, 'k')}}}), 130);
  const TxnRequest compare_and_swap{.compare = {{.key = "a"}},
                                    .success = {PutRequest{.key = "a"}},
                                    .failure = {RangeRequest{.key = "a"}}};
  EXPECT_EQ(EstimateApplyCost(compare_and_swap), 4);
  EXPECT_EQ(EstimateApplyCost(TxnWithCopiesOf(128, PutRequest{.key = "a"})), 129);
  EXPECT_EQ(EstimateApplyCost(TxnWithCopiesOf(64, TxnWithCopiesOf(64, PutRequest{.key = "a"}))),
            kMaxApplyCost);
  EXPECT_EQ(EstimateApplyCost(LeaseRevokeRequest{.id = 1}), 16);
  EXPECT_EQ(EstimateApplyCost(DeleteRangeRequest{.key = "a", .range_end = "b"}), kMaxApplyCost / 4);
}

TEST(ApplyCostTest, IsMaximalWhenWorkDependsOnStoreContents) {
  const Request requests[] = {
      TxnWithCopiesOf(
          1, TxnWithCopiesOf(1, RangeRequest{.key = "a", .range_end = "b", .count_only = true})),
      TxnWithCopiesOf(5, RangeRequest{.key = "a"}),
      TxnRequest{.compare = {{.key = "a", .range_end = "b"}}},
      DeleteRangeRequest{.key = "a", .range_end = "b", .prev_kv = true},
      LeaseRevokeRequest{.id = 1, .allow_large = true},
      AuthRequest{AddRole{"r"}},
  };
  for (const Request& request : requests) {
    EXPECT_EQ(EstimateApplyCost(request), kMaxApplyCost) << &request - requests;
  }
}

}  // namespace
}  // namespace synod::kv
