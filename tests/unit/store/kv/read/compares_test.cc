// Tests for the allowance and the hints of a transaction's comparisons.
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/check_values.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

class CompareHintsTest : public ::testing::Test {
 protected:
  CompareHintsTest() { store_.Apply(RaiseClusterVersionRequest{kNewestClusterVersion}); }

  static CompareHints Precompute(Store& store, const TxnRequest& txn,
                                 const std::optional<CompareHints>& previous = {}) {
    auto hints = store.machine().View()->PrecomputeCompares(txn, previous, {[] { return false; }});
    EXPECT_EQ(hints.error, Error::kNone);
    return hints.response;
  }

  // Returns the results of the comparisons as a string of digits.
  static std::string BranchesOf(const TxnResponse& txn) {
    std::string text = txn.succeeded ? "1" : "0";
    for (const auto& nested : txn.responses) text += BranchesOf(std::get<TxnResponse>(nested));
    return text;
  }
  static std::string Run(Store& store, const TxnRequest& txn, uint32_t allowance,
                         std::optional<CompareHints> hints,
                         std::optional<ValueChecks> checks = {}) {
    const Result result = store.Apply(txn, {.allowance = allowance,
                                            .compare_hints = std::move(hints),
                                            .value_checks = std::move(checks)});
    if (result.error == Error::kAllowanceExceeded) return "exceeded";
    return BranchesOf(std::get<TxnResponse>(result.response));
  }

  ValueChecks Check(const TxnRequest& txn) {
    return CheckValues(*store_.machine().View(), FindValueDependencies(txn), {[] { return false; }})
        .response.value();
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
  Store store_{{}, kInitialClusterVersion};
};

TEST_F(CompareHintsTest, CommandExaminesOnlyChangedKeys) {
  for (int i = 1000; i < 3000; ++i) store_.Put(absl::StrCat(i), "v");
  const TxnRequest txn{
      .compare = {{.target = CompareTarget::kValue, .key = "1", .range_end = "3", .value = "v"}}};
  EXPECT_EQ(Run(store_, txn, 1000, std::nullopt), "exceeded");
  CompareHints hints = Precompute(store_, txn);
  store_.Put("1500", "v");
  EXPECT_EQ(Run(store_, txn, 10, hints), "1");
  store_.Put("2000", "other");
  EXPECT_EQ(Run(store_, txn, 10, hints), "0");

  hints = Precompute(store_, txn, hints);
  EXPECT_EQ(Run(store_, txn, 1, hints), "0");
  store_.Delete("2000");
  EXPECT_EQ(Run(store_, txn, 10, hints), "exceeded") << "the later keys were never compared";
  EXPECT_EQ(Run(store_, txn, 10, Precompute(store_, txn, hints)), "1");
}

TEST_F(CompareHintsTest, HintsChangeNoResultOnAnyReplica) {
  Store replica({.max_bucket_keys = 4, .large_value_threshold = 1}, kInitialClusterVersion);
  replica.Apply(RaiseClusterVersionRequest{kNewestClusterVersion});
  for (int round = 0; round < 5000; ++round) {
    const TxnRequest txn = RandomTxn(2, store_.revision());
    const CompareHints hints = Precompute(store_, txn);
    for (uint64_t i = random_.Below(6); i > 0; --i) {
      const Request write = RandomWrite(store_.revision());
      store_.Apply(write);
      replica.Apply(write);
    }
    replica.SweepAll();
    ASSERT_EQ(Run(replica, txn, 1 << 20, hints), Run(store_, txn, 0, std::nullopt)) << round;
    ASSERT_EQ(Precompute(replica, txn, hints), Precompute(store_, txn)) << round;
    const auto allowance = static_cast<uint32_t>(1 + random_.Below(20));
    ASSERT_EQ(Run(replica, txn, allowance, hints), Run(store_, txn, allowance, hints)) << round;
  }
}

TEST_F(CompareHintsTest, ValueChecksChangeNoResultAndNoCharge) {
  for (int round = 0; round < 3000; ++round) {
    const TxnRequest txn = RandomTxn(2, store_.revision());
    const ValueChecks checks = Check(txn);
    std::optional<CompareHints> hints;
    for (uint64_t i = random_.Below(6); i > 0; --i) {
      store_.Apply(RandomWrite(store_.revision()));
      if (random_.Chance(0.2)) hints = Precompute(store_, txn);
    }
    for (const uint32_t allowance : {1u << 20, static_cast<uint32_t>(random_.Below(300))})
      ASSERT_EQ(Run(store_, txn, allowance, hints, checks), Run(store_, txn, allowance, hints))
          << round;
  }
}

TEST_F(CompareHintsTest, ValueChecksOfAlternatingOutcomesAreBounded) {
  for (int i = 100; i < 200; ++i) store_.Put(absl::StrCat(i), i % 2 == 0 ? "other" : "v");
  const TxnRequest txn{
      .compare = {{.target = CompareTarget::kValue, .key = "1", .range_end = "2", .value = "v"}}};
  const ValueChecks checks = Check(txn);
  EXPECT_LT(checks.runs.size(), 20u);
  for (int i = 100; i < 200; i += 2) {
    ASSERT_EQ(Run(store_, txn, 0, std::nullopt, checks), "0");
    store_.Delete(absl::StrCat(i));
  }
  EXPECT_EQ(Run(store_, txn, 0, std::nullopt, checks), "1");
}

}  // namespace
}  // namespace synod::kv
