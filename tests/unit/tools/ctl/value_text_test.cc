#include "services/tools/ctl/output/value_text.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>

#include "absl/strings/ascii.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "services/tools/ctl/output/json.h"

namespace synod::ctl {
namespace {

std::string ShortField(int number, const std::string& bytes) {
  return std::string{static_cast<char>(number << 3 | 2), static_cast<char>(bytes.size())} + bytes;
}

TEST(ValueTextTest, ShowsKubernetesObjectWithKindAndName) {
  const std::string metadata = ShortField(1, "web") + ShortField(3, "shop") + "\x38\x07";
  const std::string value = std::string("k8s\0", 4) +
                            ShortField(1, ShortField(1, "v1") + ShortField(2, "Pod")) +
                            ShortField(2, ShortField(1, metadata));
  EXPECT_THAT(ValueLines(value),
              ::testing::ElementsAre("Pod shop/web (v1)", "  1:", "    1: \"web\"",
                                     "    3: \"shop\"", "    7: 7"));
  EXPECT_EQ(SummarizeValue(value, ""), "Pod shop/web (v1)");
}

TEST(ValueTextTest, SummaryShowsWhereLongValuesDiffer) {
  const std::string padding(100, '.');
  EXPECT_THAT(SummarizeValue(padding + "new" + padding, padding + "old" + padding),
              ::testing::HasSubstr("new"));
}

TEST(ValueTextTest, DiffHasOnlyChangedLinesAndTheirNeighbors) {
  EXPECT_EQ(FormatValueDiff("[1,2,3,4]", "[1,2,3,5]"),
            "      ...\n        2,\n        3,\n    -   4\n    +   5\n      ]\n");
}

TEST(ValueTextTest, DiffOfManyChangesKeepsUnchangedLines) {
  constexpr int kEntries = 3000;
  std::string before;
  std::string after;
  for (int i = 0; i < kEntries; ++i) {
    const std::string unchanged = "name: " + std::to_string(i) + "\nretries: 3\n";
    before += unchanged + "role: primary\n";
    after += unchanged + "role: standby\n";
  }
  const std::string diff = FormatValueDiff(before, after);
  EXPECT_EQ(std::ranges::count(diff, '-'), kEntries);
  EXPECT_EQ(std::ranges::count(diff, '+'), kEntries);
}

TEST(ValueTextTest, IndentsJsonAsTheLibraryDoes) {
  for (const char* text : {"{}", "[[],{}]", R"({"b":[1,-2,0.5,{"\u00e4":null}],"a":{},"c":true})"})
    EXPECT_EQ(absl::StrJoin(ValueLines(text), "\n"), Json::parse(text).dump(2, ' ', true));
  EXPECT_THAT(ValueLines(R"({"a": 1} text)"), ::testing::ElementsAre(R"({"a": 1} text)"));
}

// A parser that takes quadratic time exceeds the test's time limit.
TEST(ValueTextTest, DiffsObjectWithVeryManyFields) {
  std::string fields = "{";
  for (int i = 0; i < 300'000; ++i) fields += "\"field" + std::to_string(i) + "\":0,";
  EXPECT_THAT(FormatValueDiff(fields + R"("last":1})", fields + R"("last":2})"),
              ::testing::EndsWith("-   \"last\": 1\n    +   \"last\": 2\n      }\n"));
}

TEST(ValueTextTest, EscapeLeavesFollowingDigitsReadable) {
  EXPECT_EQ(EscapeForDisplay(std::string(1, '\0') + "f10"), "\\x00f10");
}

TEST(ValueTextTest, ArbitraryValuesGivePrintableText) {
  std::mt19937 random(1);
  const auto make_value = [&] {
    std::string value(random() % 12, '\0');
    for (char& c : value) c = "\n\n\na\x01\x08\x1b\xff"[random() % 8];
    return value;
  };
  std::string text = FormatValueDiff("", std::string(100'000, '[') + std::string(100'000, ']'));
  for (int i = 0; i < 20'000; ++i)
    text += FormatValueDiff(make_value(), make_value()) + SummarizeValue(make_value(), "");
  std::erase(text, '\n');
  EXPECT_TRUE(std::ranges::all_of(text, absl::ascii_isprint));
}

}  // namespace
}  // namespace synod::ctl
