// Tests request validation, which follows the checks in etcd's v3rpc/key.go.
#include "services/kv/command/validate.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/kv/command/command.h"

namespace synod::kv {
namespace {

constexpr int kMaxOps = 128;
const std::string kAllFrom(1, '\0');

PutRequest Put(const std::string& key) {
  return {.key = key};
}
DeleteRangeRequest DeleteOf(const std::string& key, const std::string& range_end = "") {
  return {.key = key, .range_end = range_end};
}
RangeRequest GetOf(const std::string& key) {
  return {.key = key};
}
TxnRequest TxnOf(std::vector<Operation> success) {
  return {.success = std::move(success)};
}
TxnRequest ThenElse(std::vector<Operation> success, std::vector<Operation> failure) {
  return {.success = std::move(success), .failure = std::move(failure)};
}

TEST(ValidateTest, Range) {
  EXPECT_EQ(Validate(GetOf("a")), Error::kNone);
  EXPECT_EQ(Validate(GetOf("")), Error::kEmptyKey);
  RangeRequest range = GetOf("a");
  range.sort_order = static_cast<SortOrder>(3);
  EXPECT_EQ(Validate(range), Error::kInvalidSortOption);
  range = GetOf("a");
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
  const PutRequest both{
      .key = "a", .value = "v", .lease = 1, .ignore_value = true, .ignore_lease = true};
  EXPECT_EQ(Validate(both), Error::kValueProvided) << "the value is checked first";
  EXPECT_EQ(Validate(PutRequest{.key = "a", .ignore_value = true, .ignore_lease = true}),
            Error::kNone);
}

TEST(ValidateTest, DeleteRange) {
  EXPECT_EQ(Validate(DeleteOf("a", kAllFrom)), Error::kNone);
  EXPECT_EQ(Validate(DeleteOf("", "b")), Error::kEmptyKey);
}

TEST(ValidateTest, TxnChecksEveryPart) {
  EXPECT_EQ(Validate(TxnRequest(), kMaxOps), Error::kNone);
  TxnRequest empty_compare;
  empty_compare.compare.emplace_back();
  EXPECT_EQ(Validate(empty_compare, kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({Put("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(ThenElse({}, {GetOf("")}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({TxnOf({DeleteOf("")})}), kMaxOps), Error::kEmptyKey);
  EXPECT_EQ(Validate(TxnOf({PutRequest{.key = "a", .value = "v", .ignore_value = true}}), kMaxOps),
            Error::kValueProvided);
}

TEST(ValidateTest, ChecksTxnFieldsBeforeOverlaps) {
  EXPECT_EQ(Validate(ThenElse({Put("a"), Put("a")}, {Put("")}), kMaxOps), Error::kEmptyKey);
}

TEST(ValidateTest, MaxOpsAppliesToEachPart) {
  const auto gets = [](int count) {
    return std::vector<Operation>(static_cast<size_t>(count), GetOf("a"));
  };
  TxnRequest full = ThenElse(gets(kMaxOps), gets(kMaxOps));
  full.compare.resize(kMaxOps, Compare{.key = "a"});
  EXPECT_EQ(Validate(full, kMaxOps), Error::kNone);
  EXPECT_EQ(Validate(TxnOf(gets(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  EXPECT_EQ(Validate(ThenElse({}, gets(kMaxOps + 1)), kMaxOps), Error::kTooManyOps);
  full.compare.resize(kMaxOps + 1, Compare{.key = "a"});
  EXPECT_EQ(Validate(full, kMaxOps), Error::kTooManyOps);
}

TEST(ValidateTest, NestedTxnsShareRemainingOps) {
  const auto nested = [](size_t inner, size_t compares) {
    TxnRequest txn = TxnOf({TxnOf(std::vector<Operation>(inner, GetOf("a")))});
    txn.compare.resize(compares, Compare{.key = "a"});
    return txn;
  };
  EXPECT_EQ(Validate(nested(127, 0), 128), Error::kNone);
  EXPECT_EQ(Validate(nested(128, 0), 128), Error::kTooManyOps);
  EXPECT_EQ(Validate(nested(28, 100), 128), Error::kNone);
  EXPECT_EQ(Validate(nested(29, 100), 128), Error::kTooManyOps);
}

TEST(ValidateTest, RejectsExcessiveNesting) {
  TxnRequest txn;
  for (int depth = 1; depth < kMaxTxnDepth; ++depth) txn = TxnOf({std::move(txn)});
  EXPECT_EQ(Validate(txn, kMaxOps), Error::kNone);
  EXPECT_EQ(Validate(TxnOf({std::move(txn)}), kMaxOps), Error::kTooManyOps);
}

struct Overlap {
  const char* name;
  TxnRequest txn;
  bool duplicate;
};

TEST(ValidateTest, Overlaps) {
  const std::vector<Overlap> cases = {
      {"two keys", TxnOf({Put("a"), Put("b")}), false},
      {"put twice", TxnOf({Put("a"), Put("a")}), true},
      {"put twice in the other branch", ThenElse({}, {Put("a"), Put("a")}), true},
      {"once in each branch", ThenElse({Put("a")}, {Put("a")}), false},
      {"deleted twice", TxnOf({DeleteOf("a"), DeleteOf("a", "c")}), false},
      {"read and put", TxnOf({GetOf("a"), Put("a"), GetOf("a")}), false},
      {"put and deleted", TxnOf({Put("a"), DeleteOf("a")}), true},
      {"deleted and put", TxnOf({DeleteOf("a"), Put("a")}), true},
      {"deleted next to it", TxnOf({DeleteOf("a"), Put(std::string("a\0", 2))}), false},
      {"deleted range begins at it", TxnOf({Put("a"), DeleteOf("a", "b")}), true},
      {"deleted range around it", TxnOf({Put("ab"), DeleteOf("a", "b")}), true},
      {"deleted range ends before it", TxnOf({Put("b"), DeleteOf("a", "b")}), false},
      {"several deleted ranges",
       TxnOf({DeleteOf("a", "c"), DeleteOf("x", "z"), DeleteOf("b", "e"), Put("d")}), true},
      {"between deleted ranges", TxnOf({DeleteOf("a", "c"), DeleteOf("x", "z"), Put("d")}), false},
      {"inverted range deletes nothing", TxnOf({Put("b"), DeleteOf("b", "a")}), false},
      // etcd compares a range end of "\0" literally here, so the range counts as inverted.
      {"deleted from a key on", TxnOf({Put("b"), DeleteOf("a", kAllFrom)}), false},
      {"put here and nested", TxnOf({Put("a"), TxnOf({Put("a")})}), true},
      {"put nested and here", TxnOf({ThenElse({}, {Put("a")}), Put("a")}), true},
      {"put in both nested branches", TxnOf({ThenElse({Put("a")}, {Put("a")})}), false},
      {"put in two nested", TxnOf({TxnOf({Put("a")}), ThenElse({}, {Put("a")})}), true},
      {"put nested, deleted here", TxnOf({TxnOf({Put("a")}), DeleteOf("a")}), true},
      {"deleted nested, put here", TxnOf({Put("a"), TxnOf({DeleteOf("a")})}), true},
      {"deleted nested, then put nested", TxnOf({TxnOf({DeleteOf("a")}), TxnOf({Put("a")})}), true},
      // Nested transactions are checked in order, and earlier puts are not rechecked.
      {"put nested, then deleted nested", TxnOf({TxnOf({Put("a")}), TxnOf({DeleteOf("a")})}),
       false},
      {"put or deleted nested", TxnOf({ThenElse({Put("a")}, {DeleteOf("a")})}), false},
      {"two levels down", TxnOf({TxnOf({TxnOf({Put("a")})}), Put("a")}), true},
      {"inside a nested branch", TxnOf({ThenElse({}, {Put("a"), Put("a")})}), true},
  };
  for (const Overlap& test_case : cases) {
    EXPECT_EQ(Validate(test_case.txn, kMaxOps),
              test_case.duplicate ? Error::kDuplicateKey : Error::kNone)
        << test_case.name;
  }
}

TEST(ValidateTest, ReadOnlyChecksBothBranchesAtAnyDepth) {
  EXPECT_TRUE(IsReadOnly(TxnRequest()));
  EXPECT_TRUE(IsReadOnly(ThenElse({GetOf("a"), TxnOf({GetOf("b")})}, {GetOf("c")})));
  EXPECT_FALSE(IsReadOnly(ThenElse({}, {Put("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({DeleteOf("a")})));
  EXPECT_FALSE(IsReadOnly(TxnOf({ThenElse({}, {Put("a")})})));
}

TEST(ValidateTest, SerializableRequiresAllRangesSerializable) {
  RangeRequest serializable = GetOf("a");
  serializable.serializable = true;
  EXPECT_TRUE(IsSerializable(TxnRequest()));
  EXPECT_TRUE(IsSerializable(ThenElse({serializable, TxnOf({serializable})}, {serializable})));
  EXPECT_FALSE(IsSerializable(ThenElse({serializable}, {GetOf("a")})));
  EXPECT_FALSE(IsSerializable(TxnOf({serializable, TxnOf({GetOf("a")})})));
  EXPECT_FALSE(IsSerializable(TxnOf({Put("a")})));
}

TEST(ValidateTest, PointReadHasNoRangeEnd) {
  RangeRequest range = GetOf("a");
  EXPECT_TRUE(IsPointRead(range));
  range.range_end = "b";
  EXPECT_FALSE(IsPointRead(range));
  EXPECT_TRUE(IsPointRead(TxnRequest()));
  EXPECT_TRUE(IsPointRead(ThenElse({GetOf("a"), TxnOf({GetOf("b")})}, {GetOf("c")})));
  EXPECT_FALSE(IsPointRead(ThenElse({GetOf("a")}, {range})));
  EXPECT_FALSE(IsPointRead(TxnOf({GetOf("a"), TxnOf({range})})));
  EXPECT_FALSE(IsPointRead(TxnOf(std::vector<Operation>(9, GetOf("a"))))) << "too many lookups";
  EXPECT_FALSE(IsPointRead(TxnRequest{.compare = {{.key = "a", .range_end = "b"}}}));
}

}  // namespace
}  // namespace synod::kv
