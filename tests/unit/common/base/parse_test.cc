#include "common/base/parse.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/config/config_file.h"
#include "common/config/user_file.h"
#include "common/net/url.h"

namespace synod {
namespace {

// Returns the value as text, or the error message.
template <class T>
std::string Outcome(const absl::StatusOr<T>& value) {
  return value.ok() ? ::testing::PrintToString(*value) : std::string(value.status().message());
}

TEST(ParseTest, IntegersAreDecimalAndExact) {
  const std::pair<const char*, const char*> cases[] = {
      {"010", "10"},
      {"-08", "-8"},
      {"0x10", "16"},
      {"10_000", "10000"},
      {"8.589934592e+09", "8589934592"},
      {"1e3", "1000"},
      {"100.0", "100"},
      {"9.007199254740993e15", "9007199254740993"},
      {"-9223372036854775808", "-9223372036854775808"},
      {"1e19", "is not in the range -9223372036854775808 to 9223372036854775807"},
  };
  for (const auto& [text, expected] : cases) EXPECT_EQ(Outcome(ParseInteger(text)), expected);
  for (const char* text : {"", "-", "1.5", "1.", "10.000", "10,000", "1 0", "1.55e1", "1e-1", "1e",
                           "_1", "1__0", "--1", "0x", "0x-1", "1e999999999999"}) {
    EXPECT_EQ(Outcome(ParseInteger(text)), "is not an integer") << text;
  }
  EXPECT_EQ(Outcome(ParseInteger("11", 1, 10)), "is not in the range 1 to 10");
}

TEST(ParseTest, DurationNeedsUnitUnlessZero) {
  EXPECT_EQ(ParseDuration("0").value(), absl::ZeroDuration());
  EXPECT_EQ(ParseDuration("1d 12 h").value(), absl::Hours(36));
  EXPECT_EQ(Outcome(ParseDuration("7")), "has no unit; add ms, s, m, h or d");
  EXPECT_EQ(Outcome(ParseDuration("-1s")), "is a negative duration");
  for (const char* text : {"", "d", "1d1d", "1d-1h", "1 5s", "1m s", "1,5s", "5M", "inf"}) {
    EXPECT_THAT(Outcome(ParseDuration(text)), ::testing::StartsWith("is not a duration")) << text;
  }
}

TEST(ParseTest, SecretIsWholeFirstLine) {
  EXPECT_EQ(ParseSecret("\xef\xbb\xbf correct horse \r\nsecond").value(), " correct horse ");
  EXPECT_EQ(Outcome(ParseSecret("\xff\xfep")),
            "starts with a UTF-16 byte order mark; save it as UTF-8");
  EXPECT_EQ(Outcome(ParseSecret("\nsecond")), "has nothing on its first line");
}

TEST(ParseTest, EndlessFileFailsAtLimit) {
  EXPECT_EQ(Outcome(ReadUserFile("/dev/zero")), "is larger than 1 MiB");
  EXPECT_EQ(Outcome(ReadSecretFile("/dev/zero")), "has a first line that is longer than 64 KiB");
}

TEST(ParseTest, MemberNameIsSafeToPrintAndToList) {
  for (const char* name : {"n1", "n1;id", "my node", "gr\u00fcn"}) {
    EXPECT_EQ(CheckMemberName(name), absl::OkStatus());
  }
  for (const char* name : {"", " n1", "n1\r", "\x1b[2J", "\xc2\x9b", "\xff", "a,b", "a=b"}) {
    EXPECT_FALSE(CheckMemberName(name).ok()) << QuoteValue(name);
  }
  EXPECT_FALSE(CheckMemberName(std::string(256, 'n')).ok());
}

// Each test writes random values in random spellings, and expects to read the same values.
class ParsePropertyTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  static constexpr int kRounds = 500;

  int64_t Below(int64_t limit) { return static_cast<int64_t>(random_() >> 1) % limit; }
  std::string OneOf(const std::vector<std::string>& choices) {
    return choices[random_() % choices.size()];
  }
  std::string Padded(const std::string& text) {
    return OneOf({"", " ", "\t"}) + text + OneOf({"", "  ", "\r\n"});
  }
  std::string InAnyCase(std::string text) {
    for (char& c : text) c = Below(2) == 0 ? absl::ascii_toupper(static_cast<unsigned char>(c)) : c;
    return text;
  }

