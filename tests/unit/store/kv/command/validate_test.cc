// Tests request validation, which follows the checks in etcd's v3rpc/key.go.
#include "services/store/kv/command/validate.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/store/kv/command/command.h"

namespace synod::kv {
namespace {

constexpr int kMaxOps = 128;
const std::string kOpenRangeEnd(1, '\0');

PutRequest PutOp(const std::string& key) {
  return {.key = key};
}
DeleteRangeRequest DeleteOp(const std::string& key, const std::string& range_end = "") {
  return {.key = key, .range_end = range_end};
}
RangeRequest GetOp(const std::string& key) {
  return {.key = key};
}
TxnRequest TxnOf(std::vector<Operation> success) {
  return {.success = std::move(success)};
}
TxnRequest TxnWithBranches(std::vector<Operation> success, std::vector<Operation> failure) {
  return {.success = std::move(success), .failure = std::move(failure)};
}

TEST(ValidateTest, RangeRequiresKeyAndValidSortOptions) {
  EXPECT_EQ(Validate(GetOp("a")), Error::kNone);
  EXPECT_EQ(Validate(GetOp("")), Error::kEmptyKey);
  RangeRequest range = GetOp("a");
  range.sort_order = static_cast<SortOrder>(3);
  EXPECT_EQ(Validate(range), Error::kInvalidSortOption);
  range = GetOp("a");
  range.sort_target = static_cast<SortTarget>(5);
  EXPECT_EQ(Validate(range), Error::kInvalidSortOption);
  range.key = "";
  EXPECT_EQ(Validate(range), Error::kEmptyKey) << "the key is checked first";
}

TEST(ValidateTest, PutRequiresKeyAndConsistentIgnoreFlags) {
  EXPECT_EQ(Validate(PutOp("a")), Error::kNone);
  EXPECT_EQ(Validate(PutRequest{.key = "", .value = "v", .ignore_value = true}), Error::kEmptyKey);
  EXPECT_EQ(Validate(PutRequest{.key = "a", .value = "v", .ignore_value = true}),
            Error::kValueProvided);
  EXPECT_EQ(Validate(PutRequest{.key = "a", .lease = 1, .ignore_lease = true}),
            Error::kLeaseProvided);
  const PutRequest doubly_invalid_put{
      .key = "a", .value = "v", .lease = 1, .ignore_value = true, .ignore_lease = true};
  EXPECT_EQ(Validate(doubly_invalid_put), Error::kValueProvided) << "the value is checked first";
  EXPECT_EQ(Validate(PutRequest{.key = "a", .ignore_value = true, .ignore_lease = true}),
            Error::kNone);
}

TEST(ValidateTest, DeleteRangeRequiresKey) {
  EXPECT_EQ(Validate(DeleteOp("a", kOpenRangeEnd)), Error::kNone);
  EXPECT_EQ(Validate(DeleteOp("", "b")), Error::kEmptyKey);
}

TEST(ValidateTest, ValidatesComparisonsAndBothBranchesOfTxn) {
  EXPECT_EQ(Validate(TxnRequest(), kMaxOps), Error::kNone);
  TxnRequest txn_with_empty_compare_key;
  txn_with_empty_compare_key.compare.emplace_back();
  EXPECT_EQ(Validate(txn_with_empty_compare_key, kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({PutOp("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnWithBranches({}, {GetOp("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({TxnOf({DeleteOp("")})}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({PutRequest{.key = "a", .value = "v", .ignore_value = true}}), kMaxOps),
            Error::kValueProvided);
}

TEST(ValidateTest, ReportsInvalidFieldBeforeDuplicateKey) {
  EXPECT_EQ(Validate(TxnWithBranches({PutOp("a"), PutOp("a")}, {PutOp("")}), kMaxOps),
            Error::kEmptyKey);
}

TEST(ValidateTest, OpLimitAppliesSeparatelyToComparisonsAndEachBranch) {
  const auto make_get_ops = [](int count) {
    return std::vector<Operation>(static_cast<size_t>(count), GetOp("a"));
  };
  TxnRequest full_txn = TxnWithBranches(make_get_ops(kMaxOps), make_get_ops(kMaxOps));
  full_txn.compare.resize(kMaxOps, Compare{.key = "a"});
  EXPECT_EQ(Validate(full_txn, kMaxOps), Error::kNone);
  EXPECT_EQ(Validate(TxnOf(make_get_ops(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  EXPECT_EQ(Validate(TxnWithBranches({}, make_get_ops(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  full_txn.compare.resize(kMaxOps + 1, Compare{.key = "a"});
  EXPECT_EQ(Validate(full_txn, kMaxOps), Error::kTooManyOps);
}

TEST(ValidateTest, NestedTxnSharesOpLimitWithParent) {
  const auto nested_txn = [](size_t inner_op_count, size_t compare_count) {
    TxnRequest txn = TxnOf({TxnOf(std::vector<Operation>(inner_op_count, GetOp("a")))});
    txn.compare.resize(compare_count, Compare{.key = "a"});
    return txn;
  };
  EXPECT_EQ(Validate(nested_txn(127, 0), 128), Error::kNone);
  EXPECT_EQ(Validate(nested_txn(128, 0), 128), Error::kTooManyOps);
  EXPECT_EQ(Validate(nested_txn(28, 100), 128), Error::kNone);
  EXPECT_EQ(Validate(nested_txn(29, 100), 128), Error::kTooManyOps);
}

TEST(ValidateTest, RejectsExcessiveNesting) {
  TxnRequest txn;
  for (int depth = 1; depth < kMaxTxnDepth; ++depth) txn = TxnOf({std::move(txn)});
  EXPECT_EQ(Validate(txn, kMaxOps), Error::kNone);
  EXPECT_EQ(Validate(TxnOf({std::move(txn)}), kMaxOps), Error::kTooManyOps);
}

struct OverlapCase {
  const char* name;
  TxnRequest txn;
  bool has_duplicate_key;
};

TEST(ValidateTest, DetectsOverlappingWrites) {
  const std::vector<OverlapCase> cases = {
      {"two keys", TxnOf({PutOp("a"), PutOp("b")}), false},
      {"put twice", TxnOf({PutOp("a"), PutOp("a")}), true},
      {"put twice in the failure branch", TxnWithBranches({}, {PutOp("a"), PutOp("a")}), true},
      {"put once in each branch", TxnWithBranches({PutOp("a")}, {PutOp("a")}), false},
      {"deleted twice", TxnOf({DeleteOp("a"), DeleteOp("a", "c")}), false},
      {"read and put", TxnOf({GetOp("a"), PutOp("a"), GetOp("a")}), false},
      {"put and deleted", TxnOf({PutOp("a"), DeleteOp("a")}), true},
      {"deleted and put", TxnOf({DeleteOp("a"), PutOp("a")}), true},
      {"adjacent key deleted", TxnOf({DeleteOp("a"), PutOp(std::string("a\0", 2))}), false},
      {"deleted range starts at put key", TxnOf({PutOp("a"), DeleteOp("a", "b")}), true},
      {"deleted range contains put key", TxnOf({PutOp("ab"), DeleteOp("a", "b")}), true},
      {"deleted range ends at put key", TxnOf({PutOp("b"), DeleteOp("a", "b")}), false},
      {"several deleted ranges",
       TxnOf({DeleteOp("a", "c"), DeleteOp("x", "z"), DeleteOp("b", "e"), PutOp("d")}), true},
      {"put between deleted ranges", TxnOf({DeleteOp("a", "c"), DeleteOp("x", "z"), PutOp("d")}),
       false},
      {"inverted range deletes nothing", TxnOf({PutOp("b"), DeleteOp("b", "a")}), false},
      // etcd's overlap check does not treat "\0" as an unbounded range end. Because "\0" sorts
      // before "a", this range counts as empty.
      {"open-ended delete", TxnOf({PutOp("b"), DeleteOp("a", kOpenRangeEnd)}), false},
      {"outer put, then nested put", TxnOf({PutOp("a"), TxnOf({PutOp("a")})}), true},
      {"nested put, then outer put", TxnOf({TxnWithBranches({}, {PutOp("a")}), PutOp("a")}), true},
      {"put in both nested branches", TxnOf({TxnWithBranches({PutOp("a")}, {PutOp("a")})}), false},
      {"put in two nested txns", TxnOf({TxnOf({PutOp("a")}), TxnWithBranches({}, {PutOp("a")})}),
       true},
      {"nested put, outer delete", TxnOf({TxnOf({PutOp("a")}), DeleteOp("a")}), true},
      {"outer put, nested delete", TxnOf({PutOp("a"), TxnOf({DeleteOp("a")})}), true},
      {"nested delete, then nested put", TxnOf({TxnOf({DeleteOp("a")}), TxnOf({PutOp("a")})}),
       true},
      // Nested transactions are checked in order. A put is not checked against the deletes of a
      // later nested transaction.
      {"nested put, then nested delete", TxnOf({TxnOf({PutOp("a")}), TxnOf({DeleteOp("a")})}),
       false},
      {"put and delete in different nested branches",
       TxnOf({TxnWithBranches({PutOp("a")}, {DeleteOp("a")})}), false},
      {"doubly nested put, outer put", TxnOf({TxnOf({TxnOf({PutOp("a")})}), PutOp("a")}), true},
      {"put twice in a nested branch", TxnOf({TxnWithBranches({}, {PutOp("a"), PutOp("a")})}),
       true},
  };
  for (const OverlapCase& test_case : cases) {
    EXPECT_EQ(Validate(test_case.txn, kMaxOps),
              test_case.has_duplicate_key ? Error::kDuplicateKey : Error::kNone)
        << test_case.name;
  }
}

TEST(ValidateTest, IsReadOnlyChecksBothBranchesAtAnyDepth) {
  EXPECT_TRUE(IsReadOnly(TxnRequest()));
  EXPECT_TRUE(IsReadOnly(TxnWithBranches({GetOp("a"), TxnOf({GetOp("b")})}, {GetOp("c")})));
  EXPECT_FALSE(IsReadOnly(TxnWithBranches({}, {PutOp("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({DeleteOp("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({TxnWithBranches({}, {PutOp("a")})})));
}

TEST(ValidateTest, SerializableTxnContainsOnlySerializableRanges) {
  RangeRequest serializable = GetOp("a");
  serializable.serializable = true;
  EXPECT_TRUE(IsSerializable(TxnRequest()));
  EXPECT_TRUE(
      IsSerializable(TxnWithBranches({serializable, TxnOf({serializable})}, {serializable})));
  EXPECT_FALSE(IsSerializable(TxnWithBranches({serializable}, {GetOp("a")})));
  EXPECT_FALSE(IsSerializable(TxnOf({serializable, TxnOf({GetOp("a")})})));
  EXPECT_FALSE(IsSerializable(TxnOf({PutOp("a")})));
}

TEST(ValidateTest, IsPointReadIsFalseForKeyRangesOrTooManyLookups) {
  RangeRequest range = GetOp("a");
  EXPECT_TRUE(IsPointRead(range));
  range.range_end = "b";
  EXPECT_FALSE(IsPointRead(range));
  EXPECT_TRUE(IsPointRead(TxnRequest()));
  EXPECT_TRUE(IsPointRead(TxnWithBranches({GetOp("a"), TxnOf({GetOp("b")})}, {GetOp("c")})));
  EXPECT_FALSE(IsPointRead(TxnWithBranches({GetOp("a")}, {range})));
  EXPECT_FALSE(IsPointRead(TxnOf({GetOp("a"), TxnOf({range})})));
  EXPECT_FALSE(IsPointRead(TxnOf(std::vector<Operation>(9, GetOp("a"))))) << "too many lookups";
  EXPECT_FALSE(IsPointRead(TxnRequest{.compare = {{.key = "a", .range_end = "b"}}}));
}

}  // namespace
}  // namespace synod::kv
