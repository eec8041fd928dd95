#include "services/tools/ctl/commands/txn_script.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <sstream>

#include "etcd/kv.pb.h"

namespace synod::ctl {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

absl::StatusOr<etcdserverpb::TxnRequest> ParseScript(const std::string& text) {
  std::istringstream input(text);
  return ReadTxn(input);
}

TEST(TxnScriptTest, ParsesComparisonsAndBothBranches) {
  const auto txn = ParseScript(
      "mod(\"a\") > \"0\"\nvalue(b) = \"two words\"\n\nput a 1\nget a --prefix\n\ndel a b\n\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  ASSERT_EQ(txn->compare_size(), 2);
  EXPECT_EQ(txn->compare(0).target(), etcdserverpb::Compare::MOD);
  EXPECT_EQ(txn->compare(0).result(), etcdserverpb::Compare::GREATER);
  EXPECT_EQ(txn->compare(1).value(), "two words");
  ASSERT_EQ(txn->success_size(), 2);
  EXPECT_EQ(txn->success(0).request_put().value(), "1");
  EXPECT_EQ(txn->success(1).request_range().range_end(), "b");
  ASSERT_EQ(txn->failure_size(), 1);
  EXPECT_EQ(txn->failure(0).request_delete_range().range_end(), "b");
}

TEST(TxnScriptTest, AllowsParenthesesInKeysAndOperands) {
  const auto txn =
      ParseScript("value(\"k\") = \"f(x)\"\nvalue( \"a\\\")b\" ) = \"1\"\nmod(k) > 1\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->compare(0).key(), "k");
  EXPECT_EQ(txn->compare(0).value(), "f(x)");
  EXPECT_EQ(txn->compare(1).key(), "a\")b");
  EXPECT_EQ(txn->compare(1).value(), "1");
  EXPECT_EQ(txn->compare(2).key(), "k");
}

TEST(TxnScriptTest, ParsesLeaseIdAsHex) {
  const auto txn = ParseScript("lease(\"k\") = \"1f\"\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->compare(0).lease(), 0x1f);
  EXPECT_FALSE(ParseScript("lease(\"k\") = \"1g\"\n").ok());
}

TEST(TxnScriptTest, EmptyPrefixMatchesAllKeys) {
  const auto txn = ParseScript("\nget \"\" --prefix\ndel \"\" --prefix\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  const std::string nul_key(1, '\0');
  EXPECT_EQ(txn->success(0).request_range().key(), nul_key);
  EXPECT_EQ(txn->success(0).request_range().range_end(), nul_key);
  EXPECT_EQ(txn->success(1).request_delete_range().key(), nul_key);
}

TEST(TxnScriptTest, EofTerminatesAllSections) {
  const auto txn = ParseScript("\nput a 1");
  ASSERT_TRUE(txn.ok());
  EXPECT_EQ(txn->success_size(), 1);
}

TEST(TxnScriptTest, ErrorMessageIncludesInvalidLine) {
  for (const std::string line : {"mod(a) ~ 1", "size(a) = 1", "mod(a) = x", "mod a = 1"}) {
    const auto txn = ParseScript(line);
    EXPECT_EQ(txn.status().code(), absl::StatusCode::kInvalidArgument) << line;
    EXPECT_THAT(std::string(txn.status().message()), HasSubstr(line));
  }
  EXPECT_THAT(std::string(ParseScript("valu(\"a\") = \"x\"").status().message()),
              HasSubstr("invalid comparison"));
  for (const std::string line : {"put a", "move a b", "get", "get a --limit 3", "put \"a b",
                                 "del a b --prefix", "put a b --prefix"}) {
    const auto txn = ParseScript("\n" + line);
    EXPECT_EQ(txn.status().code(), absl::StatusCode::kInvalidArgument) << line;
    EXPECT_THAT(std::string(txn.status().message()), HasSubstr(line));
  }
}

TEST(TxnScriptTest, SplitWordsHandlesQuotesAndEscapes) {
  const auto words = SplitWords(R"(put "a b" "\x41\n\"" plain)");
  ASSERT_TRUE(words.ok());
  EXPECT_THAT(*words, ElementsAre("put", "a b", "A\n\"", "plain"));
}

TEST(PrefixEndTest, ReturnsFirstKeyAfterPrefix) {
  EXPECT_EQ(PrefixEnd("a"), "b");
  EXPECT_EQ(PrefixEnd("a\xff"), "b");
  EXPECT_EQ(PrefixEnd("\xff\xff"), std::string(1, '\0'));
  EXPECT_EQ(PrefixEnd(""), std::string(1, '\0'));
}

}  // namespace
}  // namespace synod::ctl