 private:
  std::mt19937_64 random_{GetParam()};
};

INSTANTIATE_TEST_SUITE_P(Seeds, ParsePropertyTest, ::testing::Values(1, 2, 3));

TEST_P(ParsePropertyTest, IntegersSizesAndIds) {
  for (int round = 0; round < kRounds; ++round) {
    const int64_t number = Below(INT64_MAX) >> Below(63);
    const std::string digits = absl::StrCat(number);
    std::string grouped = digits;
    for (size_t end = digits.size(); end > 3; end -= 3) grouped.insert(end - 3, "_");
    const std::string text =
        OneOf({digits, "00" + digits, digits + ".0", grouped, absl::StrFormat("%#x", number),
               absl::StrFormat("%c.%s0e+%02d", digits[0], digits.substr(1), digits.size() - 1)});
    EXPECT_EQ(Outcome(ParseInteger(Padded(text))), digits) << text;
    EXPECT_EQ(Outcome(ParseInteger(Padded("-" + text))), absl::StrCat(-number)) << text;
    EXPECT_EQ(Outcome(ParseSize(Padded(text))), digits) << text;
    EXPECT_EQ(Outcome(ParseHexId(Padded(InAnyCase(absl::StrFormat("%016x", number))))), digits);

    const int64_t mebibytes = number >> 20;
    const std::string size = absl::StrCat(mebibytes, InAnyCase(OneOf({"mib", " mib", "mi"})));
    EXPECT_EQ(Outcome(ParseSize(Padded(size))), absl::StrCat(mebibytes << 20)) << size;
  }
}

TEST_P(ParsePropertyTest, Durations) {
  const std::pair<const char*, absl::Duration> units[] = {
      {"d", absl::Hours(24)},  {"h", absl::Hours(1)},         {"m", absl::Minutes(1)},
      {"s", absl::Seconds(1)}, {"ms", absl::Milliseconds(1)}, {"\u00b5s", absl::Microseconds(1)}};
  for (int round = 0; round < kRounds; ++round) {
    std::string text;
    absl::Duration sum;
    for (const auto& [unit, length] : units) {
      if (Below(2) == 0) continue;
      const int64_t count = Below(1000);
      absl::StrAppend(&text, count, OneOf({"", " "}), unit, OneOf({"", " "}));
      sum += count * length;
    }
    EXPECT_EQ(ParseDuration(Padded(text.empty() ? "0" : text)).value(), sum) << text;
    EXPECT_EQ(ParseDuration(absl::FormatDuration(sum)).value(), sum);
  }
}

TEST_P(ParsePropertyTest, Booleans) {
  for (int round = 0; round < kRounds; ++round) {
    EXPECT_TRUE(ParseBool(Padded(InAnyCase(OneOf({"true", "t", "yes", "y", "on", "1"})))).value());
    EXPECT_FALSE(
        ParseBool(Padded(InAnyCase(OneOf({"false", "f", "no", "n", "off", "0"})))).value());
  }
}

TEST_P(ParsePropertyTest, ListsOfMembersAndEndpoints) {
  for (int round = 0; round < kRounds; ++round) {
    std::vector<ClusterMember> members;
    std::vector<std::string> items;
    for (auto port = static_cast<uint16_t>(1 + Below(5)); port > 0; --port) {
      const Url url{OneOf({"http", "https"}), {OneOf({"a.test", "10.0.0.1", "::1"}), port}};
      const std::string address = url.address.ToString() + OneOf({"", "/"});
      const std::string typed = Padded(InAnyCase(url.scheme) + "://" + address);
      const bool tls = url.scheme == "https";
      EXPECT_EQ(ParseEndpoint(typed, !tls).value().ToString(), url.ToString());
      EXPECT_EQ(ParseEndpoint(Padded(address), tls).value().ToString(), url.ToString());
      members.push_back({absl::StrCat("n", port), {url}});
      items.push_back(Padded(members.back().name) + "=" + typed);
    }
    const std::string list = absl::StrJoin(items, ",") + OneOf({"", ",", ", "});
    EXPECT_EQ(ParseCluster(list).value(), members) << list;
  }
}

TEST_P(ParsePropertyTest, SecretsKeepEveryByteButLineEnding) {
  for (int round = 0; round < kRounds; ++round) {
    std::string secret = Padded("x").substr(0, 1);
    for (int64_t i = Below(20); i > 0; --i) secret += static_cast<char>(' ' + Below(224));
    const std::string file =
        OneOf({"", "\xef\xbb\xbf"}) + secret + OneOf({"", "\n", "\r\n", "\n\n"});
    EXPECT_EQ(ParseSecret(file).value(), secret);
  }
}

// Whatever the punctuation, a setting is either reported or has its value. It never vanishes.
TEST_P(ParsePropertyTest, DocumentsNeverDropSetting) {
  for (int round = 0; round < kRounds; ++round) {
    const std::string setting =
        OneOf({"key", "\"key\""}) + OneOf({":", ": ", " : ", "=", " "}) + "1";
    const std::string text =
        OneOf({"", "\xef\xbb\xbf", "# comment\n"}) +
        OneOf({"a: {" + setting + "}", "a: {" + setting + ",}", "{\"a\": {" + setting + "}}",
               "a:\r\n  other: ~\r\n  " + setting + "\r\n"});
    const absl::StatusOr<ConfigFile> file = ParseConfigFile(text);
    if (!file.ok()) continue;
    ASSERT_EQ(file->entries.size(), 1U) << text;
    EXPECT_EQ(file->entries[0].key + "=" + file->entries[0].value, "a.key=1") << text;
  }
}

TEST_P(ParsePropertyTest, ErrorsForArbitraryTextArePrintableAndShort) {
  for (int round = 0; round < kRounds; ++round) {
    std::string text;
    for (int64_t i = Below(8); i > 0; --i) {
      text += OneOf({"1", "-", ".", "e", "_", "d", ",", "=", " ", ":", "http://", "[", "{", "\"",
                     "\n", "\x1b", "\xff", std::string(1, '\0'), std::string(5000, '9')});
    }
    for (const absl::Status& status :
         {ParseInteger(text).status(), ParseSize(text).status(), ParseDuration(text).status(),
          ParseBool(text).status(), ParseWeights(text).status(), ParseCluster(text).status(),
          ParseEndpoint(text, /*tls=*/false).status(), CheckMemberName(text),
          ParseConfigFile(text).status()}) {
      EXPECT_LT(status.message().size(), 1000U) << QuoteValue(text);
      EXPECT_THAT(std::string(status.message()), ::testing::MatchesRegex("[ -~]*"));
    }
  }
}

}  // namespace
}  // namespace synod
