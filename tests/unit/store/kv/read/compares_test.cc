// Tests for the allowance and the value checks of a transaction's comparisons.
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/check_values.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

class ComparesTest : public ::testing::Test {
 protected:
  // Returns the results of the comparisons as a string of digits.
  static std::string BranchesOf(const TxnResponse& txn) {
    std::string text = txn.succeeded ? "1" : "0";
    for (const auto& nested : txn.responses) text += BranchesOf(std::get<TxnResponse>(nested));
    return text;
  }
  static std::string Run(Store& store, const TxnRequest& txn, uint32_t allowance,
                         std::optional<ValueChecks> checks = {}) {
    const Result result =
        store.Apply(txn, {.allowance = allowance, .value_checks = std::move(checks)});
    if (result.error == Error::kAllowanceExceeded) return "exceeded";
    return BranchesOf(std::get<TxnResponse>(result.response));
  }

  ValueChecks Check(const TxnRequest& txn) {
    return CheckValues(*store_.machine().View(), FindValueDependencies(txn), {[] { return false; }})
        .value();
  }

  std::string Key() { return absl::StrCat(10 + random_.Below(30)); }
  std::string Value() { return random_.Chance(0.1) ? "rare" : "common"; }

  TxnRequest RandomTxn(int depth, Revision revision) {
    TxnRequest txn;
    for (uint64_t i = random_.Below(3); i > 0; --i) {
      const std::string ends[] = {"", NulKey(), Key(), Key()};
      txn.compare.push_back(
          {.result = static_cast<CompareResult>(random_.Below(4)),
           .target = static_cast<CompareTarget>(random_.Below(4)),
           .key = Key(),
           .range_end = ends[random_.Below(4)],
           .number = random_.Chance(0.5) ? revision : int64_t{random_.Chance(0.5)},
           .value = Value()});
    }
    for (int i = 0; i < depth; ++i) {
      txn.success.emplace_back(RandomTxn(depth - 1, revision));
      txn.failure.emplace_back(RandomTxn(depth - 1, revision));
    }
    return txn;
  }

  Request RandomWrite(Revision revision) {
    if (random_.Chance(0.02)) return CompactRequest{revision};
    if (random_.Chance(0.7)) return PutRequest{.key = Key(), .value = Value()};
    return DeleteRangeRequest{Key(), random_.Chance(0.3) ? Key() : ""};
  }

  Random random_{1};
  Store store_;
};

TEST_F(ComparesTest, ChargesOnlyForValuesThatWereNotChecked) {
  const std::string value(12'800, 'v');  // Reading it costs 101 keys.
  for (int i = 10; i < 20; ++i) store_.Put(absl::StrCat(i), value);
  const TxnRequest txn{
      .compare = {{.target = CompareTarget::kValue, .key = "1", .range_end = "2", .value = value}}};
  const auto expect_cost = [&](uint32_t cost, const std::optional<ValueChecks>& checks) {
    EXPECT_EQ(Run(store_, txn, cost - 1, checks), "exceeded") << cost;
    EXPECT_EQ(Run(store_, txn, cost, checks), "1") << cost;
  };
  constexpr uint32_t kScanCost = 128 + 10;
  expect_cost(kScanCost + 10 * 101, std::nullopt);
  const ValueChecks checks = Check(txn);
  expect_cost(kScanCost, checks);
  store_.Apply(PutRequest{.key = "15", .ignore_value = true});
  expect_cost(kScanCost + 101, checks);
}

TEST_F(ComparesTest, SharedScanEvaluatesEveryComparison) {
  const Compare is_new{.result = CompareResult::kLess, .key = "a", .range_end = "z", .number = 2};
  const Compare has_value{
      .target = CompareTarget::kValue, .key = "a", .range_end = "z", .value = "v"};
  const TxnRequest txn{.compare = {is_new, has_value}};
  EXPECT_EQ(Run(store_, {.compare = {is_new, is_new}}, 0), "1");
  EXPECT_EQ(Run(store_, txn, 0), "0") << "an empty range has no value";
  store_.Put("a", "v");
  store_.Put("b", "v");
  EXPECT_EQ(Run(store_, txn, 2 * 128 + 1, Check(txn)), "exceeded");
  EXPECT_EQ(Run(store_, txn, 2 * 128 + 2, Check(txn)), "1");
  store_.Put("c", "other");
  EXPECT_EQ(Run(store_, txn, 0), "0");
  store_.Put("c", "v");
  EXPECT_EQ(Run(store_, txn, 0), "0");
}

TEST_F(ComparesTest, ChargesForLongKeys) {
  const std::string key(1024, 'k');
  store_.Put(key, "");
  const TxnRequest txn{.compare = {{.key = key, .number = 1}}};
  EXPECT_EQ(Run(store_, txn, 2), "exceeded");
  EXPECT_EQ(Run(store_, txn, 3), "1");
}

// Tier: full
TEST_F(ComparesTest, RandomHistoriesGiveSameResultsAndChargesOnAllReplicas) {
  Store replica({.max_bucket_keys = 4, .small_delete_bytes = 8, .small_value_threshold = 0});
  for (int round = 0; round < 5000; ++round) {
    const TxnRequest txn = RandomTxn(2, store_.revision());
    const ValueChecks checks = Check(txn);
    for (uint64_t i = random_.Below(6); i > 0; --i) {
      const Request write = RandomWrite(store_.revision());
      store_.Apply(write);
      replica.Apply(write);
    }
    replica.SweepAll();
    ASSERT_EQ(Run(replica, txn, 0, checks), Run(store_, txn, 0)) << round;
    const auto allowance = static_cast<uint32_t>(128 * random_.Below(4) + random_.Between(1, 20));
    ASSERT_EQ(Run(replica, txn, allowance, checks), Run(store_, txn, allowance, checks)) << round;
  }
}

TEST_F(ComparesTest, ValueChecksOfAlternatingOutcomesAreBounded) {
  for (int i = 100; i < 200; ++i) store_.Put(absl::StrCat(i), i % 2 == 0 ? "other" : "v");
  const TxnRequest txn{
      .compare = {{.target = CompareTarget::kValue, .key = "1", .range_end = "2", .value = "v"}}};
  const ValueChecks checks = Check(txn);
  EXPECT_LT(checks.runs.size(), 20u);
  for (int i = 100; i < 200; i += 2) {
    ASSERT_EQ(Run(store_, txn, 0, checks), "0");
    store_.Delete(absl::StrCat(i));
  }
  EXPECT_EQ(Run(store_, txn, 0, checks), "1");
}

}  // namespace
}  // namespace synod::kv
