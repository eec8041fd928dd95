// Tests transactions: comparisons, branch execution and rollback on errors. Results are compared as
// text (see support/text.cc). "then {...} at 5" means that the success branch ran and the store is
// now at revision 5. A key-value pair is written as
// key=value@mod_revision/c<create_revision>/v<version>/l<lease>.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/store/kv/state_machine.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

PutRequest Put(const std::string& key, const std::string& value) {
  return {.key = key, .value = value};
}
DeleteRangeRequest Del(const std::string& key, const std::string& range_end = "") {
  return {.key = key, .range_end = range_end};
}
RangeRequest Get(const std::string& key, const std::string& range_end = "") {
  return {.key = key, .range_end = range_end};
}
TxnRequest Then(std::vector<Operation> success) {
  return {.success = std::move(success)};
}
TxnRequest If(Compare compare, std::vector<Operation> success, std::vector<Operation> failure) {
  return {.compare = {compare}, .success = std::move(success), .failure = std::move(failure)};
}
Compare CompareNumber(CompareTarget target, const std::string& key, CompareResult result,
                      int64_t number) {
  return {.result = result, .target = target, .key = key, .number = number};
}
Compare CompareValue(const std::string& key, CompareResult result, const std::string& value) {
  return {.result = result, .target = CompareTarget::kValue, .key = key, .value = value};
}
Compare WithRangeEnd(Compare compare, const std::string& range_end) {
  compare.range_end = range_end;
  return compare;
}

constexpr auto kEqual = CompareResult::kEqual;
constexpr auto kNotEqual = CompareResult::kNotEqual;
constexpr auto kGreater = CompareResult::kGreater;
constexpr auto kLess = CompareResult::kLess;

class TxnTest : public ::testing::Test {
 protected:
  // a: create 2, mod 4, version 2, value "y"; b: create 3, mod 3, version 1, value "m"
  TxnTest() {
    store_.Put("a", "x");
    store_.Put("b", "m");
    store_.Put("a", "y");
  }

  std::string Run(const TxnRequest& txn) { return Text(store_.Apply(txn)); }

  Store store_;
};

TEST_F(TxnTest, SupportsAllCompareTargetsAndOperators) {
  struct Case {
    Compare compare;
    bool should_succeed;
  };
  using T = CompareTarget;
  const std::vector<Case> cases = {
      {CompareNumber(T::kVersion, "a", kEqual, 2), true},
      {CompareNumber(T::kVersion, "a", kEqual, 1), false},
      {CompareNumber(T::kVersion, "a", kNotEqual, 1), true},
      {CompareNumber(T::kVersion, "a", kGreater, 1), true},
      {CompareNumber(T::kVersion, "a", kGreater, 2), false},
      {CompareNumber(T::kVersion, "a", kLess, 3), true},
      {CompareNumber(T::kVersion, "a", kLess, 2), false},
      {CompareNumber(T::kCreate, "a", kEqual, 2), true},
      {CompareNumber(T::kCreate, "a", kLess, 2), false},
      {CompareNumber(T::kMod, "a", kEqual, 4), true},
      {CompareNumber(T::kMod, "a", kGreater, 4), false},
      {CompareNumber(T::kLease, "a", kEqual, 0), true},
      {CompareNumber(T::kLease, "a", kGreater, 0), false},
      {CompareValue("a", kEqual, "y"), true},
      {CompareValue("a", kNotEqual, "y"), false},
      {CompareValue("a", kGreater, "x"), true},
      {CompareValue("a", kLess, "yy"), true},
      // For a missing key, all numeric fields count as zero, and comparing the value always fails.
      {CompareNumber(T::kVersion, "q", kEqual, 0), true},
      {CompareNumber(T::kVersion, "q", kGreater, 0), false},
      {CompareNumber(T::kCreate, "q", kEqual, 0), true},
      {CompareNumber(T::kMod, "q", kLess, 1), true},
      {CompareNumber(T::kLease, "q", kEqual, 0), true},
      {CompareValue("q", kEqual, ""), false},
      {CompareValue("q", kNotEqual, "z"), false},
      {CompareValue("q", kLess, "z"), false},
      // A comparison on a range must hold for every key. An empty range is treated as a missing
      // key.
      {WithRangeEnd(CompareNumber(T::kVersion, "a", kGreater, 0), "c"), true},
      {WithRangeEnd(CompareNumber(T::kVersion, "a", kGreater, 1), "c"), false},
      {WithRangeEnd(CompareNumber(T::kMod, "a", kGreater, 2), NulKey()), true},
      {WithRangeEnd(CompareValue("a", kGreater, "a"), "c"), true},
      {WithRangeEnd(CompareValue("a", kGreater, "n"), "c"), false},
      {WithRangeEnd(CompareNumber(T::kVersion, "m", kEqual, 0), "z"), true},
      {WithRangeEnd(CompareValue("m", kNotEqual, "v"), "z"), false},
      {WithRangeEnd(CompareNumber(T::kVersion, "b", kEqual, 0), "a"), true},
  };
  for (size_t i = 0; i < cases.size(); ++i) {
    EXPECT_EQ(Run(If(cases[i].compare, {}, {})),
              cases[i].should_succeed ? "then {} at 4" : "else {} at 4")
        << "case " << i;
  }
}

