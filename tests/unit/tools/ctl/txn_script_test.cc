#include "services/tools/ctl/commands/txn_script.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <cstdlib>
#include <random>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "etcd/kv.pb.h"

namespace synod::ctl {
namespace {

using ::testing::HasSubstr;

std::string ScriptError(const std::string& script) {
  return std::string(ParseTxnScript(script).status().message());
}

TEST(TxnScriptTest, ParsesComparisonsAndBothBranches) {
  const auto txn = ParseTxnScript(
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
      ParseTxnScript("value(\"k\") = \"f(x)\"\nvalue( \"a\\\")b\" ) = \"1\"\nmod(k) > 1\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->compare(0).key(), "k");
  EXPECT_EQ(txn->compare(0).value(), "f(x)");
  EXPECT_EQ(txn->compare(1).key(), "a\")b");
  EXPECT_EQ(txn->compare(1).value(), "1");
  EXPECT_EQ(txn->compare(2).key(), "k");
}

TEST(TxnScriptTest, ParsesLeaseIdAsHex) {
  const auto txn = ParseTxnScript("lease(\"k\") = \"1f\"\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->compare(0).lease(), 0x1f);
  EXPECT_FALSE(ParseTxnScript("lease(\"k\") = \"1g\"\n").ok());
}

TEST(TxnScriptTest, EmptyPrefixMatchesAllKeys) {
  const auto txn = ParseTxnScript("\nget \"\" --prefix\ndel \"\" --prefix\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  const std::string nul_key(1, '\0');
  EXPECT_EQ(txn->success(0).request_range().key(), nul_key);
  EXPECT_EQ(txn->success(0).request_range().range_end(), nul_key);
  EXPECT_EQ(txn->success(1).request_delete_range().key(), nul_key);
}

TEST(TxnScriptTest, EofTerminatesAllSections) {
  const auto txn = ParseTxnScript("\nput a 1");
  ASSERT_TRUE(txn.ok());
  EXPECT_EQ(txn->success_size(), 1);
}

TEST(TxnScriptTest, ErrorMessageIncludesInvalidLine) {
  for (const std::string line : {"mod(a) ~ 1", "size(a) = 1", "mod(a) = x", "mod a = 1"}) {
    const auto txn = ParseTxnScript(line);
    EXPECT_EQ(txn.status().code(), absl::StatusCode::kInvalidArgument) << line;
    EXPECT_THAT(std::string(txn.status().message()), HasSubstr(line));
  }
  EXPECT_THAT(std::string(ParseTxnScript("valu(\"a\") = \"x\"").status().message()),
              HasSubstr("invalid comparison"));
  for (const std::string line : {"put a", "move a b", "get", "get a --limit 3", "put \"a b",
                                 "del a b --prefix", "put a b --prefix"}) {
    const auto txn = ParseTxnScript("\n" + line);
    EXPECT_EQ(txn.status().code(), absl::StatusCode::kInvalidArgument) << line;
    EXPECT_THAT(std::string(txn.status().message()), HasSubstr(line));
  }
}

TEST(TxnScriptTest, SingleQuotesEncloseOneWord) {
  const auto txn = ParseTxnScript(
      "value('my key') = 'a \\n b'\nmod(`k)`)>'1'\n\ndel 'my key'\nput x '{\"a\":1}'\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->compare(0).key(), "my key");
  EXPECT_EQ(txn->compare(0).value(), "a \\n b");
  EXPECT_EQ(txn->compare(1).key(), "k)");
  EXPECT_EQ(txn->compare(1).mod_revision(), 1);
  EXPECT_EQ(txn->success(0).request_delete_range().key(), "my key");
  EXPECT_EQ(txn->success(0).request_delete_range().range_end(), "");
  EXPECT_EQ(txn->success(1).request_put().value(), R"({"a":1})");
}

TEST(TxnScriptTest, HexEscapeTakesTwoDigits) {
  const auto txn = ParseTxnScript(R"(
put "\x00a\x41b" "\\x41\n\"")");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->success(0).request_put().key(), std::string("\0aAb", 4));
  EXPECT_EQ(txn->success(0).request_put().value(), "\\x41\n\"");
}

TEST(TxnScriptTest, UnquotedValuesStayUnchanged) {
  const auto txn = ParseTxnScript("\nput x {\"a\":1}\nput y -1\nput z -- --verbose\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->success(0).request_put().value(), R"({"a":1})");
  EXPECT_EQ(txn->success(1).request_put().value(), "-1");
  EXPECT_EQ(txn->success(2).request_put().value(), "--verbose");
}

TEST(TxnScriptTest, RejectsKeyThatWouldBecomeRange) {
  for (const std::string line : {"del /a/“my key”", "del `my key`", "del /a/'my key'", "del a\\ z",
                                 "del /a –prefix", "del a -prefix", "del a #old"}) {
    EXPECT_THAT(ScriptError("\n" + line), HasSubstr("one key or a range")) << line;
  }
  for (const std::string line : {"del \"a\"z", "del 'it''s'", "del '/a'/z"})
    EXPECT_THAT(ScriptError("\n" + line), HasSubstr("text follows a closing quote")) << line;
  EXPECT_THAT(ScriptError("\ndel 'my key"), HasSubstr("closing quote is missing"));
}

TEST(TxnScriptTest, RejectsCurlyQuotesAroundWord) {
  for (const char* script : {"value(k) = “v”", "value(“k”) = v", "\nput “k” v", "\nput k ‘v’",
                             "\nget „k“", "\ndel “my key”"}) {
    EXPECT_THAT(ScriptError(script), HasSubstr("curly quote")) << script;
  }
  const auto txn = ParseTxnScript("\nput it’s '“v”'");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->success(0).request_put().key(), "it’s");
  EXPECT_EQ(txn->success(0).request_put().value(), "“v”");
}

TEST(TxnScriptTest, RejectsRequestsInWrongSection) {
  EXPECT_THAT(ScriptError("\nput q 1\n\nput q2 2\n"), HasSubstr("can never run"));
  EXPECT_THAT(ScriptError("mod(a) > 0\n\n\nput a 1\n\nput a 2\n"),
              HasSubstr("line 6: \"put a 2\": text after the third section"));
  EXPECT_THAT(ScriptError("\n\nput a 1\n"), HasSubstr("can never run"));
  EXPECT_TRUE(ParseTxnScript("mod(a) > 0\n\n\nput a 1\n\n\n \n").ok());
}

TEST(TxnScriptTest, ReadsScriptsSavedOnWindowsOrNamesCause) {
  const auto txn = ParseTxnScript("\xef\xbb\xbfmod(a) > 0\r\n\r\nput a 1\r\n");
  ASSERT_TRUE(txn.ok()) << txn.status();
  EXPECT_EQ(txn->success(0).request_put().value(), "1");
  EXPECT_THAT(ScriptError(std::string("\xff\xfem\0o\0", 6)), HasSubstr("save it as UTF-8"));
  EXPECT_THAT(ScriptError("\ndel a\rz"), HasSubstr("carriage return"));
}

TEST(TxnScriptTest, AnyQuotedKeyIsOneKey) {
  constexpr absl::string_view kAlphabet = "a/ \t\"'`\\()#=\xe2\x80\x9c";
  std::mt19937 random(1);
  for (int i = 0; i < 2000; ++i) {
    std::string key(1 + random() % 8, ' ');
    for (char& c : key) c = kAlphabet[random() % kAlphabet.size()];
    const std::string word = key.find('\'') == std::string::npos && i % 2 == 0
                                 ? absl::StrCat("'", key, "'")
                                 : absl::StrCat("\"", absl::CHexEscape(key), "\"");
    const auto txn = ParseTxnScript(absl::StrCat("value(", word, ") = ", word, "\n\ndel ", word));
    ASSERT_TRUE(txn.ok()) << txn.status();
    ASSERT_EQ(txn->compare(0).key(), key);
    ASSERT_EQ(txn->compare(0).value(), key);
    ASSERT_EQ(txn->success(0).request_delete_range().key(), key);
    ASSERT_EQ(txn->success(0).request_delete_range().range_end(), "");
  }
}

TEST(TxnScriptTest, FailedOrEndlessInputIsNotScript) {
  for (const auto& [path, error] :
       {std::pair("/", "cannot read the script"), std::pair("/dev/zero", "limit of 64 MiB")}) {
    const int fd = open(path, O_RDONLY);
    EXPECT_THAT(std::string(ReadTxnScript(fd).status().message()), HasSubstr(error));
    close(fd);
  }
}

TEST(TxnScriptTest, TerminalNeedsNoEndOfInput) {
  const int keyboard = posix_openpt(O_RDWR | O_NOCTTY);
  ASSERT_EQ(unlockpt(keyboard), 0);
  const int terminal = open(ptsname(keyboard), O_RDWR | O_NOCTTY);
  const absl::Cleanup close_both = [&] { close(terminal), close(keyboard); };
  const std::string script = "\nput a 1\n\n\n";
  ASSERT_EQ(write(keyboard, script.data(), script.size()), std::ssize(script));
  EXPECT_EQ(ReadTxnScript(terminal).value_or("failed"), script);
}

TEST(PrefixEndTest, ReturnsFirstKeyAfterPrefix) {
  EXPECT_EQ(PrefixEnd("a"), "b");
  EXPECT_EQ(PrefixEnd("a\xff"), "b");
  EXPECT_EQ(PrefixEnd("\xff\xff"), std::string(1, '\0'));
  EXPECT_EQ(PrefixEnd(""), std::string(1, '\0'));
}

}  // namespace
}  // namespace synod::ctl
