// Checks that the names in the reference documents agree with the code. The appendix of
// docs/internals/protocol.md lists the functions, tests and scenarios for each protocol rule, and
// docs/internals/balancer-protocol.md lists the metadata keys.
#include <cctype>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <string>
#include <utility>
#include <vector>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/lint/source_tree.h"

namespace synod::lint {
namespace {

using ::testing::ContainerEq;
using ::testing::ElementsAre;
using ::testing::IsSupersetOf;
using ::testing::SizeIs;

std::string ReadFileContents(const std::filesystem::path& path) {
  std::stringstream text;
  text << std::ifstream(path).rdbuf();
  return text.str();
}

std::set<std::string> WordsOf(const std::string& text) {
  std::set<std::string> words;
  std::string word;
  for (const char c : text + " ") {
    if (std::isalnum(static_cast<unsigned char>(c)) != 0 || c == '_') {
      word += c;
    } else if (!word.empty()) {
      words.insert(std::exchange(word, ""));
    }
  }
  return words;
}

std::set<std::string> WordsInDirectory(const char* directory) {
  std::set<std::string> words;
  for (const auto& file :
       std::filesystem::directory_iterator(std::filesystem::path(SYNOD_SOURCE_DIR) / directory)) {
    words.merge(WordsOf(ReadFileContents(file.path())));
  }
  return words;
}

// Returns the names of the form synod-* that appear in `text` between `before` and `after`. A name
// that ends in a hyphen is only a prefix, so it is omitted.
std::set<std::string> SynodNamesBetween(const std::string& text, const std::string& before,
                                        char after) {
  std::set<std::string> names;
  const std::string marker = before + "synod-";
  for (size_t at = text.find(marker); at != std::string::npos; at = text.find(marker, at + 1)) {
    const size_t begin = at + before.size();
    const size_t end = text.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789-_", begin);
    if (end != std::string::npos && text[end] == after && text[end - 1] != '-') {
      names.insert(text.substr(begin, end - begin));
    }
  }
  return names;
}

// Returns all string literals of the form synod-*, except for the names of the programs.
std::set<std::string> MetadataKeysIn(const SourceTree& tree) {
  std::set<std::string> keys;
  for (const auto& [path, text] : tree) keys.merge(SynodNamesBetween(text, "\"", '"'));
  for (const char* program : {"synod-balancer", "synod-bench", "synod-guard", "synod-node"})
    keys.erase(program);
  return keys;
}

TEST(DocumentNamesTest, FindsMetadataKeysInAnyStringLiteral) {
  const SourceTree tree = {
      {"common/a.h", R"(constexpr char kZoneKey[] = "synod-zone";)"},
      {"services/b.cc", R"(Add("synod-trace-bin", "synod-node", "synod-", "synod-x: failed");)"}};
  EXPECT_THAT(MetadataKeysIn(tree), ElementsAre("synod-trace-bin", "synod-zone"));
}

TEST(DocumentNamesTest, BalancerProtocolHasTableRowForEachMetadataKey) {
  const std::string document =
      ReadFileContents(SYNOD_SOURCE_DIR "/docs/internals/balancer-protocol.md");
  EXPECT_THAT(SynodNamesBetween(document, "\n| `", '`'),
              ContainerEq(MetadataKeysIn(ReadProductionSources(SYNOD_SOURCE_DIR))));
}

TEST(DocumentNamesTest, RulesReferToExistingFunctionsAndTests) {
  const std::string document =
      ReadFileContents(std::string(SYNOD_SOURCE_DIR) + "/docs/internals/protocol.md");
  const size_t appendix = document.find("\n## Appendix");
  ASSERT_NE(appendix, std::string::npos);
  std::set<std::string> functions;
  std::set<std::string> tests;
  std::istringstream rows(document.substr(appendix));
  for (std::string row; std::getline(rows, row);) {
    std::istringstream columns(row);
    std::vector<std::string> cells;
    for (std::string cell; std::getline(columns, cell, '|');) cells.push_back(cell);
    if (cells.size() != 5 || cells[3].find('`') == std::string::npos) continue;
    functions.merge(WordsOf(cells[3]));
    tests.merge(WordsOf(cells[4]));
  }
  EXPECT_THAT(tests, SizeIs(::testing::Gt(20u)));
  std::set<std::string> known_functions = WordsInDirectory("services/paxos");
  known_functions.merge(WordsInDirectory("services/replication/peers"));
  EXPECT_THAT(known_functions, IsSupersetOf(functions));
  std::set<std::string> known_test_names = WordsInDirectory("tests/unit/paxos");
  known_test_names.merge(WordsInDirectory("tests/unit/replication/peers"));
  for (const auto& file : std::filesystem::recursive_directory_iterator(
           std::filesystem::path(SYNOD_SOURCE_DIR) / "tests/scenarios")) {
    if (file.path().extension() == ".txt") known_test_names.merge(WordsOf(file.path().filename()));
  }
  EXPECT_THAT(known_test_names, IsSupersetOf(tests));
}

}  // namespace
}  // namespace synod::lint
