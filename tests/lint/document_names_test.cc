// The appendix of docs/protocol.md lists the functions, tests and scenarios for each protocol rule.
// This test checks that all of them exist.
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

namespace synod::lint {
namespace {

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

TEST(DocumentNamesTest, RulesReferToExistingFunctionsAndTests) {
  const std::string document =
      ReadFileContents(std::string(SYNOD_SOURCE_DIR) + "/docs/protocol.md");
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
  EXPECT_THAT(WordsInDirectory("services/paxos"), IsSupersetOf(functions));
  std::set<std::string> known_test_names = WordsInDirectory("tests/unit/paxos");
  for (const auto& file : std::filesystem::recursive_directory_iterator(
           std::filesystem::path(SYNOD_SOURCE_DIR) / "tests/scenarios")) {
    if (file.path().extension() == ".txt") known_test_names.merge(WordsOf(file.path().filename()));
  }
  EXPECT_THAT(known_test_names, IsSupersetOf(tests));
}

}  // namespace
}  // namespace synod::lint
