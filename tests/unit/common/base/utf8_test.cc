#include "common/base/utf8.h"

#include <gtest/gtest.h>

#include <string>

namespace synod {
namespace {

TEST(Utf8Test, AcceptsValidSequences) {
  const std::string valid_sequences[] = {
      "",
      "3.6.0",
      std::string("\0", 1),
      "\x7f",
      "\xc2\x80",
      "\xdf\xbf",
      "\xe0\xa0\x80",
      "\xed\x9f\xbf",
      "\xee\x80\x80",
      "\xef\xbf\xbf",
      "\xf0\x90\x80\x80",
      "\xf4\x8f\xbf\xbf",
      "a\xc3\xa4\xe2\x82\xac\xf0\x9f\x98\x80z",
  };
  for (const std::string& text : valid_sequences) EXPECT_TRUE(IsUtf8(text)) << text;
}

TEST(Utf8Test, RejectsInvalidSequences) {
  const std::string invalid_sequences[] = {
      "\x80",  // missing lead byte
      "\xff",
      "\xf5\x80\x80\x80",
      "\xc1\xbf",  // overlong
      "\xe0\x9f\xbf",
      "\xf0\x8f\xbf\xbf",
      "\xed\xa0\x80",      // surrogate
      "\xf4\x90\x80\x80",  // above U+10FFFF
      "\xc3",
      "\xe2\x82",
      "\xf0\x9f\x98",  // truncated
      "\xc3z",
      "\xe2\x82z",
      "\xf0\x9f\x98z",
      "\xc3\xc3",
      "ok\xfe",
  };
  for (const std::string& bytes : invalid_sequences) EXPECT_FALSE(IsUtf8(bytes));
}

}  // namespace
}  // namespace synod