TEST_F(TxnTest, AllComparisonsMustHold) {
  TxnRequest txn = If(CompareValue("a", kEqual, "y"), {}, {});
  txn.compare.push_back(CompareValue("b", kEqual, "n"));
  EXPECT_EQ(Run(txn), "else {} at 4");
  txn.compare.back().value = "m";
  EXPECT_EQ(Run(txn), "then {} at 4");
}

TEST_F(TxnTest, AllWritesShareOneRevision) {
  EXPECT_EQ(Run(Then({Put("k", "1"), Del("a"), Put("l", "2")})),
            "then {put prev none; deleted 1 []; put prev none} at 5");
  EXPECT_EQ(store_.Get("k")[0].mod_revision, 5);
  EXPECT_EQ(store_.Get("l")[0].mod_revision, 5);
  EXPECT_TRUE(store_.Get("a").empty());
  EXPECT_EQ(store_.Get("a", 4).size(), 1u);
}

TEST_F(TxnTest, DoesNotAdvanceRevisionIfNothingChanges) {
  EXPECT_EQ(Run(Then({Del("q", "z"), Get("b")})),
            "then {deleted 0 []; range [b=m@3/c3/v1/l0] count 1} at 4");
  EXPECT_EQ(Run(If(CompareValue("a", kEqual, "no"), {Put("k", "1")}, {})), "else {} at 4");
  EXPECT_EQ(store_.revision(), 4);
}

TEST_F(TxnTest, ReadsSeeEarlierWrites) {
  EXPECT_EQ(Run(Then({Get("k"), Put("k", "1"), Get("k"), Del("a"), Get("a", "l")})),
            "then {range [] count 0; put prev none; range [k=1@5/c5/v1/l0] count 1; deleted 1 []; "
            "range [b=m@3/c3/v1/l0 k=1@5/c5/v1/l0] count 2} at 5");
}

TEST_F(TxnTest, OpenEndedDeleteRemovesEarlierPut) {
  EXPECT_EQ(Run(Then({Put("k", "1"), Del("k", NulKey())})),
            "then {put prev none; deleted 1 []} at 5");
  EXPECT_TRUE(store_.Get("k").empty());
  EXPECT_TRUE(store_.Get("k", 4).empty());
  store_.Put("k", "2");
  EXPECT_EQ(store_.Get("k")[0].version, 1);
  EXPECT_TRUE(store_.Get("k", 5).empty());
}

TEST_F(TxnTest, PutAfterOpenEndedDeleteRecreatesKey) {
  EXPECT_EQ(Run(Then({Del("a", NulKey()), Put("a", "new")})),
            "then {deleted 2 []; put prev none} at 5");
  EXPECT_EQ(Text(store_.Get("a")[0]), "a=new@5/c5/v1/l0");
  EXPECT_EQ(Text(store_.Get("a", 4)[0]), "a=y@4/c2/v2/l0");
}

TEST_F(TxnTest, NestedComparisonsUseStateBeforeTxn) {
  const TxnRequest txn = Then({Put("k", "1"),
                               If(CompareNumber(CompareTarget::kVersion, "k", kEqual, 0),
                                  {Put("nested", "then")}, {Put("nested", "else")}),
                               Get("nested")});
  EXPECT_EQ(Run(txn),
            "then {put prev none; then {put prev none}; range [nested=then@5/c5/v1/l0] count 1} "
            "at 5");
}

TEST_F(TxnTest, NestedTxnsChooseBranchesIndependently) {
  const auto branch_on_existence = [](const std::string& key) {
    return If(CompareNumber(CompareTarget::kVersion, key, kGreater, 0), {Get("a")}, {Get("b")});
  };
  EXPECT_EQ(Run(Then({Then({branch_on_existence("q"), branch_on_existence("a")}),
                      branch_on_existence("q"), Put("k", "1"), branch_on_existence("b")})),
            "then {then {else {range [b=m@3/c3/v1/l0] count 1}; then {range [a=y@4/c2/v2/l0] "
            "count 1}}; else {range [b=m@3/c3/v1/l0] count 1}; put prev none; then {range "
            "[a=y@4/c2/v2/l0] count 1}} at 5");
}

