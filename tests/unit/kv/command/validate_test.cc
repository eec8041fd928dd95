// Tests request validation, which follows the checks in etcd's v3rpc/key.go.
#include "services/kv/command/validate.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/kv/command/command.h"

namespace synod::kv {
namespace {

constexpr int kMaxOps = 128;
const std::string kOpenRangeEnd(1, '\0');

PutRequest Put(const std::string& key) {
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
TxnRequest ThenElse(std::vector<Operation> success, std::vector<Operation> failure) {
  return {.success = std::move(success), .failure = std::move(failure)};
}

TEST(ValidateTest, Range) {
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

TEST(ValidateTest, Put) {
  EXPECT_EQ(Validate(Put("a")), Error::kNone);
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

TEST(ValidateTest, DeleteRange) {
  EXPECT_EQ(Validate(DeleteOp("a", kOpenRangeEnd)), Error::kNone);
  EXPECT_EQ(Validate(DeleteOp("", "b")), Error::kEmptyKey);
}

TEST(ValidateTest, TxnChecksComparesAndBothBranches) {
  EXPECT_EQ(Validate(TxnRequest(), kMaxOps), Error::kNone);
  TxnRequest empty_compare;
  empty_compare.compare.emplace_back();
  EXPECT_EQ(Validate(empty_compare, kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({Put("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(ThenElse({}, {GetOp("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({TxnOf({DeleteOp("")})}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({PutRequest{.key = "a", .value = "v", .ignore_value = true}}), kMaxOps),
            Error::kValueProvided);
}

TEST(ValidateTest, ChecksTxnFieldsBeforeOverlaps) {
  EXPECT_EQ(Validate(ThenElse({Put("a"), Put("a")}, {Put("")}), kMaxOps), Error::kEmptyKey);
}

TEST(ValidateTest, MaxOpsAppliesSeparatelyToComparesAndEachBranch) {
  const auto gets = [](int count) {
    return std::vector<Operation>(static_cast<size_t>(count), GetOp("a"));
  };
  TxnRequest full_txn = ThenElse(gets(kMaxOps), gets(kMaxOps));
  full_txn.compare.resize(kMaxOps, Compare{.key = "a"});
  EXPECT_EQ(Validate(full_txn, kMaxOps), Error::kNone);
  EXPECT_EQ(Validate(TxnOf(gets(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  EXPECT_EQ(Validate(ThenElse({}, gets(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  full_txn.compare.resize(kMaxOps + 1, Compare{.key = "a"});
  EXPECT_EQ(Validate(full_txn, kMaxOps), Error::kTooManyOps);
}

TEST(ValidateTest, NestedTxnsShareRemainingOps) {
  const auto nested_txn = [](size_t inner_ops, size_t compares) {
    TxnRequest txn = TxnOf({TxnOf(std::vector<Operation>(inner_ops, GetOp("a")))});
    txn.compare.resize(compares, Compare{.key = "a"});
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
      {"two keys", TxnOf({Put("a"), Put("b")}), false},
      {"put twice", TxnOf({Put("a"), Put("a")}), true},
      {"put twice in the failure branch", ThenElse({}, {Put("a"), Put("a")}), true},
      {"put once in each branch", ThenElse({Put("a")}, {Put("a")}), false},
      {"deleted twice", TxnOf({DeleteOp("a"), DeleteOp("a", "c")}), false},
      {"read and put", TxnOf({GetOp("a"), Put("a"), GetOp("a")}), false},
      {"put and deleted", TxnOf({Put("a"), DeleteOp("a")}), true},
      {"deleted and put", TxnOf({DeleteOp("a"), Put("a")}), true},
      {"adjacent key deleted", TxnOf({DeleteOp("a"), Put(std::string("a\0", 2))}), false},
      {"deleted range starts at put key", TxnOf({Put("a"), DeleteOp("a", "b")}), true},
      {"deleted range contains put key", TxnOf({Put("ab"), DeleteOp("a", "b")}), true},
      {"deleted range ends at put key", TxnOf({Put("b"), DeleteOp("a", "b")}), false},
      {"several deleted ranges",
       TxnOf({DeleteOp("a", "c"), DeleteOp("x", "z"), DeleteOp("b", "e"), Put("d")}), true},
      {"put between deleted ranges", TxnOf({DeleteOp("a", "c"), DeleteOp("x", "z"), Put("d")}),
       false},
      {"inverted range deletes nothing", TxnOf({Put("b"), DeleteOp("b", "a")}), false},
      // etcd compares a range end of "\0" literally here, so the range counts as inverted.
      {"open-ended delete", TxnOf({Put("b"), DeleteOp("a", kOpenRangeEnd)}), false},
      {"outer put, then nested put", TxnOf({Put("a"), TxnOf({Put("a")})}), true},
      {"nested put, then outer put", TxnOf({ThenElse({}, {Put("a")}), Put("a")}), true},
      {"put in both nested branches", TxnOf({ThenElse({Put("a")}, {Put("a")})}), false},
      {"put in two nested txns", TxnOf({TxnOf({Put("a")}), ThenElse({}, {Put("a")})}), true},
      {"nested put, outer delete", TxnOf({TxnOf({Put("a")}), DeleteOp("a")}), true},
      {"outer put, nested delete", TxnOf({Put("a"), TxnOf({DeleteOp("a")})}), true},
      {"nested delete, then nested put", TxnOf({TxnOf({DeleteOp("a")}), TxnOf({Put("a")})}), true},
      // Nested transactions are checked in order, and earlier puts are not rechecked.
      {"nested put, then nested delete", TxnOf({TxnOf({Put("a")}), TxnOf({DeleteOp("a")})}), false},
      {"put and delete in different nested branches",
       TxnOf({ThenElse({Put("a")}, {DeleteOp("a")})}), false},
      {"doubly nested put, outer put", TxnOf({TxnOf({TxnOf({Put("a")})}), Put("a")}), true},
      {"put twice in a nested branch", TxnOf({ThenElse({}, {Put("a"), Put("a")})}), true},
  };
  for (const OverlapCase& test_case : cases) {
    EXPECT_EQ(Validate(test_case.txn, kMaxOps),
              test_case.has_duplicate_key ? Error::kDuplicateKey : Error::kNone)
        << test_case.name;
  }
}

TEST(ValidateTest, ReadOnlyChecksBothBranchesAtAnyDepth) {
  EXPECT_TRUE(IsReadOnly(TxnRequest()));
  EXPECT_TRUE(IsReadOnly(ThenElse({GetOp("a"), TxnOf({GetOp("b")})}, {GetOp("c")})));
  EXPECT_FALSE(IsReadOnly(ThenElse({}, {Put("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({DeleteOp("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({ThenElse({}, {Put("a")})})));
}

TEST(ValidateTest, SerializableRequiresAllRangesSerializable) {
  RangeRequest serializable = GetOp("a");
  serializable.serializable = true;
  EXPECT_TRUE(IsSerializable(TxnRequest()));
  EXPECT_TRUE(IsSerializable(ThenElse({serializable, TxnOf({serializable})}, {serializable})));
  EXPECT_FALSE(IsSerializable(ThenElse({serializable}, {GetOp("a")})));
  EXPECT_FALSE(IsSerializable(TxnOf({serializable, TxnOf({GetOp("a")})})));
  EXPECT_FALSE(IsSerializable(TxnOf({Put("a")})));
}

TEST(ValidateTest, PointReadHasNoRangeEnd) {
  RangeRequest range = GetOp("a");
  EXPECT_TRUE(IsPointRead(range));
  range.range_end = "b";
  EXPECT_FALSE(IsPointRead(range));
  EXPECT_TRUE(IsPointRead(TxnRequest()));
  EXPECT_TRUE(IsPointRead(ThenElse({GetOp("a"), TxnOf({GetOp("b")})}, {GetOp("c")})));
  EXPECT_FALSE(IsPointRead(ThenElse({GetOp("a")}, {range})));
  EXPECT_FALSE(IsPointRead(TxnOf({GetOp("a"), TxnOf({range})})));
  EXPECT_FALSE(IsPointRead(TxnOf(std::vector<Operation>(9, GetOp("a"))))) << "too many lookups";
  EXPECT_FALSE(IsPointRead(TxnRequest{.compare = {{.key = "a", .range_end = "b"}}}));
}

}  // namespace
}  // namespace synod::kv
