#include "common/base/escaping.h"

#include <gtest/gtest.h>

namespace synod {
namespace {

TEST(PercentEncodeTest, KeepsPrintableAsciiBytes) {
  EXPECT_EQ(PercentEncode("plain text, even: ~"), "plain text, even: ~");
  EXPECT_EQ(PercentEncode("50%\n\xc3\xa9"), "50%25%0A%C3%A9");
}

TEST(PercentEncodeTest, RoundTrips) {
  EXPECT_EQ(PercentDecode("50%25%0A%C3%A9"), "50%\n\xc3\xa9");
  for (const char* unescaped_text : {"", "%", "100 %", "%4", "%zz", "%%"}) {
    EXPECT_EQ(PercentDecode(unescaped_text), unescaped_text);
  }
}

TEST(QuoteForShellTest, QuotesOnlyAsMuchAsNeeded) {
  EXPECT_EQ(QuoteForShell("--data-dir=/var/lib/synod"), "--data-dir=/var/lib/synod");
  EXPECT_EQ(QuoteForShell(""), "''");
  EXPECT_EQ(QuoteForShell("a $b"), "'a $b'");
  EXPECT_EQ(QuoteForShell("it's"), R"('it'\''s')");
  EXPECT_EQ(QuoteForShell("it's\n\xff"), R"($'it\'s\n\xff')");
}

}  // namespace
}  // namespace synod