TEST_F(TxnTest, DefersReadsOfHistoryAndSortsByValue) {
  const auto read_after_put = [&](const RangeRequest& request) -> std::string {
    const Result result = store_.Apply(Then({Put("a", "z"), request}));
    const auto& range =
        std::get<RangeResponse>(std::get<TxnResponse>(result.response).responses[1]);
    EXPECT_EQ(result.has_deferred_reads, range.deferred != nullptr);
    if (range.deferred == nullptr) return range.kvs.at(0).value;
    return "deferred " + store_.Range(*range.deferred).kvs.at(0).value;
  };
  EXPECT_EQ(read_after_put({.key = "a", .revision = store_.revision()}), "deferred y");
  EXPECT_EQ(read_after_put({.key = "a", .revision = 2}), "deferred x");
  EXPECT_EQ(read_after_put({.key = "a", .sort_target = SortTarget::kValue}), "deferred z");
  EXPECT_EQ(read_after_put({.key = "a"}), "z");
}

TEST_F(TxnTest, RejectedOperationAbortsWholeTxn) {
  ASSERT_EQ(store_.Compact(3), Error::kNone);
  RangeRequest compacted_read = Get("a");
  compacted_read.revision = 2;
  RangeRequest negative_revision_read = Get("a");
  negative_revision_read.revision = -1;
  RangeRequest future_read = Get("a");
  future_read.revision = 5;  // Even the transaction's own revision counts as a future revision.
  struct Case {
    Operation operation;
    Error error;
  };
  const std::vector<Case> cases = {
      {compacted_read, Error::kCompacted},
      {negative_revision_read, Error::kCompacted},
      {future_read, Error::kFutureRevision},
      {PutRequest{.key = "q", .lease = 9}, Error::kLeaseNotFound},
      {PutRequest{.key = "q", .ignore_value = true}, Error::kKeyNotFound},
      {PutRequest{.key = "q", .ignore_lease = true}, Error::kKeyNotFound},
  };
  const uint32_t hash_before = *store_.machine().Hash();
  for (const Case& test_case : cases) {
    EXPECT_EQ(store_.Apply(Then({Put("k", "1"), Del("b"), test_case.operation})).error,
              test_case.error);
    EXPECT_EQ(store_.Apply(Then({Put("k", "1"), Then({test_case.operation})})).error,
              test_case.error);
    EXPECT_EQ(store_.revision(), 4);
    EXPECT_EQ(*store_.machine().Hash(), hash_before);
    // Only the operations of the executed branch are checked.
    EXPECT_EQ(store_.Apply(TxnRequest{.failure = {test_case.operation}}).error, Error::kNone);
  }
}

TEST_F(TxnTest, ReportsFirstError) {
  RangeRequest future_read = Get("a");
  future_read.revision = 50;
  EXPECT_EQ(store_.Apply(Then({PutRequest{.key = "q", .lease = 9}, future_read})).error,
            Error::kLeaseNotFound);
  EXPECT_EQ(store_.Apply(Then({future_read, PutRequest{.key = "q", .lease = 9}})).error,
            Error::kFutureRevision);
}

TEST_F(TxnTest, RejectsIgnoreValueOnKeyDeletedInTxn) {
  const PutRequest ignore_value_put{.key = "b", .ignore_value = true};
  EXPECT_EQ(store_.Apply(Then({Del("a", NulKey()), ignore_value_put})).error, Error::kKeyNotFound);
  EXPECT_EQ(store_.Apply(Then({Then({Del("a", NulKey())}), ignore_value_put})).error,
            Error::kKeyNotFound);
  EXPECT_EQ(store_.revision(), 4);
  EXPECT_EQ(store_.Apply(Then({ignore_value_put, Del("a", NulKey())})).error, Error::kNone);
}

TEST_F(TxnTest, ReadOnlyTxnRunsOnView) {
  const TxnRequest txn = If(CompareValue("a", kEqual, "y"),
                            {Get("b"), If(CompareValue("q", kEqual, ""), {}, {Get("a")})}, {});
  const auto view = store_.machine().View();
  EXPECT_EQ(Text(view->Txn(txn)),
            "then {range [b=m@3/c3/v1/l0] count 1; else {range [a=y@4/c2/v2/l0] count 1}}");
  TxnRequest future_txn = Then({Get("a")});
  std::get<RangeRequest>(future_txn.success[0]).revision = 9;
  EXPECT_EQ(view->Txn(future_txn).error_or(Error::kNone), Error::kFutureRevision);
}

}  // namespace
}  // namespace synod::kv
