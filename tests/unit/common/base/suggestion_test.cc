#include "common/base/suggestion.h"

#include <gtest/gtest.h>

namespace synod {
namespace {

TEST(SuggestionTest, SuggestsOnlySimilarNames) {
  const std::vector<std::string> names = {"--data-dir", "--name", "--quota-backend-bytes", "-w"};
  EXPECT_EQ(SuggestName("--datadir", names), "--data-dir");
  EXPECT_EQ(SuggestName("DATA_DIR", names), "--data-dir");
  EXPECT_EQ(SuggestName("--nmae", names), "--name");
  EXPECT_EQ(SuggestName("--quota", names), "--quota-backend-bytes");
  for (const char* word : {"--verbose", "-x", "--", ""}) {
    EXPECT_EQ(SuggestName(word, names), std::nullopt) << word;
  }
}

}  // namespace
}  // namespace synod
