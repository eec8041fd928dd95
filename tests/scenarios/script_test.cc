// Tests for the scenario framework: parsing, diffs and error messages.
#include "tests/scenarios/script.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <iterator>
#include <set>

#include "tests/scenarios/commands/commands.h"
#include "tests/scenarios/runner.h"

namespace synod::scenarios {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::TempDir;

std::string WriteFile(const std::string& name, const std::string& text) {
  const std::string path = TempDir() + "/" + name;
  std::ofstream(path) << text;
  return path;
}

std::string ReadFile(const std::string& path) {
  std::ifstream file(path);
  return {std::istreambuf_iterator<char>(file), {}};
}

TEST(ScriptTest, ParsesCommentsCommandsAndOutput) {
  const std::string text =
      "# Title\n\n> nodes 3\n> transfer n1 n1\nn1 cannot transfer leadership to n1\n\n# The end\n";
  const auto script = ParseScript(text);
  ASSERT_TRUE(script.ok()) << script.status();
  ASSERT_EQ(script->steps.size(), 2u);
  EXPECT_THAT(script->steps[0].preceding_lines, ElementsAre("# Title", ""));
  EXPECT_THAT(script->steps[0].output, IsEmpty());
  EXPECT_EQ(script->steps[1].line, 4);
  EXPECT_EQ(script->steps[1].command, "transfer n1 n1");
  EXPECT_THAT(script->steps[1].output, ElementsAre("n1 cannot transfer leadership to n1"));
  EXPECT_EQ(FormatScript(*script), text);
}

TEST(ScriptTest, RejectsOutputWithoutCommand) {
  EXPECT_THAT(std::string(ParseScript("# Title\nstray\n").status().message()),
              HasSubstr("2: 'stray' does not follow a command"));
}

TEST(ScriptTest, DiffKeepsCommonLines) {
  EXPECT_THAT(Diff({"a", "b", "c"}, {"a", "x", "c", "d"}),
              ElementsAre("  a", "- b", "+ x", "  c", "+ d"));
  EXPECT_THAT(Diff({}, {"a"}), ElementsAre("+ a"));
  EXPECT_THAT(Diff({"a"}, {}), ElementsAre("- a"));
}

TEST(RunnerTest, ReportsFileLineAndDiff) {
  const std::string path = WriteFile("differs.txt", "# Title\n> nodes 1\n> status\nn1 is down\n");
  const absl::Status status = Check(path);
  EXPECT_TRUE(absl::IsAborted(status));
  EXPECT_EQ(status.message(),
            path +
                ":3: > status  (- expected, + got)\n"
                "- n1 is down\n"
                "+ n1 has no leader, promised none, chosen through 0, applied no commands\n");
}

TEST(RunnerTest, RewriteChangesOnlyRecordedOutput) {
  const std::string path =
      WriteFile("rewritten.txt", "# Title\n\n> nodes 1\nstale\n> transfer n1 n1\n\n# The end\n");
  EXPECT_TRUE(Rewrite(path).value());
  EXPECT_EQ(
      ReadFile(path),
      "# Title\n\n> nodes 1\n> transfer n1 n1\nn1 cannot transfer leadership to n1\n\n# The end\n");
  EXPECT_FALSE(Rewrite(path).value());
  EXPECT_TRUE(Check(path).ok());
}

TEST(RunnerTest, ReportsInvalidCommands) {
  const std::vector<std::pair<std::string, std::string>> test_cases = {
      {"fly n1", "unknown command 'fly n1'; valid commands: nodes, tick"},
      {"tick", "missing argument: expected a node; usage: tick NODE|all [TIMES]"},
      {"tick n9", "n9 does not exist"},
      {"tick m1", "expected a node (n1, n2, ...), got 'm1'"},
      {"tick n1 0", "'0' is not a positive integer"},
      {"tick n1 2 3", "unexpected argument '3'"},
      {"restart n1", "n1 is not down"},
      {"tick n3", "n3 is down"},
      {"nodes 3", "the cluster already exists"},
      {"deliver n1->n2 Letter",
       "unknown message type 'Letter'; valid types: PreVote, PreVoteReply"},
      {"cut n1->", "both ends of the link are required"},
      {"join n4 to n1", "expected 'via', got 'to'"},
      {"join n2 via n1", "n2 already exists"},
      {"remove n1 n7", "n7 is not a member"},
      {"add-non-voting n1 n2", "n2 is already a member"},
      {"damage n3 slot 7", "n3 has no record of slot 7"},
      {"show everything", "unknown output level 'everything'"},
  };
  for (const auto& [command, expected] : test_cases) {
    const std::string path =
        WriteFile("wrong.txt", "> nodes 3\n> crash n3\n\n> " + command + "\nsomething\n");
    const absl::Status status = Check(path);
    EXPECT_TRUE(absl::IsInvalidArgument(status)) << command;
    EXPECT_THAT(std::string(status.message()), HasSubstr(path + ":4: ")) << command;
    EXPECT_THAT(std::string(status.message()), HasSubstr(expected)) << command;
  }
  EXPECT_TRUE(absl::IsNotFound(Check(TempDir() + "/none.txt")));
}

TEST(CommandsTest, NamesAreUnique) {
  std::set<absl::string_view> names;
  for (const Command& command : Commands()) {
    EXPECT_TRUE(names.insert(command.name()).second) << command.usage;
    EXPECT_EQ(FindCommand(command.name()), &command);
  }
}

// If no scenario files were found, the scenario suite would pass without testing anything.
TEST(ScenariosTest, DirectoryIsNotEmpty) {
  EXPECT_FALSE(ListScenarios(SYNOD_SCENARIOS_DIR).empty());
}

}  // namespace
}  // namespace synod::scenarios
