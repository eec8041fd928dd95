#include "common/config/config_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"

namespace synod {
namespace {

// Returns the entries as "key=value;key=value;", or the error message.
std::string DescribeConfigFile(absl::string_view text) {
  const auto file = ParseConfigFile(text);
  if (!file.ok()) return std::string(file.status().message());
  std::string entries;
  for (const auto& entry : file->entries)
    absl::StrAppend(&entries, entry.key, "=", entry.value, ";");
  return entries;
}

TEST(ConfigFileTest, FlattensListsAndSections) {
  const std::pair<const char*, const char*> cases[] = {
      {"# comment\na: 1\nb: 'x y' # comment\n", "a=1;b=x y;"},
      {"---\na: [x, y]\nb:\n- z\n---\n", "a=x,y;b=z;"},
      {"a:\nb: ~\nc: ''\nd: 'null'\ne:\n  f:\n", "d=null;"},
      {"a: &tls\n  b: [1, 2]\nc: *tls\n", "a.b=1,2;c.b=1,2;"},
      {"a: >-\n  x,\n  y\r\n", "a=x, y;"},
      {"// comment\n{\"a\": {\"b\": [1, true]}, \"b\": \"\"}", "a.b=1,true;b=;"},
      {"\xef\xbb\xbf{\"a\": 1 /* comment */}", "a=1;"},
  };
  for (const auto& [text, expected] : cases) EXPECT_EQ(DescribeConfigFile(text), expected) << text;
}

TEST(ConfigFileTest, RejectsTextThatWouldHideSettings) {
  const std::pair<const char*, const char*> cases[] = {
      {"", "is empty"},
      {"# comment\n", "is empty"},
      {"text", "is not a JSON object or a YAML map"},
      {"a: 1\na: 2\n", "line 2, column 1: duplicate key \"a\""},
      {"{\"a\": {\"b\": 1, \"b\": 2}}", "duplicate key \"b\""},
      {"a: \"unclosed\nb: 1\n", "YAML error at line 3"},
      {"  a: 1\nb: 2\n", "YAML error at line 2"},
      {"a: 1\n---\nb: 2\n", "more than one document"},
      {"a:\n\tb: 1\n", "YAML error at line 2"},
      {"a: 1\nb: 2\nc: gr\xfcn\n", "YAML error at line 3, column 6"},
      {"a: 1\nb: 2\nc: caf\xe9\nd: 4\n", "YAML error at line 3"},
      {"a: *undefined\n", "the alias is not defined"},
      {"a: &self [*self]\n", "the alias is not defined"},
      {"[a]: 1\n", "the key is not a name"},
      {"a: [[1]]\n", "key \"a\" must be a string"},
      {"a: {b: {c: 1}}\n", "key \"a.b\" must be a string"},
      {"{\"a\": null}", "key \"a\" must be a string"},
  };
  for (const auto& [text, expected] : cases) {
    EXPECT_THAT(DescribeConfigFile(text), ::testing::HasSubstr(expected)) << text;
  }
}

TEST(ConfigFileTest, BoundsSizeDepthAndAliasExpansion) {
  using ::testing::HasSubstr;
  EXPECT_EQ(DescribeConfigFile(std::string(kMaxConfigFileBytes + 1, '#')), "is larger than 1 MiB");
  const std::string brackets(kMaxConfigFileBytes - 10, '[');
  EXPECT_THAT(DescribeConfigFile("a: " + brackets), HasSubstr("nested too deeply"));
  EXPECT_THAT(DescribeConfigFile("{\"a\": [[[[[[[[[1]]]]]]]]]}"), HasSubstr("nested too deeply"));
  EXPECT_FALSE(ParseConfigFile("{\"a\": " + brackets).ok());
  std::string bomb = "k0: &a0 x\n";
  for (int i = 1; i < 64; ++i) {
    absl::StrAppend(&bomb, "k", i, ": &a", i, " [*a", i - 1, ", *a", i - 1, "]\n");
  }
  EXPECT_THAT(DescribeConfigFile(bomb), HasSubstr("expand to more than 1 MiB"));
}

}  // namespace
}  // namespace synod
