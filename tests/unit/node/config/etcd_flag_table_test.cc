// Checks the table of etcd's flags against etcd's releases, against the parser and against
// docs/reference/etcd-flags.md.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "services/node/config/etcd_flags.h"
#include "services/node/config/options.h"
#include "tests/support/process/temp_dir.h"

namespace synod::node {
namespace {

using enum EtcdFlag::Support;
using ::testing::HasSubstr;

// Maps each of etcd's flags and feature gates to the releases that have it.
std::map<std::string, std::vector<std::string>> ReadEtcdReleases() {
  std::map<std::string, std::vector<std::string>> releases;
  for (const std::string release : {"older", "3.5", "3.6", "3.7"}) {
    const std::string text = testing::ReadFile(
        SYNOD_SOURCE_DIR "/tests/unit/node/config/etcd_flags/etcd-" + release + ".txt");
    for (const absl::string_view line : absl::StrSplit(text, '\n', absl::SkipEmpty())) {
      if (line.front() != '#') releases[std::string(line)].push_back(release);
    }
  }
  return releases;
}

// Returns the error, or else the warnings, that the setting causes.
std::string DiagnosticsOf(const EtcdFlag& flag, absl::string_view value) {
  const std::string argument =
      absl::StrCat(flag.is_gate() ? "--feature-gates=" : "--", flag.name, "=", value);
  const char* const argv[] = {"synod-node", argument.c_str()};
  const auto parsed = ParseNodeOptions(2, argv, {});
  return parsed.ok() ? absl::StrJoin(parsed->options.warnings, "\n")
                     : absl::StrCat("error: ", parsed.status().message());
}

TEST(EtcdFlagTableTest, ListsExactlyTheNamesOfEtcd) {
  std::vector<std::string> listed;
  for (const EtcdFlag& flag : EtcdFlagTable()) listed.emplace_back(flag.name);
  std::vector<std::string> expected;
  for (const auto& [name, releases] : ReadEtcdReleases()) expected.push_back(name);
  EXPECT_THAT(listed, ::testing::UnorderedElementsAreArray(expected));
}

TEST(EtcdFlagTableTest, ParserTreatsEveryEntryAsListed) {
  for (const EtcdFlag& entry : EtcdFlagTable()) {
    if (entry.name == "version") continue;  // Flags handles it.
    SCOPED_TRACE(entry.name);
    const EtcdFlag* const flag = entry.support == kAlias ? FindEtcdFlag(entry.note) : &entry;
    ASSERT_TRUE(flag != nullptr && flag->support != kAlias);
    const std::string diagnostics =
        DiagnosticsOf(entry, flag->matching_value == "true" ? "0" : "1");
    if (flag->support == kImplemented) {
      EXPECT_THAT(diagnostics, ::testing::Not(::testing::ContainsRegex("unknown flag|no effect")));
      continue;
    }
    EXPECT_EQ(absl::StartsWith(diagnostics, "error: "), flag->support == kRejected) << diagnostics;
    EXPECT_THAT(diagnostics, HasSubstr(std::string(entry.name)));
    EXPECT_THAT(diagnostics, HasSubstr(std::string(flag->note)));
    EXPECT_EQ(DiagnosticsOf(entry, flag->matching_value), "");
  }
}

TEST(EtcdFlagTableTest, WarningDurationsSetTheDefaultSlowRequestThreshold) {
  const auto threshold = [](auto... arguments) {
    const char* const argv[] = {"synod-node", arguments...};
    return ParseNodeOptions(1 + sizeof...(arguments), argv, {})
        .value()
        .options.slow_request_threshold;
  };
  EXPECT_EQ(threshold(), absl::Milliseconds(250));
  EXPECT_EQ(threshold("--experimental-warning-apply-duration=2s"), absl::Seconds(2));
  EXPECT_EQ(threshold("--warning-apply-duration=2s", "--warning-unary-request-duration=1s"),
            absl::Seconds(1));
  EXPECT_EQ(threshold("--warning-apply-duration=2s", "--slow-request-threshold=0"),
            absl::InfiniteDuration());
}

std::string DocumentedName(const EtcdFlag& flag) {
  return absl::StrCat(flag.is_gate() ? "`" : "`--", flag.name, "`");
}

std::string DocumentedNote(const EtcdFlag& flag) {
  if (flag.support != kAlias) return absl::StrReplaceAll(flag.note, {{"<", "&lt;"}});
  if (flag.name == absl::StrCat("experimental-", flag.note)) return "The name without the prefix";
  return DocumentedName(*FindEtcdFlag(flag.note));
}

// Returns the table rows for one kind of support. Flags with equal descriptions share a row.
std::string GenerateRows(EtcdFlag::Support support) {
  auto releases = ReadEtcdReleases();
  std::vector<std::string> descriptions;  // In the order of their first use.
  std::map<std::string, std::vector<std::string>> names;
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    if (flag.support != support) continue;
    std::string description = DocumentedNote(flag);
    if (support == kRejected || support == kNoEffect) {
      const absl::string_view value = flag.matching_value;
      const std::string value_cell = value.empty() ? "" : absl::StrCat("`", value, "`");
      description = absl::StrCat(value_cell, " | ", description);
    }
    std::string name = DocumentedName(flag);
    const std::string versions = absl::StrJoin(releases[std::string(flag.name)], "/");
    if (versions != "3.5/3.6/3.7") absl::StrAppend(&name, " (", versions, ")");
    if (!names.contains(description)) descriptions.push_back(description);
    names[description].push_back(name);
  }
  std::string rows;
  for (const std::string& description : descriptions) {
    absl::StrAppend(&rows, "| ", absl::StrJoin(names[description], ", "), " | ", description,
                    " |\n");
  }
  return rows;
}

// Returns the generated part of the document.
std::string GenerateTables() {
  const struct {
    EtcdFlag::Support support;
    const char* heading;
  } sections[] = {
      {kImplemented, "Implemented\n\n| Flags and gates | Remarks |\n|---|---|\n"},
      {kRejected, "Rejected\n\n| Flags and gates | Accepted value | Reason |\n|---|---|---|\n"},
      {kNoEffect, "No effect\n\n| Flags and gates | No warning for | Reason |\n|---|---|---|\n"},
      {kAlias, "Earlier names\n\n| Flags | Treated as |\n|---|---|\n"}};
  std::string text;
  for (const auto& [support, heading] : sections) {
    absl::StrAppend(&text, "\n## ", heading, GenerateRows(support));
  }
  return text;
}

TEST(EtcdFlagTableTest, DocumentIsUpToDate) {
  const std::string marker_line =
      "<!-- The rest is generated from services/node/config/etcd_flags.cc by node_test. -->\n";
  const std::string path = SYNOD_SOURCE_DIR "/docs/reference/etcd-flags.md";
  const std::string document = testing::ReadFile(path);
  const size_t marker = document.find(marker_line);
  ASSERT_NE(marker, std::string::npos);
  const std::string expected = document.substr(0, marker + marker_line.size()) + GenerateTables();
  if (document == expected) return;
  const std::string regenerated = std::filesystem::absolute("etcd-flags.md");  // Outlasts the test.
  testing::WriteFile(regenerated, expected);
  FAIL() << "the document is out of date; run: cp " << regenerated << " " << path;
}

}  // namespace
}  // namespace synod::node
